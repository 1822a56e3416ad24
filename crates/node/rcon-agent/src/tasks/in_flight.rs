//! Whether a released task is still answering a request, judged from its sockets. Pure.
//!
//! A proxy closes each connection to a withdrawn task as soon as it has no request on it, and marks those of WebSockets. So for routes the
//! answer is exact, and needs no message between nodes. Other clients keep idle connections; there, the direction of the last data decides.

use std::{net::IpAddr, time::Duration};

use rcon_ingress::limits::WEBSOCKET_MSS;
use rcon_net::TcpConnection;
use rcon_proto::services::{INTERNAL_REQUEST_DRAIN_MS, MESH_SUBNET};

use super::{inputs::Assigned, sockets::Sockets};
use crate::limits::{INTERNAL_IDLE, LAST_REQUEST, PUBLISHED_IDLE};

/// What the timestamp option takes from each segment (RFC 7323).
const TIMESTAMP_BYTES: u32 = 12;

/// Whether a connection to the task has a request in progress.
pub fn has_requests(assigned: &Assigned, sockets: &Sockets, since_release: Duration) -> bool {
    let Some(connections) = &sockets.connections else { return sockets.clients > 0 && since_release < PUBLISHED_IDLE };
    let (routed, published) = (assigned.template.routed_ports(), assigned.template.published_tcp_targets());
    let is_proxy = |peer: IpAddr| matches!(peer, IpAddr::V4(peer) if MESH_SUBNET.contains(&peer) || sockets.gateway == Some(peer));
    connections.iter().filter(|connection| !connection.peer.is_loopback()).any(|connection| {
        let port = u32::from(connection.port);
        if routed.contains(&port) && is_proxy(connection.peer) {
            !connection.is_half_closed && ![WEBSOCKET_MSS, WEBSOCKET_MSS - TIMESTAMP_BYTES].contains(&connection.mss)
        } else if published.contains(&port) {
            is_busy(connection, PUBLISHED_IDLE, since_release)
        } else {
            let has_time = since_release < Duration::from_millis(INTERNAL_REQUEST_DRAIN_MS);
            has_time && !assigned.is_on_host_network() && is_busy(connection, INTERNAL_IDLE, since_release)
        }
    })
}

fn is_busy(connection: &TcpConnection, idle_after: Duration, since_release: Duration) -> bool {
    // Data in both directions since then means that the request of that time was answered.
    let has_moved_on = connection.since_sent.max(connection.since_received) < since_release.saturating_sub(LAST_REQUEST);
    !has_moved_on && (connection.is_unanswered || connection.is_sending || connection.since_sent < idle_after)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rcon_proto::v1;

    use super::*;

    /// A client of port 80, which is routed and published.
    fn client(peer: &str, sent_s: u64, received_s: u64) -> TcpConnection {
        TcpConnection {
            port: 80,
            peer: peer.parse().unwrap(),
            is_half_closed: false,
            is_sending: false,
            is_unanswered: received_s < sent_s,
            since_sent: Duration::from_secs(sent_s),
            since_received: Duration::from_secs(received_s),
            mss: 1318,
        }
    }

    #[test]
    fn requests_are_waited_for_and_idle_connections_and_websockets_are_not() {
        let ports = vec![v1::ServicePort { protocol: "tcp".to_owned(), target: 80, ..Default::default() }];
        let routes = vec![v1::Route { port: 80, ..Default::default() }];
        let template = v1::Template { endpoint: Some(v1::EndpointSpec { ports, ..Default::default() }), routes, ..Default::default() };
        let assigned = Assigned { task: Arc::default(), template: Arc::new(template), confirmed: true };
        let (local_proxy, remote_proxy, outside) = ("10.0.0.1", "100.112.0.2", "192.0.2.1");
        for (name, connection, expected) in [
            ("a paused response to this node's proxy", client(local_proxy, 20, 21), true),
            ("the same to another node's", client(remote_proxy, 20, 21), true),
            ("a request that the proxy has given up", TcpConnection { is_half_closed: true, ..client(local_proxy, 21, 20) }, false),
            ("a WebSocket", TcpConnection { mss: WEBSOCKET_MSS - TIMESTAMP_BYTES, ..client(remote_proxy, 21, 20) }, false),
            ("a slow request", client(outside, 21, 20), true),
            ("an upload", client(outside, 20, 0), true),
            ("a download", client(outside, 2, 20), true),
            ("a download by a slow reader", TcpConnection { is_sending: true, ..client(outside, 9, 20) }, true),
            ("an idle connection", client(outside, 20, 21), false),
            ("an idle connection to another port", TcpConnection { port: 81, ..client(outside, 2, 20) }, false),
            ("an endless series of requests", client(outside, 1, 0), false),
            ("a health check", client("127.0.0.1", 21, 20), false),
        ] {
            let sockets = Sockets { connections: Some(vec![connection]), gateway: local_proxy.parse().ok(), ..Sockets::default() };
            assert_eq!(has_requests(&assigned, &sockets, Duration::from_secs(9)), expected, "{name}");
        }
    }
}
