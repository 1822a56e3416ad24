//! A model of a node's images. The real rules decide which orders and streams it accepts.

use std::collections::BTreeMap;

use rcon_proto::v1::{self, ReplicaAction};
use rcon_types::NodeId;

use super::{Bug, leases::Memory, world::VOLUME};
use crate::{
    harness::log::node_id,
    simulation::host::{Files, Host, Volume},
};

pub struct Node {
    pub host: Host,
    pub orders: Vec<v1::ReplicaOrder>,
    pub images: BTreeMap<u64, Image>,
    /// It fails in these actions, as with a full disk.
    pub failing: Vec<ReplicaAction>,
    /// A container that is no task has the volume mounted.
    pub has_standalone_user: bool,
    /// A scrub finds it, and the primary does not repair it.
    pub has_bad_block: bool,
    /// Its monotonic clock, and how far that advances in a second.
    pub clock_ms: u64,
    pub rate_ms: u64,
    pub reaches_peers: bool,
    /// The daemon does nothing, while its containers and the kernel go on.
    pub is_paused: bool,
    /// When the fence of its container closes.
    pub fence: Option<u64>,
    /// The seconds until a host that shuts down is off.
    pub off_in: Option<u64>,
    /// How many old copies it has kept under another name.
    pub set_aside: u64,
    pub memory: Memory,
}

#[derive(Default)]
pub struct Image {
    pub status: v1::ReplicaStatus,
    /// The contents of its newest snapshot.
    pub files: Option<Files>,
}

/// A snapshot on its way.
#[derive(Clone)]
pub struct Stream {
    pub id: u64,
    pub from: NodeId,
    pub to: NodeId,
    pub snapshot: v1::ReplicaSnapshot,
    pub files: Option<Files>,
    /// When it was taken, by the sender's clock.
    pub clock_ms: u64,
}

impl Node {
    pub fn new(host: Host, rate_ms: u64) -> Self {
        Self {
            host,
            orders: Vec::new(),
            images: BTreeMap::new(),
            failing: Vec::new(),
            has_standalone_user: false,
            has_bad_block: false,
            clock_ms: 0,
            rate_ms,
            reaches_peers: true,
            is_paused: false,
            fence: None,
            off_in: None,
            set_aside: 0,
            memory: Memory::default(),
        }
    }

    /// Loses what the daemon has only in memory.
    pub fn forget(&mut self) {
        (self.orders, self.memory, self.host.serves_image, self.is_paused) = (Vec::new(), Memory::default(), false, false);
        for Image { status, .. } in self.images.values_mut() {
            (status.has_lease, status.fenced_step, status.primary_is_silent, status.is_leaving, status.scrubbed_step) = Default::default();
            status.disarm_reason.clear();
        }
    }

    /// Acts on all orders, and returns what it sends.
    pub fn follow_orders(&mut self, now_ms: u64, is_due: bool, bug: Option<Bug>) -> Vec<Stream> {
        let mut streams = Vec::new();
        self.host.serves_image = false;
        for order in self.orders.clone() {
            let (record, action) = (order.replication.as_ref().unwrap(), order.action());
            if action == ReplicaAction::Wait {
                if let Some(Image { status, .. }) = self.images.get_mut(&record.id) {
                    (status.step, status.action, status.done, status.error) = (record.step, order.action, true, String::new());
                }
                continue;
            }
            let mut image = self.images.remove(&record.id).unwrap_or_default();
            let status = &mut image.status;
            status.done &= (status.step, status.action) == (record.step, order.action);
            (status.id, status.step, status.action) = (record.id, record.step, order.action);
            let is_leaving = action == ReplicaAction::Serve && self.memory.is_leaving && !status.live_volumes.is_empty();
            if action == ReplicaAction::Serve && bug == Some(Bug::WritesAfterLastSnapshot) && !is_leaving {
                status.sealed = false;
            }
            let outcome = if is_leaving {
                self.host.workers.values_mut().for_each(|worker| worker.exit(143, now_ms));
                Ok(())
            } else {
                order.check(status).and_then(|()| self.act(&order, &mut image, now_ms, bug))
            };
            image.status.error = outcome.err().unwrap_or_default().to_owned();
            let is_last = is_leaving || (action == ReplicaAction::HandOver && !image.status.done);
            if outcome.is_ok() && (is_last || (action == ReplicaAction::Serve && is_due)) {
                if !(is_last && bug == Some(Bug::SendsNoLastSnapshot)) {
                    image.files = self.host.volumes[VOLUME].files;
                }
                let number = image.status.newest.as_ref().map_or(1, |newest| newest.number + 1);
                let (volumes, sealed_step) = (record.volumes.clone(), record.step.filter(|_| is_last));
                let snapshot = v1::ReplicaSnapshot { term: record.term, number, taken_ms: now_ms, volumes, incomplete: false, sealed_step };
                (image.status.newest, image.status.sealed) = (Some(snapshot.clone()), is_last);
                streams.extend(record.standby().map(|to| Stream {
                    id: record.id,
                    from: node_id(self.host.node),
                    to,
                    snapshot,
                    files: image.files,
                    clock_ms: self.clock_ms,
                }));
            }
            if outcome.is_err() || action != ReplicaAction::Discard {
                self.images.insert(record.id, image);
            }
        }
        for Image { status, .. } in self.images.values_mut() {
            status.in_use = !status.live_volumes.is_empty() && (self.host.has_writer(VOLUME) || self.has_standalone_user);
            status.has_local_fault = self.failing.contains(&ReplicaAction::Serve);
        }
        streams
    }

    fn act(&mut self, order: &v1::ReplicaOrder, image: &mut Image, now_ms: u64, bug: Option<Bug>) -> Result<(), &'static str> {
        let (record, status, host) = (order.replication.as_ref().unwrap(), &mut image.status, &mut self.host);
        let is_live = !status.live_volumes.is_empty();
        let is_leased = self.memory.grants.get(&record.id).is_none_or(|grants| grants.wait_ms(record, self.clock_ms) > 0);
        match order.action() {
            ReplicaAction::Promote if record.awaits_lease && is_leased && bug != Some(Bug::PromotesDuringTheLease) => return Ok(()),
            ReplicaAction::SetAside => {
                if is_live && host.remove_volume(VOLUME) {
                    (status.live_volumes, status.sealed, status.done) = (Vec::new(), false, true);
                    self.set_aside += 1;
                }
                return Ok(());
            }
            ReplicaAction::Receive if record.awaits_scrub || status.is_damaged => {
                status.is_damaged = self.has_bad_block;
                status.scrubbed_step = record.step.filter(|_| record.awaits_scrub && !self.has_bad_block);
            }
            _ => {}
        }
        (status.term, status.settings) = (record.term, record.settings);
        match order.action() {
            action if self.failing.contains(&action) => return Err("no space left on device"),
            ReplicaAction::Convert | ReplicaAction::HandOver | ReplicaAction::Revert | ReplicaAction::RollBack
                if !status.done && (host.has_writer(VOLUME) || self.has_standalone_user) =>
            {
                return Err("a container uses the volume");
            }
            // It is done when the standby has answered.
            ReplicaAction::HandOver => return Ok(()),
            ReplicaAction::Serve => (status.sealed, host.serves_image) = (false, true),
            ReplicaAction::Convert => {
                host.volumes.entry(VOLUME.to_owned()).or_insert_with(|| Volume::new(now_ms));
                status.live_volumes.clone_from(&record.volumes);
            }
            // The id of a snapshot is the version of its files.
            ReplicaAction::RollBack => {
                host.volumes.get_mut(VOLUME).unwrap().files = Some(Files { id: record.rollback_to.into(), writes: 0 });
                status.sealed = false;
            }
            ReplicaAction::Promote if !is_live && host.volumes.contains_key(VOLUME) => return Err("another volume has that name"),
            ReplicaAction::Promote if !is_live => {
                host.volumes.insert(VOLUME.to_owned(), Volume { files: image.files, ..Volume::new(now_ms) });
                (status.live_volumes, status.sealed) = (record.volumes.clone(), false);
            }
            ReplicaAction::Receive if is_live && !host.remove_volume(VOLUME) => return Err("a container has the volume"),
            ReplicaAction::Receive | ReplicaAction::Revert => (status.live_volumes, status.sealed) = (Vec::new(), false),
            ReplicaAction::Promote | ReplicaAction::Discard | ReplicaAction::Wait | ReplicaAction::SetAside => {}
        }
        status.done = true;
        Ok(())
    }

    /// The image that takes a stream, if it is accepted.
    pub fn receiver(&mut self, stream: &Stream, bug: Option<Bug>) -> Option<&mut Image> {
        let order = self.orders.iter().find(|order| order.replication.as_ref().unwrap().id == stream.id)?;
        let image = self.images.get_mut(&stream.id).filter(|image| image.status.error.is_empty())?;
        let is_earlier = order.action() == ReplicaAction::Receive && stream.snapshot.term < image.status.term;
        (order.accepts_stream(&image.status, stream.from, &stream.snapshot) || (is_earlier && bug == Some(Bug::AcceptsEarlierTerms)))
            .then_some(image)
    }
}
