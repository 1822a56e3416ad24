//! The state as one message, and back.

use std::{borrow::Borrow, mem::take, sync::Arc};

use rcon_proto::{Message, convert, v1};
use rcon_types::{
    Id, NetworkId, Vni,
    id::{Kind, TaskKind},
};
use sha2::{Digest, Sha256};

use crate::{
    SnapshotError, State, certificates::Certificates, cursor::AddressCursor, index::EndpointIds, migrate::check_snapshot, recent::Recent,
    volumes::Volumes, workloads::TaskIds,
};

/// Field numbers of `StateSnapshot`. Each is below 16, so that its key is one byte.
const LAST_INDEX_FIELD: u8 = 1;
const NODES_FIELD: u8 = 3;
const ENDPOINTS_FIELD: u8 = 5;
const RECENT_FIELD: u8 = 8;
const TASKS_FIELD: u8 = 14;
/// Protobuf's wire types of an integer and of a nested message.
const VARINT: u8 = 0;
const LENGTH_DELIMITED: u8 = 2;
/// A piece of a list ends when it has this many bytes.
const PIECE_BYTES: usize = 32 << 10;

impl State {
    /// The whole state; equal states give equal bytes.
    #[must_use]
    pub fn snapshot(&self) -> v1::StateSnapshot {
        v1::StateSnapshot {
            nodes: self.nodes.values().map(|o| o.as_ref().clone()).collect(),
            endpoints: self.endpoints.values().map(|o| o.as_ref().clone()).collect(),
            recent: self.recent_txns().collect(),
            tasks: self.tasks().map(|(_, task)| task.clone()).collect(),
            ..self.snapshot_without_long_lists()
        }
    }

    /// Appends the encoded [`State::snapshot`] to `bytes`, without a copy of the nodes, endpoints, outcomes and tasks.
    pub fn encode_snapshot(&self, bytes: &mut Vec<u8>) {
        self.encode_pieces(self.recent_txns(), |piece| bytes.extend_from_slice(&piece));
    }

    /// How many nodes, endpoints and tasks there are: a measure of what a snapshot or a digest costs.
    #[must_use]
    pub fn object_count(&self) -> usize {
        self.nodes.len() + self.endpoints.len() + self.workloads.tasks.len()
    }

    /// Encodes the snapshot with `recent` for its outcomes. Each piece has whole fields, and the fields are in the order of their numbers,
    /// so the pieces together are the bytes of the whole message.
    fn encode_pieces(&self, recent: impl Iterator<Item = v1::RecentTxn>, mut emit: impl FnMut(Vec<u8>)) {
        let (mut rest, empty) = (self.snapshot_without_long_lists(), v1::StateSnapshot::default);
        emit(v1::StateSnapshot { last_index: take(&mut rest.last_index), cluster: rest.cluster.take(), ..empty() }.encode_to_vec());
        encode_list::<v1::Node>(NODES_FIELD, self.nodes.values().map(Arc::as_ref), &mut emit);
        emit(v1::StateSnapshot { networks: take(&mut rest.networks), ..empty() }.encode_to_vec());
        encode_list::<v1::Endpoint>(ENDPOINTS_FIELD, self.endpoints.values().map(Arc::as_ref), &mut emit);
        emit(v1::StateSnapshot { tokens: take(&mut rest.tokens), tombstones: take(&mut rest.tombstones), ..empty() }.encode_to_vec());
        encode_list::<v1::RecentTxn>(RECENT_FIELD, recent, &mut emit);
        let before_tasks = v1::StateSnapshot {
            next_vni: take(&mut rest.next_vni),
            last_vtep: take(&mut rest.last_vtep),
            cursors: take(&mut rest.cursors),
            services: take(&mut rest.services),
            templates: take(&mut rest.templates),
            ..empty()
        };
        emit(before_tasks.encode_to_vec());
        encode_list::<v1::Task>(TASKS_FIELD, self.workloads.tasks.values().map(Arc::as_ref), &mut emit);
        emit(rest.encode_to_vec());
    }

    fn recent_txns(&self) -> impl Iterator<Item = v1::RecentTxn> {
        self.recent.iter().map(|(id, outcome)| v1::RecentTxn { id: convert::id_bytes(id), outcome: Some(outcome) })
    }

    fn snapshot_without_long_lists(&self) -> v1::StateSnapshot {
        let address = |address: Option<std::net::IpAddr>| address.map(convert::ip_bytes).unwrap_or_default();
        let pins = self.workloads.pins.iter().map(|((service, slot), node)| v1::SlotPin {
            service_id: convert::id_bytes(*service),
            slot: *slot,
            node_id: convert::id_bytes(*node),
        });
        v1::StateSnapshot {
            last_index: self.last_index,
            cluster: self.cluster.as_deref().cloned(),
            nodes: Vec::new(),
            networks: self.networks.values().map(|o| o.as_ref().clone()).collect(),
            endpoints: Vec::new(),
            tokens: self.tokens.values().map(|o| o.as_ref().clone()).collect(),
            tombstones: self
                .tombstones
                .iter()
                .map(|(id, until)| v1::Tombstone { node_id: convert::id_bytes(*id), until_ms: *until })
                .collect(),
            recent: Vec::new(),
            next_vni: self.next_vni.get(),
            last_vtep: address(self.last_vtep.map(Into::into)),
            cursors: self
                .cursors
                .iter()
                .map(|(network, cursor)| v1::AddressCursor {
                    network_id: convert::id_bytes(*network),
                    ipv4: address(cursor.ipv4.map(Into::into)),
                    ipv6: address(cursor.ipv6.map(Into::into)),
                    mac_serial: cursor.mac_serial,
                })
                .collect(),
            services: self.services().map(|(_, service)| service.clone()).collect(),
            templates: self.workloads.templates.values().map(|template| template.as_ref().clone()).collect(),
            tasks: Vec::new(),
            pins: pins.collect(),
            logins: self.workloads.logins.all().cloned().collect(),
            secrets: self.secrets().map(|(_, secret)| secret.clone()).collect(),
            secret_data: self.workloads.secrets.all_versions().cloned().collect(),
            volumes: self.workloads.volumes.snapshot(),
            certificates: self.workloads.certificates.snapshot(),
            alerting: self.alerting().cloned(),
            saved_stacks: self.workloads.saved_stacks.values().map(|saved| saved.as_ref().clone()).collect(),
            stacks: self.stacks().cloned().collect(),
            removed_stacks: self.workloads.removed_stacks.values().cloned().collect(),
            staged_releases: self.workloads.staged.values().map(|staged| staged.as_ref().clone()).collect(),
        }
    }

    /// SHA-256 of the state, equal on all managers that applied the same entries.
    ///
    /// The wording of recorded rejections is left out: it may differ between versions that otherwise agree.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        let recent = self.recent_txns().map(|mut recent| {
            if let Some(v1::TxnOutcome { outcome: Some(v1::txn_outcome::Outcome::Rejected(rejected)) }) = &mut recent.outcome {
                rejected.message.clear();
                rejected.hint.clear();
            }
            recent
        });
        let mut hasher = Sha256::new();
        self.encode_pieces(recent, |piece| hasher.update(piece));
        hasher.finalize().into()
    }

    /// Whether the indexes are exactly those that the objects make. Always true; O(n), for tests.
    #[must_use]
    pub fn has_consistent_indexes(&self) -> bool {
        Self::from_snapshot(self.snapshot()).is_ok_and(|again| {
            again.index == self.index
                && again.workloads.index == self.workloads.index
                && again.workloads.secrets.index == self.workloads.secrets.index
                && again.workloads.volumes.index == self.workloads.volumes.index
                && again.workloads.certificates.hosts == self.workloads.certificates.hosts
        })
    }

    /// The state of a snapshot, with its indexes.
    ///
    /// # Errors
    /// When the snapshot is not one that [`State::snapshot`] makes, or one of a newer feature level.
    pub fn from_snapshot(snapshot: v1::StateSnapshot) -> Result<Self, SnapshotError> {
        Self::from_parts(Recent::default(), snapshot)
    }

    /// [`State::from_snapshot`] of an encoded snapshot. It decodes one outcome at a time: all together take about 25 MB, and would leave
    /// the heap full of holes that cannot be returned to the kernel.
    ///
    /// # Errors
    /// Also when the bytes are not a snapshot.
    pub fn decode_snapshot(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let mut rest = bytes;
        while let Some(next) = skip_field_before_outcomes(rest) {
            rest = next;
        }
        let mut snapshot = v1::StateSnapshot::decode(&bytes[..bytes.len() - rest.len()]).map_err(|e| malformed("encoding", 0, e))?;
        // The outcomes of a newer release may look malformed.
        check_snapshot(&snapshot)?;
        let mut recent = Recent::default();
        for position in 0.. {
            let Some(next) = rest.strip_prefix(&[RECENT_FIELD << 3 | LENGTH_DELIMITED]) else { break };
            rest = next;
            let txn = v1::RecentTxn::decode_length_delimited(&mut rest).map_err(|e| malformed("recent", position, e))?;
            remember(&mut recent, position, txn)?;
        }
        snapshot.merge(rest).map_err(|e| malformed("encoding", 0, e))?;
        Self::from_parts(recent, snapshot)
    }

    /// The snapshot's outcomes are added to `recent`.
    fn from_parts(recent: Recent, snapshot: v1::StateSnapshot) -> Result<Self, SnapshotError> {
        check_snapshot(&snapshot)?;
        let mut state = Self { last_index: snapshot.last_index, cluster: snapshot.cluster.map(Arc::new), recent, ..Self::default() };
        state.next_vni = Vni::new(snapshot.next_vni).ok_or_else(|| malformed("next_vni", 0, "it does not fit into 24 bits"))?;
        state.last_vtep = convert::ipv4("last_vtep", &snapshot.last_vtep).map_err(|e| malformed("last_vtep", 0, e))?;
        for (id, node) in keyed("nodes", snapshot.nodes, |n: &v1::Node| &n.id)? {
            state.index.insert_node(id, &node);
            state.nodes.insert(id, Arc::new(node));
        }
        for (id, network) in keyed("networks", snapshot.networks, |n: &v1::Network| &n.id)? {
            state.index.insert_network(id, &network);
            state.networks.insert(id, Arc::new(network));
        }
        for (position, (id, endpoint)) in keyed("endpoints", snapshot.endpoints, |e: &v1::Endpoint| &e.id)?.into_iter().enumerate() {
            let ids = EndpointIds::of(&endpoint).map_err(|e| malformed("endpoints", position, e))?;
            state.index.insert_endpoint(ids, &endpoint);
            state.endpoints.insert(id, Arc::new(endpoint));
        }
        state.tokens = keyed("tokens", snapshot.tokens, |t: &v1::JoinToken| &t.id)?.into_iter().map(|(id, t)| (id, Arc::new(t))).collect();
        let tombstones = keyed("tombstones", snapshot.tombstones, |t: &v1::Tombstone| &t.node_id)?;
        state.tombstones = tombstones.into_iter().map(|(id, t)| (id, t.until_ms)).collect();
        for (position, recent) in snapshot.recent.into_iter().enumerate() {
            remember(&mut state.recent, position, recent)?;
        }
        for (position, (id, wire)) in keyed("cursors", snapshot.cursors, |c: &v1::AddressCursor| &c.network_id)?.into_iter().enumerate() {
            let cursor = cursor(&wire).map_err(|e| malformed("cursors", position, e))?;
            state.cursors.insert(id as NetworkId, cursor);
        }
        let workloads = &mut state.workloads;
        for (id, service) in keyed("services", snapshot.services, |service: &v1::Service| &service.id)? {
            workloads.write_service(id, Some(service));
        }
        let templates = keyed("templates", snapshot.templates, |template: &v1::Template| &template.id)?;
        workloads.templates = templates.into_iter().map(|(id, template)| (id, Arc::new(template))).collect();
        for (position, (_, task)) in keyed::<TaskKind, _>("tasks", snapshot.tasks, |task: &v1::Task| &task.id)?.into_iter().enumerate() {
            workloads.write_task(TaskIds::of(&task).map_err(|e| malformed("tasks", position, e))?, Some(task));
        }
        for (position, pin) in snapshot.pins.into_iter().enumerate() {
            let service = Id::from_slice(&pin.service_id).map_err(|e| malformed("pins", position, e))?;
            workloads.pins.insert((service, pin.slot), Id::from_slice(&pin.node_id).map_err(|e| malformed("pins", position, e))?);
        }
        for (position, login) in snapshot.logins.into_iter().enumerate() {
            workloads.logins.put(login).map_err(|e| malformed("logins", position, e))?;
        }
        for (id, secret) in keyed("secrets", snapshot.secrets, |secret: &v1::Secret| &secret.id)? {
            workloads.secrets.write(id, Some(secret));
        }
        for (position, data) in snapshot.secret_data.into_iter().enumerate() {
            let id = Id::from_slice(&data.secret_id).map_err(|e| malformed("secret_data", position, e))?;
            workloads.secrets.write_version(id, data.data_version, Some(data));
        }
        workloads.volumes = Volumes::from_snapshot(snapshot.volumes.unwrap_or_default()).map_err(|e| malformed("volumes", 0, e))?;
        workloads.certificates = Certificates::from_snapshot(snapshot.certificates.unwrap_or_default());
        workloads.alerting = snapshot.alerting.map(Arc::new);
        workloads.saved_stacks = snapshot.saved_stacks.into_iter().map(|saved| (saved.name.clone(), Arc::new(saved))).collect();
        workloads.stacks = snapshot.stacks.into_iter().map(|stack| (stack.name.clone(), Arc::new(stack))).collect();
        workloads.removed_stacks = snapshot.removed_stacks.into_iter().map(|removed| (removed.name.clone(), removed)).collect();
        workloads.staged = snapshot.staged_releases.into_iter().map(|staged| (staged.upload_id.clone(), Arc::new(staged))).collect();
        Ok(state)
    }
}

fn remember(recent: &mut Recent, position: usize, txn: v1::RecentTxn) -> Result<(), SnapshotError> {
    let id = Id::from_slice(&txn.id).map_err(|e| malformed("recent", position, e))?;
    recent.push(id, &txn.outcome.unwrap_or_default());
    Ok(())
}

/// What follows the first field of a snapshot, if that is well-formed and has a lower number than the outcomes.
fn skip_field_before_outcomes(bytes: &[u8]) -> Option<&[u8]> {
    let (key, mut rest) = bytes.split_first()?;
    match (key >> 3, key & 7) {
        (LAST_INDEX_FIELD, VARINT) => rest.get(rest.iter().position(|byte| *byte < 0x80)? + 1..),
        // The empty message skips the content of any other.
        (..RECENT_FIELD, LENGTH_DELIMITED) => <()>::decode_length_delimited(&mut rest).ok().map(|()| rest),
        _ => None,
    }
}

/// Encodes objects as a repeated field.
fn encode_list<T: Message>(field: u8, objects: impl Iterator<Item = impl Borrow<T>>, emit: &mut impl FnMut(Vec<u8>)) {
    let mut piece = Vec::new();
    for object in objects {
        piece.push(field << 3 | LENGTH_DELIMITED);
        // A vector always has room.
        let _ = object.borrow().encode_length_delimited(&mut piece);
        if piece.len() >= PIECE_BYTES {
            emit(std::mem::replace(&mut piece, Vec::with_capacity(2 * PIECE_BYTES)));
        }
    }
    emit(piece);
}

fn cursor(wire: &v1::AddressCursor) -> Result<AddressCursor, convert::Malformed> {
    Ok(AddressCursor { ipv4: convert::ipv4("ipv4", &wire.ipv4)?, ipv6: convert::ipv6("ipv6", &wire.ipv6)?, mac_serial: wire.mac_serial })
}

fn malformed(list: &'static str, position: usize, why: impl ToString) -> SnapshotError {
    SnapshotError::Malformed { list, position, why: why.to_string() }
}

/// The objects with their ids, which must ascend.
fn keyed<K: Kind, T>(list: &'static str, objects: Vec<T>, key: impl Fn(&T) -> &[u8]) -> Result<Vec<(Id<K>, T)>, SnapshotError> {
    let mut keyed: Vec<(Id<K>, T)> = Vec::with_capacity(objects.len());
    for (position, object) in objects.into_iter().enumerate() {
        let id = Id::from_slice(key(&object)).map_err(|e| malformed(list, position, e))?;
        if keyed.last().is_some_and(|(last, _)| *last >= id) {
            return Err(SnapshotError::Order { list, position });
        }
        keyed.push((id, object));
    }
    Ok(keyed)
}
