//! The metrics of routes and certificates, in Prometheus' text format. Pure.

use rcon_proto::v1;
use rcon_types::prometheus::{self, metric};

pub(super) fn text(routes: &[v1::RouteView], certificates: &[v1::CertificateView]) -> String {
    let mut text = String::new();
    let route_labels = |view: &v1::RouteView| {
        let route = view.route.clone().unwrap_or_default();
        prometheus::labels(&[("host", &route.host), ("path", &route.path), ("service", &view.service_name)])
    };
    let labels: Vec<String> = routes.iter().map(route_labels).collect();
    let samples = || labels.iter().map(String::as_str).zip(routes);
    let tasks = samples().map(|(labels, view)| (labels, view.serving_tasks));
    metric(&mut text, "gauge", "route_serving_tasks", "Tasks that get the requests of a route.", tasks);
    let problems = samples().map(|(labels, view)| (labels, u8::from(!view.problem.is_empty())));
    metric(&mut text, "gauge", "route_problem", "1 while `rconctl route ls` shows an error for a route.", problems);

    let statuses: Vec<_> = certificates.iter().map(|view| (view.status.clone().unwrap_or_default(), view.source().word())).collect();
    let labels: Vec<String> =
        statuses.iter().map(|(status, source)| prometheus::labels(&[("name", &status.name), ("source", source)])).collect();
    let samples = || labels.iter().map(String::as_str).zip(statuses.iter().map(|(status, _)| status));
    let expiries = samples().filter(|(_, status)| status.not_after_ms > 0).map(|(labels, status)| (labels, status.not_after_ms / 1_000));
    metric(&mut text, "gauge", "route_certificate_expiry_timestamp_seconds", "When a certificate for routes expires.", expiries);
    let problems = samples().map(|(labels, status)| (labels, u8::from(status.problem.is_some())));
    metric(&mut text, "gauge", "route_certificate_problem", "1 while a certificate in use cannot be ordered or renewed.", problems);
    text
}

/// A page on which each of them appears.
pub(super) fn sample() -> String {
    let status = Some(v1::CertificateStatus { not_after_ms: 1, ..Default::default() });
    text(&[v1::RouteView::default()], &[v1::CertificateView { status, ..Default::default() }])
}
