//! Runs work on the whole state at a lower CPU priority. All managers take their snapshots and digests at the same index, so on few
//! cores that work would otherwise delay the writes of every quorum.

use std::{panic::resume_unwind, thread};

/// Against a busy thread of normal priority, the work still gets a tenth of a core.
const NICE_INCREMENT: i32 = 10;

/// Blocks until `work` is done. It gets its own thread, because an unprivileged thread cannot raise its priority again.
pub(crate) fn at_low_priority<T: Send>(work: impl Fn() -> T + Sync) -> T {
    let lowered = || {
        // On Linux this affects only the calling thread. If it fails, the work runs at normal priority.
        let _ = rustix::process::nice(NICE_INCREMENT);
        work()
    };
    thread::scope(|scope| match thread::Builder::new().name("raft-background".to_owned()).spawn_scoped(scope, lowered) {
        Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
        Err(_) => work(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_work_has_a_lower_priority() {
        let nice = || rustix::process::getpriority_process(None).unwrap();
        let before = nice();
        assert_eq!(at_low_priority(nice), (before + NICE_INCREMENT).min(19));
        assert_eq!(nice(), before);
    }
}
