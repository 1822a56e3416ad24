//! The tables in the form in which requests use them. A change makes a new one, which keeps the pools and counters that still apply.

use std::{
    cmp::Reverse,
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Instant,
};

use hyper::{StatusCode, http::request::Parts};
use rcon_types::MutexExt;

use crate::{
    backend::{Backends, Pool, Responses},
    control::{self, Backend, Fault, RouteStatus, Tables},
    metrics::RouteMetrics,
    options::Users,
    rules::{
        head::challenge_token,
        health::is_health_check,
        path::{is_under, may_be_under},
        refusal::Refusal,
        sticky::cookie_name,
        wildcard::wildcard_of,
    },
};

/// A route with its connections and counters.
#[derive(Debug)]
pub(crate) struct Route {
    pub(crate) spec: control::Route,
    pub(crate) backends: Backends,
    /// A backend changes with its tasks, so new tasks begin with none. Draining backends, which may lead to old tasks, are left out.
    pub(crate) responses: HashMap<Backend, Arc<Mutex<Responses>>>,
    pub(crate) metrics: Arc<RouteMetrics>,
    /// The name of a sticky route's cookie.
    pub(crate) cookie: Option<String>,
}

impl Route {
    pub(crate) fn allows(&self, client: IpAddr) -> bool {
        self.spec.options.allow.as_ref().is_none_or(|subnets| subnets.iter().any(|subnet| subnet.contains(&client)))
    }

    pub(crate) fn is_protected(&self) -> bool {
        self.spec.options.allow.is_some() || self.spec.options.auth.is_some()
    }

    /// Whether the proxy sends requests of its own to the backends.
    pub(crate) fn is_checked(&self) -> bool {
        !self.spec.h2c && !self.spec.options.passthrough && self.spec.options.redirect_to.is_none()
    }

    /// [`RouteStatus::fault`] and [`RouteStatus::connected`].
    fn condition(&self) -> (Option<Fault>, Option<bool>) {
        let responses: Vec<Responses> = self.responses.values().map(|responses| *responses.locked()).collect();
        let fault = self.backends.fault(Instant::now());
        if matches!(fault, None | Some(Fault::PartlyRefused)) && Responses::are_failing(responses.iter().copied()) {
            return (Some(Fault::ServerErrors), Some(true));
        }
        let awaits_check = self.is_checked() && responses.into_iter().any(Responses::is_awaited);
        (fault, self.backends.connected().map(|is_connected| is_connected && !awaits_check))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Table {
    /// What it was made from, without certificates.
    pub(crate) source: Tables,
    /// The longest path first.
    hosts: HashMap<String, Vec<Arc<Route>>>,
    /// By backend, and whether it speaks HTTP/2, and TLS.
    pools: HashMap<(Backend, bool, bool), Arc<Pool>>,
    /// By their id without its version.
    users: HashMap<String, Arc<Users>>,
    pub(crate) has_passthrough: bool,
}

impl Table {
    /// The table that follows this one, and the pools that it no longer has.
    pub(crate) fn followed_by(&self, mut source: Tables) -> (Self, Vec<Arc<Pool>>) {
        let mut hosts: HashMap<String, Vec<Arc<Route>>> = HashMap::new();
        let mut pools: HashMap<(Backend, bool, bool), Arc<Pool>> = HashMap::new();
        for spec in &source.routes {
            let pool = |backend: &Backend| {
                let key = (*backend, spec.h2c, spec.options.https);
                let kept_or_new = || self.pools.get(&key).cloned().unwrap_or_else(|| Arc::new(Pool::new(*backend)));
                Arc::clone(pools.entry(key).or_insert_with(kept_or_new))
            };
            let backends = Backends::new(spec.backends.iter().filter(|backend| backend.weight > 0).map(pool).collect());
            let metrics = self.same_route(spec).map(|route| Arc::clone(&route.metrics)).unwrap_or_default();
            let known = self.same_route(spec).filter(|old| old.spec.h2c == spec.h2c && old.spec.options == spec.options);
            let kept = |backend: &Backend| (*backend, known.and_then(|old| old.responses.get(backend)).cloned().unwrap_or_default());
            let responses = spec.backends.iter().filter(|backend| backend.weight > 0 && !backend.draining).map(kept).collect();
            let cookie = spec.options.sticky.then(|| cookie_name(&spec.service));
            hosts.entry(spec.host.clone()).or_default().push(Arc::new(Route { spec: spec.clone(), backends, responses, metrics, cookie }));
        }
        for routes in hosts.values_mut() {
            routes.sort_by_key(|route| Reverse(route.spec.path.len()));
        }
        let retired = self.pools.iter().filter(|(key, _)| !pools.contains_key(*key)).map(|(_, pool)| Arc::clone(pool)).collect();
        let users = self.users_for(&mut source);
        let has_passthrough = source.routes.iter().any(|route| route.options.passthrough);
        (Self { source, hosts, pools, users, has_passthrough }, retired)
    }

    /// Keeps the users that have not changed, with their logins, and fills them in for a successor.
    fn users_for(&self, source: &mut Tables) -> HashMap<String, Arc<Users>> {
        let mut all = HashMap::new();
        for (id, file) in &mut source.users {
            if file.is_none() {
                *file = self.source.users.get(id).cloned().flatten();
            }
            let kept = self.users(id).filter(|users| file.as_ref().is_none_or(|file| *file == users.file)).cloned();
            let users = kept.or_else(|| file.clone().map(|file| Arc::new(Users::new(file))));
            all.extend(users.map(|users| (without_version(id).to_owned(), users)));
        }
        all
    }

    pub(crate) fn users(&self, id: &str) -> Option<&Arc<Users>> {
        self.users.get(without_version(id))
    }

    /// The route with the longest prefix of a normalised path: of the host itself, else of its wildcard.
    pub(crate) fn route(&self, host: &str, key: &[u8]) -> Result<&Arc<Route>, Refusal> {
        for route in self.exact(host).iter().chain(std::iter::once_with(|| self.wildcard(host)).flatten()) {
            if is_under(key, &route.spec.path) {
                return Ok(route);
            }
            // The next route may lead to the same tasks.
            if route.is_protected() && may_be_under(key, &route.spec.path) {
                return Err(Refusal::DisguisedPath);
            }
        }
        Err(Refusal::NoRoute)
    }

    /// The passthrough route for a server name. Open paths without TLS, as for ACME challenges, leave the name to its wildcard.
    pub(crate) fn passthrough(&self, name: &str) -> Option<&Arc<Route>> {
        let takes_name = |route: &Arc<Route>| route.spec.redirect || route.spec.path == "/" || route.is_protected();
        let routes = Some(self.exact(name)).filter(|routes| routes.iter().any(takes_name)).unwrap_or_else(|| self.wildcard(name));
        routes.iter().find(|route| route.spec.options.passthrough)
    }

    fn exact(&self, host: &str) -> &[Arc<Route>] {
        self.hosts.get(host).filter(|_| !host.starts_with('*')).map_or(&[], Vec::as_slice)
    }

    fn wildcard(&self, host: &str) -> &[Arc<Route>] {
        wildcard_of(host).and_then(|wildcard| self.hosts.get(&wildcard)).map_or(&[], Vec::as_slice)
    }

    /// The response, if the request is a load balancer's health check.
    pub(crate) fn health(&self, head: &Parts) -> Option<(StatusCode, &'static str)> {
        let response = if self.source.node_drains { (StatusCode::SERVICE_UNAVAILABLE, "draining\n") } else { (StatusCode::OK, "ok\n") };
        is_health_check(head).then_some(response)
    }

    /// This table's version of a route.
    pub(crate) fn same_route(&self, spec: &control::Route) -> Option<&Arc<Route>> {
        self.hosts.get(&spec.host)?.iter().find(|route| route.spec.path == spec.path && route.spec.service == spec.service)
    }

    /// The same, or the route of another service that has taken it over and admits the same requests.
    pub(crate) fn successor(&self, spec: &control::Route) -> Option<&Arc<Route>> {
        let route = self.hosts.get(&spec.host)?.iter().find(|route| route.spec.path == spec.path)?;
        (route.spec.service == spec.service || (route.spec.options == spec.options && route.spec.redirect == spec.redirect))
            .then_some(route)
    }

    /// The response to an HTTP-01 challenge, if the request is one that the cluster answers.
    pub(crate) fn challenge(&self, host: &str, path: &str) -> Option<String> {
        let token = challenge_token(path)?;
        if let Some(response) = self.source.challenges.get(token) {
            return Some(response.clone());
        }
        // An unknown host may have a route that this node has not heard of, because its daemon is down.
        let is_ours = match self.exact(host) {
            [] => self.wildcard(host).is_empty(),
            routes => routes.iter().any(|route| route.spec.redirect),
        };
        (is_ours && !self.source.thumbprint.is_empty()).then(|| format!("{token}.{}", self.source.thumbprint))
    }

    pub(crate) fn trusts(&self, peer: IpAddr) -> bool {
        self.source.trusted_proxies.iter().any(|subnet| subnet.contains(&peer))
    }

    pub(crate) fn routes(&self) -> impl Iterator<Item = &Arc<Route>> {
        self.hosts.values().flatten()
    }

    pub(crate) fn pools(&self) -> impl Iterator<Item = &Arc<Pool>> {
        self.pools.values()
    }

    /// In the order of the tables.
    pub(crate) fn statuses(&self) -> Vec<RouteStatus> {
        let status = |route: &Arc<Route>| {
            let (host, path, service) = (route.spec.host.clone(), route.spec.path.clone(), route.spec.service.clone());
            let (fault, connected) = route.condition();
            RouteStatus { host, path, service, fault, connected, ..route.metrics.status() }
        };
        self.source.routes.iter().filter_map(|spec| self.same_route(spec)).map(status).collect()
    }
}

fn without_version(id: &str) -> &str {
    id.split_once('/').map_or(id, |(name, _)| name)
}
