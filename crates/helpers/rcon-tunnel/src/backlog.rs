//! The frames of one [lane](crate::lane) that a sending thread has read and not sent yet.
//!
//! A TAP's queue is first in, first out. It is emptied into a backlog faster than frames are sealed, so that they wait here, where sparse flows
//! pass bulk flows ([`rcon_packet::queue`]). While a backlog is full its queues stay unread, which holds their senders up.

use std::{io, time::Duration};

use rcon_packet::{
    ecn, flow,
    queue::{Arena, Dequeued, FlowQueue, Slot},
    virtio,
};
use rcon_types::Vni;

use crate::{
    lane::Lane,
    limits::{BACKLOG_BYTES, BACKLOG_FRAMES, FRAME_BUFFER},
};

/// A queue of a network's TAP.
pub(crate) type Queue = (Vni, usize);

/// Frames that wait, and the queues that wait for room among them.
#[derive(Debug)]
pub(crate) struct Backlog {
    arena: Arena,
    flows: FlowQueue<(Vni, Slot)>,
    held: Vec<Queue>,
    /// The lane that its last frame has filled. It is another lane than its own where the kernel does not steer frames.
    pub(crate) waits_for: Option<Lane>,
}

/// A frame whose turn has come.
#[derive(Debug)]
pub(crate) struct Frame<'a> {
    pub(crate) vni: Vni,
    /// With the virtio header.
    pub(crate) bytes: &'a [u8],
    /// Whether it is to be dropped, as a congestion signal to a sender without ECN.
    pub(crate) is_dropped: bool,
}

impl Backlog {
    pub(crate) fn new() -> Self {
        let arena = Arena::new(BACKLOG_BYTES, FRAME_BUFFER, BACKLOG_FRAMES);
        Self { arena, flows: FlowQueue::new(BACKLOG_FRAMES), held: Vec::new(), waits_for: None }
    }

    /// Whether no frame waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.flows.is_empty()
    }

    /// Adds the frame that `read` gives, and returns its length. `None`, without a call, when the backlog is full.
    pub(crate) fn push(&mut self, vni: Vni, now: Duration, read: impl FnOnce(&mut [u8]) -> io::Result<usize>) -> io::Result<Option<usize>> {
        let Some(slot) = self.arena.store(read)? else { return Ok(None) };
        let bytes = self.arena.frame(slot);
        let hash = usize::from(flow::source_port(bytes.get(virtio::LEN..).unwrap_or_default())) ^ vni.get() as usize;
        self.flows.enqueue(hash, (vni, slot), bytes.len(), now).expect("the queue has room for all frames of the arena");
        Ok(Some(bytes.len()))
    }

    /// Gives the next frame to `send`. `None` when no frame waits.
    pub(crate) fn pop<T>(&mut self, now: Duration, send: impl FnOnce(Frame<'_>) -> T) -> Option<T> {
        let Dequeued { item: (vni, slot), is_congested } = self.flows.dequeue(now)?;
        let bytes = self.arena.frame(slot);
        let is_dropped = is_congested && !bytes.get_mut(virtio::LEN..).is_some_and(ecn::mark);
        let outcome = send(Frame { vni, bytes, is_dropped });
        self.arena.release(slot);
        Some(outcome)
    }

    /// The queue waits for room here.
    pub(crate) fn hold(&mut self, queue: Queue) {
        self.held.push(queue);
    }

    /// Whether it does.
    pub(crate) fn holds(&self, queue: Queue) -> bool {
        self.held.contains(&queue)
    }

    /// The queues that waited, once there is room for them. The one that took the last room comes last, or it would take all of it every time.
    pub(crate) fn release_queues(&mut self) -> impl Iterator<Item = Queue> {
        let released = if self.held.is_empty() || !self.arena.has_much_room() { 0 } else { self.held.len() };
        self.held.rotate_left(released.min(1));
        self.held.drain(..released)
    }
}

#[cfg(test)]
mod tests {
    use rcon_packet::queue::INTERVAL;

    use super::*;

    /// Adds an IPv6 packet with this traffic class.
    fn push(backlog: &mut Backlog, class: u8) -> Option<usize> {
        let write = |room: &mut [u8]| {
            let frame = [&[0; virtio::LEN + 12][..], &[0x86, 0xdd, 0x60, class << 4, 0, 0, 0, 0, 59, 64], &[0xfd; 32]].concat();
            room[..frame.len()].copy_from_slice(&frame);
            Ok(frame.len())
        };
        backlog.push(Vni::FIRST, Duration::ZERO, write).unwrap()
    }

    #[test]
    fn a_congestion_signal_is_a_mark_for_senders_with_ecn_and_a_drop_for_others() {
        for (class, signal) in [(0b00, (true, 0b00)), (0b10, (false, 0b11))] {
            let mut backlog = Backlog::new();
            (0..3).for_each(|_| assert!(push(&mut backlog, class).is_some()));
            let mut pop = |now| backlog.pop(now, |frame| (frame.is_dropped, frame.bytes[virtio::LEN + 15] >> 4));
            assert_eq!([pop(INTERVAL), pop(2 * INTERVAL)], [Some((false, class)), Some(signal)]);
        }
    }

    #[test]
    fn queues_wait_until_a_full_backlog_has_much_room_and_are_first_by_turns() {
        let mut backlog = Backlog::new();
        let mut queues: Vec<Queue> = (0..3).map(|queue| (Vni::FIRST, queue)).collect();
        for first in [1, 2, 0] {
            while push(&mut backlog, 0).is_some() {}
            queues.iter().for_each(|queue| backlog.hold(*queue));
            for _ in 0..BACKLOG_FRAMES / 4 {
                assert_eq!(backlog.release_queues().count(), 0);
                backlog.pop(Duration::ZERO, |_| ()).unwrap();
            }
            assert!(backlog.holds(queues[0]));
            queues = backlog.release_queues().collect();
            assert_eq!(queues[0].1, first);
            assert!(!backlog.holds(queues[0]));
        }
    }
}
