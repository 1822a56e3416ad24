//! Which transactions a leader still writes when its disk is nearly full and no other manager can take over.

use rcon_proto::{
    Message,
    v1::{self, op::Op},
};

/// What a transaction is for, in the order in which a full disk stops them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// It adds to what the cluster is asked to store or run. Refused as soon as the disk is nearly full.
    Growth,
    /// It keeps existing services running. A crash loop writes these without end, so they leave part of the log's headroom.
    Maintenance,
    /// It removes or stops something, or records that a node is up. Never refused.
    Recovery,
}

impl Purpose {
    pub(crate) fn of(txn: &v1::Txn) -> Self {
        let ops = || txn.ops.iter().filter_map(|op| op.op.as_ref());
        if ops().any(is_growth) {
            Self::Growth
        } else if ops().any(is_recovery) {
            // The planner stops and creates tasks in one transaction.
            Self::Recovery
        } else {
            Self::Maintenance
        }
    }
}

fn is_growth(op: &Op) -> bool {
    if let Op::CommitRelease(commit) = op {
        let whole = commit.data.as_ref().filter(|_| commit.staged_bytes == 0);
        let change = whole.and_then(|data| v1::ReleaseChange::decode(data.bytes.clone()).ok());
        return change.is_none_or(|change| change.services.len() + change.secrets.len() + change.created_networks.len() > 0);
    }
    matches!(
        op,
        Op::InitCluster(_)
            | Op::PutCluster(_)
            | Op::CreateNode(_)
            | Op::ReserveRaftId(_)
            | Op::CreateNetwork(_)
            | Op::CreateEndpoint(_)
            | Op::PutToken(_)
            | Op::CreateService(_)
            | Op::UpdateService(_)
            | Op::StageRelease(_)
            | Op::PutRegistryLogin(_)
            | Op::PutSecret(_)
            | Op::PutCertificate(_)
            | Op::PutAcmeAccount(_)
    )
}

const fn is_recovery(op: &Op) -> bool {
    matches!(
        op,
        Op::DescribeNode(_)
            | Op::SetNodeState(_)
            | Op::UpdateNodeSpec(_)
            | Op::ClearManager(_)
            | Op::RemoveNode(_)
            | Op::RemoveNetwork(_)
            | Op::RemoveEndpoint(_)
            | Op::RemoveToken(_)
            | Op::RemoveService(_)
            | Op::CommitRelease(_)
            | Op::SetDesiredState(_)
            | Op::ReleaseTask(_)
            | Op::RemoveSecret(_)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_admits_the_planners_operations_beside_it_but_not_a_users_creation() {
        let (stop, task) = (Op::SetDesiredState(v1::SetDesiredState::default()), Op::CreateTask(v1::Task::default()));
        let commit = |services| {
            let change = v1::ReleaseChange { services, removed_services: vec![Default::default()], ..Default::default() };
            let data = Some(v1::ReleaseData { bytes: change.encode_to_vec().into() });
            Op::CommitRelease(v1::CommitRelease { data, ..Default::default() })
        };
        for (ops, expected) in [
            (vec![commit(Vec::new())], Purpose::Recovery),
            (vec![commit(vec![v1::ServiceWrite::default()])], Purpose::Growth),
            (vec![Op::RemoveService(Default::default())], Purpose::Recovery),
            (vec![task.clone(), stop.clone()], Purpose::Recovery),
            (vec![task, Op::ReportTask(v1::TaskReport::default())], Purpose::Maintenance),
            (vec![stop, Op::CreateService(v1::Service::default())], Purpose::Growth),
        ] {
            let txn = v1::Txn { ops: ops.into_iter().map(|op| v1::Op { op: Some(op) }).collect(), ..v1::Txn::default() };
            assert_eq!(Purpose::of(&txn), expected, "{txn:?}");
        }
    }
}
