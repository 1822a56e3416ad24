//! How a transaction becomes a new state.

mod address;
mod alerting;
mod assign;
mod certificate;
mod claim;
mod cluster;
mod copy;
mod endpoint;
mod fixed_address;
mod handover;
mod login;
mod network;
mod node;
mod policy;
mod port;
mod release;
mod route;
mod route_options;
mod secret;
mod service;
mod stack;
mod staging;
mod task;
mod task_port;
mod token;
mod verdict;
mod volume;

use std::{collections::BTreeSet, sync::Arc};

use rcon_proto::{Message, v1};
use rcon_types::ServiceId;

pub use self::login::image_of;
pub use self::release::ReleaseRefusal;
pub(crate) use self::{service::check_identity, stack::trim_releases};
use crate::{
    ApplyError, Dirty, ObjectKey, State, TxnId,
    allocate::FixedAddress,
    error::Refusal,
    index::EndpointIds,
    limits::{MAX_OPERATIONS, MAX_TXN_BYTES},
};

/// What became of a transaction.
#[derive(Debug, Clone, PartialEq)]
pub struct Outcome {
    /// What it wrote, one object for each operation that records one; or why it changed nothing.
    pub result: Result<v1::Applied, v1::Rejected>,
    /// The objects that it changed.
    pub dirty: Dirty,
    /// Whether the transaction had been applied before, and this is the recorded outcome.
    pub repeated: bool,
}

/// Why a transaction does not go through.
pub(crate) enum Halt {
    /// The user's matter.
    Refused(Refusal),
    /// The node's.
    Stop(ApplyError),
}

impl<E: Into<Refusal>> From<E> for Halt {
    fn from(refusal: E) -> Self {
        Self::Refused(refusal.into())
    }
}

impl State {
    /// Applies the transaction of entry `index`: all of it, or nothing but the memory that it was there.
    ///
    /// # Errors
    /// When this binary cannot know what the entry does; the state is unchanged and the node has to stop.
    pub fn apply(&mut self, index: u64, txn: &v1::Txn) -> Result<Outcome, ApplyError> {
        self.check_order(index)?;
        if let Some(op) = txn.ops.iter().position(|op| op.op.is_none()) {
            return Err(ApplyError::UnknownOperation { index, op });
        }
        let Ok(id) = TxnId::from_slice(&txn.id) else {
            self.last_index = index;
            return Ok(Outcome::rejected(Refusal::invalid("a transaction id must have 16 bytes").at(-1)));
        };
        if let Some(recorded) = self.recent.get(id) {
            self.last_index = index;
            return Ok(Outcome { result: result_of(recorded), dirty: Dirty::default(), repeated: true });
        }
        let Outcome { result, dirty, repeated } = self.attempt(index, txn)?;
        self.last_index = index;
        let outcome = result.map_or_else(v1::txn_outcome::Outcome::Rejected, v1::txn_outcome::Outcome::Applied);
        let recorded = v1::TxnOutcome { outcome: Some(outcome) };
        self.recent.push(id, &recorded);
        Ok(Outcome { result: result_of(recorded), dirty, repeated })
    }

    /// Notes an entry that has no transaction (a new leader's blank one, a change of membership).
    ///
    /// # Errors
    /// When the entry is not after the last one.
    pub fn advance(&mut self, index: u64) -> Result<(), ApplyError> {
        self.check_order(index)?;
        self.last_index = index;
        Ok(())
    }

    /// What a transaction of this id came to, while it is remembered.
    #[must_use]
    pub fn recorded(&self, id: TxnId) -> Option<Arc<v1::TxnOutcome>> {
        self.recent.get(id).map(Arc::new)
    }

    fn check_order(&self, index: u64) -> Result<(), ApplyError> {
        // Index 0 is the first of a log, and the state before it has revision 0 too.
        if index > self.last_index || (index == 0 && self.cluster.is_none()) {
            Ok(())
        } else {
            Err(ApplyError::OutOfOrder { index, last: self.last_index })
        }
    }

    fn attempt(&mut self, index: u64, txn: &v1::Txn) -> Result<Outcome, ApplyError> {
        if let Err(rejected) = check_limits(txn).map_err(|r| r.at(-1)).and_then(|()| self.check_preconditions(txn)) {
            return Ok(Outcome::rejected(rejected));
        }
        let mut transition = Transition::new(self.clone(), index, txn.time_ms);
        transition.expire_staged();
        let mut written = Vec::new();
        for (position, op) in txn.ops.iter().enumerate() {
            let done = transition.operation(op, position);
            transition.collect_released_secrets();
            match done {
                Ok(None) => {}
                Ok(object) => {
                    // Only now: tasks come in large batches, and record nothing.
                    written.reserve_exact(txn.ops.len() - position);
                    written.push(v1::Written { object });
                }
                Err(Halt::Stop(error)) => return Err(error),
                Err(Halt::Refused(refusal)) => return Ok(Outcome::rejected(refusal.at(i32::try_from(position).unwrap_or(i32::MAX)))),
            }
        }
        if let Err(Halt::Stop(error)) = transition.settle_handovers(self) {
            return Err(error);
        }
        transition.collect_released_secrets();
        transition.finish();
        *self = transition.state;
        Ok(Outcome { result: Ok(v1::Applied { index, written }), dirty: transition.dirty, repeated: false })
    }

    fn check_preconditions(&self, txn: &v1::Txn) -> Result<(), v1::Rejected> {
        for precondition in &txn.preconditions {
            let key = ObjectKey::from_wire(precondition.key.as_ref()).map_err(|e| Refusal::from(e).at(-1))?;
            let version = self.version(key);
            if version != precondition.version {
                let message = match (precondition.version, version) {
                    (0, _) => format!("{key} already exists"),
                    (_, 0) => format!("{key} no longer exists"),
                    (expected, found) => format!("{key} was modified concurrently (version {found}, expected {expected})"),
                };
                return Err(Refusal::conflict(message).hint("read it again and retry").at(-1));
            }
        }
        Ok(())
    }
}

fn check_limits(txn: &v1::Txn) -> Result<(), Refusal> {
    if txn.ops.len() > MAX_OPERATIONS || txn.preconditions.len() > MAX_OPERATIONS {
        return Err(Refusal::invalid(format!("a transaction has at most {MAX_OPERATIONS} operations")));
    }
    if txn.encoded_len() > MAX_TXN_BYTES {
        return Err(Refusal::invalid(format!("a transaction has at most {MAX_TXN_BYTES} bytes")));
    }
    Ok(())
}

impl Outcome {
    fn rejected(rejected: v1::Rejected) -> Self {
        Self { result: Err(rejected), dirty: Dirty::default(), repeated: false }
    }
}

fn result_of(recorded: v1::TxnOutcome) -> Result<v1::Applied, v1::Rejected> {
    match recorded.outcome {
        Some(v1::txn_outcome::Outcome::Applied(applied)) => Ok(applied),
        Some(v1::txn_outcome::Outcome::Rejected(rejected)) => Err(rejected),
        None => Err(Refusal::invalid("the transaction's recorded outcome is empty").at(-1)),
    }
}

/// A state in the making; dropped when any of its operations is refused.
pub(crate) struct Transition {
    pub(crate) state: State,
    pub(crate) index: u64,
    pub(crate) time_ms: u64,
    /// Whether this transaction creates the cluster.
    initialised: bool,
    dirty: Dirty,
    /// Services of which a task has ended or is to stop. Their addresses are checked once, at the end.
    services_with_changed_tasks: BTreeSet<ServiceId>,
    /// Secrets that may have unused versions. Each is checked once for an operation, however many services that changes.
    released_secrets: BTreeSet<rcon_proto::secrets::SecretId>,
    /// The stack whose release is being applied. The changes of its services open no other one.
    releasing: Option<String>,
    /// The numbers and protocols of the ports that the services of that release name. No automatic port gets them.
    reserved_ports: BTreeSet<(u32, String)>,
    /// The fixed addresses of the specifications that this transaction stores.
    reserved_addresses: BTreeSet<FixedAddress>,
}

type Done = Result<v1::written::Object, Halt>;

impl Transition {
    fn new(state: State, index: u64, time_ms: u64) -> Self {
        Self {
            state,
            index,
            time_ms,
            initialised: false,
            dirty: Dirty::default(),
            services_with_changed_tasks: BTreeSet::new(),
            released_secrets: BTreeSet::new(),
            releasing: None,
            reserved_ports: BTreeSet::new(),
            reserved_addresses: BTreeSet::new(),
        }
    }

    /// What follows the last operation.
    fn finish(&mut self) {
        self.release_unused_addresses();
        self.update_task_ports();
        self.migrate_logins();
    }

    fn operation(&mut self, op: &v1::Op, position: usize) -> Result<Option<v1::written::Object>, Halt> {
        use v1::op::Op;
        // Outcomes stay in every snapshot for a while, which batches of tasks, replaced logins and removed secrets must not.
        let unrecorded = |done: Result<(), Halt>| done.map(|()| None);
        let written = match op.op.as_ref() {
            None => Err(Halt::Stop(ApplyError::UnknownOperation { index: self.index, op: position })),
            Some(Op::InitCluster(cluster)) => self.init_cluster(cluster),
            Some(Op::PutCluster(cluster)) => self.put_cluster(cluster),
            Some(Op::CreateNode(node)) => self.create_node(node),
            Some(Op::UpdateNodeSpec(node)) => self.update_node_spec(node),
            Some(Op::DescribeNode(describe)) => self.describe_node(describe),
            Some(Op::SetNodeState(set)) => self.set_node_state(set),
            Some(Op::AddNodeAddress(add)) => self.add_node_address(add),
            Some(Op::ReserveRaftId(reserve)) => self.reserve_raft_id(reserve),
            Some(Op::ClearManager(id)) => self.clear_manager(id),
            Some(Op::RemoveNode(id)) => self.remove_node(id),
            Some(Op::CreateNetwork(network)) => self.create_network(network),
            Some(Op::RemoveNetwork(id)) => self.remove_network(id),
            Some(Op::EncryptNetwork(encrypt)) => return unrecorded(self.encrypt_network(encrypt)),
            Some(Op::CreateEndpoint(endpoint)) => self.create_endpoint(endpoint),
            Some(Op::RemoveEndpoint(id)) => self.remove_endpoint(id),
            Some(Op::PutToken(token)) => self.put_token(token),
            Some(Op::RemoveToken(id)) => self.remove_token(id),
            Some(Op::UseToken(id)) => self.use_token(id),
            Some(Op::CreateService(service)) => return unrecorded(self.create_service(service)),
            Some(Op::UpdateService(update)) => return unrecorded(self.update_service(update)),
            Some(Op::RemoveService(id)) => return unrecorded(self.remove_service(id)),
            Some(Op::SaveStack(save)) => return unrecorded(self.save_stack(save)),
            Some(Op::RestoreStack(restore)) => return unrecorded(self.restore_stack(restore)),
            Some(Op::BeginRelease(_)) => return Ok(None),
            Some(Op::StageRelease(stage)) => return unrecorded(self.stage_release(stage)),
            Some(Op::CommitRelease(commit)) => return unrecorded(self.commit_release(commit)),
            Some(Op::SetReleaseVerdict(set)) => {
                self.set_release_verdict(set);
                return Ok(None);
            }
            Some(Op::SetServiceVerdict(set)) => return unrecorded(self.set_service_verdict(set)),
            Some(Op::SetServiceStatus(set)) => return unrecorded(self.set_service_status(set)),
            Some(Op::CreateTask(task)) => return unrecorded(self.create_task(task)),
            Some(Op::AssignTask(assign)) => return unrecorded(self.assign_task(assign)),
            Some(Op::SetDesiredState(set)) => return unrecorded(self.set_desired_state(set)),
            Some(Op::ReleaseTask(id)) => return unrecorded(self.release_task(id)),
            Some(Op::ReportTask(report)) => return unrecorded(self.report_task(report)),
            Some(Op::PinSlot(pin)) => return unrecorded(self.pin_slot(pin)),
            Some(Op::PutRegistryLogin(login)) => return unrecorded(self.put_registry_login(login)),
            Some(Op::PutSecret(put)) => return unrecorded(self.put_secret(put)),
            Some(Op::RemoveSecret(id)) => return unrecorded(self.remove_secret(id)),
            Some(Op::UpdateVolumeInventory(update)) => return unrecorded(self.update_volume_inventory(update)),
            Some(Op::EditVolumes(edit)) => return unrecorded(self.edit_volumes(edit)),
            Some(Op::PutCertificate(certificate)) => return unrecorded(self.put_certificate(certificate)),
            Some(Op::RemoveCertificate(certificate)) => return unrecorded(self.remove_certificate(certificate)),
            Some(Op::PutAcmeAccount(account)) => return unrecorded(self.put_acme_account(account)),
            Some(Op::PutAlerting(alerting)) => return unrecorded(self.put_alerting(alerting)),
        };
        written.map(Some)
    }

    /// The cluster object; most operations make no sense before it is there.
    fn cluster(&self) -> Result<Arc<v1::Cluster>, Refusal> {
        self.state.cluster.clone().ok_or_else(|| Refusal::not_found("the cluster is not initialised"))
    }

    /// Notes that an endpoint was written or removed.
    fn endpoint_changed(&mut self, ids: EndpointIds) {
        self.dirty.keys.insert(ObjectKey::Endpoint(ids.endpoint));
    }

    /// The only way in which an endpoint goes.
    fn drop_endpoint(&mut self, ids: EndpointIds) {
        if let Some(endpoint) = self.state.endpoints.remove(&ids.endpoint) {
            self.state.index.remove_endpoint(ids, &endpoint);
            self.endpoint_changed(ids);
        }
    }
}

fn removed(key: ObjectKey) -> v1::written::Object {
    v1::written::Object::Removed(key.to_wire())
}
