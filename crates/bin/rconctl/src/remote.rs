//! Containers of other nodes: `NODE/NAME`, `--node`, and calls to all nodes.

use std::time::Duration;

use clap::Args;
use futures::{StreamExt, stream};
use rcon_proto::v1;
use rcon_rules::text::id_text;
use rcon_types::{Failure, FailureKind, id::NodeKind};
use tokio::time::{Instant, timeout, timeout_at};

use crate::{
    connect::{Agent, answer},
    listing, namesake,
    report::{Outcome, Report},
    verb::each::each,
};

/// The nodes that are asked at the same time.
const FAN_OUT: usize = 32;
/// How long one node may take to list its containers.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long other nodes are searched for a container that this one lacks.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(1);
/// The most nodes that a hint names.
const HINTED_NODES: usize = 3;

// The arguments of a verb, and `--node`. No doc comment: clap would put it in place of the verb's example.
#[derive(Debug, Args)]
pub struct OnNode<A: Args> {
    #[command(flatten)]
    verb: A,
    /// Act on this node of the cluster (from a manager); NODE/NAME also names a container there
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
}

impl<A: Args> OnNode<A> {
    /// Runs a verb on the node.
    pub async fn run(self, agent: &Agent, verb: impl AsyncFnOnce(A, &Agent) -> Outcome) -> Outcome {
        match &self.node {
            Some(node) => Box::pin(verb(self.verb, &agent.on(node)?)).await,
            None => Box::pin(verb(self.verb, agent)).await,
        }
    }

    /// Runs a verb that takes one container, in the argument `container`, on the node of that container.
    pub async fn run_one(
        self,
        agent: &Agent,
        container: fn(&mut A) -> &mut String,
        verb: impl AsyncFnOnce(A, &Agent) -> Outcome,
    ) -> Outcome {
        self.run(agent, async move |mut args: A, agent: &Agent| {
            let reference = container(&mut args).clone();
            let act = async move |agent: &Agent, name: String| {
                *container(&mut args) = name;
                verb(args, agent).await
            };
            with_container(agent, &reference, act).await
        })
        .await
    }
}

// As `OnNode`, for a verb that names no container.
#[derive(Debug, Args)]
pub struct ForNode<A: Args> {
    #[command(flatten)]
    verb: A,
    /// Act on this node of the cluster (from a manager)
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
}

impl<A: Args> ForNode<A> {
    /// Runs a verb on the node.
    pub async fn run(self, agent: &Agent, verb: impl AsyncFnOnce(A, &Agent) -> Outcome) -> Outcome {
        OnNode { verb: self.verb, node: self.node }.run(agent, verb).await
    }
}

/// The node and the name in `NODE/NAME`. Docker's `/NAME` has no node.
pub fn split(reference: &str) -> Option<(&str, &str)> {
    reference.split_once('/').filter(|(node, _)| !node.is_empty())
}

/// The agent that has a container, and the container's name there.
pub fn locate(agent: &Agent, reference: &str) -> Result<(Agent, String), Report> {
    Ok(match split(reference) {
        Some((node, name)) => (agent.on(node)?, name.to_owned()),
        None => (agent.clone(), reference.to_owned()),
    })
}

/// Acts on a container, wherever it is. If there is none, the error says which nodes have one of that name.
pub async fn with_container<T>(
    agent: &Agent,
    reference: &str,
    act: impl AsyncFnOnce(&Agent, String) -> Result<T, Report>,
) -> Result<T, Report> {
    let (located, name) = locate(agent, reference)?;
    match Box::pin(act(&located, name.clone())).await {
        Err(report) => Err(with_whereabouts(report, &located, &name).await),
        done => done,
    }
}

/// [`each`] for containers.
pub async fn each_container(
    agent: &Agent,
    references: Vec<String>,
    at_once: usize,
    act: impl AsyncFn(&Agent, String) -> Result<(), Report>,
) -> Outcome {
    each(references, at_once, async |reference| with_container(agent, &reference, &act).await).await
}

/// Adds to the error that `agent` has no container `name` which nodes have one, or which service or stack has that name.
pub async fn with_whereabouts(report: Report, agent: &Agent, name: &str) -> Report {
    if report.kind() != FailureKind::NotFound {
        return report;
    }
    // What is missing may have been a file or a network.
    if answer(agent.containers().inspect(v1::ContainerReference { container: name.to_owned() })).await.is_ok() {
        return report;
    }
    let (nodes, namesake) =
        tokio::join!(Box::pin(search(agent, name)), Box::pin(timeout(SEARCH_TIMEOUT, namesake::of_container(agent, name))));
    let found: Vec<String> = nodes.iter().map(|node| format!("`{node}/{name}`")).collect();
    match namesake {
        _ if !found.is_empty() => report.with_hint(format!("another node has a container of that name: use {}", found.join(" or "))),
        Ok(Some(hint)) => report.with_hint(hint),
        _ => report,
    }
}

async fn search(agent: &Agent, name: &str) -> Vec<String> {
    let deadline = Instant::now() + SEARCH_TIMEOUT;
    let inspect = async |agent: &Agent| answer(agent.containers().inspect(v1::ContainerReference { container: name.to_owned() })).await;
    let Ok(Ok(nodes)) = timeout_at(deadline, nodes(agent)).await else { return Vec::new() };
    let look = async |node: Node| {
        let container = inspect(&agent.on(&node.id).ok()?).await.ok()?;
        (container.name == name || container.id == name).then_some(node.name)
    };
    let answers = stream::iter(nodes.into_iter().filter(|node| !node.is_down)).map(look).buffer_unordered(FAN_OUT);
    let found = answers.filter_map(std::future::ready).take(HINTED_NODES).take_until(tokio::time::sleep_until(deadline));
    let mut found: Vec<String> = found.collect().await;
    found.sort();
    found
}

struct Node {
    id: String,
    /// Its host name, or its id where that name is not unique.
    name: String,
    is_down: bool,
}

/// The nodes as this manager knows them, also without a quorum, by name.
async fn nodes(agent: &Agent) -> Result<Vec<Node>, Report> {
    let views = listing::nodes(agent, v1::StreamNodesRequest { stale: true, filters: Vec::new() }).await?;
    let node = |view: v1::NodeView| {
        let node = view.node?;
        let is_down = node.state() == v1::NodeState::Down && !view.is_self;
        Some(Node { id: id_text::<NodeKind>(&node.id), is_down, name: node.description?.hostname })
    };
    let mut nodes: Vec<Node> = views.into_iter().filter_map(node).collect();
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    for namesakes in nodes.chunk_by_mut(|a, b| a.name == b.name).filter(|namesakes| namesakes.len() > 1) {
        namesakes.iter_mut().for_each(|node| node.name = node.id.clone());
    }
    Ok(nodes)
}

/// Asks every node, and returns the answers by node name. A node that does not answer costs a warning, unless none does.
pub async fn ask_all<T>(agent: &Agent, ask: impl AsyncFn(&Agent) -> Result<T, Report>) -> Result<Vec<(String, T)>, Report> {
    let call = async |node: Node| {
        let silent = |why: String| Report::from(Failure::new(FailureKind::Unavailable, why));
        let answer = if node.is_down {
            Err(silent("it is down".to_owned()))
        } else {
            let answer = timeout(NODE_TIMEOUT, async { ask(&agent.on(&node.id)?).await }).await;
            answer.unwrap_or_else(|_| Err(silent(format!("no answer for {} s", NODE_TIMEOUT.as_secs()))))
        };
        (node.name, answer)
    };
    let mut results: Vec<_> = stream::iter(nodes(agent).await?).map(call).buffer_unordered(FAN_OUT).collect().await;
    results.sort_by(|a, b| a.0.cmp(&b.0));
    let (mut answers, mut failures) = (Vec::new(), Vec::new());
    for (node, result) in results {
        match result {
            Ok(answer) => answers.push((node, answer)),
            Err(report) => failures.push((node, report)),
        }
    }
    // The request itself is wrong, then; a node that is down has the least to say about that.
    if let Some(first) =
        (0..failures.len()).min_by_key(|at| failures[*at].1.kind() == FailureKind::Unavailable).filter(|_| answers.is_empty())
    {
        return Err(failures.swap_remove(first).1);
    }
    let warning = |(node, report): &(String, Report)| format!("skipping node `{node}`: {}", report.summary());
    crate::output::warnings(&failures.iter().map(warning).collect::<Vec<_>>());
    Ok(answers)
}
