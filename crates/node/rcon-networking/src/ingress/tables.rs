//! The proxy's tables, from the assignments and the backends of each route. Pure.

use rcon_ingress::control::{Certificate, DEFAULT_HOST, Port, Route, RouteOptions, Tables};
use rcon_proto::v1::{self, RouteProtocol, RouteTls};

use crate::desired::RouteBackends;

/// What the proxy of this node is to serve.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Wanted {
    /// Without keys.
    pub(super) tables: Tables,
    /// The same certificates as in the tables, in their order, and then the htpasswd files, as a manager is asked for them.
    pub(super) certificates: Vec<v1::AssignedCertificate>,
}

impl Wanted {
    /// `None` unless this is an ingress node.
    #[must_use]
    pub fn of(set: &v1::Assignments, routes: Vec<RouteBackends>) -> Option<Self> {
        let ingress = set.ingress.as_ref()?;
        let route = |RouteBackends { route, service, backends }| Route {
            redirect: route.tls() == RouteTls::Auto,
            h2c: route.protocol() == RouteProtocol::H2c,
            options: options(&route, ingress),
            host: route.host,
            path: route.path,
            service,
            backends,
        };
        let certificate = |assigned: &v1::AssignedCertificate| Certificate {
            id: key_id(&assigned.id, assigned.version),
            hosts: assigned.hosts.iter().cloned().chain(assigned.is_default.then(|| DEFAULT_HOST.to_owned())).collect(),
            keys: None,
        };
        let tables = Tables {
            routes: routes.into_iter().map(route).collect(),
            certificates: ingress.certificates.iter().map(certificate).collect(),
            challenges: ingress.challenges.iter().map(|open| (open.token.clone(), open.key_authorization.clone())).collect(),
            thumbprint: ingress.acme_thumbprint.clone(),
            // Managers have checked them. One that cannot be read is not trusted.
            trusted_proxies: ingress.trusted_proxies.iter().filter_map(|subnet| subnet.parse().ok()).collect(),
            shares_https: false,
            node_drains: set.node.as_ref().is_some_and(|node| node.availability() == v1::Availability::Drain),
            users: ingress.password_files.values().map(|file| (key_id(&file.id, file.version), None)).collect(),
        };
        Some(Self { tables, certificates: ingress.certificates.iter().chain(ingress.password_files.values()).cloned().collect() })
    }

    /// The same on a node whose relay has `port`.
    #[must_use]
    pub fn beside_relay(mut self, port: Option<u16>) -> Self {
        self.tables.shares_https = port == Some(Port::Https.number());
        self
    }
}

/// A subnet that cannot be read allows nobody, and neither does a file that is not assigned.
fn options(route: &v1::Route, ingress: &v1::IngressAssignment) -> RouteOptions {
    let users = || ingress.password_files.get(&route.auth).map(|file| key_id(&file.id, file.version)).unwrap_or_default();
    RouteOptions {
        sticky: route.sticky,
        redirect_to: route.is_redirect().then(|| route.redirect.clone()),
        strip: route.strip,
        allow: (!route.allow.is_empty()).then(|| route.allow.iter().filter_map(|subnet| subnet.parse().ok()).collect()),
        auth: (!route.auth.is_empty()).then(users),
        https: route.protocol() == RouteProtocol::Https,
        passthrough: route.tls() == RouteTls::Passthrough,
    }
}

/// The proxy's name for one version of a certificate or an htpasswd file.
pub(super) fn key_id(id: &[u8], version: u64) -> String {
    id.iter().map(|byte| format!("{byte:02x}")).chain([format!("/{version}")]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_ingress_node_has_tables_and_each_version_of_a_certificate_has_its_own_id() {
        assert_eq!(Wanted::of(&v1::Assignments::default(), Vec::new()), None);
        let certificate = v1::AssignedCertificate { id: vec![1, 0xab].into(), version: 7, hosts: vec!["shop".into()], is_default: false };
        let ingress =
            v1::IngressAssignment { certificates: vec![certificate], trusted_proxies: vec!["10.0.0.0/8".into()], ..Default::default() };
        let set = v1::Assignments { ingress: Some(ingress), ..Default::default() };
        let plain = v1::Route { tls: RouteTls::None.into(), protocol: RouteProtocol::H2c.into(), ..Default::default() };
        let routes = [v1::Route::default(), plain].map(|route| RouteBackends { route, service: "web".into(), backends: Vec::new() });
        let tables = Wanted::of(&set, routes.into()).unwrap().tables;
        assert_eq!(tables.routes.iter().map(|route| (route.redirect, route.h2c)).collect::<Vec<_>>(), [(true, false), (false, true)]);
        assert_eq!((tables.certificates[0].id.as_str(), tables.trusted_proxies.len()), ("01ab/7", 1));
    }
}
