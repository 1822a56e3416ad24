//! One reading of all that problems depend on, for `rconctl status`.

use rcon_clock::now_ms;
use rcon_health::{
    Message,
    cluster::{Cluster, Status},
    last_line::LastLines,
    problems::{self, Problem},
    usage::{Meter, Usage},
};
use rcon_proto::v1;
use rcon_rpc::Channel;
use rcon_types::{Failure, FailureKind};

use super::{cluster, last_lines, sample_nodes, standalone};
use crate::daemon::Daemon;

/// What is wrong with a cluster now.
#[derive(Debug)]
pub struct Health {
    /// The worst first.
    pub problems: Vec<Problem>,
    /// The names of the nodes that are up, but whose load or containers could not be read.
    pub unchecked_nodes: Vec<String>,
}

impl Health {
    /// Asks the manager behind `channel`, and through it every node.
    ///
    /// # Errors
    /// When the daemon does not answer, or is no manager. A lost quorum is a problem, not an error.
    pub async fn read(channel: Channel) -> Result<Self, Failure> {
        let daemon = Daemon::new(channel.clone(), Box::new(move || channel.clone()));
        let cluster = Box::pin(cluster::read(&daemon)).await?;
        if cluster.status != Status::Manager {
            // The daemon's own refusal has the remedy.
            Box::pin(daemon.revision()).await?;
            return Err(Failure::new(FailureKind::Unavailable, "the role of this node is changing").hint("try again"));
        }
        let usage = if cluster.has_quorum() { Box::pin(usage(&daemon, &cluster)).await } else { Usage::default() };
        let is_unchecked = |id: &str| {
            usage.nodes.get(id).is_some_and(|load| !load.error.is_empty())
                || usage.standalone.get(id).is_some_and(|listed| !listed.error.is_empty())
        };
        let unchecked_nodes = cluster.nodes.iter().filter(|node| is_unchecked(&node.id)).map(|node| node.name.clone()).collect();
        Ok(Self { problems: problems::find(&cluster, &usage, now_ms()), unchecked_nodes })
    }
}

async fn usage(daemon: &Daemon, cluster: &Cluster) -> Usage {
    let (nodes, known) = (cluster.ready_nodes(), LastLines::new());
    let (load, paths, standalone, last_lines) = tokio::join!(
        Box::pin(load(daemon, &nodes)),
        Box::pin(daemon.missing_paths()),
        Box::pin(standalone::read(daemon, &nodes)),
        Box::pin(last_lines::read(daemon, cluster, &known))
    );
    let path_error = paths.as_ref().err().cloned().map(Message::from);
    Usage { missing_paths: paths.unwrap_or_default(), path_error, standalone, last_lines, ..load }
}

/// Samples each node until it answers, or has missed enough samples to be a problem.
async fn load(daemon: &Daemon, nodes: &[String]) -> Usage {
    let (mut meter, mut usage, mut silent) = (Meter::default(), Usage::default(), nodes.to_vec());
    for _ in 0..rcon_health::limits::SAMPLE_MISSES {
        let round = meter.measure(sample_nodes(daemon, silent, v1::SampleRequest::default()).await).nodes;
        silent = round.iter().filter(|(_, load)| load.misses > 0).map(|(node, _)| node.clone()).collect();
        usage.nodes.extend(round);
    }
    usage
}
