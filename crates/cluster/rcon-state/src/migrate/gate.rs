//! What a manager may write before the migration.
//!
//! Managers of the state's format apply these entries too. One that lacks a field drops it, computes another digest, and stops. So an
//! admitted entry has no field and no effect that the state's format lacks.

use rcon_proto::{
    binds::is_path,
    format::CURRENT,
    v1::{self, op::Op},
};
use rcon_types::{NetworkId, NodeId};

use super::{is_current, is_plannable, rules::format_of};
use crate::State;

/// Whether a transaction may be written in the state's format.
///
/// The previous format admits what keeps the cluster running, but no change of a specification. Earlier ones admit only what the migration
/// needs: a manager reports its upgrade, or is removed.
#[must_use]
pub fn admits(state: &State, txn: &v1::Txn) -> bool {
    let mut ops = txn.ops.iter().filter_map(|op| op.op.as_ref());
    if is_current(state) {
        true
    } else if is_plannable(state) {
        let has_certificate = ops.clone().any(|op| matches!(op, Op::PutCertificate(_) | Op::RemoveCertificate(_)));
        ops.all(|op| keeps_running(state, op, has_certificate))
    } else {
        ops.all(|op| leads_to_migration(state, op))
    }
}

/// In a state that is older than the previous format, reduces new descriptions of nodes to their versions, which every format has.
/// Their sessions write the rest after the migration.
pub fn restrict(state: &State, txn: &mut v1::Txn) {
    if is_plannable(state) {
        return;
    }
    for op in &mut txn.ops {
        if let Some(Op::DescribeNode(v1::DescribeNode { node_id, description: Some(new) })) = &mut op.op
            && let Some(stored) = node(state, node_id).and_then(|node| node.description.clone())
        {
            *new = v1::NodeDescription { feature_level: new.feature_level, engine_version: new.engine_version.clone(), ..stored };
        }
    }
}

/// Before the migration, drops from a node's report what the previous format lacks. The node repeats its report until the state has it all.
/// No task has to answer meanwhile, since none is known to have answered.
pub fn restrict_status(state: &State, status: &mut v1::TaskStatus) {
    if is_current(state) {
        return;
    }
    status.anonymous_volumes.clear();
    if let Some(ports) = &mut status.listening {
        ports.answering.clear();
        ports.silent.clear();
    }
}

/// Before the migration, drops from a node's report of its volumes what the previous format lacks.
pub fn restrict_volumes(state: &State, report: &mut v1::ReportVolumesRequest) {
    if !is_current(state) {
        report.volumes.retain(|volume| !is_path(&volume.name));
        report.volumes.iter_mut().for_each(|volume| (volume.directory_id, volume.equals_seed) = (0, false));
    }
}

/// It names every operation, so that a new one needs a decision.
fn keeps_running(state: &State, op: &Op, has_certificate: bool) -> bool {
    match op {
        Op::CreateNode(_)
        | Op::UpdateNodeSpec(_)
        | Op::DescribeNode(_)
        | Op::SetNodeState(_)
        | Op::AddNodeAddress(_)
        | Op::ReserveRaftId(_)
        | Op::ClearManager(_)
        | Op::RemoveNode(_)
        | Op::CreateEndpoint(_)
        | Op::RemoveEndpoint(_)
        | Op::PutToken(_)
        | Op::RemoveToken(_)
        | Op::UseToken(_)
        | Op::SetServiceStatus(_)
        | Op::CreateTask(_)
        | Op::SetDesiredState(_)
        | Op::ReleaseTask(_)
        | Op::ReportTask(_)
        | Op::UpdateVolumeInventory(_)
        | Op::PutCertificate(_)
        | Op::RemoveCertificate(_)
        | Op::PutAcmeAccount(_) => true,
        Op::EditVolumes(edit) => edit.replications.iter().all(lacks_new_fields),
        Op::AssignTask(assign) => {
            let mut volumes = assign.volumes.iter().flat_map(|planned| &planned.volumes);
            assign.primary_task_ids.is_empty() && volumes.all(|volume| volume.target.is_empty() && !is_path(&volume.name))
        }
        Op::PutCluster(new) => state.cluster().is_some_and(|old| is_migration_or_epoch(old, new) || is_maintenance(old, new)),
        Op::UpdateService(update) => update.change() == v1::ServiceChange::AutomaticRollback && update.spec.is_none(),
        // The chain and the key of a certificate are a secret.
        Op::PutSecret(_) | Op::RemoveSecret(_) => has_certificate,
        Op::EncryptNetwork(encrypt) => is_confirmation(state, encrypt),
        Op::PutAlerting(new) => state.alerting().map(alert_settings).unwrap_or_default() == alert_settings(new),
        Op::InitCluster(_)
        | Op::CreateNetwork(_)
        | Op::RemoveNetwork(_)
        | Op::CreateService(_)
        | Op::RemoveService(_)
        | Op::SaveStack(_)
        | Op::RestoreStack(_)
        | Op::BeginRelease(_)
        | Op::StageRelease(_)
        | Op::CommitRelease(_)
        | Op::SetReleaseVerdict(_)
        | Op::SetServiceVerdict(_)
        | Op::PinSlot(_)
        | Op::PutRegistryLogin(_) => false,
    }
}

fn lacks_new_fields(record: &v1::Replication) -> bool {
    let v1::ReplicationSettings { failover, failover_after_ms, max_loss_ms, hourly_snapshots, .. } = record.settings.unwrap_or_default();
    (failover, failover_after_ms, max_loss_ms, record.arming, record.awaits_lease, record.awaits_scrub) == (0, 0, 0, 0, false, false)
        && (record.wants_standby(), hourly_snapshots, record.rollback_to) == (true, None, 0)
}

fn leads_to_migration(state: &State, op: &Op) -> bool {
    match op {
        Op::SetNodeState(_) | Op::ReserveRaftId(_) | Op::ClearManager(_) | Op::RemoveNode(_) => true,
        Op::PutCluster(new) => state.cluster().is_some_and(|old| is_migration_or_epoch(old, new)),
        // A session repeats its description until the state has all of it, which `restrict` prevents.
        Op::DescribeNode(describe) => node(state, &describe.node_id)
            .zip(describe.description.as_ref())
            .is_some_and(|(node, description)| format_of(node) != description.feature_level),
        Op::UpdateNodeSpec(new) => node(state, &new.id).is_some_and(|old| (&old.name, old.relay) == (&new.name, new.relay)),
        _ => false,
    }
}

fn is_migration_or_epoch(old: &v1::Cluster, new: &v1::Cluster) -> bool {
    let is_migration = *new == v1::Cluster { feature_level: CURRENT, ..old.clone() };
    is_migration || (new.epoch > old.epoch && *new == v1::Cluster { epoch: new.epoch, ..old.clone() })
}

/// Whether it rotates keys or the root CA, or requests or records a backup, and changes no setting.
///
/// A write that changes nothing is none of these. It confirms a setting, which the migration might then override.
fn is_maintenance(old: &v1::Cluster, new: &v1::Cluster) -> bool {
    let rotates_root = new.ca_key_pkcs8 != old.ca_key_pkcs8;
    let keeps_autolock = new.unlock_key.is_empty() == old.unlock_key.is_empty();
    let request = new.backups.as_ref().map_or(0, |backups| backups.request);
    let maintained = v1::Cluster {
        key_generation: new.key_generation,
        root_certificates_pem: new.root_certificates_pem.clone(),
        ca_key_pkcs8: new.ca_key_pkcs8.clone(),
        cross_signed_pem: new.cross_signed_pem.clone(),
        certificate_life_s: if rotates_root { new.certificate_life_s } else { old.certificate_life_s },
        unlock_key: new.unlock_key.clone(),
        backups: old.backups.clone().map(|backups| v1::BackupSettings { request, ..backups }),
        backup_status: new.backup_status.clone(),
        ..old.clone()
    };
    keeps_autolock && new != old && *new == maintained
}

/// Whether it only records the progress of an encryption that has begun.
fn is_confirmation(state: &State, encrypt: &v1::EncryptNetwork) -> bool {
    let spec = NetworkId::from_slice(&encrypt.network_id).ok().and_then(|id| state.network(id)?.spec.as_ref());
    spec.is_some_and(|spec| spec.encrypted) && encrypt.mtu == 0 && !encrypt.keep_plain
}

fn alert_settings(alerting: &v1::Alerting) -> (&str, &str, i32, u64) {
    (&alerting.alert_url, &alerting.heartbeat_url, alerting.format, alerting.delay_ms)
}

fn node<'a>(state: &'a State, id: &[u8]) -> Option<&'a v1::Node> {
    state.node(NodeId::from_slice(id).ok()?)
}
