//! `rconctl volume move`

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use clap::Args as ClapArgs;
use rcon_proto::v1::{self, TaskState};
use rcon_rules::text::printable;
use rcon_types::{Failure, FailureKind};

use crate::{
    archive::meanwhile,
    connect::{Agent, answer},
    output::{line, warnings},
    report::{ExitCode, Outcome},
    verb::service::{
        client,
        wait::{Poller, interruptible},
    },
};

/// How long a slot may be without a task that is starting before the command reports that.
pub const STALL: Duration = Duration::from_secs(15);

/// Example: rconctl volume move data h2
///
/// The tasks that use the volume are stopped, and start on the new node with all their volumes. Their old copies stay until a prune. With a standby, they keep running while its checksums are verified, and stop only while the last changes are sent. An interrupted move is finished by running it again.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name of a volume that only tasks use, or no container
    volume: String,
    /// Hostname or id of the destination node
    node: String,
    /// Hostname or id of the source node, if several have a volume of that name
    #[arg(long, default_value = "", value_name = "NODE")]
    from: String,
    /// Return when the files have arrived, without waiting for the tasks to run
    #[arg(short, long)]
    detach: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let asked = v1::MoveVolumeRequest { volume: args.volume, to: args.node, from: args.from };
    let moved = meanwhile("moving", answer(agent.volumes().relocate(asked))).await?;
    finish(agent, &moved, args.detach).await
}

/// Prints the result of a command that has stopped slots, and waits until they run on the volume's node.
pub async fn finish(agent: &Agent, moved: &v1::VolumeView, detach: bool) -> Outcome {
    warnings(&moved.warnings);
    line(&moved.name)?;
    if detach { Ok(ExitCode::SUCCESS) } else { await_slots(agent, moved).await }
}

/// Waits until the slots of a volume run on its node.
pub async fn await_slots(agent: &Agent, moved: &v1::VolumeView) -> Outcome {
    if moved.slots.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    let notice = "Use `rconctl service ps` to check progress.";
    interruptible(notice, Box::pin(meanwhile("starting", until_running(agent, moved)))).await
}

/// Waits until each slot runs on the destination, or one of them fails there or stays without a node.
async fn until_running(agent: &Agent, moved: &v1::VolumeView) -> Outcome {
    let services: BTreeSet<&str> = moved.slots.iter().filter_map(|slot| Some(slot.rsplit_once('.')?.0)).collect();
    let request = v1::ListTasksRequest { services: services.into_iter().map(str::to_owned).collect(), ..Default::default() };
    let (mut poller, mut last_progress) = (Poller::new(), Instant::now());
    loop {
        if let Some(tasks) = poller.tolerate(client::tasks(agent, request.clone()).await)? {
            let Some((slot, history)) =
                moved.slots.iter().map(|slot| (slot, history(&tasks, slot))).find(|(_, history)| !runs(history, moved))
            else {
                return Ok(ExitCode::SUCCESS);
            };
            let has_failed =
                |task: &&v1::Task| task.node_id == moved.node_id && matches!(task.state(), TaskState::Failed | TaskState::Rejected);
            let mut since_move = history.iter().copied().take_while(|task| task.node_id.is_empty() || task.node_id == moved.node_id);
            let failed = since_move.find(|task| has_failed(task) || task.is_serving()).filter(has_failed);
            if history.first().is_some_and(|task| task.is_active()) && failed.is_none() {
                last_progress = Instant::now();
            } else if last_progress.elapsed() > STALL {
                return Err(not_running(moved, slot, failed.or(history.first().copied())).into());
            }
        }
        poller.pause().await;
    }
}

/// The tasks of a slot, newest first.
fn history<'a>(tasks: &'a [v1::TaskView], slot: &str) -> Vec<&'a v1::Task> {
    tasks.iter().filter(|view| view.name == slot).filter_map(|view| view.task.as_ref()).collect()
}

/// Whether the slot runs on the destination, or has completed and is not restarted.
fn runs(history: &[&v1::Task], moved: &v1::VolumeView) -> bool {
    history.first().is_none_or(|newest| newest.state() == TaskState::Complete)
        || history.iter().any(|task| task.is_serving() && task.node_id == moved.node_id)
}

fn not_running(moved: &v1::VolumeView, slot: &str, task: Option<&v1::Task>) -> Failure {
    let error =
        task.and_then(|task| task.status.as_ref()).map(|status| printable(&status.error).to_string()).filter(|error| !error.is_empty());
    let service = slot.rsplit_once('.').map_or(slot, |(service, _)| service);
    Failure::new(FailureKind::FailedPrecondition, error.unwrap_or_else(|| "it has no task that is starting".to_owned()))
        .during(format!("volume `{}` is on node `{}` now, but {slot} does not run there", moved.name, moved.node))
        .hint(format!("`rconctl service ps --no-trunc {service}` shows its tasks"))
}
