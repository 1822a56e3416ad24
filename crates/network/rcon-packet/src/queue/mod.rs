//! Flow queueing with CoDel (RFC 8290): sparse flows pass bulk flows, and a flow that keeps a standing queue is told to slow down.
//!
//! [`FlowQueue`] orders items and holds no frames; [`Arena`] holds their bytes. Time is an argument. Neither allocates once it is made, and
//! the items of one flow leave in the order in which they came.
//!
//! Unlike RFC 8290 §4.1, a full queue drops nothing: it refuses the item, so that the caller can apply back-pressure.

mod arena;
mod codel;

use std::{collections::VecDeque, time::Duration};

use self::codel::Codel;
pub use self::{
    arena::{Arena, Slot},
    codel::{INTERVAL, TARGET},
};

/// Queues that flows are hashed into (RFC 8290 §5.2.5).
pub const FLOWS: usize = 1024;
/// Bytes that a flow may send in one round (RFC 8290 §5.2.4).
pub const QUANTUM: isize = 1514;

/// Items of many flows, waiting to be sent.
#[derive(Debug)]
pub struct FlowQueue<T> {
    flows: Vec<Flow>,
    new_flows: VecDeque<usize>,
    old_flows: VecDeque<usize>,
    /// The items of all flows, linked into one list for each.
    nodes: Vec<Node<T>>,
    /// The first of the nodes that hold no item, which are a list too.
    free: Option<usize>,
    len: usize,
    capacity: usize,
}

/// An item whose turn has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Dequeued<T> {
    /// What was enqueued.
    pub item: T,
    /// Whether CoDel has chosen it to signal congestion: the caller marks it with ECN, or else drops it.
    pub is_congested: bool,
}

#[derive(Debug, Clone, Default)]
struct Flow {
    /// The first and the last node.
    ends: Option<(usize, usize)>,
    /// Bytes that it may still send in this round.
    credit: isize,
    /// Whether it is among the new or the old flows.
    is_listed: bool,
    codel: Codel,
}

#[derive(Debug, Clone, Copy)]
struct Node<T> {
    item: T,
    bytes: usize,
    enqueued: Duration,
    next: Option<usize>,
}

impl<T: Copy> FlowQueue<T> {
    /// An empty one for at most `capacity` items.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self {
            flows: vec![Flow::default(); FLOWS],
            new_flows: VecDeque::with_capacity(FLOWS),
            old_flows: VecDeque::with_capacity(FLOWS),
            nodes: Vec::with_capacity(capacity),
            free: None,
            len: 0,
            capacity,
        }
    }

    /// Whether no item waits.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Adds an item of so many bytes to the flow with this hash.
    ///
    /// # Errors
    /// Gives the item back when the queue is full.
    pub fn enqueue(&mut self, hash: usize, item: T, bytes: usize, now: Duration) -> Result<(), T> {
        if self.len == self.capacity {
            return Err(item);
        }
        let node = self.allocate(Node { item, bytes, enqueued: now, next: None });
        let flow = &mut self.flows[hash % FLOWS];
        if let Some((_, last)) = flow.ends {
            self.nodes[last].next = Some(node);
        }
        flow.ends = Some((flow.ends.map_or(node, |(first, _)| first), node));
        if !flow.is_listed {
            (flow.is_listed, flow.credit) = (true, QUANTUM);
            self.new_flows.push_back(hash % FLOWS);
        }
        Ok(())
    }

    /// The next item, by deficit round robin with new flows first (RFC 8290 §4.2). `None` only when no item waits.
    pub fn dequeue(&mut self, now: Duration) -> Option<Dequeued<T>> {
        loop {
            let is_new = !self.new_flows.is_empty();
            let list = if is_new { &mut self.new_flows } else { &mut self.old_flows };
            let number = *list.front()?;
            let flow = &mut self.flows[number];
            if flow.credit <= 0 {
                flow.credit += QUANTUM;
                list.pop_front();
                self.old_flows.push_back(number);
            } else if let Some((first, last)) = flow.ends {
                let node = self.nodes[first];
                flow.ends = node.next.map(|next| (next, last));
                flow.credit = flow.credit.saturating_sub_unsigned(node.bytes);
                let is_congested = flow.codel.signals(now.saturating_sub(node.enqueued), node.next.is_none(), now);
                self.nodes[first].next = self.free.replace(first);
                self.len -= 1;
                return Some(Dequeued { item: node.item, is_congested });
            } else {
                list.pop_front();
                // A new flow passes through the old ones, or one that always runs empty would starve them.
                if is_new {
                    self.old_flows.push_back(number);
                } else {
                    flow.is_listed = false;
                }
            }
        }
    }

    fn allocate(&mut self, node: Node<T>) -> usize {
        self.len += 1;
        let Some(at) = self.free else {
            self.nodes.push(node);
            return self.nodes.len() - 1;
        };
        self.free = std::mem::replace(&mut self.nodes[at], node).next;
        at
    }
}

#[cfg(test)]
mod tests;
