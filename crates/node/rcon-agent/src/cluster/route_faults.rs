//! Copies the faults that the proxy sees into the node's description, from which managers take the state of each route.

use rcon_ingress::control::{Fault, RouteStatus};
use rcon_proto::{routes::MAX_ROUTE_FAULTS, v1};
use tokio::{sync::watch, time::sleep};

use crate::{limits, network::ingress::Ingress};

/// Never returns. A node without a proxy does not poll.
pub(super) async fn report(ingress: &Ingress, description: &watch::Sender<v1::NodeDescription>) {
    loop {
        if description.borrow().route_faults.is_empty() {
            ingress.until_wanted().await;
        }
        let routes = ingress.status().await.map(|status| status.routes).unwrap_or_default();
        let faults: Vec<v1::RouteFault> = routes.into_iter().filter_map(fault).take(MAX_ROUTE_FAULTS).collect();
        description.send_if_modified(|known| std::mem::replace(&mut known.route_faults, faults) != known.route_faults);
        sleep(limits::ROUTE_FAULT_POLL).await;
    }
}

fn fault(route: RouteStatus) -> Option<v1::RouteFault> {
    let kind = match route.fault? {
        Fault::Refused => v1::RouteFaultKind::Refused,
        Fault::PartlyRefused => v1::RouteFaultKind::PartlyRefused,
        Fault::InvalidResponse => v1::RouteFaultKind::InvalidResponse,
        Fault::Unreachable => v1::RouteFaultKind::Unreachable,
    };
    Some(v1::RouteFault { host: route.host, path: route.path, kind: kind.into() })
}
