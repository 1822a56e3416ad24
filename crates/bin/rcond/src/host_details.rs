//! What `rconctl info` shows of the host's kernel and of the daemon's configuration.

use rcon_engine::Engine;
use rcon_proto::v1;

use crate::config::Config;

/// The details that do not change while the daemon runs.
pub fn describe(config: &Config, engine: &Engine) -> v1::HostDetails {
    let host = engine.host_facts();
    let variable = |name: &str| std::env::var(name).or_else(|_| std::env::var(name.to_lowercase())).unwrap_or_default();
    v1::HostDetails {
        memory_limit: host.controllers.memory,
        swap_limit: host.controllers.swap,
        oom_kill_disable: host.controllers.oom_kill_disable,
        pids_limit: host.controllers.pids,
        cpu_quota: host.controllers.cpu_quota,
        cpu_shares: host.controllers.cpu_shares,
        cpuset: host.controllers.cpuset,
        apparmor: host.apparmor,
        userns_remap: config.userns_remap.is_some(),
        runtime: config.runtime.as_ref().map(|path| path.display().to_string()).unwrap_or_default(),
        labels: config.attributes.labels.clone(),
        registry_mirrors: config.registries.mirrors.iter().map(|url| without_credentials(url)).collect(),
        insecure_registries: config.registries.insecure.clone(),
        http_proxy: without_credentials(&variable("HTTP_PROXY")),
        https_proxy: without_credentials(&variable("HTTPS_PROXY")),
        no_proxy: variable("NO_PROXY"),
        ..Default::default()
    }
}

fn without_credentials(url: &str) -> String {
    let Some((before, host)) = url.rsplit_once('@') else { return url.to_owned() };
    before.split_once("://").map_or_else(|| host.to_owned(), |(scheme, _)| format!("{scheme}://{host}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_of_a_proxy_is_not_shown() {
        assert_eq!(without_credentials("http://ann:p@ss@proxy:3128"), "http://proxy:3128");
        assert_eq!(without_credentials("ann:pass@proxy"), "proxy");
        assert_eq!(without_credentials("http://proxy"), "http://proxy");
    }
}
