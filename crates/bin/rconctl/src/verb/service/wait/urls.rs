//! How a command that waits ends: with the URL of each route, or with its problem. A route never changes the exit code.

use std::time::{Duration, Instant};

use rcon_compat::route::{state_word as route_word, url};
use rcon_proto::v1::{self, RouteState};
use rcon_rules::text::printable;

use super::Poller;
use crate::{
    connect::Agent,
    output::{print, warnings},
    report::Report,
    verb::{
        route,
        service::{client, state},
    },
};

/// How long a certificate that is being ordered is waited for.
const CERTIFICATE_WAIT: Duration = Duration::from_secs(30);
/// How long proxies get to connect to a task or to report that they cannot, which takes up to 10 s if packets are dropped.
const PROXY_WAIT: Duration = Duration::from_secs(15);
/// How long a problem may outlast the change that ends it. Nodes read their proxies' faults every 2 s.
const REPORT_DELAY: Duration = Duration::from_secs(3);

/// The routes of `services`. With `wait`, they first get time to settle.
pub async fn read(agent: &Agent, services: &[v1::ServiceView], wait: bool, quiet: bool) -> Vec<v1::RouteView> {
    if !services.iter().any(state::has_routes) {
        return Vec::new();
    }
    settled(agent, services, wait, quiet).await.unwrap_or_else(|report| {
        warnings(&[format!("the routes were not checked: {}; see `rconctl route ls`", report.summary())]);
        Vec::new()
    })
}

/// Prints routes with their states, unless `quiet`, and warns of their problems.
pub async fn report(agent: &Agent, services: &[v1::ServiceView], routes: &[v1::RouteView], quiet: bool) -> Result<(), Report> {
    for view in routes.iter().filter(|_| !quiet) {
        print(&format!("{}: {}\n", url(view), route_word(view)))?;
    }
    for service in services {
        let own = not_serving(service, routes);
        if !own.is_empty() {
            let word = Box::pin(state_word(agent, service, routes)).await.unwrap_or("unknown");
            warnings(&own.into_iter().map(|view| warning(view, word)).collect::<Vec<_>>());
        }
    }
    Ok(())
}

/// The routes of a service that are pending or have a problem.
pub fn not_serving<'a>(service: &v1::ServiceView, routes: &'a [v1::RouteView]) -> Vec<&'a v1::RouteView> {
    routes.iter().filter(|view| view.state() != RouteState::Serving && is_of(view, service)).collect()
}

async fn settled(agent: &Agent, services: &[v1::ServiceView], wait: bool, quiet: bool) -> Result<Vec<v1::RouteView>, Report> {
    let (started, mut poller, mut announces) = (Instant::now(), Poller::new(), !quiet);
    loop {
        if let Some(mut routes) = poller.tolerate(route::views(agent).await)? {
            routes.retain(|view| services.iter().any(|service| is_of(view, service)));
            if !wait || routes.iter().all(|view| started.elapsed() >= patience(view)) {
                return Ok(routes);
            }
            if let Some(view) = routes.iter().find(|view| announces && awaits_certificate(view)) {
                print(&format!("{}: waiting for its certificate\n", url(view)))?;
                announces = false;
            }
        }
        poller.pause().await;
    }
}

fn patience(view: &v1::RouteView) -> Duration {
    match view.state() {
        _ if awaits_certificate(view) => CERTIFICATE_WAIT,
        RouteState::Pending | RouteState::Degraded if !view.awaited_nodes.is_empty() => PROXY_WAIT,
        RouteState::Degraded | RouteState::Failing if view.serving_tasks > 0 => REPORT_DELAY,
        _ => Duration::ZERO,
    }
}

fn awaits_certificate(view: &v1::RouteView) -> bool {
    let has_none = view.certificate_expires_ms == 0 && view.route.as_ref().is_some_and(|route| route.tls() == v1::RouteTls::Auto);
    view.state() == RouteState::Pending && (has_none || view.awaited_nodes.is_empty())
}

fn is_of(view: &v1::RouteView, service: &v1::ServiceView) -> bool {
    service.service.as_ref().is_some_and(|service| service.id == view.service_id)
}

/// The state that `service ls` shows now.
pub async fn state_word(agent: &Agent, service: &v1::ServiceView, routes: &[v1::RouteView]) -> Option<&'static str> {
    let current = [client::inspect(agent, &client::id(service)).await.ok()?];
    let states = state::read(agent, &current, routes).await.ok()?;
    states.first().map(|state| state.word)
}

fn warning(view: &v1::RouteView, service_state: &str) -> String {
    let unconnected = format!("no task has been reached from {} yet", view.awaited_nodes.join(", "));
    let (problem, hint) = if awaits_certificate(view) {
        ("its certificate is still being ordered", "`rconctl route ls` shows the outcome")
    } else if view.problem.is_empty() {
        (unconnected.as_str(), "check that rcond runs there; `rconctl route ls` shows the outcome")
    } else {
        (view.problem.as_str(), view.hint.as_str())
    };
    format!("{} ({service_state}): {}: {}\n  hint: {}", view.service_name, url(view), printable(problem), printable(hint))
}
