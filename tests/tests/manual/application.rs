//! The guides that follow one application, from a laptop with real ssh. The hosts run this build already; `package` tests installations.

use std::fs;

use rcon_lab::{Pebble, Workload};
use rcon_tests::{Cluster, IMAGE, Laptop, machine_can};

use super::{read, script};

/// Each continues the one before it.
pub const PAGES: [&str; 5] = ["docs/one-server.md", "docs/bad-deploy.md", "docs/ci.md", "docs/three-hosts.md", "docs/removing.md"];
/// The runner's ssh has none of the laptop's keys or settings. ssh ignores `HOME`, so its default files are named.
const RUNNER_SSH: &str = r#"#!/bin/sh
exec /usr/bin/ssh -F none -o BatchMode=yes -i "$HOME/.ssh/id_ed25519" -o UserKnownHostsFile="$HOME/.ssh/known_hosts" "$@"
"#;
/// A CI job has a home without contexts, and the secrets that the guide has made.
const RUNNER_ENVIRONMENT: &str = r#"export DEPLOY_KEY="$(cat ~/deploy_key)" KNOWN_HOSTS="$(cat ~/deploy_hosts)"
    HOME=$HOME/runner; PATH=$HOME:$PATH;"#;

#[test]
fn an_application_goes_from_one_server_through_a_bad_deploy_and_ci_to_three_hosts_and_is_removed() {
    if !machine_can() || Pebble::find().inspect_err(|error| eprintln!("SKIPPED: {error}")).is_err() {
        return;
    }
    let Some(redis) = Workload::Redis.find_or_skip() else { return };
    let cluster = Cluster::hosts(3);
    let pebble = Pebble::start(&cluster.lab, Pebble::NINETY_DAYS).unwrap();
    pebble.set_addresses("app.example.org", &[cluster.lab.status().unwrap().hosts[0].address]).unwrap();
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    ["h2", "h3"].into_iter().for_each(|host| laptop.start_server(host));
    cluster.import_image("h1");
    cluster.rconctl("h1").line(&format!("tag {IMAGE} busybox:1.37")).unwrap();
    redis.import(&cluster.lab, "h1").unwrap();
    cluster.rconctl("h1").run(&["tag", Workload::Redis.name(), "redis:7-alpine"]).unwrap();
    // Logins have the laptop's home, and sshd reads the authorized keys from `key.pub`.
    laptop.run("mkdir app runner .ssh && ln -s ../key.pub .ssh/authorized_keys && cp bin/ssh runner/").unwrap();
    fs::write(laptop.home().join("runner/ssh"), RUNNER_SSH).unwrap();

    let curl = format!("curl --noproxy '*' --cacert {} -", pebble.root_file().display());
    let execute = |machine: &str, line: &str| {
        let line = line.replace("--acme-email ops@example.org", &pebble.flags()).replace("curl -", &curl);
        let environment = if machine == "runner" { RUNNER_ENVIRONMENT } else { "" };
        laptop.run_within(&format!("cd app || exit; {environment} {line}"), script::DEADLINE)
    };
    for page in PAGES {
        script::run_with(&cluster, &read(page), &laptop.home().join("app"), execute);
    }
    for host in ["h1", "h2", "h3"] {
        assert_eq!(cluster.rconctl(host).line("info --format '{{.Swarm.LocalNodeState}}'").unwrap(), "inactive");
    }
}
