//! Warnings for `-rm` flags that do not do what they seem to.

use std::path::Path;

use rcon_compat::text::printable;
use rcon_proto::v1::{self, SecretKind};

use super::{ListEdits, key_of, removes_port, removes_route, removes_secret, without_spaces};

impl ListEdits {
    /// Warnings for `-rm` flags that remove nothing from `spec`, or another published port than they name.
    pub fn warnings(&self, spec: &v1::ServiceSpec) -> Vec<String> {
        let ports = || spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        let flags = || self.publish_rm.iter().flatten();
        let unmatched = self.publish_rm.iter().filter(|range| !range.iter().any(|flag| ports().any(|port| removes_port(flag, port))));
        let unmatched = unmatched.filter_map(|range| range.first()).map(|flag| {
            format!("--publish-rm: no published port has the target {}/{}; name the port inside the container", flag.target, flag.protocol)
        });
        let unnamed = ports().filter(|port| {
            let removers = || flags().filter(|flag| removes_port(flag, port));
            port.published != 0 && removers().next().is_some() && removers().all(|flag| ![0, port.published].contains(&flag.published))
        });
        let unnamed = unnamed.map(|v1::ServicePort { published, target, protocol, .. }| {
            format!(
                "--publish-rm selects ports by their target, so it also removes {published}:{target}/{protocol}; --publish-add restores it"
            )
        });
        let routes = self.route_rm.iter().filter(|flag| !spec.routes.iter().any(|route| removes_route(flag, route)));
        let routes =
            routes.map(|(host, path)| format!("--route-rm: the service has no route for {host}{path}; `rconctl route ls` lists them"));
        unmatched.chain(unnamed).chain(routes).chain(self.unmatched_names(spec)).collect()
    }

    /// A typo in one of these leaves a variable, a secret or a mount with the tasks.
    fn unmatched_names(&self, spec: &v1::ServiceSpec) -> Vec<String> {
        let task = spec.task.clone().unwrap_or_default();
        let (container, constraints) = (task.container.unwrap_or_default(), task.placement.unwrap_or_default().constraints);
        let has_file = |kind: SecretKind, name: &str| task.secrets.iter().any(|used| used.kind() == kind && removes_secret(name, used));
        // Without their values, which may be passwords.
        let keys = |flags: &[String]| flags.iter().map(|flag| key_of(flag).to_owned()).collect::<Vec<_>>();
        let targets: Vec<String> = self.mount_rm.iter().map(|path| path.display().to_string()).collect();
        [
            unmatched("label", &keys(&self.label_rm), |key| spec.labels.contains_key(key)),
            unmatched("container-label", &keys(&self.container_label_rm), |key| container.labels.contains_key(key)),
            unmatched("env", &keys(&self.env_rm), |key| container.env.iter().any(|variable| key_of(variable) == key)),
            unmatched("mount", &targets, |target| container.mounts.iter().any(|mount| Path::new(&mount.target) == Path::new(target))),
            unmatched("secret", &self.secret_rm, |name| has_file(SecretKind::Secret, name)),
            unmatched("config", &self.config_rm, |name| has_file(SecretKind::Config, name)),
            unmatched("constraint", &self.constraint_rm, |text| {
                constraints.iter().any(|kept| without_spaces(kept) == without_spaces(text))
            }),
        ]
        .concat()
    }
}

fn unmatched(list: &str, names: &[String], exists: impl Fn(&str) -> bool) -> Vec<String> {
    let warning = |name: &String| format!("--{list}-rm: the service has no `{}`, so nothing is removed", printable(name));
    names.iter().filter(|name| !exists(name)).map(warning).collect()
}
