//! `rconctl volume promote --from-node`: all volumes of one node, with one question.

use rcon_proto::v1;
use rcon_rules::text::printable;
use rcon_types::{Failure, FailureKind};

use super::{
    promote::{activity, consequences, only_if_off, recovery_point, unconfirmed},
    standby::finish,
};
use crate::{
    archive::meanwhile,
    confirm::confirm,
    connect::Agent,
    output::{line, warnings},
    report::{ExitCode, Outcome, Report},
    verb::service::client::call,
};

/// Fails if something stays on the node, or does not run afterwards. All else is promoted even then.
pub async fn run(agent: &Agent, mut request: v1::PromoteNodeVolumesRequest, force: bool, detach: bool) -> Outcome {
    let node = request.from_node.clone();
    let dry_run = v1::PromoteNodeVolumesRequest { dry_run: true, ..request.clone() };
    let plan = meanwhile("checking", call(agent.services().promote_node_volumes(dry_run))).await?;
    let is_empty = plan.changes.is_empty() && plan.released_slots.is_empty();
    if request.dry_run || is_empty {
        plan.changes.iter().for_each(|change| warnings(&change.warnings));
        line(if is_empty { printable(&format!("Nothing on {node} can be promoted.")) } else { preview(&plan, &node) })?;
        return Ok(report_refusals(&plan));
    }
    if !force && (plan.needs_confirmation || plan.changes.iter().any(|change| change.loses_writes)) {
        plan.changes.iter().for_each(|change| warnings(&change.warnings));
        warnings(&plan.refusals);
        if !confirm(&preview(&plan, &node))? {
            return Err(unconfirmed(plan.needs_confirmation).during(format!("the volumes of node `{node}` were not promoted")).into());
        }
        request.host_is_off |= plan.needs_confirmation;
    }
    let is_armed = plan.changes.iter().flat_map(|change| &change.replication).any(|view| view.armed);
    let done = meanwhile(activity(plan.needs_confirmation, is_armed), call(agent.services().promote_node_volumes(request))).await?;
    let mut code = report_refusals(&done);
    for slot in &done.released_slots {
        line(printable(slot))?;
    }
    let views: Vec<_> = done.changes.iter().map(|change| change.replication.clone().unwrap_or_default()).collect();
    for (view, change) in views.iter().zip(&done.changes).filter(|(_, change)| change.loses_writes) {
        let verb = if change.needs_confirmation { "are" } else { "may be" };
        warnings(&[format!("writes to {} after {} {verb} lost", view.volumes.join(", "), recovery_point(view))]);
    }
    for (view, change) in views.into_iter().zip(done.changes) {
        match finish(agent, &view.volumes.join(", "), view.standby, change, detach).await {
            Ok(ExitCode::SUCCESS) => {}
            Ok(interrupted) => return Ok(interrupted),
            Err(report) => {
                report.print();
                code = ExitCode::FAILURE;
            }
        }
    }
    Ok(code)
}

fn report_refusals(promotion: &v1::NodePromotion) -> ExitCode {
    for refusal in &promotion.refusals {
        Report::from(Failure::new(FailureKind::FailedPrecondition, refusal)).print();
    }
    if promotion.refusals.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn preview(plan: &v1::NodePromotion, node: &str) -> String {
    let volumes = plan.changes.iter().filter_map(|change| Some(consequences(change.replication.as_ref()?, change.loses_writes).join(" ")));
    let writers = plan.released_slots.iter().map(|slot| format!("{slot} writes to shared storage, and will start on another node."));
    let lines = volumes.chain(writers).chain(plan.needs_confirmation.then(|| only_if_off(node)));
    lines.map(|text| printable(&text)).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_question_has_a_line_for_each_volume_and_writer_and_one_condition() {
        let change = |volume: &str| v1::ReplicationChange {
            replication: Some(v1::ReplicationView {
                volumes: vec![volume.to_owned()],
                recovery_point_ms: Some(1000),
                ..Default::default()
            }),
            loses_writes: true,
            ..Default::default()
        };
        let (changes, released_slots) = (vec![change("orders"), change("mail")], vec!["wiki.1".to_owned()]);
        let text = preview(&v1::NodePromotion { changes, released_slots, needs_confirmation: true, ..Default::default() }, "h2");
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 4, "{text}");
        for (line, part) in lines.iter().zip(["replace orders", "replace mail", "wiki.1", "h2 is powered off"]) {
            assert!(line.contains(part), "{text}");
        }
        assert_eq!(text.matches("will be LOST").count(), 2, "{text}");
    }
}
