//! The tables in the form in which requests use them. A change makes a new one, which keeps the pools and counters that still apply.

use std::{cmp::Reverse, collections::HashMap, net::IpAddr, sync::Arc, time::Instant};

use crate::{
    backend::{Backends, Pool},
    control::{self, Backend, RouteStatus, Tables},
    metrics::RouteMetrics,
    rules::{head::challenge_token, path::is_under},
};

/// A route with its connections and counters.
#[derive(Debug)]
pub(crate) struct Route {
    pub(crate) spec: control::Route,
    pub(crate) backends: Backends,
    pub(crate) metrics: Arc<RouteMetrics>,
}

#[derive(Debug, Default)]
pub(crate) struct Table {
    /// What it was made from, without certificates.
    pub(crate) source: Tables,
    /// The longest path first.
    hosts: HashMap<String, Vec<Arc<Route>>>,
    /// By backend, and whether it speaks HTTP/2.
    pools: HashMap<(Backend, bool), Arc<Pool>>,
}

impl Table {
    /// The table that follows this one, and the pools that it no longer has.
    pub(crate) fn followed_by(&self, source: Tables) -> (Self, Vec<Arc<Pool>>) {
        let mut hosts: HashMap<String, Vec<Arc<Route>>> = HashMap::new();
        let mut pools: HashMap<(Backend, bool), Arc<Pool>> = HashMap::new();
        for spec in &source.routes {
            let pool = |backend: &Backend| {
                let key = (*backend, spec.h2c);
                let kept_or_new = || self.pools.get(&key).cloned().unwrap_or_else(|| Arc::new(Pool::new(*backend)));
                Arc::clone(pools.entry(key).or_insert_with(kept_or_new))
            };
            let backends = Backends::new(spec.backends.iter().filter(|backend| backend.weight > 0).map(pool).collect());
            let metrics = self.same_route(spec).map(|route| Arc::clone(&route.metrics)).unwrap_or_default();
            hosts.entry(spec.host.clone()).or_default().push(Arc::new(Route { spec: spec.clone(), backends, metrics }));
        }
        for routes in hosts.values_mut() {
            routes.sort_by_key(|route| Reverse(route.spec.path.len()));
        }
        let retired = self.pools.iter().filter(|(key, _)| !pools.contains_key(*key)).map(|(_, pool)| Arc::clone(pool)).collect();
        (Self { source, hosts, pools }, retired)
    }

    /// The route with the longest prefix of a normalised path.
    pub(crate) fn route(&self, host: &str, key: &[u8]) -> Option<&Arc<Route>> {
        self.hosts.get(host)?.iter().find(|route| is_under(key, &route.spec.path))
    }

    /// This table's version of a route.
    pub(crate) fn same_route(&self, spec: &control::Route) -> Option<&Arc<Route>> {
        self.hosts.get(&spec.host)?.iter().find(|route| route.spec.path == spec.path && route.spec.service == spec.service)
    }

    /// The response to an HTTP-01 challenge, if the request is one that the cluster answers.
    pub(crate) fn challenge(&self, host: &str, path: &str) -> Option<String> {
        let token = challenge_token(path)?;
        if let Some(response) = self.source.challenges.get(token) {
            return Some(response.clone());
        }
        // An unknown host may have a route that this node has not heard of, because its daemon is down.
        let is_ours = self.hosts.get(host).is_none_or(|routes| routes.iter().any(|route| route.spec.redirect));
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
            let (fault, connected) = (route.backends.fault(Instant::now()), route.backends.connected());
            RouteStatus { host, path, service, fault, connected, ..route.metrics.status() }
        };
        self.source.routes.iter().filter_map(|spec| self.same_route(spec)).map(status).collect()
    }
}
