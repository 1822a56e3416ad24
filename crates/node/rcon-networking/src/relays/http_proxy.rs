//! Tells `rcond peer-paths` how to reach relays through the HTTP proxy of this process's environment.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use rcon_peer_paths::control::{ProxyTunnel, Relay};
use rcon_proto::v1::Assignments;
use rcon_rpc::{http_proxy::configured, limits::MAX_ADDRESSES_TRIED};
use rcon_session::ledger::Ledger;
use rcon_types::{Backoff, http_proxy::PROXIED_PORT};
use tokio::{net::lookup_host, time::sleep};
use tracing::debug;

use super::{Locations, RelayHelpers};

/// How often the proxy's name is resolved again.
const RESOLVE: Duration = Duration::from_secs(30);

impl RelayHelpers {
    /// Resolves the proxy's name while relays have the port that it serves. A reconciliation must not wait for DNS.
    pub async fn resolve_proxy(self: Arc<Self>, ledger: Arc<Ledger>) {
        let Some(name) = configured().and_then(|proxy| proxy.address().ok()) else { return };
        let (mut sets, mut pause) = (ledger.watch(), Backoff::new(Duration::from_secs(1), RESOLVE));
        while sets.wait_for(|set| has_proxied_relays(set)).await.is_ok() {
            match lookup_host(name).await {
                Ok(found) => {
                    let mut found: Vec<SocketAddr> = found.take(MAX_ADDRESSES_TRIED).collect();
                    found.sort_unstable();
                    self.proxy_addresses.send_if_modified(|known| std::mem::replace(known, found) != *known);
                }
                Err(error) => debug!(name, %error, "could not resolve the HTTP proxy; its last addresses stay in use"),
            }
            sleep(pause.advance()).await;
        }
    }
}

fn has_proxied_relays(set: &Assignments) -> bool {
    set.relays.as_ref().is_some_and(|relays| relays.port == u32::from(PROXIED_PORT))
}

/// A tunnel for each of `relays` to which the proxy, which has `addresses`, applies.
pub(super) fn tunnels(relays: &[Relay], addresses: &[SocketAddr], locations: &Locations) -> Vec<ProxyTunnel> {
    let tunnel = |relay: &Relay| {
        // Only the proxy may be able to resolve the name at which the session has reached that node.
        let name = locations.managers.get(&relay.node).filter(|address| address.ip().is_none());
        let host = name.map_or_else(|| relay.address.ip().to_string(), |name| name.host().to_owned());
        let request = configured()?.request(&host, relay.address.port())?;
        Some(ProxyTunnel { relay: relay.address, proxy: addresses.to_vec(), request })
    };
    relays.iter().filter_map(tunnel).collect()
}
