//! `rconctl network doctor --throughput`: one TCP stream in each direction between two nodes, on a temporary encrypted overlay.

use std::{process::ExitCode, time::Duration};

use rcon_proto::v1::{self, open_probe_request::Target};
use rcon_rpc::{Channel, status::is_unknown_method, tonic::Status, v1::throughput_client::ThroughputClient};
use rcon_types::{Failure, FailureKind};
use serde_json::{Value, json};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, sleep},
};

use super::probe::{self, ProbeTarget};
use crate::{
    connect::{Agent, answer},
    output::{InspectFormat, inspect, line},
    report::{Outcome, Report, invalid},
};

/// How long the nodes may take to release their addresses on the temporary overlay.
const RELEASE: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(100);

/// One of the two nodes.
struct End<'a> {
    node: &'a str,
    client: ThroughputClient<Channel>,
    probe: ProbeTarget,
}

/// One direction.
struct Measurement<'a> {
    nodes: [&'a str; 2],
    backends: [String; 2],
    bits_per_second: u64,
}

/// Measures, prints the result, and removes the overlay, also after a failure, Ctrl-C or SIGTERM.
pub async fn run(agent: &Agent, nodes: [&str; 2], format: &InspectFormat) -> Outcome {
    if Box::pin(node_id(agent, nodes[0])).await? == Box::pin(node_id(agent, nodes[1])).await? {
        return Err(invalid("--throughput needs two different nodes").with_hint("`rconctl node ls` lists them".to_owned()));
    }
    probe::remove_networks(agent).await?;
    let terminate = signal(SignalKind::terminate());
    let outcome = tokio::select! {
        measured = Box::pin(measure_both(agent, nodes)) => measured.and_then(|measured| show(&measured, format)),
        Ok(()) = tokio::signal::ctrl_c() => Ok(ExitCode::from(130)),
        Some(()) = async { terminate.ok()?.recv().await } => Ok(ExitCode::from(143)),
    };
    let began = Instant::now();
    while let Err(report) = probe::remove_networks(agent).await {
        if began.elapsed() > RELEASE {
            return outcome.and(Err(report));
        }
        sleep(POLL).await;
    }
    outcome
}

async fn node_id(agent: &Agent, node: &str) -> Result<rcon_proto::Bytes, Report> {
    Ok(answer(agent.control().inspect_node(v1::NodeReference { node: node.to_owned() })).await?.node.unwrap_or_default().id)
}

async fn measure_both<'a>(agent: &Agent, nodes: [&'a str; 2]) -> Result<[Measurement<'a>; 2], Report> {
    let spec = probe::network_spec(true);
    answer(agent.control().create_network(v1::CreateNetworkRequest { spec: Some(spec.clone()), ..Default::default() })).await?;
    let (one, other) = (attach(agent, nodes[0], &spec.name).await?, attach(agent, nodes[1], &spec.name).await?);
    Ok([measure(&one, &other).await?, measure(&other, &one).await?])
}

async fn attach<'a>(agent: &Agent, node: &'a str, network: &str) -> Result<End<'a>, Report> {
    let mut client = ThroughputClient::new(agent.on(node).await?.channel());
    match ProbeTarget::open(Target::Network(network.to_owned()), async |requests| client.open(requests).await).await {
        Ok(probe) => Ok(End { node, client, probe }),
        Err(status) if is_unknown_method(&status) => {
            let message = format!("this manager or node `{node}` runs a release that cannot measure throughput");
            Err(Failure::new(FailureKind::Unimplemented, message).hint("upgrade rcond there").into())
        }
        Err(status) => Err(status.into()),
    }
}

async fn measure<'a>(from: &End<'a>, to: &End<'a>) -> Result<Measurement<'a>, Report> {
    let failed = |failure: Failure| {
        let hint = format!("`rconctl network doctor {} {}` tests the path between their containers", from.node, to.node);
        Report::from(failure.during(format!("could not measure from {} to {}", from.node, to.node)).hint(hint))
    };
    let request = |end: &End<'_>| v1::ThroughputRequest { probe: end.probe.opened.id.clone(), receiver: to.probe.opened.address.clone() };
    let (mut source, mut sink) = (from.client.clone(), to.client.clone());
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
    Ok(Measurement { nodes: [from.node, to.node], backends: [sent.backend, received.backend], bits_per_second })
}

fn show(measured: &[Measurement<'_>], format: &InspectFormat) -> Outcome {
    if format.format.is_some() {
        return inspect(format, measured.iter().map(object).collect());
    }
    for Measurement { nodes, backends, bits_per_second } in measured {
        let tenths = bits_per_second / 100_000;
        line(format!("{} ({}) to {} ({}): {}.{} Mbit/s", nodes[0], backends[0], nodes[1], backends[1], tenths / 10, tenths % 10))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn object(Measurement { nodes, backends, bits_per_second }: &Measurement<'_>) -> Value {
    json!({"From": nodes[0], "To": nodes[1], "FromBackend": backends[0], "ToBackend": backends[1], "BitsPerSecond": bits_per_second})
}
