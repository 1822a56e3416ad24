//! `rconctl volume promote`

use clap::{Args as ClapArgs, builder::NonEmptyStringValueParser};
use rcon_proto::v1;
use rcon_rules::text::{id_text, printable, time_text};
use rcon_types::{Failure, FailureKind, id::NodeKind};

use super::{promote_node, standby::finish};
use crate::{
    archive::meanwhile,
    clock::age_text,
    confirm::confirm,
    connect::Agent,
    output::{line, warnings},
    report::{Outcome, Report},
    verb::service::client::call,
};

/// Example: rconctl volume promote data
///
/// The tasks that use the volume stop, and start on its standby. If their node is up, the standby's checksums are verified first, and nothing is lost. Otherwise the command shows the recovery point and asks; the old copy is kept. With `failover: auto` it may wait up to 22 s for the old primary's lease to end. After the loss of a host, `rconctl volume promote --from-node NODE` takes all its volumes with one question.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name
    #[arg(required_unless_present = "from_node")]
    volume: Option<String>,
    /// Hostname or id of the node that is to have the volume; by default its standby
    node: Option<String>,
    /// Hostname or id of the node whose copy is replaced, if slots use several
    #[arg(long, default_value = "", value_name = "NODE")]
    from: String,
    /// Promote the standbys of all volumes of this node, and let its writers on shared storage start elsewhere
    #[arg(long, value_name = "NODE", value_parser = NonEmptyStringValueParser::new(), conflicts_with_all = ["volume", "node", "from"])]
    from_node: Option<String>,
    /// Confirm that the primary's host is off; --force needs this if its node is down
    #[arg(long)]
    host_is_off: bool,
    /// Promote even if the snapshot is incomplete, or a primary that is up cannot send its last writes
    #[arg(long)]
    accept_loss: bool,
    /// Show what would be lost, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
    /// Do not wait for the tasks to run
    #[arg(short, long)]
    detach: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if let Some(from_node) = args.from_node {
        let request = v1::PromoteNodeVolumesRequest {
            from_node,
            dry_run: args.dry_run,
            host_is_off: args.host_is_off,
            accept_loss: args.accept_loss,
        };
        return Box::pin(promote_node::run(agent, request, args.force, args.detach)).await;
    }
    let volume = args.volume.unwrap_or_default();
    let mut request = v1::PromoteVolumeRequest {
        volume: volume.clone(),
        node: args.node.unwrap_or_default(),
        from_node: args.from,
        host_is_off: args.host_is_off,
        accept_loss: args.accept_loss,
        ..Default::default()
    };
    let mut effect = dry_run(agent, &request).await?;
    let view = effect.replication.take().unwrap_or_default();
    let is_primary = view.standby == view.primary && !effect.loses_writes;
    effect.needs_confirmation |= args.host_is_off;
    effect.loses_writes |= effect.needs_confirmation;
    // A confirmation holds for this standby only, also if the roles change meanwhile.
    if request.node.is_empty() {
        request.node = id_text::<NodeKind>(&effect.node_id);
    }
    if args.dry_run {
        warnings(&effect.warnings);
        return line(if is_primary { printable(&format!("{} is the primary already.", view.primary)) } else { preview(&view, &effect) });
    }
    if effect.loses_writes && !is_primary && !args.force {
        warnings(&effect.warnings);
        if !confirm(&preview(&view, &effect))? {
            return Err(unconfirmed(effect.needs_confirmation).during(format!("volume `{volume}` was not promoted")).into());
        }
        request.host_is_off = effect.needs_confirmation;
    }
    let done = meanwhile(activity(effect.needs_confirmation, view.armed), Box::pin(promote(agent, &request))).await?;
    let view = done.replication.clone().unwrap_or_default();
    if done.loses_writes {
        let verb = if done.needs_confirmation { "are" } else { "may be" };
        warnings(&[format!("writes after {} {verb} lost", recovery_point(&view))]);
    }
    finish(agent, &volume, view.standby, done, args.detach).await
}

pub(super) fn unconfirmed(needs_host_off: bool) -> Failure {
    let flags = if needs_host_off { "--host-is-off --force" } else { "--force" };
    Failure::new(FailureKind::FailedPrecondition, "it was not confirmed").hint(format!("answer `y`, or use {flags}"))
}

/// What a promotion spends its time on.
pub(super) const fn activity(is_forced: bool, is_armed: bool) -> &'static str {
    match (is_forced, is_armed) {
        (false, _) => "verifying the standby and promoting",
        (true, true) => "promoting when the old primary's lease has ended",
        (true, false) => "promoting",
    }
}

async fn dry_run(agent: &Agent, request: &v1::PromoteVolumeRequest) -> Result<v1::ReplicationChange, Report> {
    call(agent.services().promote_volume(v1::PromoteVolumeRequest { dry_run: true, ..request.clone() })).await
}

/// A host that was powered off a moment ago still counts as up. The managers then try a hand-over, which fails when they notice.
async fn promote(agent: &Agent, request: &v1::PromoteVolumeRequest) -> Result<v1::ReplicationChange, Report> {
    let first = call(agent.services().promote_volume(request.clone())).await;
    if first.is_err() && request.host_is_off && dry_run(agent, request).await.is_ok_and(|effect| effect.needs_confirmation) {
        return call(agent.services().promote_volume(request.clone())).await;
    }
    first
}

fn preview(view: &v1::ReplicationView, effect: &v1::ReplicationChange) -> String {
    let mut lines = Vec::from(consequences(view, effect.loses_writes));
    lines.extend(effect.needs_confirmation.then(|| only_if_off(&view.primary)));
    lines.iter().map(|text| printable(text)).collect::<Vec<_>>().join("\n")
}

pub(super) fn only_if_off(node: &str) -> String {
    format!("Continue only if {node} is powered off. If it is only cut off, its tasks are still writing.")
}

/// What replaces what, and what is lost.
pub(super) fn consequences(view: &v1::ReplicationView, loses_writes: bool) -> [String; 2] {
    let loss = if loses_writes {
        format!("Writes after {} will be LOST.", recovery_point(view))
    } else {
        // A host that has just died still counts as up.
        format!("No write will be lost if {} still answers. Otherwise writes after {} will be lost.", view.primary, recovery_point(view))
    };
    [format!("The standby on {} will replace {} on {}.", view.standby, view.volumes.join(", "), view.primary), loss]
}

pub(super) fn recovery_point(view: &v1::ReplicationView) -> String {
    view.recovery_point_ms
        .map_or_else(|| "the last snapshot".to_owned(), |ms| format!("{} ({})", time_text(ms), age_text(ms).to_lowercase()))
}
