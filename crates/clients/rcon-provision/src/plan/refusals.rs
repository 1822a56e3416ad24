//! Hosts that provisioning must not touch. One of them stops the whole command before it has changed anything.

use std::collections::BTreeSet;

use rcon_types::{Failure, FailureKind};

use super::software;
use crate::{Action, Cluster, Host, Installation, Request, deciding_member};

/// Provisioning cannot replace the last manager, and leaving would stop the tasks of the surviving nodes.
pub(super) const IF_MANAGERS_LOST: &str =
    "if all managers are lost, run `rconctl -H ssh://NEW_HOST swarm restore --key-file FILE --from NODE`";

/// The first reason of each host that is refused.
pub fn of_hosts(request: &Request, hosts: &[Host], cluster: Option<&Cluster>) -> Vec<Failure> {
    let of_host = |(at, host): (usize, &Host)| {
        duplicate(host, &hosts[..at])
            .or_else(|| membership(host, deciding_member(hosts).unwrap_or(&hosts[0]), cluster))
            .or_else(|| installation(request, host))
    };
    hosts.iter().enumerate().filter_map(of_host).collect()
}

fn refusal(message: String, hint: impl Into<String>) -> Failure {
    Failure::new(FailureKind::FailedPrecondition, message).hint(hint)
}

fn duplicate(host: &Host, earlier: &[Host]) -> Option<Failure> {
    if let Some(same) = earlier.iter().find(|other| other.system.identity == host.system.identity) {
        return Some(refusal(format!("{} and {} are the same host", same.name, host.name), "name each host once"));
    }
    let original = earlier.iter().find(|other| other.member.is_some() && other.member == host.member)?;
    Some(refusal(format!("{} and {} are clones of one node", original.name, host.name), "run `rconctl swarm leave` on the clone"))
}

fn membership(host: &Host, first: &Host, cluster: Option<&Cluster>) -> Option<Failure> {
    let (member, name) = (host.member?, &host.name);
    let leave = "run `rconctl swarm leave --force` there";
    let Some(own) = first.member else {
        return Some(refusal(
            format!("{name} is in the cluster {}, and the first host, {}, is in none", member.cluster, first.name),
            format!("to add hosts to that cluster, name one of its nodes first; {IF_MANAGERS_LOST}; to take the host out of it, {leave}"),
        ));
    };
    if own.cluster != member.cluster {
        let message = format!("{name} is in another cluster ({}) than {} ({})", member.cluster, first.name, own.cluster);
        return Some(refusal(message, format!("omit the host, or {leave}")));
    }
    let is_removed = cluster.is_some_and(|cluster| cluster.node(member.node).is_none());
    is_removed.then(|| refusal(format!("{name} was removed from the cluster"), format!("to let it join again, {leave}")))
}

fn installation(request: &Request, host: &Host) -> Option<Failure> {
    let package = request.package_for(host);
    let (actions, system, name) = (software::actions(package, host), &host.system, &host.name);
    let present = system.installed.as_ref().map(|installed| installed.kind);
    let wanted = actions.iter().find_map(|action| if let Action::Install { kind, .. } = action { Some(*kind) } else { None });
    let (message, hint) = match (wanted, present) {
        _ if actions.is_empty() => return None,
        // It would pass for a stopped daemon, and be restarted together with all others.
        _ if system.lacks_default_socket && host.daemon.is_none() => (
            format!("{name} runs an rcond that does not listen on /run/rcond/rcond.sock"),
            "provisioning needs the default run_dir: remove that setting and restart rcond, or manage this host by hand",
        ),
        (Some(_), _) if system.architecture != package.architecture => (
            format!("{name} has the architecture {}, and the package is for {}", system.architecture, architectures(request)),
            "give --package a directory in which the newest version has a package for each architecture",
        ),
        _ if !system.has_systemd => (format!("{name} was not booted by systemd"), "install this version there by hand, and start rcond"),
        (_, Some(Installation::Other)) => (
            format!("{name} has an rcond outside /usr/bin, which provisioning neither upgrades nor starts"),
            "upgrade and start it by hand, or remove it",
        ),
        (Some(Installation::Deb), _) if !system.has_apt => {
            (format!("{name} cannot install Debian packages"), "give the tarball as --package")
        }
        (Some(Installation::Tarball), Some(Installation::Deb)) => {
            (format!("{name} has the Debian package, whose files the tarball would overwrite"), "give a Debian package as --package")
        }
        _ => return None,
    };
    Some(refusal(message, hint))
}

fn architectures(request: &Request) -> String {
    let distinct: BTreeSet<&str> = request.packages().map(|package| package.architecture.as_str()).collect();
    Vec::from_iter(distinct).join(" and ")
}
