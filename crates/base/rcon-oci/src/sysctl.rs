//! Which kernel parameters a container may set: those that the kernel keeps by namespace (`Documentation/admin-guide/sysctl`).

use crate::{IpcNamespace, Security, SpecError};

/// Of the IPC namespace; `fs.mqueue.` belongs to it, too.
const IPC: [&str; 8] = [
    "kernel.msgmax",
    "kernel.msgmnb",
    "kernel.msgmni",
    "kernel.sem",
    "kernel.shmall",
    "kernel.shmmax",
    "kernel.shmmni",
    "kernel.shm_rmid_forced",
];

/// Refuses what would change the host. As in runc, a namespace that is shared with another container may be changed.
pub(crate) fn check(security: &Security) -> Result<(), SpecError> {
    for name in security.sysctls.keys() {
        let refuse = |reason: String| Err(SpecError::Refused { what: "sysctl", reason });
        let is_ipc = IPC.contains(&name.as_str()) || name.starts_with("fs.mqueue.");
        if is_ipc && security.ipc == IpcNamespace::Host {
            return refuse(format!("`{name}` belongs to the IPC namespace, and this container has none of its own"));
        }
        if !is_ipc && !name.starts_with("net.") || name.contains('/') || name.contains("..") {
            return refuse(format!("`{name}` is not namespaced; containers may set net.*, fs.mqueue.* and the System V IPC parameters"));
        }
    }
    Ok(())
}
