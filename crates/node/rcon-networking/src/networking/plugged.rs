//! Networks of this host that CNI plugins make.
//!
//! The plugins have the say about addresses and interfaces; names, files and events are as on any other network of the host.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use ipnet::IpNet;
use rcon_netplan::PublishedPort;
use rcon_types::{Backoff, EndpointId, Failure, FailureKind};
use serde_json::{Value, json};
use tokio::time::sleep;
use tracing::warn;

use super::{
    Joined, Networking,
    joining::{Door, Joining},
};
use crate::{
    attachments::{Attached, Lease, Requested},
    cni::{Plug, Wishes},
    limits,
    local::LocalNetwork,
};

/// The capability of plugins that publish ports.
const PORTS: &str = "portMappings";

impl Networking {
    /// Has the plugins of a network put a container on it.
    pub(super) async fn plug_in(&self, joining: Joining<'_>, network: &LocalNetwork) -> Result<Joined, Failure> {
        let Joining { guest, requested, endpoint_id } = joining;
        let Some(conflist) = network.plugins.clone() else { return Err(Failure::new(FailureKind::Internal, "the network has no plugins")) };
        let during =
            |failure: Failure| failure.during(format!("could not attach container `{}` to network `{}`", guest.name, network.name));
        let held = self.attachments.get(&guest.id).map(|networks| networks.attached).unwrap_or_default();
        // Plugins know a place by container and interface: what a run before has left would be taken for this one.
        for remnant in self.plugs.of_container(guest.id).into_iter().filter(|id| held.iter().all(|attached| attached.endpoint_id != *id)) {
            self.plugs.remove(remnant).await.map_err(during)?;
        }
        let ports = self.host_ports(guest.id);
        let leads_nowhere = !ports.is_empty() && held.is_empty() && !conflist.can(PORTS);
        let plug = Plug {
            network: network.id,
            container: guest.id,
            interface: format!("eth{}", Attached::next_interface(&held)),
            namespace: Some(self.net.container_namespace(guest.id)),
            conflist,
            wishes: wishes(requested, &ports),
            result: None,
        };
        let lease = self.plugs.add(endpoint_id, plug).await.map_err(during)?;
        let joined = match self.admit(joining, network, lease) {
            Ok(attached) => self.arrive(joining, &attached).await,
            Err(failure) => Err(during(failure)),
        };
        if joined.is_err() {
            self.unplug(endpoint_id).await;
        }
        let mut joined = joined?;
        if leads_nowhere {
            joined
                .warnings
                .push(format!("published ports have no effect: no plugin of network `{}` has the capability {PORTS}", network.name));
        }
        Ok(joined)
    }

    fn admit(&self, joining: Joining<'_>, network: &LocalNetwork, lease: Lease) -> Result<Attached, Failure> {
        refuse_others(joining.requested, &lease)?;
        let door = Door { id: network.id, name: network.name.to_string(), has_names: true };
        self.keep(joining, door, |_| match self.locals.current().contains_key(&network.id) {
            true => Ok(Some(lease)),
            false => Err(Failure::new(FailureKind::NotFound, format!("network `{}` was removed", network.name))),
        })
    }

    /// Has the plugins take a place down, if they have made it. Where they fail, [`Networking::tidy_plugs`] tries again.
    pub(super) async fn unplug(&self, endpoint: EndpointId) {
        if let Err(failure) = self.plugs.remove(endpoint).await {
            warn!(%endpoint, %failure, "CNI plugins could not remove an attachment; retrying");
        }
    }

    /// Has plugins take down what nobody holds: that of an agent that was killed, or what did not work the first time.
    pub async fn tidy_plugs(&self, interval: Duration) {
        let mut rest = Backoff::new(interval, limits::PLUG_REST);
        loop {
            let mut failed = false;
            for (endpoint, container) in self.plugs.orphans(&self.held()) {
                // Somebody at work there may be about to hold it.
                let Some(_turn) = self.turns.try_take(container) else { continue };
                if !self.held().contains(&endpoint) {
                    self.unplug(endpoint).await;
                    failed |= self.plugs.of_container(container).contains(&endpoint);
                }
            }
            rest.record(!failed);
            sleep(rest.current()).await;
        }
    }

    fn held(&self) -> BTreeSet<EndpointId> {
        self.attachments.read(|table| table.values().flat_map(|held| &held.attached).map(|attached| attached.endpoint_id).collect())
    }

    /// What the plugins of a network have made, and what they find wrong with it now.
    pub async fn plugged(&self, network: &LocalNetwork) -> PluggedNetwork {
        let plugs = self.plugs.of_network(network.id);
        let results: serde_json::Map<String, Value> =
            plugs.iter().filter_map(|(_, plug)| Some((plug.container.to_string(), plug.result.clone()?))).collect();
        let checks = plugs.iter().map(|(_, plug)| async move {
            let failure = self.plugs.check(plug).await.err()?;
            let hint = r#"restart the container; `"disableCheck": true` in the conflist turns off a faulty CHECK"#;
            Some(failure.during(format!("container {} failed the CNI CHECK of its network", plug.container.short())).hint(hint))
        });
        let found = tokio::time::timeout(limits::PLUG_CHECK, futures::future::join_all(checks)).await;
        let late = |_| vec![Some(Failure::new(FailureKind::DeadlineExceeded, "the CNI plugins did not finish CHECK in time"))];
        let problems = found.unwrap_or_else(late).into_iter().flatten().collect();
        let subnets = self.attachments.read(|table| {
            let leases = table.values().flat_map(|held| held.leases_on(network.id)).flat_map(|lease| &lease.plugged);
            leases.map(|plugged| (plugged.address.trunc(), plugged.gateway)).collect()
        });
        PluggedNetwork { answers: json!({"Conflist": network.plugins, "Results": results}), subnets, problems }
    }
}

/// A network as its plugins tell it.
pub struct PluggedNetwork {
    /// Their list and, by the container's id, what they have answered.
    pub answers: Value,
    /// Where containers have got addresses, with the way out.
    pub subnets: BTreeSet<(IpNet, Option<IpAddr>)>,
    /// What is not as they have made it.
    pub problems: Vec<Failure>,
}

/// What is asked of plugins for one container.
fn wishes(requested: &Requested, ports: &[PublishedPort]) -> Wishes {
    let mut wishes = Wishes::new();
    let addresses = [requested.ipv4.map(|address| address.to_string()), requested.ipv6.map(|address| address.to_string())];
    let addresses: Vec<String> = addresses.into_iter().flatten().collect();
    if !addresses.is_empty() {
        wishes.insert("ips".to_owned(), addresses.into());
    }
    if let Some(mac) = requested.mac {
        wishes.insert("mac".to_owned(), mac.to_string().into());
    }
    if !ports.is_empty() {
        let mapping = |port: &PublishedPort| {
            let mut mapping = json!({"hostPort": port.port, "containerPort": port.container_port, "protocol": port.protocol.to_string()});
            if let Some(address) = port.address.filter(|address| !address.is_unspecified()) {
                mapping["hostIP"] = address.to_string().into();
            }
            mapping
        };
        wishes.insert(PORTS.to_owned(), ports.iter().map(mapping).collect());
    }
    wishes
}

/// A plugin without the capability for it gives what it likes.
fn refuse_others(requested: &Requested, lease: &Lease) -> Result<(), Failure> {
    let refusal = |what: String, capability: &str| {
        let failure = Failure::new(FailureKind::FailedPrecondition, format!("the network's plugins did not assign the address {what}"));
        Err(failure.hint(format!(
            r#"a plugin that accepts requested addresses needs `"capabilities": {{"{capability}": true}}` in the network's conflist"#
        )))
    };
    let addresses = [requested.ipv4.map(IpAddr::from), requested.ipv6.map(IpAddr::from)];
    if let Some(address) = addresses.into_iter().flatten().find(|address| !lease.addresses.contains(address)) {
        return refusal(address.to_string(), "ips");
    }
    match requested.mac.filter(|mac| *mac != lease.mac) {
        Some(mac) => refusal(mac.to_string(), "mac"),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use rcon_types::Protocol;

    use super::*;

    #[test]
    fn plugins_are_asked_for_what_the_user_asked_for_and_held_to_it() {
        let requested =
            Requested { ipv4: Some([10, 22, 0, 9].into()), mac: Some("02:00:00:00:00:09".parse().unwrap()), ..Requested::default() };
        let port = |address: Option<&str>| PublishedPort {
            protocol: Protocol::Tcp,
            address: address.map(|address| address.parse().unwrap()),
            port: 8080,
            container_port: 80,
            own_number: 8080,
            firewalled: true,
        };
        let wishes = Value::from(wishes(&requested, &[port(None), port(Some("192.0.2.1")), port(Some("0.0.0.0"))]));
        let everywhere = json!({"hostPort": 8080, "containerPort": 80, "protocol": "tcp"});
        let at_one = json!({"hostPort": 8080, "containerPort": 80, "protocol": "tcp", "hostIP": "192.0.2.1"});
        assert_eq!(wishes, json!({"ips": ["10.22.0.9"], "mac": "02:00:00:00:00:09", PORTS: [everywhere, at_one, everywhere]}));
        let lease =
            |address: &str, mac: &str| Lease { addresses: vec![address.parse().unwrap()], mac: mac.parse().unwrap(), plugged: Vec::new() };
        refuse_others(&requested, &lease("10.22.0.9", "02:00:00:00:00:09")).unwrap();
        let refusal = refuse_others(&requested, &lease("10.22.0.8", "02:00:00:00:00:09")).unwrap_err().to_string();
        assert!(refusal.contains("10.22.0.9") && refusal.contains(r#"{"ips": true}"#), "{refusal}");
        assert!(refuse_others(&requested, &lease("10.22.0.9", "02:00:00:00:00:08")).is_err());
    }
}
