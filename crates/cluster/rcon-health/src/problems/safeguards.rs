//! Problems of standby volumes, backups and alerts. Managers find them; here they get a title.

use std::collections::HashSet;

use rcon_proto::v1;

use super::{
    Kind, Problem,
    Severity::{Error, Warning},
    or,
};
use crate::{cluster::Cluster, safeguards::Safeguards};

pub fn find(cluster: &Cluster) -> Vec<Problem> {
    let found = &cluster.safeguards;
    // A view has the id of a node whose name is ambiguous.
    let down: HashSet<&str> =
        cluster.nodes.iter().filter(|node| node.down).flat_map(|node| [node.name.as_str(), node.id.as_str()]).collect();
    let failing =
        |title: &str, error: &str, remedy: &str| (!error.is_empty()).then(|| Problem::new(Kind::Alert, Warning, title, error, remedy));
    let remedy = "Check the receiver, then run `rconctl swarm update --alert-test`.";
    // An alert that arrives would disprove that alerts fail.
    let alert = failing("The last alert was not delivered", &found.alerts.alert_error, remedy)
        .map(|problem| Problem { alerted_as: Some(Vec::new()), ..problem });
    let remedy = "Check the receiver, or set another with `rconctl swarm update --heartbeat-url URL`.";
    let heartbeat = failing("The heartbeat URL fails", &found.alerts.heartbeat_error, remedy);
    let troubled = found.standbys.iter().filter(|view| !view.problem.is_empty()).map(|view| standby(view, &down));
    let notices = found.standbys.iter().filter(|view| !view.notice.is_empty()).map(failed_over);
    let notices = notices.chain(found.standbys.iter().filter(|view| view.is_history_cut).map(history_cut));
    troubled.chain(notices).chain(backup(found)).chain(alert).chain(heartbeat).collect()
}

/// It outlasts the loss of the host, and has a remedy of its own.
fn failed_over(view: &v1::ReplicationView) -> Problem {
    let title = format!("Volume {} has failed over to {}", view.volumes.first().map_or("", String::as_str), view.primary);
    Problem::new(Kind::Standby, Warning, title, &view.notice, &view.notice_remedy)
}

fn history_cut(view: &v1::ReplicationView) -> Problem {
    let title = format!("Volume {} on {} has no room for its snapshots", view.volumes.first().map_or("", String::as_str), view.primary);
    let remedy = "Raise its `size`, lower its `snapshots`, or remove some with `rconctl volume snapshot rm`.";
    Problem::new(Kind::Standby, Warning, title, "In the last day, the oldest were deleted early, or one was not taken.", remedy)
}

fn standby(view: &v1::ReplicationView, down: &HashSet<&str>) -> Problem {
    let (volume, primary) = (view.volumes.first().map_or("", String::as_str), view.primary.as_str());
    let (severity, condition) = match view.phase() {
        phase if phase != v1::ReplicationPhase::Active || down.contains(primary) => (Error, "is unavailable"),
        _ if view.settings.unwrap_or_default().without_standby => (Warning, "has a problem with its image"),
        _ if view.standby.is_empty() => (Warning, "has no standby"),
        _ if down.contains(view.standby.as_str()) => (Warning, "has lost its standby"),
        _ if view.incomplete => (Warning, "has an incomplete standby"),
        _ => (Warning, "has a replication problem"),
    };
    Problem {
        subject: format!("standby {volume} {primary}"),
        follows_node_loss: down.contains(primary) || (down.contains(view.standby.as_str()) && severity == Warning),
        ..Problem::new(Kind::Standby, severity, format!("Volume {volume} on {primary} {condition}"), &view.problem, &view.remedy)
    }
}

fn backup(found: &Safeguards) -> Option<Problem> {
    if found.lacks_backups {
        let detail = "Its services, secrets and keys would be lost with the managers' disks.";
        let remedy = "Run `rconctl swarm update --backup-key FILE`, which creates the key, and keep that file outside the cluster. \
                      `rconctl swarm update --backup-key ''` chooses to have no backups.";
        return Some(Problem::new(Kind::Backup, Warning, "The cluster has no automatic backups", detail, remedy));
    }
    let (severity, title) = match found.hours_without_backup {
        Some(hours) => (Error, format!("The cluster's state has not been backed up for {hours} hours")),
        None if found.backup_error.is_empty() => return None,
        None => (Warning, "The last backup of the cluster's state failed or lacks copies".to_owned()),
    };
    let detail = or(&found.backup_error, "A restore would lose the changes since then.");
    let remedy = "Fix the cause, then run `rconctl swarm backup --now`.";
    Some(Problem { subject: "backup".to_owned(), ..Problem::new(Kind::Backup, severity, title, detail, remedy) })
}
