//! The packets that wait for one TLS connection: bounded, and fair among peers. Pure.

use std::{collections::VecDeque, net::Ipv4Addr};

use crate::{
    limits::TLS_QUEUE_BYTES,
    wire::{Packets, frame::Frame},
};

/// What a frame counts beyond its bytes, so that the memory of many small ones is bounded too.
const FRAME_COST: usize = 128;

/// Peers take turns, one frame each. When the queue is full, the peer with the most bytes loses its oldest frame.
#[derive(Default)]
pub(crate) struct FairQueue {
    /// None of them is empty.
    flows: VecDeque<Flow>,
    bytes: usize,
}

struct Flow {
    peer: Ipv4Addr,
    /// Encoded, with their numbers of packets.
    frames: VecDeque<(Vec<u8>, usize)>,
    bytes: usize,
}

impl FairQueue {
    /// Adds packets, which must have no [defect](Packets::defect), and returns how many were dropped to make room.
    pub(crate) fn push(&mut self, peer: Ipv4Addr, packets: Packets<'_>) -> usize {
        let index = self.flows.iter().position(|flow| flow.peer == peer).unwrap_or_else(|| {
            self.flows.push_back(Flow { peer, frames: VecDeque::new(), bytes: 0 });
            self.flows.len() - 1
        });
        let flow = &mut self.flows[index];
        for packets in packets.batches() {
            let frame = Frame::Packets { peer, packets }.encode();
            flow.bytes += frame.len() + FRAME_COST;
            self.bytes += frame.len() + FRAME_COST;
            flow.frames.push_back((frame, packets.count()));
        }
        let mut dropped = 0;
        while self.bytes > TLS_QUEUE_BYTES {
            let longest = (0..self.flows.len()).max_by_key(|index| self.flows[*index].bytes);
            let Some((_, count)) = longest.and_then(|index| self.take(index)) else { break };
            dropped += count;
        }
        dropped
    }

    /// The next frame to send.
    pub(crate) fn pop(&mut self) -> Option<Vec<u8>> {
        let flows = self.flows.len();
        let (frame, _) = self.take(0)?;
        if self.flows.len() == flows {
            self.flows.rotate_left(1);
        }
        Some(frame)
    }

    /// Drops everything, and returns the number of packets.
    pub(crate) fn clear(&mut self) -> usize {
        std::mem::take(self).flows.iter().flat_map(|flow| &flow.frames).map(|(_, count)| count).sum()
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    fn take(&mut self, index: usize) -> Option<(Vec<u8>, usize)> {
        let flow = self.flows.get_mut(index)?;
        let (frame, count) = flow.frames.pop_front()?;
        flow.bytes -= frame.len() + FRAME_COST;
        self.bytes -= frame.len() + FRAME_COST;
        if flow.frames.is_empty() {
            self.flows.remove(index);
        }
        Some((frame, count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_peer_loses_its_own_packets_and_delays_another_by_one_frame() {
        let (busy, quiet, mut queue) = (Ipv4Addr::new(100, 96, 0, 1), Ipv4Addr::new(100, 96, 0, 2), FairQueue::default());
        let bulk = vec![0; 1 << 20];
        let mut dropped = queue.push(busy, Packets { bytes: &bulk, size: 1024 });
        dropped += queue.push(quiet, Packets::one(b"quiet"));
        dropped += queue.push(busy, Packets { bytes: &bulk, size: 1024 });
        assert!(queue.bytes() <= TLS_QUEUE_BYTES);
        let first = queue.pop().unwrap();
        assert_eq!(queue.pop(), Some(Frame::Packets { peer: quiet, packets: Packets::one(b"quiet") }.encode()));
        assert_eq!(dropped + first.len() / 1024 + queue.clear(), 2048);
        assert_eq!((queue.pop(), queue.bytes()), (None, 0));
    }
}
