//! Which endpoints each container of this host holds while it runs.
//!
//! One small file a container in the run directory, replaced on change. The files need not survive a loss of power, since no running
//! container does; they must survive the agent, since containers do. What a container asked for is kept by the engine, as notes.

pub(crate) mod arrivals;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    path::PathBuf,
    sync::{Arc, Mutex},
};

use ipnet::IpNet;
use rcon_netplan::PublishedPort;
use rcon_proto::services::INGRESS_NETWORK;
use rcon_session::file::{self, Durability};
use rcon_types::{ContainerId, ContainerName, ContainerPort, EndpointId, MacAddr, MutexExt, NetworkId, Publication};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tracing::warn;

use crate::{
    attachments::arrivals::Arrivals,
    name_settings::{Link, NameSettings},
    stored_policy::StoredPolicy,
};

/// Whose network a name stands for, decided when it was named: what others make later under that name changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reach {
    /// One of this host alone.
    Host,
    /// One of the cluster.
    Cluster,
}

/// What a user asked of one network for one container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requested {
    /// Name or id, as it was typed.
    pub network: String,
    /// More names on that network.
    pub aliases: Vec<String>,
    /// A fixed address.
    pub ipv4: Option<Ipv4Addr>,
    /// A fixed address.
    pub ipv6: Option<Ipv6Addr>,
    /// A fixed Ethernet address.
    #[serde(default)]
    pub mac: Option<MacAddr>,
    /// Absent: it was not decided.
    #[serde(default)]
    pub reach: Option<Reach>,
    /// Further addresses of the interface, with their prefixes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub link_local: Vec<IpNet>,
    /// Endpoint options for a network plugin.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub driver_options: BTreeMap<String, String>,
    /// A built-in driver ignores the options that Docker's own drivers ignore, instead of refusing them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignores_foreign_options: bool,
    /// The network with the highest one provides the default route.
    #[serde(default)]
    pub gateway_priority: i32,
    /// Links on this network only.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
}

/// Whose network namespace a container runs in.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NetworkMode {
    /// One of its own.
    #[default]
    Own,
    /// The host's.
    Host,
    /// That of another container.
    Container(ContainerId),
}

/// What the agent keeps with the engine's record of a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notes {
    /// The networks it is to be on whenever it runs, in the order asked for.
    pub networks: Vec<Requested>,
    /// Whose namespace it runs in; with another's it has no networks of its own.
    pub mode: NetworkMode,
    /// What its files say beside.
    pub names: NameSettings,
    /// Ports that it publishes whenever it runs.
    pub publications: Vec<Publication>,
    /// Whether it publishes every port that it exposes, too.
    pub publish_all: bool,
    /// Whether its ports obey the host's firewall: it was created by rcon 0.4 or later.
    pub firewalled: bool,
    /// Ports that it exposes beside those of its image.
    pub exposed: Vec<ContainerPort>,
    /// Flags as the user gave them, for `inspect`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub declared_options: Vec<String>,
    /// The allow lists of a standalone container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<StoredPolicy>,
}

impl Notes {
    /// The notes of a record; none where they make no sense, which only another program's writing could cause.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        serde_json::from_str(text).unwrap_or_default()
    }

    /// The ports that a container exposes whose image exposes `of_image`: what it publishes is exposed as well.
    #[must_use]
    pub fn exposed(&self, of_image: &[String]) -> BTreeSet<ContainerPort> {
        // An image may say anything; what is no port is none.
        let of_image = of_image.iter().filter_map(|text| ContainerPort::from_expose_flag(text).ok()).flatten();
        of_image.chain(self.exposed.iter().copied()).chain(self.publications.iter().map(|publication| publication.container)).collect()
    }

    /// The ports to publish: those that were named, each once, and if asked for all others that are exposed, wherever there is room.
    #[must_use]
    pub fn to_publish(&self, of_image: &[String]) -> Vec<Publication> {
        let mut wishes: Vec<Publication> = Vec::new();
        for publication in &self.publications {
            if publication.host.is_none() || !wishes.contains(publication) {
                wishes.push(publication.clone());
            }
        }
        if self.publish_all {
            let named = |port: &ContainerPort| self.publications.iter().any(|publication| publication.container == *port);
            let rest = self.exposed(of_image).into_iter().filter(|port| !named(port));
            wishes.extend(rest.map(|container| Publication { address: None, host: None, container }));
        }
        wishes
    }

    /// For [`Notes::parse`].
    #[must_use]
    pub fn to_text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// An endpoint that a running container holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Attached {
    /// The network, by id.
    pub network_id: NetworkId,
    /// The network's name when it was joined; names do not change.
    pub network_name: String,
    /// The lease, chosen by this node before it was asked for.
    pub endpoint_id: EndpointId,
    /// The interface's number in the container: 0 is eth0.
    pub interface: u8,
    /// What comes before that number, if not `eth`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interface_prefix: Option<String>,
    /// Which of the requests this fulfils.
    pub request: Requested,
    /// Its addresses, where the network lives on this host alone; those of a cluster's networks are in the assignments.
    #[serde(default)]
    pub lease: Option<Lease>,
}

/// Addresses on a network of this host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// At most one of each family.
    pub addresses: Vec<IpAddr>,
    /// Its Ethernet address.
    pub mac: MacAddr,
    /// The same addresses as plugins gave them, where these make the network.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) plugged: Vec<Plugged>,
}

/// An address that plugins gave to a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Plugged {
    /// With the length of its prefix.
    pub address: IpNet,
    /// The way out.
    pub gateway: Option<IpAddr>,
}

impl Attached {
    /// The number of a container's next `eth` interface.
    #[must_use]
    pub fn next_interface(attached: &[Self]) -> u8 {
        Self::next_with_prefix(attached, None)
    }

    /// The lowest number that gives an unused name after `prefix`.
    #[must_use]
    pub fn next_with_prefix(attached: &[Self], prefix: Option<&str>) -> u8 {
        let taken: BTreeSet<String> = attached.iter().map(Self::interface_name).collect();
        (0..=u8::MAX).find(|number| !taken.contains(&interface_name(prefix, *number))).unwrap_or(u8::MAX)
    }

    /// The interface's name in the container.
    #[must_use]
    pub fn interface_name(&self) -> String {
        interface_name(self.interface_prefix.as_deref(), self.interface)
    }
}

/// The name of a container's interface.
#[must_use]
pub(crate) fn interface_name(prefix: Option<&str>, number: u8) -> String {
    format!("{}{number}", prefix.unwrap_or("eth"))
}

/// The networks of one container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerNetworks {
    /// The container's name, found on all its networks.
    pub name: ContainerName,
    /// By gateway priority, then in the order of joining; the first one that has a gateway gives the default route.
    pub(crate) attached: Vec<Attached>,
    /// Ports of this host that are its own while it runs.
    #[serde(default)]
    pub ports: Vec<PublishedPort>,
    /// What was asked of its names.
    #[serde(default)]
    pub names: NameSettings,
    /// Whether other containers have run in its network namespace: that does not end with it then.
    #[serde(default)]
    pub(crate) shared: bool,
    /// Whether its `/etc/resolv.conf` names our name server.
    #[serde(default = "yes")]
    pub(crate) asks: bool,
    /// The allow lists of a standalone container. Those of a task are in its template.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<StoredPolicy>,
}

/// Before there were networks without names, every container with a network asked.
fn yes() -> bool {
    true
}

impl ContainerNetworks {
    /// Whether it is a task that has the ingress network beside its own networks, which happens only if those are all internal.
    /// They are overlays, as a service cannot combine a local network with another.
    #[must_use]
    pub(crate) fn is_internal_with_ingress(&self) -> bool {
        self.attached.len() > 1 && self.attached.iter().any(|attached| attached.network_id == INGRESS_NETWORK)
    }

    /// What it has on a network of this host.
    pub(crate) fn leases_on(&self, network: NetworkId) -> impl Iterator<Item = &Lease> {
        self.attached.iter().filter(move |attached| attached.network_id == network).filter_map(|attached| attached.lease.as_ref())
    }
}

/// All containers' networks. Copies share their entries, so comparing two reads only those that were replaced.
pub type Table = BTreeMap<ContainerId, Arc<ContainerNetworks>>;

/// The table, in memory and in its directory.
pub struct Attachments {
    directory: PathBuf,
    table: watch::Sender<Table>,
    // Serialises writers, so that the file of a container never goes back in time.
    writing: Mutex<()>,
    /// What is about to come into the table.
    pub arrivals: Arrivals,
}

impl Attachments {
    /// Reads the table back.
    ///
    /// # Errors
    /// When the directory cannot be made or read. A file that makes no sense is set aside with a warning.
    pub fn open(directory: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&directory)?;
        let mut table = Table::new();
        for entry in fs::read_dir(&directory)? {
            let path = entry?.path();
            let Some(id) = path.file_stem().and_then(|s| s.to_str()).and_then(|s| s.parse::<ContainerId>().ok()) else { continue };
            if path.extension().is_none_or(|extension| extension != "json") {
                continue;
            }
            match serde_json::from_slice(&fs::read(&path)?) {
                Ok(networks) => {
                    table.insert(id, Arc::new(networks));
                }
                Err(error) => warn!(path = %path.display(), %error, "a container's network file is malformed; ignoring it"),
            }
        }
        Ok(Self { directory, table: watch::Sender::new(table), writing: Mutex::new(()), arrivals: Arrivals::default() })
    }

    /// The table as it is.
    #[must_use]
    pub(crate) fn table(&self) -> Table {
        self.table.borrow().clone()
    }

    /// The networks of one container.
    #[must_use]
    pub fn get(&self, container: &ContainerId) -> Option<ContainerNetworks> {
        self.table.borrow().get(container).map(|networks| ContainerNetworks::clone(networks))
    }

    /// Sees every later table.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Table> {
        self.table.subscribe()
    }

    /// Looks at the table as it is.
    pub fn read<T>(&self, look: impl FnOnce(&Table) -> T) -> T {
        look(&self.table.borrow())
    }

    /// Looks at the table while nobody changes it.
    pub(crate) fn still<T>(&self, look: impl FnOnce(&Table) -> T) -> T {
        let _writing = self.writing.locked();
        look(&self.table.borrow())
    }

    /// Changes the networks of one container; `None` before or after means that it has no entry.
    ///
    /// # Errors
    /// When the file cannot be written; the table is then as before.
    pub fn change<T>(&self, container: ContainerId, change: impl FnOnce(&mut Option<ContainerNetworks>) -> T) -> io::Result<T> {
        let _writing = self.writing.locked();
        let before = self.get(&container);
        let mut after = before.clone();
        let result = change(&mut after);
        if before == after {
            return Ok(result);
        }
        let path = self.directory.join(format!("{container}.json"));
        match &after {
            Some(networks) => file::replace(&path, &serde_json::to_vec_pretty(networks)?, Durability::Cached)?,
            None => file::remove(&path)?,
        }
        // Ports alone lead nowhere: they are told with the container's first endpoint.
        let silent = before.is_none() && after.as_ref().is_some_and(|networks| networks.attached.is_empty());
        self.table.send_if_modified(|table| {
            match after {
                Some(networks) => table.insert(container, Arc::new(networks)),
                None => table.remove(&container),
            };
            !silent
        });
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_exposed_ports_are_published_once_and_named_ones_where_they_were_asked_for() {
        let publications = ["8080:80", "8080:80", "81"].map(|flag| Publication::from_flag(flag).unwrap()).concat();
        let notes = Notes { publications, exposed: vec!["53/udp".parse().unwrap()], ..Notes::default() };
        let of_image = ["80/tcp".to_owned(), "443/tcp".to_owned(), "nonsense".to_owned()];
        let ports = |notes: &Notes| {
            notes
                .to_publish(&of_image)
                .iter()
                .map(|wish| format!("{}{}", wish.host.map_or(String::new(), |range| format!("{range}:")), wish.container))
                .collect::<Vec<_>>()
        };
        assert_eq!(ports(&notes), ["8080:80/tcp", "81/tcp"]);
        assert_eq!(ports(&Notes { publish_all: true, ..notes.clone() }), ["8080:80/tcp", "81/tcp", "53/udp", "443/tcp"]);
        assert_eq!(notes.exposed(&of_image).len(), 4);
        assert_eq!(Notes::parse(&notes.to_text()), notes);
        assert_eq!(Notes::parse("{\"networks\":[]}"), Notes::default(), "notes of an earlier version");
    }

    #[test]
    fn the_table_survives_the_agent() {
        let directory = tempfile::tempdir().unwrap();
        let id = ContainerId::from_bytes([7; 32]);
        let networks = ContainerNetworks {
            name: "web".parse().unwrap(),
            attached: Vec::new(),
            names: NameSettings::default(),
            asks: false,
            ports: Vec::new(),
            shared: false,
            policy: None,
        };
        let attachments = Attachments::open(directory.path().to_owned()).unwrap();
        attachments.change(id, |entry| *entry = Some(networks.clone())).unwrap();
        fs::write(directory.path().join(format!("{}.json", ContainerId::from_bytes([8; 32]))), "{").unwrap();
        let again = Attachments::open(directory.path().to_owned()).unwrap();
        assert_eq!(again.table(), Table::from([(id, networks.into())]));
        again.change(id, |entry| *entry = None).unwrap();
        assert!(Attachments::open(directory.path().to_owned()).unwrap().table().is_empty());
    }
}
