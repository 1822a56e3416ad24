//! `rconctl network top`

use std::{collections::HashMap, io::IsTerminal, time::Duration};

use clap::Args as ClapArgs;
use rcon_proto::{
    reachability::summarize,
    v1::{self, Counters, HostTraffic, NetworkTraffic, PeerTraffic},
};
use rcon_types::{ByteSize, text::escape_controls};
use serde_json::{Value, json};

use crate::{
    connect::{Agent, answer},
    output::{Column, ListFormat, over_the_last, print, rows_text},
    report::{Outcome, Report},
};

/// Between two looks; traffic is counted between them.
const INTERVAL: Duration = Duration::from_secs(1);
/// The same where only one answer is wanted.
const SHORT_INTERVAL: Duration = Duration::from_millis(500);

/// Example: rconctl network top --no-stream --format json
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Print one sample and exit
    #[arg(long)]
    no_stream: bool,
    /// Output format: `table`, `json` (one object per line, networks and nodes), or a Go template such as '{{.Name}} {{.Received}}'
    #[arg(long)]
    format: Option<String>,
}

/// Runs the verb: two tables that are drawn again each second.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let format = ListFormat { format: args.format, ..ListFormat::default() };
    let is_table = format.format.as_deref().is_none_or(|format| format == "table");
    let redraw = !args.no_stream && is_table && std::io::stdout().is_terminal();
    let mut before = answer(agent.doctor().traffic(v1::TrafficRequest {})).await?;
    loop {
        tokio::time::sleep(if args.no_stream { SHORT_INTERVAL } else { INTERVAL }).await;
        let now = answer(agent.doctor().traffic(v1::TrafficRequest {})).await?;
        let text = tables(&format, &before, &now, is_table)?;
        let printed = print(&if redraw { over_the_last(&text) } else { text })?;
        if args.no_stream {
            return Ok(printed);
        }
        before = now;
    }
}

fn tables(format: &ListFormat, before: &HostTraffic, now: &HostTraffic, is_table: bool) -> Result<String, Report> {
    let seconds = Duration::from_nanos(now.time_ns.saturating_sub(before.time_ns)).as_secs_f64();
    let known: HashMap<&str, &NetworkTraffic> = before.networks.iter().map(|network| (network.id.as_str(), network)).collect();
    let networks: Vec<Value> =
        now.networks.iter().map(|network| network_row(known.get(network.id.as_str()).copied(), network, seconds)).collect();
    let known: HashMap<&[u8], &PeerTraffic> = before.peers.iter().map(|peer| (&peer.node_id[..], peer)).collect();
    let paths: HashMap<&[u8], String> =
        now.paths.iter().flat_map(|paths| &paths.peers).map(|path| (&path.node_id[..], path.label())).collect();
    let row = |peer: &PeerTraffic| {
        let mut row = node_row(known.get(&peer.node_id[..]).copied(), peer, seconds);
        row["Path"] = json!(paths.get(&peer.node_id[..]).map_or("-", String::as_str));
        row
    };
    let nodes: Vec<Value> = now.peers.iter().map(row).collect();
    let columns = [
        Column("NETWORK", "Name"),
        Column("DRIVER", "Driver"),
        Column("CONTAINERS", "Containers"),
        Column("RECEIVED", "Received"),
        Column("SENT", "Sent"),
        Column("PACKETS", "Packets"),
        Column("FROM HOSTS", "RemoteReceived"),
        Column("TO HOSTS", "RemoteSent"),
        Column("DROPPED", "Dropped"),
    ];
    let mut text = rows_text(format, &columns, &networks)?;
    if nodes.is_empty() {
        return Ok(text);
    }
    if is_table {
        text.push('\n');
    }
    let columns = [
        Column("NODE", "Name"),
        Column("ROUND TRIP", "RoundTrip"),
        Column("HANDSHAKE", "Handshake"),
        Column("RECEIVED", "Received"),
        Column("SENT", "Sent"),
        Column("PACKETS", "Packets"),
        Column("DROPPED", "Dropped"),
        Column("NETWORKS", "Networks"),
        Column("PATH", "Path"),
    ];
    text += &rows_text(format, &columns, &nodes)?;
    for missing in now.paths.iter().filter(|_| is_table).flat_map(|paths| summarize(&paths.missing)) {
        text += &format!("\n{}\n  hint: {}\n", escape_controls(&missing.text), escape_controls(&missing.hint));
    }
    Ok(text)
}

fn network_row(before: Option<&NetworkTraffic>, now: &NetworkTraffic, seconds: f64) -> Value {
    let (own, remote) = (now.traffic.unwrap_or_default(), now.remote.unwrap_or_default());
    // One that is new has nothing to compare with.
    let old = before.map_or((own, remote), |before| (before.traffic.unwrap_or_default(), before.remote.unwrap_or_default()));
    let packets = |counters: &Counters| counters.rx_packets + counters.tx_packets;
    let is_encrypted = if now.encrypted { " (encrypted)" } else { "" };
    json!({
        "Kind": "network",
        "Name": now.name,
        "ID": now.id,
        "Driver": format!("{}{is_encrypted}", now.driver),
        "Containers": now.containers.to_string(),
        "Received": rate(old.0.rx_bytes, own.rx_bytes, seconds),
        "Sent": rate(old.0.tx_bytes, own.tx_bytes, seconds),
        "Packets": format!("{}/s", per_second(packets(&old.0), packets(&own), seconds)),
        "RemoteReceived": rate(old.1.rx_bytes, remote.rx_bytes, seconds),
        "RemoteSent": rate(old.1.tx_bytes, remote.tx_bytes, seconds),
        "Dropped": (own.dropped + remote.dropped).to_string(),
    })
}

fn node_row(before: Option<&PeerTraffic>, now: &PeerTraffic, seconds: f64) -> Value {
    let old = before.map_or((now.rx_bytes, now.tx_bytes), |before| (before.rx_bytes, before.tx_bytes));
    // The kernel counts plain overlays by network alone.
    let counted = |old, new| if now.handshake_age_ms.is_some() { rate(old, new, seconds) } else { "-".to_owned() };
    let packets = |peer: &PeerTraffic| Some(peer.rx_packets? + peer.tx_packets?);
    let packets = packets(now).map(|now| per_second(before.and_then(packets).unwrap_or(now), now, seconds));
    json!({
        "Kind": "node",
        "Name": now.hostname,
        "RoundTrip": now.rtt_us.map_or("-".to_owned(), milliseconds),
        "Handshake": now.handshake_age_ms.map_or("-".to_owned(), |age| format!("{} s ago", age / 1000)),
        "Received": counted(old.0, now.rx_bytes),
        "Sent": counted(old.1, now.tx_bytes),
        "Packets": packets.map_or("-".to_owned(), |packets| format!("{packets}/s")),
        "Dropped": packets.map_or("-".to_owned(), |_| now.dropped.values().sum::<u64>().to_string()),
        "Networks": now.networks.join(","),
    })
}

fn milliseconds(microseconds: u64) -> String {
    format!("{}.{:02} ms", microseconds / 1000, microseconds % 1000 / 10)
}

/// Counters begin anew with their interface.
#[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn per_second(before: u64, now: u64, seconds: f64) -> u64 {
    if seconds <= 0.0 { 0 } else { (now.saturating_sub(before) as f64 / seconds).round() as u64 }
}

fn rate(before: u64, now: u64, seconds: f64) -> String {
    format!("{}/s", ByteSize(per_second(before, now, seconds)).decimal())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_has_its_path_and_a_missing_one_its_reason() {
        let peer = PeerTraffic { hostname: "h2".into(), ..Default::default() };
        let path = v1::PeerPath { kind: v1::peer_path::Kind::None.into(), ..Default::default() };
        let missing = vec![v1::MissingPath::on_plain_overlay("plain").between("h1", "h2")];
        let paths = Some(v1::HostPaths { peers: vec![path], missing, ..Default::default() });
        let now = HostTraffic { peers: vec![peer], paths, ..Default::default() };
        let text = tables(&ListFormat::default(), &now, &now, true).ok().unwrap();
        assert!(text.contains("PATH\n") && text.contains(" none\n\nno path between nodes h1 and h2: network `plain`"), "{text}");
    }

    #[test]
    fn traffic_is_shown_by_the_second() {
        let network = |rx_bytes, rx_packets| NetworkTraffic {
            name: "backend".into(),
            driver: "overlay".into(),
            encrypted: true,
            traffic: Some(Counters { rx_bytes, rx_packets, dropped: 3, ..Default::default() }),
            ..Default::default()
        };
        let row = network_row(Some(&network(1000, 10)), &network(5000, 30), 2.0);
        assert_eq!((&row["Received"], &row["Packets"], &row["Dropped"]), (&json!("2kB/s"), &json!("10/s"), &json!("3")));
        assert_eq!(row["Driver"], "overlay (encrypted)");
        assert_eq!(network_row(None, &network(5000, 30), 2.0)["Received"], "0B/s", "what came before is not of this second");
        assert_eq!(network_row(Some(&network(9000, 90)), &network(5, 3), 1.0)["Received"], "0B/s", "its interface is a new one");
        let peer = PeerTraffic { hostname: "h2".into(), rtt_us: Some(1234), ..Default::default() };
        let row = node_row(None, &peer, 1.0);
        assert_eq!((&row["RoundTrip"], &row["Handshake"], &row["Received"]), (&json!("1.23 ms"), &json!("-"), &json!("-")));
    }
}
