//! `rconctl volume replicate`

use std::{str::FromStr, time::Instant};

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_rules::when::duration_ms;
use rcon_types::{ByteSize, Failure, FailureKind};

use super::{
    STALL,
    standby::{finish, primaries},
};
use crate::{
    archive::meanwhile,
    connect::Agent,
    report::{ExitCode, Outcome},
    verb::service::{
        client::call,
        wait::{Poller, interruptible},
    },
};

/// Example: rconctl volume replicate --size 20G data
///
/// When the volume's host shuts down or is drained, the standby takes over after the last write. Replication is asynchronous: if that host is lost, so are the writes since the last snapshot. Turning it on or off stops the volume's tasks while its files are copied once, together with the other volumes that they write to.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name of a volume that a service has used
    volume: String,
    /// Disk space to reserve on both nodes, such as 20G; required the first time
    #[arg(long, value_parser = size)]
    size: Option<u64>,
    /// Time between two snapshots, from 1s to 1h; at first 10s
    #[arg(long, value_name = "TIME", value_parser = duration)]
    interval: Option<u64>,
    /// When the standby takes over by itself: lossless (after the last write; the default), auto (also from a silent primary) or manual (never)
    #[arg(long, value_name = "MODE", value_parser = v1::Failover::from_str)]
    failover: Option<v1::Failover>,
    /// With auto: how long the primary must be silent, from 5s to 24h; at first 3m
    #[arg(long, value_name = "TIME", value_parser = duration)]
    failover_after: Option<u64>,
    /// With auto: the longest time whose writes may be lost, at least 20s plus two intervals; at first 1m
    #[arg(long, value_name = "TIME", value_parser = duration)]
    max_loss: Option<u64>,
    /// Acknowledge the last automatic failover, so that the next one may happen within the hour
    #[arg(long)]
    rearm: bool,
    /// Hostname or id of the node for the standby; by default the managers choose
    #[arg(long, value_name = "NODE")]
    standby: Option<String>,
    /// Hostname or id of the node whose copy is meant, if slots use several
    #[arg(long, default_value = "", value_name = "NODE")]
    from: String,
    /// Make it a plain volume again, and delete its standby and its snapshots
    #[arg(long, conflicts_with_all = ["size", "interval", "standby", "failover", "failover_after", "max_loss", "rearm"])]
    off: bool,
    /// With --off: delete the standby even if it may be the last copy
    #[arg(long, requires = "off")]
    force: bool,
    /// Do not wait for the tasks to run, or for the standby's first snapshot
    #[arg(short, long)]
    detach: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let request = v1::ReplicateVolumeRequest {
        volume: args.volume.clone(),
        from_node: args.from,
        settings: Some(v1::ReplicationSettings {
            size_bytes: args.size.unwrap_or(0),
            interval_ms: args.interval.unwrap_or(0),
            failover: args.failover.unwrap_or_default().into(),
            failover_after_ms: args.failover_after.unwrap_or(0),
            max_loss_ms: args.max_loss.unwrap_or(0),
            ..Default::default()
        }),
        standby_node: args.standby.unwrap_or_default(),
        off: args.off,
        force: args.force,
        rearm: args.rearm,
    };
    let done = meanwhile("converting", call(agent.services().replicate_volume(request))).await?;
    let (node_id, node) = (done.node_id.clone(), done.replication.clone().unwrap_or_default().primary);
    let code = finish(agent, &args.volume, node, done, args.detach).await?;
    // After a failover, the standby may be the host that is still down.
    if args.detach || args.off || args.rearm || code != ExitCode::SUCCESS {
        return Ok(code);
    }
    let copying = meanwhile("copying to the standby", until_replicated(agent, &args.volume, &node_id));
    interruptible("Use `rconctl volume ls --cluster` to check progress.", Box::pin(copying)).await
}

/// Waits until the image has its size, and the standby a snapshot. Fails when the managers keep reporting a problem.
async fn until_replicated(agent: &Agent, volume: &str, node_id: &[u8]) -> Outcome {
    let failure = |why: &str| {
        Failure::new(FailureKind::FailedPrecondition, why).during(format!("volume `{volume}` is not replicated as requested yet"))
    };
    let (mut poller, mut last_progress) = (Poller::new(), Instant::now());
    loop {
        if let Some(rows) = poller.tolerate(primaries(agent).await)? {
            let view = rows.into_iter().find(|row| row.name == volume && row.node_id == node_id).and_then(|row| row.replication);
            let view = view.ok_or_else(|| failure("it was moved or converted back meanwhile").hint("run the command again"))?;
            let has_size = view.size_bytes >= view.settings.unwrap_or_default().size_bytes;
            if has_size && view.recovery_point_ms.is_some() && view.problem.is_empty() {
                return Ok(ExitCode::SUCCESS);
            }
            if view.problem.is_empty() {
                last_progress = Instant::now();
            } else if last_progress.elapsed() > STALL {
                return Err(failure(&view.problem).hint(view.remedy).into());
            }
        }
        poller.pause().await;
    }
}

/// In the request, 0 would keep the current value.
fn size(text: &str) -> Result<u64, &'static str> {
    text.parse::<ByteSize>().ok().map(|size| size.0).filter(|bytes| *bytes > 0).ok_or("expected a size such as 20G")
}

fn duration(text: &str) -> Result<u64, &'static str> {
    duration_ms(text).filter(|ms| *ms > 0).ok_or("expected a duration such as 30s or 5m")
}
