//! What it takes for the hosts to run the package. No other module of provisioning decides by the order of versions.

use rcon_types::{Failure, FailureKind, list::abridged};

use super::{Request, is_named};
use crate::{Action, Cluster, Format, Host, Installation, Node, Package, Version};

/// The release from which a running cluster is upgraded.
const PREVIOUS_RELEASE: &str = "0.3.0";
/// Sorts before all builds of this release, and after those of the previous one.
const THIS_RELEASE: &str = "0.4~";
/// The nodes that one message names.
const NAMED_NODES: usize = 8;

/// Installs unless the host has this version or a newer one. Otherwise it makes the installed program run, now and after a reboot.
pub fn actions(package: &Package, host: &Host) -> Vec<Action> {
    let is_current = |version: &Version| version.compare(&package.version).is_ge();
    let installed = host.system.installed.as_ref();
    let Some(installed) = installed.filter(|installed| installed.is_complete && installed.version.as_ref().is_some_and(is_current)) else {
        let replaces = installed.and_then(|installed| installed.version.clone()).filter(|version| !is_current(version));
        return vec![Action::Install { kind: installation(package, host), version: package.version.clone(), replaces }];
    };
    let enable = installed.kind != Installation::Other && host.system.has_systemd && !host.system.is_enabled;
    let restart = host.daemon.as_ref().is_none_or(|daemon| daemon.version != installed.program_version);
    [enable.then_some(Action::Enable), restart.then_some(Action::Restart)].into_iter().flatten().collect()
}

/// The warning about a host with a newer version, which it keeps unless that installation is incomplete.
pub fn newer_than(package: &Package, host: &Host) -> Option<String> {
    let installed = host.system.installed.as_ref()?;
    let version = installed.version.as_ref().filter(|version| version.compare(&package.version).is_gt())?;
    Some(if installed.is_complete {
        format!("{} keeps rcon {version}, which is newer than {}", host.name, package.version)
    } else {
        format!("{} is downgraded to rcon {}, because its installation of {version} is incomplete", host.name, package.version)
    })
}

/// Whether the host gets another program than it has or runs.
pub fn is_upgraded(package: &Package, host: &Host) -> bool {
    let upgrades = |action: &Action| matches!(action, Action::Install { .. }) || (*action == Action::Restart && host.daemon.is_some());
    actions(package, host).iter().any(upgrades)
}

/// Refuses to bring this release into a cluster with a node from before the previous one, which its managers would not serve.
/// Without `cluster`, only the members among `hosts` are known.
pub fn skipped_release(request: &Request, hosts: &[Host], cluster: Option<&Cluster>) -> Option<Failure> {
    let is_changed = |host: &Host| is_upgraded(request.package_for(host), host);
    // Once all managers are upgraded, upgrading such a node is the only way to get it back.
    let has_older_managers = cluster.is_none_or(|cluster| cluster.managers().any(|node| precedes(&node.version, THIS_RELEASE)));
    if precedes(&request.package.version.to_string(), THIS_RELEASE) || !has_older_managers || !hosts.iter().any(is_changed) {
        return None;
    }
    let nodes: Vec<(&str, &str)> = match cluster {
        Some(cluster) => cluster.nodes.iter().map(|node| (node.hostname.as_str(), node.version.as_str())).collect(),
        None => hosts.iter().filter(|host| host.member.is_some()).map(|host| (host.name.as_str(), installed_version(host))).collect(),
    };
    let too_old: Vec<&str> = nodes.iter().filter(|(_, version)| precedes(version, PREVIOUS_RELEASE)).map(|(name, _)| *name).collect();
    (nodes.len() > 1 && !too_old.is_empty()).then(|| {
        let (names, version) = (abridged(&too_old, NAMED_NODES), &request.package.version);
        let message = format!("the cluster cannot be upgraded to {version}, because rcon is older than {PREVIOUS_RELEASE} on {names}");
        Failure::new(FailureKind::FailedPrecondition, message).hint(format!(
            "first upgrade all hosts to {PREVIOUS_RELEASE}, with `swarm provision` of that release's rconctl, then run this command \
             again; `rconctl node rm --force` removes a node that is lost"
        ))
    })
}

/// Whether some managers have this release and others do not.
pub fn is_half_upgraded(cluster: &Cluster) -> bool {
    let is_older = |node: &Node| precedes(&node.version, THIS_RELEASE);
    cluster.managers().any(is_older) && !cluster.managers().all(is_older)
}

/// The warning about the nodes that the command does not name, and therefore leaves on an older version.
pub fn older_nodes_warning(package: &Package, hosts: &[Host], cluster: &Cluster) -> Option<String> {
    let version = package.version.to_string();
    let older = cluster.nodes.iter().filter(|node| precedes(&node.version, &version) && !is_named(hosts, node));
    let names = abridged(&Vec::from_iter(older.map(|node| node.hostname.as_str())), NAMED_NODES);
    (!names.is_empty()).then(|| format!("rcon stays older than {version} on {names}; to upgrade a host, name it in this command"))
}

/// False if either is unknown.
fn precedes(version: &str, other: &str) -> bool {
    Version::parse(version).zip(Version::parse(other)).is_some_and(|(version, other)| version.compare(&other).is_lt())
}

fn installed_version(host: &Host) -> &str {
    host.system.installed.as_ref().map_or("", |installed| &installed.program_version)
}

/// Bare programs become a Debian package where they can, so that apt installs what they depend on, and can remove them.
fn installation(package: &Package, host: &Host) -> Installation {
    match package.format {
        Format::Deb => Installation::Deb,
        Format::Programs if prefers_deb(host) => Installation::Deb,
        Format::Programs | Format::Tarball => Installation::Tarball,
    }
}

/// A host that was installed from the tarball stays with it.
pub fn prefers_deb(host: &Host) -> bool {
    host.system.has_apt && host.system.installed.as_ref().is_none_or(|installed| installed.kind != Installation::Tarball)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_release_is_that_of_the_crate() {
        assert_eq!(THIS_RELEASE, concat!(env!("CARGO_PKG_VERSION_MAJOR"), ".", env!("CARGO_PKG_VERSION_MINOR"), "~"));
    }
}
