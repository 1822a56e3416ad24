//! Finds the requests that a change lets past the `allow` or `auth` of a route.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter::successors,
};

use rcon_proto::v1;
use rcon_state::State;

use super::Loss;

/// A route with the name of its service.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub service: &'a str,
    pub route: &'a v1::Route,
}

/// Routes by host and [`prefix`].
pub(super) struct Table<'a>(BTreeMap<(&'a str, &'a str), Entry<'a>>);

/// Requests that take `open`, and so lack restrictions of `protected`.
pub(super) struct Exposure<'a> {
    pub protected: Entry<'a>,
    pub open: Entry<'a>,
    host: &'a str,
    path: String,
    /// The restrictions that they lack.
    keys: &'static str,
    /// They never took `protected`, but lead to the same port and path at the tasks.
    is_bypass: bool,
    /// The change has removed `protected`, or one of its restrictions.
    has_ended: bool,
}

/// What a change exposes that was not exposed before. A protected route that it adds may have a bypass only in a service that
/// `is_restored`: that was accepted when its specification was first stored.
pub(super) fn exposures<'a>(before: &Table<'a>, after: &Table<'a>, is_restored: impl Fn(&str) -> bool) -> Vec<Exposure<'a>> {
    let identity = |found: &Exposure<'_>| (found.location(), found.protected.route.location());
    let (old_guards, mut new_guards) = (before.guards(), after.guards());
    // Protecting a path for another service says nothing about the service that had it.
    new_guards.retain(|(protected, behind)| protected.service == behind.service && !is_restored(protected.service));
    let known: BTreeSet<_> = bypasses(before, &old_guards, before).iter().map(identity).collect();
    let mut found = rerouted(before, after);
    let candidates = bypasses(before, &old_guards, after).into_iter().chain(bypasses(after, &new_guards, after));
    found.extend(candidates.filter(|bypass| !known.contains(&identity(bypass))));
    found
}

/// The host and the shortest path of the requests that both routes match.
pub(super) fn overlap<'a>(one: &'a v1::Route, other: &'a v1::Route) -> Option<(&'a str, &'a str)> {
    let covers = |wide: &str, host: &str| wide == host || wide.strip_prefix("*.").is_some_and(|domain| parent(host) == Some(domain));
    let (_, narrow) = [(one, other), (other, one)].into_iter().find(|(wide, narrow)| covers(&wide.host, &narrow.host))?;
    Some((narrow.host.as_str(), longer(prefix(one), prefix(other))?))
}

/// The requests that took a protected route, and now take one with fewer restrictions.
fn rerouted<'a>(before: &Table<'a>, after: &Table<'a>) -> Vec<Exposure<'a>> {
    let check = |protected: Entry<'a>, open: Entry<'a>| {
        let keys = lacking(protected.route, open.route)?;
        let (host, path) = overlap(protected.route, open.route)?;
        (before.leads_to(host, path, protected) && after.leads_to(host, path, open)).then(|| {
            let has_ended = after.lacks(protected.route);
            Exposure { protected, open, host, path: path.to_owned(), keys, is_bypass: false, has_ended }
        })
    };
    let mut found = Vec::new();
    for protected in before.protected() {
        found.extend(after.0.values().filter_map(|open| check(protected, *open)));
    }
    found
}

/// The requests in `table` that reach the port and path behind one of the `guards` of `guarded` through a route with fewer restrictions.
fn bypasses<'a>(guarded: &Table<'a>, guards: &[(Entry<'a>, Entry<'a>)], table: &Table<'a>) -> Vec<Exposure<'a>> {
    let mut open_routes: BTreeMap<(&str, u32), Vec<Entry<'a>>> = BTreeMap::new();
    for entry in table.0.values().filter(|entry| entry.route.allow.is_empty() || entry.route.auth.is_empty()) {
        open_routes.entry((entry.service, entry.route.port)).or_default().push(*entry);
    }
    let check = |protected: Entry<'a>, behind: &'a v1::Route, open: Entry<'a>| {
        let keys = lacking(protected.route, open.route)?;
        let at_task =
            longer(prefix(protected.route).strip_prefix(stripped(behind))?, prefix(open.route).strip_prefix(stripped(open.route))?)?;
        let [closed, path] = [behind, open.route].map(|route| format!("{}{at_task}", stripped(route)));
        let host = open.route.host.as_str();
        let is_exposed = guarded.leads_to(&protected.route.host, &closed, protected) && table.leads_to(host, &path, open);
        is_exposed.then(|| Exposure { protected, open, host, path, keys, is_bypass: true, has_ended: table.lacks(protected.route) })
    };
    let mut found = Vec::new();
    for &(protected, behind) in guards {
        let same_port = open_routes.get(&(behind.service, behind.route.port)).into_iter().flatten();
        found.extend(same_port.filter_map(|open| check(protected, behind.route, *open)));
    }
    found
}

impl<'a> Table<'a> {
    pub fn of(state: &'a State) -> Self {
        Self::new(state.routes().filter_map(|(id, route)| Some(Entry { service: &state.service(id)?.spec.as_ref()?.name, route })))
    }

    pub fn of_service(spec: &'a v1::ServiceSpec) -> Self {
        Self::new(spec.routes.iter().map(|route| Entry { service: &spec.name, route }))
    }

    pub fn new(entries: impl Iterator<Item = Entry<'a>>) -> Self {
        Self(entries.map(|entry| ((entry.route.host.as_str(), prefix(entry.route)), entry)).collect())
    }

    pub fn without(&self, service: &str) -> Self {
        Self::new(self.0.values().copied().filter(|entry| entry.service != service))
    }

    fn protected(&self) -> impl Iterator<Item = Entry<'a>> {
        self.0.values().copied().filter(|entry| entry.route.is_protected())
    }

    /// Each protected route, paired with itself and with the route of another service that it keeps requests from.
    fn guards(&self) -> Vec<(Entry<'a>, Entry<'a>)> {
        let mut guards = Vec::new();
        for protected in self.protected() {
            let behind = self.find(&protected.route.host, prefix(protected.route), |other| other.service != protected.service);
            guards.push((protected, protected));
            guards.extend(behind.filter(|behind| lacking(protected.route, behind.route).is_some()).map(|behind| (protected, behind)));
        }
        guards
    }

    /// Whether no route has the host, the path and the restrictions of `protected`.
    fn lacks(&self, protected: &v1::Route) -> bool {
        self.0.get(&(protected.host.as_str(), prefix(protected))).is_none_or(|entry| lacking(protected, entry.route).is_some())
    }

    fn leads_to(&self, host: &str, path: &str, entry: Entry<'_>) -> bool {
        self.find(host, path, |_| true).is_some_and(|found| found.route.key() == entry.route.key())
    }

    /// As [`rcon_state::matching_route`] among the routes that count, without a scan.
    fn find(&self, host: &str, path: &str, counts: impl Fn(&Entry<'a>) -> bool) -> Option<Entry<'a>> {
        let wildcard = parent(host).map(|domain| format!("*.{domain}"));
        for host in [Some(host), wildcard.as_deref()].into_iter().flatten() {
            let paths = successors(Some(path), |&path| Some(path.rsplit_once('/')?.0));
            if let Some(found) = paths.filter_map(|path| self.0.get(&(host, path)).copied()).find(&counts) {
                return Some(found);
            }
        }
        None
    }
}

impl Exposure<'_> {
    /// `HOST[/PATH]` of the requests.
    pub fn location(&self) -> String {
        format!("{}{}", self.host, self.path)
    }

    /// The route that would restrict these requests and leave them their way, if there is one.
    pub fn closing_route(&self) -> Option<v1::Route> {
        let (protected, mut route) = (self.protected.route, self.open.route.clone());
        // It would strip a longer prefix.
        if route.strip && prefix(&route) != self.path {
            return None;
        }
        (route.host, route.path) = (self.host.to_owned(), self.path.clone());
        if route.allow.is_empty() {
            route.allow.clone_from(&protected.allow);
        }
        if route.auth.is_empty() {
            route.auth.clone_from(&protected.auth);
        }
        rcon_proto::routes::normalise(route).ok()
    }

    pub fn loss<'a>(&self, service: &'a str) -> Loss<'a> {
        let (exposed, keys, owner) = (self.location(), self.keys, self.open.service);
        let (protected, open) = (self.protected.route.location(), self.open.route.location());
        let message = if self.is_bypass {
            format!("{exposed} would lead to the same port and path as {protected}, without {keys}")
        } else {
            format!("{exposed} would no longer be protected by {keys}: the route {open} of service `{owner}` would serve it")
        };
        let remedy = match self.closing_route() {
            _ if self.has_ended && open == protected => format!("keep the route as `{}`", self.protected.route),
            _ if self.has_ended => format!("keep the route `{}`, or first protect or remove the route {open}", self.protected.route),
            Some(route) => format!("give service `{owner}` the route `{route}`"),
            None => format!("give the route {open} the same {keys}, or lead it to another port"),
        };
        Loss { service, name: if self.has_ended { protected } else { exposed }, flag: "--route", message, remedy }
    }
}

/// The restrictions of `protected` that the requests of `other` reach the tasks without.
fn lacking(protected: &v1::Route, other: &v1::Route) -> Option<&'static str> {
    match (!protected.allow.is_empty() && other.allow.is_empty(), !protected.auth.is_empty() && other.auth.is_empty()) {
        _ if other.is_redirect() => None,
        (true, true) => Some("`allow` and `auth`"),
        (true, false) => Some("`allow`"),
        (false, true) => Some("`auth`"),
        (false, false) => None,
    }
}

/// The path of a route, and nothing for `/`.
fn prefix(route: &v1::Route) -> &str {
    route.path.trim_end_matches('/')
}

/// What the proxy removes from the paths of a route's requests.
fn stripped(route: &v1::Route) -> &str {
    if route.strip { prefix(route) } else { "" }
}

/// The longer of two paths, if it is the other or below it.
fn longer<'a>(one: &'a str, other: &'a str) -> Option<&'a str> {
    let (short, long) = if one.len() < other.len() { (one, other) } else { (other, one) };
    long.strip_prefix(short).filter(|rest| rest.is_empty() || rest.starts_with('/')).map(|_| long)
}

fn parent(host: &str) -> Option<&str> {
    Some(host.split_once('.')?.1)
}
