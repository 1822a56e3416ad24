//! The metrics of the proxy for routes. Pure.

use rcon_ingress::control::{DURATION_BOUNDS, Port, RouteStatus, Status};
use rcon_types::prometheus::labels;

use super::page::{Page, number};

/// The metrics of an ingress node. If its proxy does not answer, pass the default: both ports then show as closed.
pub(super) fn text(status: &Status) -> String {
    let mut page = Page::default();
    let ports = [Port::Http, Port::Https].map(|port| {
        (
            labels(&[("port", &port.number().to_string())]),
            f64::from(u8::from(status.listening.iter().any(|open| open.number() == port.number()))),
        )
    });
    page.metric("gauge", "ingress_listening", "1 if this node's proxy listens on a port, otherwise 0.", ports);
    let alone = |value: u64| [(String::new(), number(value))];
    page.metric("gauge", "ingress_connections", "Open connections of clients to this node's proxy.", alone(status.connections));
    page.metric("gauge", "ingress_active_requests", "Requests in progress, WebSockets included.", alone(status.requests));
    let responses = status.routes.iter().flat_map(|route| {
        let classes = ["1xx", "2xx", "3xx", "4xx", "5xx"].into_iter().zip(route.responses);
        classes.map(move |(class, count)| (of_route(route, Some(("code", class))), number(count)))
    });
    page.metric("counter", "ingress_requests_total", "Requests for a route, by the class of their response's status.", responses);
    durations(&mut page, &status.routes);
    let errors = status.routes.iter().map(|route| (of_route(route, None), number(route.backend_errors)));
    let help = "Connections to a route's tasks that could not be opened or broke before a response, also if a retry succeeded.";
    page.metric("counter", "ingress_backend_errors_total", help, errors);
    let refusals = status.refusals.iter().map(|(reason, count)| (labels(&[("reason", reason)]), number(*count)));
    page.metric("counter", "ingress_refused_total", "Connections and requests that the proxy refused.", refusals);
    let help = "Lines that could not be written to the access log.";
    page.metric("counter", "ingress_access_log_dropped_lines_total", help, alone(status.access_log_drops));
    page.0
}

/// A status in which every metric appears.
pub(super) fn sample() -> Status {
    Status { routes: vec![RouteStatus::default()], refusals: [(String::new(), 0)].into(), ..Status::default() }
}

fn durations(page: &mut Page, routes: &[RouteStatus]) {
    let mut samples = Vec::new();
    for route in routes {
        let total: u64 = route.responses.iter().sum();
        let buckets = DURATION_BOUNDS.iter().map(f64::to_string).zip(route.durations).chain([("+Inf".to_owned(), total)]);
        samples.extend(buckets.map(|(bound, count)| (format!("_bucket{}", of_route(route, Some(("le", &bound)))), number(count))));
        let own = of_route(route, None);
        samples.extend([(format!("_sum{own}"), route.duration_seconds), (format!("_count{own}"), number(total))]);
    }
    page.metric("histogram", "ingress_response_duration_seconds", "Time from a request's head to its response's head.", samples);
}

fn of_route(route: &RouteStatus, further: Option<(&str, &str)>) -> String {
    let own = [("host", route.host.as_str()), ("path", route.path.as_str()), ("service", route.service.as_str())];
    labels(&own.into_iter().chain(further).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_has_its_counters_and_a_histogram() {
        let (host, path, service) = ("shop".to_owned(), "/".to_owned(), "web".to_owned());
        let route = RouteStatus { host, path, service, responses: [0, 3, 0, 0, 1], durations: [2; 8], ..RouteStatus::default() };
        let page = text(&Status { listening: vec![Port::Http], routes: vec![route], ..Status::default() });
        for line in [
            r#"rcon_ingress_listening{port="80"} 1"#,
            r#"rcon_ingress_listening{port="443"} 0"#,
            r#"rcon_ingress_requests_total{host="shop",path="/",service="web",code="5xx"} 1"#,
            r#"rcon_ingress_response_duration_seconds_bucket{host="shop",path="/",service="web",le="0.005"} 2"#,
            r#"rcon_ingress_response_duration_seconds_bucket{host="shop",path="/",service="web",le="+Inf"} 4"#,
            r#"rcon_ingress_response_duration_seconds_count{host="shop",path="/",service="web"} 4"#,
        ] {
            assert!(page.lines().any(|own| own == line), "{line}\n{page}");
        }
    }
}
