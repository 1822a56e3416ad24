//! `Services.AwaitVerdict`: the progress of a change, then its stored verdict with what the user should know besides.

use std::{collections::BTreeSet, convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use rcon_compat::service::progress::unfinished_requests;
use rcon_proto::v1::{self, VerdictState};
use rcon_rpc::{batches::Batches, failure_to_status, tonic::Status};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, ServiceId};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout_at},
};
use tokio_stream::wrappers::ReceiverStream;

use super::{
    addresses::port_lines,
    awaited::{Awaited, Member},
    last_lines,
    observed::{self, name},
    ports,
    progress::Progress,
    urls::Routes,
};
use crate::{services::tasks, shared::Shared};

/// How often the client hears that this manager still has a quorum.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// The least pause between two frames. Most changes take less than a second.
const FRAME_PAUSE: Duration = Duration::from_millis(100);
/// The pause after a frame is at least this many times its duration.
const PAUSE_FACTOR: u32 = 3;
/// How long a certificate that is being ordered is waited for.
const CERTIFICATE_WAIT: Duration = Duration::from_secs(30);
const CERTIFICATE_POLL: Duration = Duration::from_millis(200);
/// The most frames, warnings, problems and verdicts in one update, which keeps it below the size of a message.
const FRAMES: usize = 40;
const WARNINGS: usize = 100;
const PROBLEMS: usize = 20;
const VERDICTS: usize = 20;

/// The response stream.
pub(crate) type Updates = Batches<v1::AwaitUpdate>;
type Sender = mpsc::Sender<Result<v1::AwaitUpdate, Status>>;

/// Serves one call, until its verdict or until the client leaves.
pub(crate) fn stream(shared: Arc<Shared>, request: v1::AwaitRequest) -> Updates {
    let (sender, receiver) = mpsc::channel(1);
    rcon_spawn::task(async move {
        let last = tokio::select! {
            last = Box::pin(follow(&shared, request, &sender)) => last,
            lost = heartbeats(&shared, &sender) => lost.map(|never| match never {}),
            () = sender.closed() => return,
        };
        let _ = sender.send(last.map_err(failure_to_status)).await;
    });
    Box::pin(ReceiverStream::new(receiver))
}

async fn heartbeats(shared: &Shared, sender: &Sender) -> Result<Infallible, Failure> {
    loop {
        sleep(HEARTBEAT).await;
        shared.replica.read().await?;
        let _ = sender.send(Ok(v1::AwaitUpdate::default())).await;
    }
}

/// Returns the last update.
async fn follow(shared: &Arc<Shared>, request: v1::AwaitRequest, sender: &Sender) -> Result<v1::AwaitUpdate, Failure> {
    let (detach, mut awaited, mut revision) = (request.detach, Awaited::new(request)?, shared.replica.revision());
    let mut state = shared.replica.read().await?;
    if detach {
        let ids: Vec<ServiceId> = awaited.members(&state).iter().map(|member| member.id).collect();
        return Ok(v1::AwaitUpdate { warnings: ports::warnings(shared, &state, &ids).await, ..Default::default() });
    }
    let (mut progress, mut next_frame) = (Progress::new(), Instant::now());
    loop {
        let (verdicts, started) = (awaited.verdicts(&state), Instant::now());
        if verdicts.is_some() || started >= next_frame {
            let members = awaited.members(&state);
            let changes = progress.changes(shared, &state, &members).await?;
            next_frame = Instant::now() + FRAME_PAUSE.max(started.elapsed() * PAUSE_FACTOR).min(HEARTBEAT);
            for frames in changes.chunks(FRAMES) {
                let _ = sender.send(Ok(v1::AwaitUpdate { progress: frames.to_vec(), ..Default::default() })).await;
            }
            if let Some(verdicts) = verdicts {
                let is_release = matches!(awaited, Awaited::Release { .. });
                return Box::pin(End { shared, state, members, progress, is_release }.update(verdicts, sender)).await;
            }
        }
        if let Ok(Err(_)) = timeout_at(next_frame, revision.changed()).await {
            return Err(Failure::new(FailureKind::Unavailable, "this manager is stopping"));
        }
        state = shared.replica.state();
    }
}

/// A wait that is over.
struct End<'a> {
    shared: &'a Arc<Shared>,
    state: State,
    members: Vec<Member>,
    progress: Progress,
    is_release: bool,
}

impl End<'_> {
    async fn update(self, verdicts: Vec<v1::Verdict>, sender: &Sender) -> Result<v1::AwaitUpdate, Failure> {
        let (shared, state) = (self.shared, &self.state);
        let mut failures = Vec::new();
        for (index, mut verdict) in verdicts.into_iter().enumerate() {
            if verdict.state() == VerdictState::Serving || failures.len() >= VERDICTS {
                continue;
            }
            // A verdict that was derived from the planner's rollback has no log yet.
            if let Some(member) = self.members.get(index).filter(|_| verdict.state() == VerdictState::Failed && verdict.time_ms == 0) {
                last_lines::add(shared, &mut verdict, last_lines::failed_task(state, member.id, member.revision, false)).await;
            }
            failures.push(verdict);
        }
        let all: Vec<ServiceId> = self.members.iter().map(|member| member.id).collect();
        // Unchanged services count too, or a repeated deploy would look as if it had fixed a missing path.
        let names: BTreeSet<String> = self.serving().map(|(_, service)| name(service).to_owned()).collect();
        let (problems, of_ports, routes) = tokio::join!(
            Box::pin(crate::problems::of_services(shared, &names)),
            Box::pin(ports::warnings(shared, state, &all)),
            Box::pin(self.routes(failures.is_empty(), sender)),
        );
        let routes = routes?;
        let (paths, mut problems): (Vec<_>, Vec<_>) = problems.into_iter().partition(|problem| problem.service.is_empty());
        let paths: Vec<String> =
            paths.iter().map(|path| format!("some connections will hang: {}\n  hint: {}", path.detail, path.remedy)).collect();
        let mut warnings = [self.task_warnings(), paths, of_ports].concat();
        warnings.extend(self.serving().flat_map(|(id, _)| routes.warnings(id)));
        warnings.truncate(WARNINGS);
        let is_said = |text: &str| !text.is_empty() && warnings.iter().any(|warning| warning.contains(text));
        problems.retain(|problem| !is_said(&problem.detail) && !is_said(&problem.remedy));
        problems.truncate(PROBLEMS);
        let mut failures = failures.into_iter();
        let verdict = failures.next().unwrap_or_else(|| v1::Verdict { state: VerdictState::Serving.into(), ..Default::default() });
        let (lines, further_verdicts) = (self.lines(&routes), failures.collect());
        Ok(v1::AwaitUpdate { verdict: Some(verdict), problems, progress: Vec::new(), lines, warnings, further_verdicts })
    }

    fn serving(&self) -> impl Iterator<Item = (ServiceId, &v1::Service)> {
        self.services(|member| member.state == VerdictState::Serving)
    }

    fn services(&self, is_wanted: fn(&Member) -> bool) -> impl Iterator<Item = (ServiceId, &v1::Service)> {
        self.members.iter().filter(move |member| is_wanted(member)).filter_map(|member| Some((member.id, self.state.service(member.id)?)))
    }

    /// With `waits`, certificates first get time to be issued.
    async fn routes(&self, waits: bool, sender: &Sender) -> Result<Routes, Failure> {
        let (deadline, mut is_announced) = (Instant::now() + CERTIFICATE_WAIT, false);
        loop {
            let routes = Routes::read(self.shared, &self.members).await?;
            let Some(url) = routes.awaiting_certificate().filter(|_| waits && Instant::now() < deadline) else { return Ok(routes) };
            if !std::mem::replace(&mut is_announced, true) {
                let lines = vec![format!("{url}: waiting for its certificate")];
                let _ = sender.send(Ok(v1::AwaitUpdate { lines, ..Default::default() })).await;
            }
            sleep(CERTIFICATE_POLL).await;
        }
    }

    /// Of the tasks that the change has stopped with requests in progress, of those that run, and of those on nodes that are down.
    fn task_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (id, service) in self.services(|member| member.is_changed) {
            let is_recent = |task: &v1::Task| task.status.as_ref().is_some_and(|status| status.time_ms >= service.updated_ms);
            let stopped = self.state.tasks_of_service(id).filter(|(_, task)| task.has_unfinished_requests() && is_recent(task));
            let stopped: Vec<v1::TaskView> = stopped.map(|(id, task)| tasks::view(&self.state, id, task)).collect();
            warnings.extend(unfinished_requests(stopped.iter()));
        }
        warnings.extend(self.progress.shown.values().flat_map(|shown| shown.warnings.iter().cloned()));
        let notes: BTreeSet<&String> =
            self.serving().flat_map(|(_, service)| &service.verdict).flat_map(|verdict| &verdict.notes).collect();
        warnings.extend(notes.into_iter().cloned());
        warnings
    }

    /// The states that the progress has left open, the published ports of a stack, and the URLs.
    fn lines(&self, routes: &Routes) -> Vec<String> {
        let (state, mut lines) = (&self.state, Vec::new());
        for (id, service) in self.serving().filter(|(id, _)| self.progress.shown.get(id).is_some_and(|shown| shown.awaits_state)) {
            let (name, word) = (name(service), routes.state_word(id, !observed::closed_ports(state, id).is_empty()));
            let prefix = if self.progress.shown.len() == 1 { String::new() } else { format!("{name} | ") };
            lines.push(format!(
                "{prefix}verify: Service {name} {}",
                word.map_or_else(|| "converged".to_owned(), |word| format!("is {word}"))
            ));
        }
        let description = state.node(self.shared.identity.node_id()).and_then(|node| node.description.as_ref());
        let manager =
            description.and_then(|description| description.control_address.parse::<SocketAddr>().ok()).map(|address| address.ip());
        for (id, service) in self.services(|_| true).filter(|(_, service)| self.is_release && !service.ports.is_empty()) {
            lines.extend(port_lines(&rcon_planner::view(state, service), &observed::closed_ports(state, id), manager));
        }
        lines.extend(routes.lines());
        lines
    }
}
