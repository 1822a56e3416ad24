//! Whether a released task is still answering a request, judged from its sockets. Pure.
//!
//! A proxy closes each connection to a withdrawn task as soon as it has no request on it, and marks those of WebSockets. So for routes the
//! answer is exact, and needs no message between nodes. Other clients keep idle connections; there, the direction of the last data decides.
//! No connection is closed on that estimate: a pause in a response or in a transaction looks like one between requests.

use std::{net::IpAddr, time::Duration};

use rcon_ingress::limits::WEBSOCKET_MSS;
use rcon_net::TcpConnection;
use rcon_proto::{
    services::{INTERNAL_REQUEST_DRAIN_MS, MESH_SUBNET, UNFINISHED_REQUESTS},
    v1::TaskStatus,
};

pub use super::inputs::Requests;
use super::{inputs::Assigned, sockets::Sockets};
use crate::limits::{
    HEARTBEAT_REPLY, HEARTBEAT_WAIT, INTERNAL_IDLE, LAST_REQUEST, PUBLISHED_IDLE, QUIET_POLL, QUIET_WAIT, UNANSWERED_WAIT,
};

/// What the timestamp option takes from each segment (RFC 7323).
const TIMESTAMP_BYTES: u32 = 12;

const HINT: &str = "they fail unless the program finishes its requests after the stop signal; make it do that, use a --route for \
                    keep-alive clients and WebSockets, or raise --stop-drain for long requests";

impl Requests {
    /// Takes in sockets that have just been read.
    pub fn observe(&mut self, assigned: &Assigned, sockets: &Sockets, since_release: Duration) {
        let activities = activities(assigned, sockets, since_release);
        let has = |activity| activities.contains(&activity);
        let is_answering = has(Activity::Request) || has(Activity::Paused);
        self.answered_after = self.answered_after.or_else(|| (!is_answering).then_some(since_release));
        self.awaits_quiet = has(Activity::Series) && self.answered_after.is_some_and(|after| since_release < after + QUIET_WAIT);
        self.is_awaited = is_answering || has(Activity::Reply) || self.awaits_quiet;
        self.unfinished = activities.iter().filter(|activity| !matches!(activity, Activity::Idle | Activity::Paused)).count();
    }

    /// Adds a warning to the final status of a task that was stopped with requests in progress.
    #[must_use]
    pub fn with_warning(&self, status: TaskStatus) -> TaskStatus {
        if self.unfinished == 0 || !status.error.is_empty() {
            return status;
        }
        let plural = if self.unfinished == 1 { "" } else { "s" };
        let error = format!("{UNFINISHED_REQUESTS}, judging by the traffic on {} connection{plural}", self.unfinished);
        TaskStatus { error, hint: HINT.to_owned(), ..status }
    }
}

/// What a connection is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Activity {
    /// It is between requests.
    Idle,
    /// A response has ended or paused a short time ago.
    Paused,
    /// It has a request that is waited for.
    Request,
    /// It has a further request, of a client that keeps using the connection.
    Series,
    /// The client has replied at once to the task's data: to a heartbeat, or with its next request.
    Reply,
    /// It has a request that is not waited for any more.
    Overdue,
}

fn activities(assigned: &Assigned, sockets: &Sockets, since_release: Duration) -> Vec<Activity> {
    let Some(connections) = &sockets.connections else {
        return vec![if sockets.clients > 0 && since_release < PUBLISHED_IDLE { Activity::Paused } else { Activity::Idle }];
    };
    let (routed, published) = (assigned.template.routed_ports(), assigned.template.published_tcp_targets());
    let is_proxy = |peer: IpAddr| matches!(peer, IpAddr::V4(peer) if MESH_SUBNET.contains(&peer) || sockets.gateway == Some(peer));
    let activity = |connection: &TcpConnection| {
        let port = u32::from(connection.port);
        if routed.contains(&port) && is_proxy(connection.peer) {
            let is_websocket = [WEBSOCKET_MSS, WEBSOCKET_MSS - TIMESTAMP_BYTES].contains(&connection.mss);
            if connection.is_half_closed || is_websocket { Activity::Idle } else { Activity::Request }
        } else if published.contains(&port) {
            estimate(connection, PUBLISHED_IDLE, since_release)
        } else if assigned.is_on_host_network() {
            Activity::Idle
        } else {
            match estimate(connection, INTERNAL_IDLE, since_release) {
                activity if since_release < Duration::from_millis(INTERNAL_REQUEST_DRAIN_MS) => activity,
                Activity::Idle | Activity::Paused => Activity::Idle,
                _ => Activity::Overdue,
            }
        }
    };
    connections.iter().filter(|connection| !connection.peer.is_loopback()).map(activity).collect()
}

fn estimate(connection: &TcpConnection, idle_after: Duration, since_release: Duration) -> Activity {
    let is_late = |age: Duration| age < since_release.saturating_sub(LAST_REQUEST);
    // TCP keepalives distort the estimate of a reply on a connection that has long been idle.
    let is_unanswered = connection.is_unanswered || (connection.reply_delay.is_some() && connection.since_received < HEARTBEAT_WAIT);
    // Data in both directions since then means that the request of that time was answered.
    if is_late(connection.since_sent) && is_late(connection.since_received) {
        let is_busy = is_unanswered || connection.is_sending || connection.since_sent < QUIET_POLL;
        if is_busy { Activity::Series } else { Activity::Idle }
    } else if connection.is_sending {
        Activity::Request
    } else if is_unanswered {
        let is_reply = connection.reply_delay.is_some_and(|delay| delay <= HEARTBEAT_REPLY);
        let (activity, limit) = if is_reply { (Activity::Reply, HEARTBEAT_WAIT) } else { (Activity::Request, UNANSWERED_WAIT) };
        if connection.since_received < limit { activity } else { Activity::Overdue }
    } else if connection.since_sent >= idle_after {
        Activity::Idle
    } else if is_late(connection.since_sent) {
        Activity::Request
    } else {
        Activity::Paused
    }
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
            reply_delay: (received_s < sent_s).then(|| Duration::from_secs(sent_s - received_s)),
            mss: 1318,
        }
    }

    /// The result of looks at these seconds after the release.
    fn after(looks: &[(u64, &[TcpConnection])]) -> Requests {
        let ports = vec![v1::ServicePort { protocol: "tcp".to_owned(), target: 80, ..Default::default() }];
        let routes = vec![v1::Route { port: 80, ..Default::default() }];
        let template = v1::Template { endpoint: Some(v1::EndpointSpec { ports, ..Default::default() }), routes, ..Default::default() };
        let assigned = Assigned { task: Arc::default(), template: Arc::new(template), confirmed: true };
        let mut requests = Requests::NONE;
        for (seconds, connections) in looks {
            let sockets = Sockets { connections: Some(connections.to_vec()), gateway: "10.0.0.1".parse().ok(), ..Sockets::default() };
            requests.observe(&assigned, &sockets, Duration::from_secs(*seconds));
        }
        requests
    }

    #[test]
    fn busy_connections_are_stopped_between_requests_or_with_a_warning() {
        let [busy, between, slow] = [(1, 0), (1, 2), (30, 20)].map(|(sent_s, received_s)| client("192.0.2.1", sent_s, received_s));
        let outcome = |requests: Requests| (requests.is_awaited, !requests.with_warning(TaskStatus::default()).error.is_empty());
        assert!(after(&[(4, &[busy, between]), (8, &[between, busy])]).is_awaited);
        assert!(after(&[(4, &[busy, slow]), (20, &[busy])]).is_awaited);
        assert_eq!(outcome(after(&[(4, &[busy, between]), (5, &[between, between])])), (false, false));
        assert_eq!(outcome(after(&[(4, &[busy, between]), (9, &[between, busy])])), (false, true));
        assert_eq!(outcome(after(&[(10, &[TcpConnection { port: 81, ..slow }])])), (false, true));
    }

    #[test]
    fn an_idle_websocket_on_a_published_port_is_waited_for_until_ten_seconds_after_its_pong() {
        let pong = |age_s| TcpConnection { is_unanswered: true, reply_delay: Some(Duration::ZERO), ..client("192.0.2.1", age_s, age_s) };
        assert!(after(&[(0, &[pong(9)])]).is_awaited);
        assert!(!after(&[(0, &[pong(10), client("192.0.2.1", 90, 60)])]).is_awaited);
        assert!(!after(&[(0, &[pong(0), pong(20)]), (10, &[pong(10), pong(5)])]).is_awaited);
    }

    #[test]
    fn requests_are_waited_for_and_idle_connections_and_websockets_are_not() {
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
            assert_eq!(after(&[(4, &[connection]), (9, &[connection])]).is_awaited, expected, "{name}");
        }
    }
}
