//! A ring of bytes for frames that are read before their length is known, and that leave in another order than they came.

use std::collections::VecDeque;

/// Frames start on a cache line.
const ALIGNMENT: usize = 64;

/// The ring. A frame's room is used again once all earlier frames have left too; an empty ring starts again at its beginning, which is in the cache.
#[derive(Debug)]
pub struct Arena {
    bytes: Vec<u8>,
    largest_frame: usize,
    most_frames: usize,
    /// From the oldest frame that is still there on.
    records: VecDeque<Record>,
    /// The number of the first record.
    first: u64,
}

/// A frame in an [`Arena`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Slot(u64);

#[derive(Debug)]
struct Record {
    start: usize,
    len: usize,
    is_released: bool,
}

impl Record {
    /// Where the next frame may start; behind this one's start even if it is empty.
    fn end(&self) -> usize {
        (self.start + self.len.max(1)).next_multiple_of(ALIGNMENT)
    }
}

impl Arena {
    /// An empty ring of `capacity` bytes, which should be at least eight times the largest frame.
    #[must_use]
    pub fn new(capacity: usize, largest_frame: usize, most_frames: usize) -> Self {
        Self { bytes: vec![0; capacity], largest_frame, most_frames, records: VecDeque::with_capacity(most_frames), first: 0 }
    }

    /// Lets `read` write a frame into room for the largest one and say its length. `None`, without a call, when there is no such room.
    ///
    /// # Errors
    /// That of `read`; nothing is stored.
    pub fn store<E>(&mut self, read: impl FnOnce(&mut [u8]) -> Result<usize, E>) -> Result<Option<Slot>, E> {
        let Some(start) = self.vacancy() else { return Ok(None) };
        let len = read(&mut self.bytes[start..start + self.largest_frame])?.min(self.largest_frame);
        self.records.push_back(Record { start, len, is_released: false });
        Ok(Some(Slot(self.first + self.records.len() as u64 - 1)))
    }

    /// The bytes of a frame.
    ///
    /// # Panics
    /// May, when the slot was released.
    pub fn frame(&mut self, slot: Slot) -> &mut [u8] {
        let record = &self.records[(slot.0 - self.first) as usize];
        &mut self.bytes[record.start..record.start + record.len]
    }

    /// Gives a frame's room back.
    ///
    /// # Panics
    /// May, when the slot was released before.
    pub fn release(&mut self, slot: Slot) {
        self.records[(slot.0 - self.first) as usize].is_released = true;
        while self.records.pop_front_if(|record| record.is_released).is_some() {
            self.first += 1;
        }
    }

    /// Whether at least a quarter of it is free.
    #[must_use]
    pub fn has_much_room(&self) -> bool {
        let Some((oldest, newest)) = self.records.front().zip(self.records.back()) else { return true };
        let used = newest.end() + if newest.start < oldest.start { self.bytes.len() } else { 0 } - oldest.start;
        used <= self.bytes.len() / 4 * 3 && self.records.len() <= self.most_frames / 4 * 3
    }

    fn vacancy(&self) -> Option<usize> {
        let Some((oldest, newest)) = self.records.front().zip(self.records.back()) else { return Some(0) };
        let fits = |start: usize, end: usize| (start + self.largest_frame <= end).then_some(start);
        if self.records.len() == self.most_frames {
            None
        } else if newest.start < oldest.start {
            fits(newest.end(), oldest.start)
        } else {
            fits(newest.end(), self.bytes.len()).or(fits(0, oldest.start))
        }
    }
}
