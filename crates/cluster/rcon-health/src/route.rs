//! Routes and their certificates.

use rcon_proto::v1;
use serde::Serialize;

/// One route of a service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Route {
    /// `HOST[/PATH]`
    pub location: String,
    /// `serving`, `pending`, `degraded` or `failing`.
    pub state: &'static str,
    pub tls: bool,
    /// The service's name.
    pub service: String,
    /// 0 for a redirect.
    pub port: u32,
    /// As in `--route`; empty without options.
    pub options: String,
    /// The tasks that get its requests.
    pub tasks: u64,
    /// The name of the certificate that is served for it; empty without one.
    pub certificate: String,
    /// 0 without a certificate.
    pub expires_ms: u64,
    /// Why it does not work, or will stop working.
    pub problem: String,
    pub hint: String,
}

impl From<&v1::RouteView> for Route {
    fn from(view: &v1::RouteView) -> Self {
        let route = view.route.clone().unwrap_or_default();
        Self {
            location: route.location(),
            state: rcon_compat::route::state_word(view),
            tls: route.tls() != v1::RouteTls::None,
            service: view.service_name.clone(),
            port: route.port,
            options: if route.has_options() { route.option_fields().join(", ") } else { String::new() },
            tasks: view.serving_tasks,
            certificate: view.certificate.clone(),
            expires_ms: view.certificate_expires_ms,
            problem: view.problem.clone(),
            hint: view.hint.clone(),
        }
    }
}

/// A certificate that is issued or waited for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Certificate {
    pub name: String,
    /// `acme` or `user`.
    pub source: &'static str,
    /// `pending`, `valid`, `failed` or `expired`.
    pub state: &'static str,
    pub hosts: Vec<String>,
    pub issuer: String,
    /// 0 until it is issued.
    pub expires_ms: u64,
    /// Whether a route uses it or waits for it.
    pub routed: bool,
    pub problem: String,
    pub hint: String,
}

impl From<&v1::CertificateView> for Certificate {
    fn from(view: &v1::CertificateView) -> Self {
        let (status, issued) = (view.status.clone().unwrap_or_default(), view.issued.clone().unwrap_or_default());
        let problem = status.problem.clone().unwrap_or_default();
        Self {
            state: status.state().word(),
            name: status.name,
            source: view.source().word(),
            hosts: issued.hosts,
            issuer: issued.issuer,
            expires_ms: status.not_after_ms,
            routed: !view.route_hosts.is_empty(),
            problem: problem.message,
            hint: problem.hint,
        }
    }
}
