//! The published ports of services. One in the routing mesh is unique in the cluster for its protocol.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rcon_proto::v1::{self, PublishMode};
use rcon_types::ServiceId;

use super::Transition;
use crate::{
    State,
    error::Refusal,
    index::{first, last},
    limits::AUTOMATIC_PORTS,
    migrate::Rule,
    workloads::service_name,
};

impl Transition {
    /// The ports of a specification, with the automatic ones of the mesh filled in. An update keeps the numbers that they had.
    pub(super) fn allocate_ports<'a>(&'a self, id: ServiceId, spec: &'a v1::ServiceSpec) -> Result<Vec<v1::ServicePort>, Refusal> {
        let asked = spec.endpoint.as_ref().map_or(&[][..], |endpoint| &endpoint.ports);
        let (mut own, mut others) = (PortSet::default(), OtherServices { state: &self.state, own: id, ports: BTreeMap::new() });
        for port in asked.iter().filter(|port| port.published != 0) {
            let name = format!("{}/{}", port.published, port.protocol);
            if own.conflicts(port.published, port) {
                return Err(Refusal::invalid(format!("--publish: port {name} is published twice")));
            }
            if let Some(other) = others.owner(port.published, port) {
                let refusal = Refusal::already_exists(format!("--publish: port {name} is in use by service `{other}`"));
                return Err(refusal.hint("choose another port, or name only the container's port to have one allocated"));
            }
            own.insert(port.published, port);
        }
        let cluster = self.state.cluster().filter(|_| self.state.follows(Rule::Traffic));
        let of_cluster = cluster.map_or([0; 2], |cluster| [cluster.data_path_port, cluster.encrypted_port]);
        let mut candidates = Candidates::new(self.state.service(id).map_or(&[][..], |service| &service.ports));
        let allocate = |port: &'a v1::ServicePort| -> Result<v1::ServicePort, Refusal> {
            if !is_automatic(port) {
                return Ok(port.clone());
            }
            let is_free = |number: &u32| {
                let is_of_relays = cluster.is_some_and(|cluster| cluster.relay_port == *number);
                let is_of_cluster = is_of_relays || (port.protocol == "udp" && of_cluster.contains(number));
                let is_reserved = || self.reserved_ports.contains(&(*number, port.protocol.clone()));
                !is_of_cluster && !own.conflicts(*number, port) && others.owner(*number, port).is_none() && !is_reserved()
            };
            let published = candidates.take(port, is_free).ok_or_else(|| {
                let (first, last) = AUTOMATIC_PORTS.into_inner();
                Refusal::exhausted(format!("--publish: all ports from {first} to {last} are in use")).hint("name a published port")
            })?;
            own.insert(published, port);
            Ok(v1::ServicePort { published, ..port.clone() })
        };
        asked.iter().map(allocate).collect()
    }

    /// Those of a service's next `ports` that obey firewalls. An older port is exempt for as long as the service keeps publishing it.
    pub(super) fn firewalled_ports(&self, old: &v1::Service, ports: &[v1::ServicePort]) -> Vec<v1::ServicePort> {
        let firewalled: BTreeSet<_> = old.firewalled_ports.iter().map(binding).collect();
        let exempt: BTreeSet<_> = old.ports.iter().map(binding).filter(|port| !firewalled.contains(port)).collect();
        ports.iter().filter(|port| self.state.follows(Rule::Firewalls) && !exempt.contains(&binding(port))).cloned().collect()
    }
}

/// Where clients reach a port. One that each node chooses for itself is known by its target.
fn binding(port: &v1::ServicePort) -> (PortKey<'_>, Option<u32>) {
    ((port.protocol.as_str(), port.published, port.mode, &port.address[..]), (port.published == 0).then_some(port.target))
}

fn is_automatic(port: &v1::ServicePort) -> bool {
    port.published == 0 && port.mode() == PublishMode::Ingress
}

/// Published numbers with their protocols, and whether each is in the routing mesh.
#[derive(Default)]
struct PortSet<'a>(BTreeMap<(u32, &'a str), bool>);

impl<'a> PortSet<'a> {
    fn of(ports: &'a [v1::ServicePort]) -> Self {
        let mut set = Self::default();
        ports.iter().for_each(|port| set.insert(port.published, port));
        set
    }

    fn insert(&mut self, number: u32, port: &'a v1::ServicePort) {
        *self.0.entry((number, port.protocol.as_str())).or_default() |= port.mode() == PublishMode::Ingress;
    }

    /// Two ports in `host` mode do not conflict here: the scheduler keeps their tasks apart.
    fn conflicts(&self, number: u32, port: &'a v1::ServicePort) -> bool {
        self.0.get(&(number, port.protocol.as_str())).is_some_and(|in_mesh| *in_mesh || port.mode() == PublishMode::Ingress)
    }
}

/// The ports of all services but one. Those of each service are read once.
struct OtherServices<'a> {
    state: &'a State,
    own: ServiceId,
    ports: BTreeMap<ServiceId, PortSet<'a>>,
}

impl<'a> OtherServices<'a> {
    /// The name of a service that keeps `port` from being published as `number`.
    fn owner(&mut self, number: u32, port: &'a v1::ServicePort) -> Option<&'a str> {
        let (state, own) = (self.state, self.own);
        let ids = state.workloads.index.ports.range((number, first())..=(number, last())).map(|(_, id)| *id);
        let mut others = ids.filter(|id| *id != own).filter_map(|id| Some((id, state.service(id)?)));
        let owner = others.find(|&(id, other)| self.ports.entry(id).or_insert_with(|| PortSet::of(&other.ports)).conflicts(number, port));
        owner.map(|(_, other)| service_name(other))
    }
}

/// All of a port but its published number.
type PortKey<'a> = (&'a str, u32, i32, &'a [u8]);

fn key(port: &v1::ServicePort) -> PortKey<'_> {
    (port.protocol.as_str(), port.target, port.mode, &port.address[..])
}

/// The numbers for automatic ports. One that is not free stays so during an allocation, so each is tried once for a protocol.
struct Candidates<'a> {
    /// The numbers that the service had for each port.
    kept: BTreeMap<PortKey<'a>, VecDeque<u32>>,
    /// No other port gets these.
    old: BTreeSet<u32>,
    untried: BTreeMap<&'a str, std::ops::RangeInclusive<u32>>,
}

impl<'a> Candidates<'a> {
    fn new(old: &'a [v1::ServicePort]) -> Self {
        let mut kept: BTreeMap<PortKey<'a>, VecDeque<u32>> = BTreeMap::new();
        for port in old.iter().filter(|port| AUTOMATIC_PORTS.contains(&port.published)) {
            kept.entry(key(port)).or_default().push_back(port.published);
        }
        Self { kept, old: old.iter().map(|port| port.published).collect(), untried: BTreeMap::new() }
    }

    fn take(&mut self, port: &'a v1::ServicePort, is_free: impl FnMut(&u32) -> bool) -> Option<u32> {
        let kept = self.kept.entry(key(port)).or_default();
        let unused = self.untried.entry(port.protocol.as_str()).or_insert(AUTOMATIC_PORTS).filter(|number| !self.old.contains(number));
        std::iter::from_fn(|| kept.pop_front()).chain(unused).find(is_free)
    }
}
