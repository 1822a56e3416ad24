//! Copies what the proxy sees of its backends into the node's description, from which managers take the state of each route.

use std::{
    collections::BTreeMap,
    mem::replace,
    time::{Duration, Instant},
};

use rcon_ingress::control::{Fault, RouteStatus};
use rcon_networking::ingress::Ingress;
use rcon_proto::{
    routes::{MAX_CONNECTED_ROUTES, MAX_ROUTE_FAULTS, fingerprint},
    v1,
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use crate::limits;

/// The pause between polls while a route has a fault or awaits a connection, and after new tables.
const FAST_POLL: Duration = Duration::from_millis(250);
/// How long a route stays connected while its new backends await their probe, so that an update costs no write to the cluster.
const PROBE_GRACE: Duration = Duration::from_secs(2);

/// The routes that count as connected, by fingerprint, each with the time since which none of its backends is.
type Connected = BTreeMap<u32, Option<Instant>>;

/// Never returns. A node without a proxy does not poll. A proxy that does not answer has no connected route.
pub(super) async fn report(ingress: &Ingress, description: &watch::Sender<v1::NodeDescription>) {
    let mut connected = Connected::new();
    loop {
        let is_blank = |known: &v1::NodeDescription| known.route_faults.is_empty() && known.connected_routes.is_empty();
        if is_blank(&description.borrow()) {
            ingress.until_wanted().await;
        }
        let routes = ingress.status().await.map(|status| status.routes).unwrap_or_default();
        let is_unsettled = routes.iter().any(|route| route.fault.is_some() || route.connected == Some(false));
        connected = next_connected(&connected, &routes, Instant::now());
        let fingerprints: Vec<u32> = connected.keys().copied().take(MAX_CONNECTED_ROUTES).collect();
        let faults: Vec<v1::RouteFault> = routes.into_iter().filter_map(fault).take(MAX_ROUTE_FAULTS).collect();
        description.send_if_modified(|known| {
            let (old_faults, old_routes) = (replace(&mut known.route_faults, faults), replace(&mut known.connected_routes, fingerprints));
            old_faults != known.route_faults || old_routes != known.connected_routes
        });
        // The verdict of an update waits for the check of its new backends.
        if is_unsettled || timeout(limits::ROUTE_FAULT_POLL, ingress.until_new_tables()).await.is_ok() {
            sleep(FAST_POLL).await;
        }
    }
}

fn next_connected(before: &Connected, routes: &[RouteStatus], now: Instant) -> Connected {
    let entry = |route: &RouteStatus| {
        let key = fingerprint(&route.host, &route.path, &route.service);
        let since = match route.connected {
            Some(true) => None,
            Some(false) => Some(before.get(&key)?.unwrap_or(now)),
            // Managers know that it has no task.
            None => *before.get(&key)?,
        };
        since.is_none_or(|since| now - since < PROBE_GRACE).then_some((key, since))
    };
    routes.iter().filter_map(entry).collect()
}

fn fault(route: RouteStatus) -> Option<v1::RouteFault> {
    let kind = match route.fault? {
        Fault::Refused => v1::RouteFaultKind::Refused,
        Fault::PartlyRefused => v1::RouteFaultKind::PartlyRefused,
        Fault::InvalidResponse => v1::RouteFaultKind::InvalidResponse,
        Fault::ServerErrors => v1::RouteFaultKind::ServerErrors,
        Fault::Unreachable => v1::RouteFaultKind::Unreachable,
    };
    Some(v1::RouteFault { host: route.host, path: route.path, kind: kind.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_is_connected_from_its_first_connection_until_new_backends_have_had_time_for_theirs() {
        let (mut known, start) = (Connected::new(), Instant::now());
        let seen = [None, Some(false), Some(true), None, Some(false), Some(false), Some(false), Some(true)];
        let counts = (0..).zip(seen).map(|(second, connected)| {
            known = next_connected(&known, &[RouteStatus { connected, ..RouteStatus::default() }], start + Duration::from_secs(second));
            known.len()
        });
        assert_eq!(counts.collect::<Vec<_>>(), [0, 0, 1, 1, 1, 1, 0, 1]);
    }
}
