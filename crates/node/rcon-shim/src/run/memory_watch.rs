//! News of processes that the kernel kills for lack of memory, while their container goes on.
//!
//! Only the cgroup's counter of kills is believed. Version 2 says when that changes. Version 1 has an alarm instead, which goes off
//! before anybody is killed, each time that a process finds no memory, and also where it is a cgroup above that has none
//! (cgroup-v1/memory.rst, "OOM Control"): after it the counter is looked at for a while.

use std::{
    fs::{self, File},
    io::{Read as _, Seek as _},
    os::fd::{AsFd, AsRawFd, BorrowedFd},
    path::Path,
    time::{Duration, Instant},
};

use nix::{
    poll::PollFlags,
    sys::eventfd::{EfdFlags, EventFd},
};

use super::memory::{counter, oom_kills};

/// The pause before the second look after an alarm; each further one is twice as long.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
/// No pause is longer. The kernel writes a long report before it kills, which takes seconds on a serial console.
const LAST_PAUSE: Duration = Duration::from_secs(5);

/// A cgroup's news, by a descriptor and a time to wait for.
pub struct MemoryWatch {
    /// `memory.events`, or `memory.oom_control` in version 1.
    counters: File,
    /// Version 1 counts this up, for as long as `counters` is open.
    alarm: Option<EventFd>,
    /// Kills that were told.
    known: u64,
    /// When to look again after an alarm, and the pause that ends then.
    again: Option<(Instant, Duration)>,
}

impl MemoryWatch {
    /// Of a cgroup; none where memory is not controlled.
    pub fn new(cgroup: &Path) -> Option<Self> {
        let (counters, alarm) = match File::open(cgroup.join("memory.events")) {
            Ok(events) => (events, None),
            Err(_) => {
                let control = File::open(cgroup.join("memory.oom_control")).ok()?;
                let alarm = EventFd::from_flags(EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC).ok()?;
                let binding = format!("{} {}", alarm.as_fd().as_raw_fd(), control.as_raw_fd());
                fs::write(cgroup.join("cgroup.event_control"), binding).ok()?;
                (control, Some(alarm))
            }
        };
        let mut watch = Self { counters, alarm, known: 0, again: None };
        watch.has_news();
        Some(watch)
    }

    /// What to wait for.
    pub fn fd(&self) -> (BorrowedFd<'_>, PollFlags) {
        match &self.alarm {
            Some(alarm) => (alarm.as_fd(), PollFlags::POLLIN),
            None => (self.counters.as_fd(), PollFlags::POLLPRI),
        }
    }

    /// When [`Self::has_news`] is to be asked even if the descriptor says nothing.
    pub fn due_at(&self) -> Option<Instant> {
        self.again.map(|(at, _)| at)
    }

    /// Whether a process was killed since the last time, or, where the container forbids that, has begun to wait for memory.
    pub fn has_news(&mut self) -> bool {
        let alarmed = self.alarm.as_ref().is_some_and(|alarm| alarm.read().is_ok());
        let pause = if alarmed { Some(FIRST_PAUSE) } else { self.again.map(|(_, pause)| pause * 2) };
        self.again = pause.filter(|pause| *pause <= LAST_PAUSE).map(|pause| (Instant::now() + pause, pause));
        let mut text = String::new();
        // In version 2 reading is also what makes the next change news.
        if self.counters.rewind().and_then(|()| self.counters.read_to_string(&mut text)).is_err() {
            return false;
        }
        let before = std::mem::replace(&mut self.known, oom_kills(&text));
        self.known > before || (alarmed && counter(&text, "oom_kill_disable") > 0)
    }
}
