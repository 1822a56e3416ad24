//! The container that a port forward leads to. It is looked up again for new connections, so it follows a task that is replaced.

use std::time::Duration;

use rcon_proto::v1::{self, ForwardFrame, forward_frame::Kind};
use rcon_rpc::{
    forward::{CONNECTION_HEADER, QUEUE},
    tonic::{Request, Streaming},
    v1::port_forward_client::PortForwardClient,
};
use rcon_rules::text::printable;
use rcon_types::{Failure, FailureKind};
use tokio::{
    sync::{Mutex, mpsc},
    time::{Instant, sleep, sleep_until},
};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};

use crate::{
    connect::{Agent, answer},
    endpoint::Endpoint,
    output, remote,
    report::Report,
    verb::service::target,
};

/// How long the result of a lookup is used.
const FRESH: Duration = Duration::from_secs(1);
/// How long a client waits for a daemon, a node or a task to return.
const PATIENCE: Duration = Duration::from_secs(10);
/// The pause between its attempts.
const RETRY: Duration = Duration::from_millis(250);
/// The least time between two logins over ssh.
const RECONNECT: Duration = Duration::from_secs(2);
/// A bare word is taken for the start of a container's id only from this length on: `db` is hexadecimal too.
const SHORT_ID: usize = 12;

/// The two streams of a forwarded connection.
pub type Streams = (Streaming<ForwardFrame>, mpsc::Sender<ForwardFrame>);

/// Where connections go.
pub struct Destination {
    endpoint: Endpoint,
    target: String,
    /// Whether `target` names tasks rather than one container.
    is_service: bool,
    /// The value of [`CONNECTION_HEADER`].
    connection: u64,
    /// Locked during a lookup, so that many clients share one.
    state: Mutex<State>,
}

struct State {
    agent: Agent,
    connected: Instant,
    container: Container,
    /// When the last lookup ended, and why it failed.
    looked_up: (Instant, Option<Failure>),
}

#[derive(Clone, PartialEq, Eq)]
struct Container {
    /// `None`: the daemon's own host.
    node: Option<String>,
    name: String,
}

impl Destination {
    /// Finds a running container for `target`. A bare name is a service's before it is a container's.
    pub async fn find(agent: &Agent, endpoint: &Endpoint, target: &str) -> Result<Self, Report> {
        let (container, is_service) = if target.contains('/') {
            let (node, name) = remote::split(target).map_or((None, target), |(node, name)| (Some(node.to_owned()), name));
            (Container { node, name: name.to_owned() }, false)
        } else {
            match task(agent, target, "").await {
                Ok(container) => (container, true),
                Err(report) => (local_container(agent, target, report).await?, false),
            }
        };
        container.check(agent).await?;
        let now = Instant::now();
        let state = Mutex::new(State { agent: agent.clone(), connected: now, container, looked_up: (now, None) });
        let connection = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), std::process::id());
        Ok(Self { endpoint: endpoint.clone(), target: target.to_owned(), is_service, connection, state })
    }

    /// Opens a connection to `port`. Nothing has been read from the client yet, so it is safe to try again.
    pub async fn connect(&self, port: u16) -> Result<Streams, Report> {
        let deadline = Instant::now() + PATIENCE;
        let (mut agent, mut container, _) = self.current(None).await;
        // A dead ssh connection may take longer than the deadline to fail, so there is always a second attempt.
        let mut is_first = true;
        loop {
            let report = match Box::pin(container.open(&agent, port, self.connection)).await {
                Ok(streams) => return Ok(streams),
                Err(report) => report,
            };
            let (next_agent, next, lookup) = self.current(Some(Instant::now())).await;
            let is_temporary = matches!(report.kind(), FailureKind::Unavailable | FailureKind::DeadlineExceeded | FailureKind::NotFound);
            let is_same = next == container;
            if (is_same && !is_temporary && lookup.is_none()) || (!is_first && Instant::now() >= deadline) {
                return Err(lookup.map_or(report, Report::from));
            }
            if is_same {
                sleep(RETRY).await;
            }
            (agent, container, is_first) = (next_agent, next, false);
        }
    }

    /// The daemon, the last known container, and why the last lookup failed. After a failure at `failed` that lookup is a later one.
    async fn current(&self, failed: Option<Instant>) -> (Agent, Container, Option<Failure>) {
        let mut state = self.state.lock().await;
        let is_stale = failed.map_or(state.looked_up.0.elapsed() > FRESH, |failed| state.looked_up.0 < failed);
        if is_stale {
            let result = Box::pin(self.look_up(&mut state, failed.is_some())).await;
            state.looked_up = (Instant::now(), result.err().map(|report| report.failure().clone()));
        }
        (state.agent.clone(), state.container.clone(), state.looked_up.1.clone())
    }

    async fn look_up(&self, state: &mut State, after_failure: bool) -> Result<(), Report> {
        // A channel over ssh does not repeat a login that has failed.
        if after_failure && answer(state.agent.system().info(v1::InfoRequest {})).await.is_err() {
            sleep_until(state.connected + RECONNECT).await;
            (state.agent, state.connected) = (Agent::new(&self.endpoint), Instant::now());
            answer(state.agent.system().info(v1::InfoRequest {})).await?;
        }
        if self.is_service {
            let container = task(&state.agent, &self.target, &state.container.name).await?;
            if container != state.container {
                output::warnings(&[format!("new connections go to another task of `{}`", printable(&self.target))]);
                state.container = container;
            }
        }
        Ok(())
    }
}

impl Container {
    fn client(&self, agent: &Agent) -> Result<PortForwardClient<rcon_rpc::Channel>, Report> {
        Ok(PortForwardClient::new(match &self.node {
            Some(node) => agent.on(node)?.channel(),
            None => agent.channel(),
        }))
    }

    async fn check(&self, agent: &Agent) -> Result<(), Report> {
        let request = v1::CheckForwardRequest { container: self.name.clone() };
        answer(self.client(agent)?.check(request)).await.map(drop)
    }

    async fn open(&self, agent: &Agent, port: u16, connection: u64) -> Result<Streams, Report> {
        let head = ForwardFrame { kind: Some(Kind::Open(v1::OpenForward { container: self.name.clone(), port: port.into() })) };
        let (outgoing, frames) = mpsc::channel(QUEUE);
        let mut request = Request::new(tokio_stream::once(head).chain(ReceiverStream::new(frames)));
        request.metadata_mut().insert(CONNECTION_HEADER, connection.into());
        Ok((self.client(agent)?.forward(request).await?.into_inner(), outgoing))
    }
}

/// A running task of `target`: the one with the container `current` for as long as no other is better.
async fn task(agent: &Agent, target: &str, current: &str) -> Result<Container, Report> {
    let (node, name) = Box::pin(target::running_task(agent, target, current)).await?;
    Ok(Container { node: node.map(|node| node.to_string()), name })
}

/// The container `target` of the daemon's host. `no_task` says why it is no service.
async fn local_container(agent: &Agent, target: &str, no_task: Report) -> Result<Container, Report> {
    let is_meant = |view: &v1::ContainerView| view.name == target || target.len() >= SHORT_ID;
    let view = answer(agent.containers().inspect(v1::ContainerReference { container: target.to_owned() })).await.ok().filter(is_meant);
    let is_unknown = no_task.kind() == FailureKind::NotFound;
    // A service that exists, or may exist, is never replaced by a container of its name.
    let has_no_services = async || {
        let info = answer(agent.system().info(v1::InfoRequest {})).await;
        info.is_ok_and(|info| info.role() != v1::Role::Manager)
    };
    match view {
        Some(_) if is_unknown || has_no_services().await => Ok(Container { node: None, name: target.to_owned() }),
        None if is_unknown => {
            let failure = Failure::new(FailureKind::NotFound, format!("there is no service, task or container `{}`", printable(target)));
            let report = failure.hint("`rconctl service ls` and `rconctl ps --cluster` list them").into();
            Err(Box::pin(remote::with_whereabouts(report, agent, target)).await)
        }
        _ => Err(no_task),
    }
}
