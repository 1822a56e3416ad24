//! Returns free heap memory to the kernel. By default, each arena of glibc's allocator stays at its own peak, so the daemon would keep what a
//! compaction of the Raft log frees, and a snapshot's buffer for every thread that has written one.

use std::time::Duration;

use nix::libc::{self, c_int};

/// The least allocation that gets a mapping of its own, and the most free memory at the end of an arena. It is above the size of the chunks in
/// which images, volumes and Raft entries are sent, whose buffers should be reused.
const THRESHOLD_BYTES: c_int = 2 << 20;
/// How often the free pages between allocations are returned.
const TRIM_INTERVAL: Duration = Duration::from_secs(60);

/// Stops glibc from raising its thresholds to the largest buffer that was freed, and from creating eight arenas for each core: a trim leaves
/// the free end of every arena but the first. Call it before the runtime starts.
#[allow(unsafe_code)]
pub fn configure() {
    // One for the main thread and one for each worker.
    let arenas = std::thread::available_parallelism().map_or(1, usize::from) + 1;
    let arenas = c_int::try_from(arenas).unwrap_or(c_int::MAX);
    for (parameter, value) in
        [(libc::M_MMAP_THRESHOLD, THRESHOLD_BYTES), (libc::M_TRIM_THRESHOLD, THRESHOLD_BYTES), (libc::M_ARENA_MAX, arenas)]
    {
        // SAFETY: it takes no pointer, and only changes how later allocations are served.
        unsafe { libc::mallopt(parameter, value) };
    }
}

/// Runs until the runtime ends.
pub async fn trim_periodically() {
    loop {
        tokio::time::sleep(TRIM_INTERVAL).await;
        drop(rcon_spawn::blocking(trim).await);
    }
}

#[allow(unsafe_code)]
fn trim() {
    // SAFETY: it locks each arena, and touches only memory that is free.
    unsafe { libc::malloc_trim(0) };
}
