//! `rconctl network doctor --throughput`: one TCP stream in each direction between two nodes, on a temporary encrypted overlay.

use rcon_proto::{
    Bytes,
    v1::{self, open_probe_request::Target, peer_path::Kind},
};
use rcon_rpc::{
    Channel,
    batches::collect,
    probe_network::{self, ProbeTarget},
    tonic::Status,
    v1::{monitoring_client::MonitoringClient, throughput_client::ThroughputClient},
};
use rcon_types::{Failure, FailureKind};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

use crate::{
    connect::{Agent, answer},
    output::{InspectFormat, inspect, line, warnings},
    report::{ExitCode, Outcome, Report, invalid},
};

/// One of the two nodes.
struct End<'a> {
    node: &'a str,
    id: Bytes,
    channel: Channel,
    probe: ProbeTarget,
}

/// One direction.
struct Measurement<'a> {
    nodes: [&'a str; 2],
    backends: [String; 2],
    bits_per_second: u64,
    /// The sender's path at the end.
    path: v1::PeerPath,
}

/// Measures, prints the result, and removes the overlay, also after a failure, Ctrl-C or SIGTERM. SIGHUP stays as `nohup` has set it.
pub async fn run(agent: &Agent, nodes: [&str; 2], format: &InspectFormat) -> Outcome {
    format.check()?;
    let ids = [Box::pin(node_id(agent, nodes[0])).await?, Box::pin(node_id(agent, nodes[1])).await?];
    if ids[0] == ids[1] {
        return Err(invalid("--throughput needs two different nodes").with_hint("`rconctl node ls` lists them".to_owned()));
    }
    let [interrupt, terminate] = [SignalKind::interrupt(), SignalKind::terminate()].map(signal);
    let outcome = tokio::select! {
        measured = Box::pin(measure_both(agent, nodes, ids)) => measured.and_then(|measured| show(&measured, format)),
        Some(()) = async { interrupt.ok()?.recv().await } => Ok(ExitCode::from(130)),
        Some(()) = async { terminate.ok()?.recv().await } => Ok(ExitCode::from(143)),
    };
    match (outcome, probe_network::remove_when_released(agent.channel()).await.map_err(Report::from)) {
        (Err(failed), Err(left)) => {
            left.print();
            Err(failed)
        }
        (outcome, removed) => removed.and(outcome),
    }
}

async fn node_id(agent: &Agent, node: &str) -> Result<Bytes, Report> {
    Ok(answer(agent.control().inspect_node(v1::NodeReference { node: node.to_owned() })).await?.node.unwrap_or_default().id)
}

async fn measure_both<'a>(agent: &Agent, nodes: [&'a str; 2], [first, second]: [Bytes; 2]) -> Result<[Measurement<'a>; 2], Report> {
    probe_network::create(agent.channel()).await?;
    let (one, other) = (attach(agent, nodes[0], first).await?, attach(agent, nodes[1], second).await?);
    Ok([measure(&one, &other).await?, measure(&other, &one).await?])
}

async fn attach<'a>(agent: &Agent, node: &'a str, id: Bytes) -> Result<End<'a>, Report> {
    let channel = agent.on(node)?.channel();
    let mut client = ThroughputClient::new(channel.clone());
    let probe = ProbeTarget::open(Target::Network(probe_network::name()), async |requests| client.open(requests).await).await?;
    Ok(End { node, id, channel, probe })
}

async fn measure<'a>(from: &End<'a>, to: &End<'a>) -> Result<Measurement<'a>, Report> {
    let failed = |failure: Failure| {
        let hint = format!("`rconctl network doctor {} {}` tests the path between their containers", from.node, to.node);
        Report::from(failure.during(format!("could not measure from {} to {}", from.node, to.node)).hint(hint))
    };
    let request = |end: &End<'_>| v1::ThroughputRequest { probe: end.probe.opened.id.clone(), receiver: to.probe.opened.address.clone() };
    let (mut source, mut sink) = (ThroughputClient::new(from.channel.clone()), ThroughputClient::new(to.channel.clone()));
    let both: Result<_, Status> = tokio::try_join!(source.transmit(request(from)), sink.receive(request(to)));
    let (sent, received) = both.map_err(|status| failed(rcon_rpc::status_to_failure(status)))?;
    let (sent, received) = (sent.into_inner(), received.into_inner());
    if received.bytes == 0 {
        return Err(failed(Failure::new(
            FailureKind::Unavailable,
            "the nodes connected, but no data arrived; the path may drop large packets",
        )));
    }
    let bits_per_second = received.bytes.saturating_mul(8_000_000) / received.elapsed_us.max(1);
    let path = path(from, to).await.unwrap_or_else(|status| {
        warnings(&[format!("could not learn whether node {} uses a relay: {}", from.node, status.message())]);
        v1::PeerPath::default()
    });
    Ok(Measurement { nodes: [from.node, to.node], backends: [sent.backend, received.backend], bits_per_second, path })
}

async fn path(from: &End<'_>, to: &End<'_>) -> Result<v1::PeerPath, Status> {
    let request = v1::SampleRequest { traffic: true, ..Default::default() };
    let sample = collect(MonitoringClient::new(from.channel.clone()).sample(request)).await?;
    let paths = sample.traffic.and_then(|traffic| traffic.paths).unwrap_or_default();
    Ok(paths.peers.into_iter().find(|path| path.node_id == to.id).unwrap_or_default())
}

fn show(measured: &[Measurement<'_>], format: &InspectFormat) -> Outcome {
    if format.format.is_some() {
        return inspect(format, measured.iter().map(object).collect());
    }
    for Measurement { nodes, backends, bits_per_second, path } in measured {
        let tenths = bits_per_second / 100_000;
        let relay = if path.kind() == Kind::Relay { format!(" through {}", path.label()) } else { String::new() };
        line(format!("{} ({}) to {} ({}): {}.{} Mbit/s{relay}", nodes[0], backends[0], nodes[1], backends[1], tenths / 10, tenths % 10))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn object(Measurement { nodes, backends, bits_per_second, path }: &Measurement<'_>) -> Value {
    json!({
        "From": nodes[0], "To": nodes[1], "FromBackend": backends[0], "ToBackend": backends[1],
        "BitsPerSecond": bits_per_second, "Path": path.label(),
    })
}
