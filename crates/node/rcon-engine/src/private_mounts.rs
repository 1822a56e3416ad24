//! Mounting where nobody sees it: work in a mount namespace of its own, which goes with all its mounts when the work ends, however it ends.

use std::{io, thread};

use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
};

use crate::error::EngineError;

/// Runs work in a thread with a private copy of this process's mounts.
pub(crate) fn with_private_mounts<T: Send>(work: impl FnOnce() -> Result<T, EngineError> + Send) -> Result<T, EngineError> {
    with_own_mounts(MsFlags::MS_PRIVATE, work)
}

/// The same for long work: the host's unmounts still arrive, so it keeps no volume busy.
pub(crate) fn with_slave_mounts<T: Send>(work: impl FnOnce() -> Result<T, EngineError> + Send) -> Result<T, EngineError> {
    with_own_mounts(MsFlags::MS_SLAVE, work)
}

fn with_own_mounts<T: Send>(propagation: MsFlags, work: impl FnOnce() -> Result<T, EngineError> + Send) -> Result<T, EngineError> {
    let failed = |error: io::Error| EngineError::io("create a mount namespace for", "/")(error);
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("mounts".into()).spawn_scoped(scope, || {
            unshare(CloneFlags::CLONE_NEWNS).map_err(|error| failed(error.into()))?;
            let none = None::<&str>;
            mount(none, "/", none, MsFlags::MS_REC | propagation, none).map_err(|error| failed(error.into()))?;
            work()
        });
        match thread.map_err(failed)?.join() {
            Ok(outcome) => outcome,
            Err(panic) => std::panic::resume_unwind(panic),
        }
    })
}
