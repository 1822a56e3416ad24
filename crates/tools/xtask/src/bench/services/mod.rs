//! `services`: the life of a service beside Docker Swarm, the cost of VIPs and of the routing mesh, and scheduling at scale.
//!
//! Each part is a bench of its own; the name `services` selects all three.

mod balancing;
mod lifecycle;
mod requests;
mod scheduling;

use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use nix::sched::{CloneFlags, setns};
use rcon_lab::wait;

pub use balancing::{by_turns, connections_per_second, run as balancing, start_task, throughput};
pub use lifecycle::run as lifecycle;
pub use scheduling::run as scheduling;

/// The longest that anything measured here may take.
const DEADLINE: Duration = Duration::from_secs(300);

/// Polls until `is_done`, and gives the seconds since `begin`. The pause between polls is a thirtieth of the time so far: polling
/// starts a program, which competes with what is measured.
pub fn seconds_until(what: &str, begin: Instant, mut is_done: impl FnMut() -> anyhow::Result<bool>) -> anyhow::Result<f64> {
    loop {
        let outcome = is_done();
        if matches!(outcome, Ok(true)) {
            return Ok(begin.elapsed().as_secs_f64());
        }
        ensure!(!wait::interrupted(), "interrupted");
        if begin.elapsed() > DEADLINE {
            let cause = outcome.err().unwrap_or_else(|| anyhow!("not within {} s", DEADLINE.as_secs()));
            return Err(cause.context(format!("waiting until {what}")));
        }
        std::thread::park_timeout((begin.elapsed() / 30).max(Duration::from_millis(20)));
    }
}

/// Runs `act` on a thread in a network namespace. Its sockets and the threads that it starts stay there.
pub fn inside<T: Send>(namespace: &Path, act: impl FnOnce() -> anyhow::Result<T> + Send) -> anyhow::Result<T> {
    let there = || {
        let file = File::open(namespace).with_context(|| format!("could not open `{}`", namespace.display()))?;
        setns(file, CloneFlags::CLONE_NEWNET)?;
        act()
    };
    std::thread::scope(|scope| scope.spawn(there).join()).map_err(|_| anyhow!("a thread of the bench panicked"))?
}
