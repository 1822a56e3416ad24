//! How a wait ends: with the state of each service that has routes, and with each URL or its problem.

use std::collections::{BTreeMap, BTreeSet};

use rcon_compat::route::{state_word as route_word, url};
use rcon_proto::v1::{self, RouteState};
use rcon_types::{Failure, ServiceId};

use super::{awaited::Member, traffic::route_problem};
use crate::{certificates::views::Views, services::views::off_runtime, shared::Shared};

/// The routes of some services, with their certificates and DNS records.
#[derive(Default)]
pub(super) struct Routes(BTreeMap<ServiceId, Vec<v1::RouteView>>);

impl Routes {
    pub async fn read(shared: &Shared, members: &[Member]) -> Result<Self, Failure> {
        let (state, mut routes) = (shared.replica.state(), Self::default());
        let has_routes = |id: &ServiceId| state.service(*id).is_some_and(|service| service.spec.iter().any(|spec| !spec.routes.is_empty()));
        let ids: BTreeSet<ServiceId> = members.iter().map(|member| member.id).filter(has_routes).collect();
        if ids.is_empty() {
            return Ok(routes);
        }
        let mut views = off_runtime(move || Views::of(&state, rcon_clock::now_ms()).routes()).await?;
        shared.dns_records.check(&mut views).await;
        for view in views {
            if let Some(id) = ServiceId::from_slice(&view.service_id).ok().filter(|id| ids.contains(id)) {
                routes.0.entry(id).or_default().push(view);
            }
        }
        Ok(routes)
    }

    /// The URL of a route whose certificate is being ordered.
    pub fn awaiting_certificate(&self) -> Option<String> {
        self.0.values().flatten().find(|view| awaits_certificate(view)).map(url)
    }

    /// Each URL with its state, in the order of `route ls`.
    pub fn lines(&self) -> Vec<String> {
        let mut views: Vec<&v1::RouteView> = self.0.values().flatten().collect();
        views.sort_by_key(|&view| view.route.as_ref().map(|route| (&route.host, &route.path)));
        views.into_iter().map(|view| format!("{}: {}", url(view), route_word(view))).collect()
    }

    /// The state of a service that has converged; `None` if it is simply running.
    pub fn state_word(&self, id: ServiceId, lacks_port: bool) -> Option<&'static str> {
        let states = || self.of(id).map(v1::RouteView::state);
        match states().max() {
            Some(RouteState::Failing) if states().all(|state| state == RouteState::Failing) => Some("failing"),
            Some(RouteState::Failing | RouteState::Degraded) => Some("degraded"),
            _ if lacks_port => Some("degraded"),
            Some(RouteState::Pending) => Some("starting"),
            _ => None,
        }
    }

    /// One for each route of a service that is pending or has a problem.
    pub fn warnings(&self, id: ServiceId) -> Vec<String> {
        let word = self.state_word(id, false).unwrap_or("running");
        let warning = |view: &v1::RouteView| {
            let (problem, hint) = if awaits_certificate(view) {
                ("its certificate is still being ordered".to_owned(), "`rconctl route ls` shows the outcome".to_owned())
            } else {
                route_problem(view)
            };
            format!("{} ({word}): {}: {problem}\n  hint: {hint}", view.service_name, url(view))
        };
        self.of(id).filter(|view| view.state() != RouteState::Serving).map(warning).collect()
    }

    fn of(&self, id: ServiceId) -> impl Iterator<Item = &v1::RouteView> {
        self.0.get(&id).into_iter().flatten()
    }
}

fn awaits_certificate(view: &v1::RouteView) -> bool {
    let has_none = view.certificate_expires_ms == 0 && view.route.as_ref().is_some_and(|route| route.tls() == v1::RouteTls::Auto);
    view.state() == RouteState::Pending && (has_none || view.awaited_nodes.is_empty())
}
