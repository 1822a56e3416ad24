//! Fits the published ports of a stack to the cluster, and orders a deploy so that a port can pass from one service to another.

use std::collections::BTreeSet;

use rcon_proto::{
    services::HOST_NETWORK_PORTS_LEVEL,
    v1::{self, PublishMode},
};

use super::Cluster;
use crate::{Diagnostics, Service};

/// Leaves out the ports of a service on the host's network where older managers would refuse them. They redirect nothing.
pub(super) fn drop_unsupported(service: &mut Service, cluster: &Cluster, diagnostics: &mut Diagnostics) {
    let mut networks = service.spec.task.iter().flat_map(|task| &task.container).flat_map(|container| &container.networks);
    let is_on_host = networks.any(|attachment| attachment.network == "host");
    if cluster.feature_level < HOST_NETWORK_PORTS_LEVEL && is_on_host && !ports(&service.spec).is_empty() {
        service.spec.endpoint.get_or_insert_default().ports.clear();
        let message = format!("ignored: ports on the network `host` need feature level {HOST_NETWORK_PORTS_LEVEL}");
        diagnostics.warnings.insert(service.position_of("--publish").problem(message, "upgrade rcond on all managers"));
    }
}

/// Reorders the updates of each level so that a service gives up a port before another one takes it.
///
/// No such order exists where services swap ports, or where the taker must come first for `depends_on`. Returns the current specifications
/// of those givers without the ports in question, to be stored before any other service.
pub(super) fn order(services: &mut [Service], cluster: &Cluster) -> Vec<v1::ServiceSpec> {
    let group = |service: &Service| (service.level, cluster.service(&service.spec.name).is_none());
    let given_up = |service: &Service| -> Vec<v1::ServicePort> {
        let current = cluster.service(&service.spec.name).map_or(&[][..], ports);
        current.iter().filter(|port| !service.spec.endpoint.iter().any(|next| next.ports.contains(port))).cloned().collect()
    };
    let mut pending: Vec<Vec<v1::ServicePort>> = services.iter().map(given_up).collect();
    let mut early = BTreeSet::new();
    for position in 0..services.len() {
        let givers = |taker: usize| -> Vec<usize> {
            let gives = |giver: &usize| *giver != taker && pending[*giver].iter().any(|port| takes(&services[taker], port));
            (position..services.len()).filter(gives).collect()
        };
        let mut candidates = (position..services.len()).take_while(|other| group(&services[*other]) == group(&services[position]));
        let next = candidates.find(|taker| givers(*taker).is_empty()).unwrap_or(position);
        for giver in givers(next) {
            early.insert(services[giver].spec.name.clone());
        }
        services[position..=next].rotate_right(1);
        pending[position..=next].rotate_right(1);
    }
    let release = |name: &String| {
        let mut spec = cluster.service(name)?.clone();
        let is_taken = |port: &v1::ServicePort| services.iter().any(|other| other.spec.name != *name && takes(other, port));
        spec.endpoint.as_mut()?.ports.retain(|port| !is_taken(port));
        Some(spec)
    };
    early.iter().filter_map(release).collect()
}

fn ports(spec: &v1::ServiceSpec) -> &[v1::ServicePort] {
    spec.endpoint.as_ref().map_or(&[], |endpoint| &endpoint.ports)
}

/// Whether the managers would refuse `service` while another one has `port`.
fn takes(service: &Service, port: &v1::ServicePort) -> bool {
    let is_same = |own: &&v1::ServicePort| own.published != 0 && (own.published, &own.protocol) == (port.published, &port.protocol);
    ports(&service.spec).iter().filter(is_same).any(|own| [own.mode(), port.mode()].contains(&PublishMode::Ingress))
}
