//! The published ports of services. One in the routing mesh is unique in the cluster for its protocol.

use rcon_proto::v1::{self, PublishMode};
use rcon_types::ServiceId;

use super::Transition;
use crate::{
    error::Refusal,
    index::{first, last},
    limits::AUTOMATIC_PORTS,
    workloads::service_name,
};

impl Transition {
    /// The ports of a specification, with the automatic ones of the mesh filled in. An update keeps the numbers that they had.
    pub(super) fn allocate_ports(&self, id: ServiceId, spec: &v1::ServiceSpec) -> Result<Vec<v1::ServicePort>, Refusal> {
        let mut ports = spec.endpoint.as_ref().map(|endpoint| endpoint.ports.clone()).unwrap_or_default();
        for (position, port) in ports.iter().enumerate().filter(|(_, port)| port.published != 0) {
            let name = format!("{}/{}", port.published, port.protocol);
            if ports[..position].iter().any(|other| conflict(port, other)) {
                return Err(Refusal::invalid(format!("--publish: port {name} is published twice")));
            }
            if let Some(other) = self.port_owner(id, port) {
                let refusal = Refusal::already_exists(format!("--publish: port {name} is in use by service `{other}`"));
                return Err(refusal.hint("choose another port, or name only the container's port to have one allocated"));
            }
        }
        let old = self.state.service(id).map_or(&[][..], |service| &service.ports);
        let automatic =
            |ports: &[v1::ServicePort]| ports.iter().position(|port| port.published == 0 && port.mode() == PublishMode::Ingress);
        while let Some(position) = automatic(&ports) {
            let with = |published: u32| v1::ServicePort { published, ..ports[position].clone() };
            let kept = old.iter().filter(|old| AUTOMATIC_PORTS.contains(&old.published) && **old == with(old.published));
            let unused = AUTOMATIC_PORTS.filter(|number| old.iter().all(|old| old.published != *number));
            let is_free = |port: &v1::ServicePort| !ports.iter().any(|other| conflict(port, other)) && self.port_owner(id, port).is_none();
            ports[position] = kept.map(|old| old.published).chain(unused).map(with).find(is_free).ok_or_else(|| {
                let (first, last) = AUTOMATIC_PORTS.into_inner();
                Refusal::exhausted(format!("--publish: all ports from {first} to {last} are in use")).hint("name a published port")
            })?;
        }
        Ok(ports)
    }

    /// The name of another service whose ports conflict with this one.
    fn port_owner(&self, own: ServiceId, port: &v1::ServicePort) -> Option<&str> {
        let others = self.state.workloads.index.ports.range((port.published, first())..=(port.published, last()));
        let mut others = others.filter(|(_, id)| *id != own).filter_map(|(_, id)| self.state.service(*id));
        others.find(|other| other.ports.iter().any(|other| conflict(port, other))).map(service_name)
    }
}

/// Two ports in `host` mode do not conflict here: the scheduler keeps their tasks apart.
fn conflict(a: &v1::ServicePort, b: &v1::ServicePort) -> bool {
    (a.published, &a.protocol) == (b.published, &b.protocol) && [a.mode(), b.mode()].contains(&PublishMode::Ingress)
}
