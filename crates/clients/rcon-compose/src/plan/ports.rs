//! Orders a deploy so that a port or route can pass between services.

use std::collections::BTreeSet;

use rcon_proto::{
    routes::ingress_port,
    v1::{self, PublishMode},
};

use super::Cluster;
use crate::Service;

/// What a service has that keeps another one from being stored.
enum Claim {
    Port(v1::ServicePort),
    Route(v1::Route),
}

/// Reorders the updates of each level so that a service gives up a port or route before another one takes it.
///
/// No such order exists where services swap ports, or where the taker must come first for `depends_on`. Returns the current specifications
/// of those givers without the ports in question, to be stored before any other service.
pub(super) fn order(services: &mut [Service], cluster: &Cluster) -> Vec<v1::ServiceSpec> {
    let group = |service: &Service| (service.level, cluster.service(&service.spec.name).is_none());
    let given_up = |service: &Service| -> Vec<Claim> {
        let Some(current) = cluster.service(&service.spec.name) else { return Vec::new() };
        let old_ports = ports(current).iter().filter(|port| !ports(&service.spec).contains(port));
        let old_routes = current.routes.iter().filter(|route| service.spec.routes.iter().all(|next| next.key() != route.key()));
        old_ports.cloned().map(Claim::Port).chain(old_routes.cloned().map(Claim::Route)).collect()
    };
    let mut pending: Vec<Vec<Claim>> = services.iter().map(given_up).collect();
    let mut early = BTreeSet::new();
    for position in 0..services.len() {
        let givers = |taker: usize| -> Vec<usize> {
            let gives = |giver: &usize| *giver != taker && pending[*giver].iter().any(|claim| takes(&services[taker], claim));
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
        let is_taken = |claim: Claim| services.iter().any(|other| other.spec.name != *name && takes(other, &claim));
        spec.endpoint.as_mut()?.ports.retain(|port| !is_taken(Claim::Port(port.clone())));
        spec.routes.retain(|route| !is_taken(Claim::Route(route.clone())));
        Some(spec)
    };
    early.iter().filter_map(release).collect()
}

fn ports(spec: &v1::ServiceSpec) -> &[v1::ServicePort] {
    spec.endpoint.as_ref().map_or(&[], |endpoint| &endpoint.ports)
}

/// Whether the managers would refuse `service` while another one has `claim`. Every route needs the ports 80 and 443.
fn takes(service: &Service, claim: &Claim) -> bool {
    let routes = &service.spec.routes;
    match claim {
        Claim::Port(port) => takes_port(service, port) || (ingress_port(port).is_some() && !routes.is_empty()),
        Claim::Route(route) => {
            routes.iter().any(|own| own.key() == route.key()) || ports(&service.spec).iter().any(|own| ingress_port(own).is_some())
        }
    }
}

fn takes_port(service: &Service, port: &v1::ServicePort) -> bool {
    let is_same = |own: &&v1::ServicePort| own.published != 0 && (own.published, &own.protocol) == (port.published, &port.protocol);
    ports(&service.spec).iter().filter(is_same).any(|own| [own.mode(), port.mode()].contains(&PublishMode::Ingress))
}
