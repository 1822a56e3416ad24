//! The network of a build's `RUN` steps: a namespace like that of a container, held for the whole build.

use std::collections::BTreeMap;

use rcon_build::command::Network;
use rcon_engine::Engine;
use rcon_proto::v1;
use rcon_types::{ContainerId, ContainerName, Failure, FailureKind};

use super::{internal, text};
use crate::{
    network::{
        attachments::{NetworkMode, Notes},
        networking::{Guest, Networking},
    },
    operations::places,
};

/// The network and the host names that a request asks for.
pub fn requested(engine: &Engine, head: &v1::BuildHead) -> Result<Notes, Failure> {
    let named = Some(&head.network).filter(|network| !["", "default"].contains(&network.as_str()));
    let networks = named.map(|network| v1::NetworkAttachment { network: network.clone(), ..Default::default() });
    let names = v1::NameSettings { extra_hosts: head.extra_hosts.clone(), ..Default::default() };
    let notes = places::notes(engine, networks.into_iter().collect(), Some(names))?;
    if matches!(notes.mode, NetworkMode::Container(_)) {
        let refusal = Failure::new(FailureKind::InvalidArgument, "a build cannot use the network of a container");
        return Err(refusal.hint("name a network that the container is on"));
    }
    Ok(notes)
}

/// Joins the network, and returns it with the warnings for the user. The caller holds the lock of `id` until it has torn it down,
/// which keeps the periodic cleanup away. After a crash, that cleanup removes it.
pub async fn join(networking: &Networking, id: ContainerId, notes: &Notes) -> Result<(Network, Vec<String>), Failure> {
    let name: ContainerName = format!("build-{}", id.short()).parse().map_err(internal("could not name the build"))?;
    let guest =
        Guest { id, name: &name, hostname: name.as_str(), names: &notes.names, sysctls: &BTreeMap::new(), policy: notes.policy.as_ref() };
    let (set_up, namespace, base_hosts) = if notes.mode == NetworkMode::Host {
        (networking.in_host(guest).await, "host".to_owned(), std::fs::read("/etc/hosts").unwrap_or_default())
    } else {
        let set_up = Box::pin(networking.set_up(guest, &notes.networks, &[], None)).await?;
        let namespace = text(&set_up.namespace.path);
        (set_up, namespace, Vec::new())
    };
    let files = set_up.files;
    let network =
        Network { namespace, nameservers: files.nameservers, search: files.search, options: files.options, base_hosts, hosts: files.hosts };
    Ok((network, set_up.warnings))
}
