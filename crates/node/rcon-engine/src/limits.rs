//! Every limit and deadline of this crate, in one place.

use std::time::Duration;

/// Events that a receiver may lag behind.
pub const EVENTS: usize = 1024;
/// Frames in flight in each direction of an exec or attach.
pub const STREAM_FRAMES: usize = 32;
/// Pieces of a log read ahead.
pub const LOG_ENTRIES: usize = 256;
/// Bytes of a log read at a time.
pub const LOG_BATCH_BYTES: usize = 256 * 1024;
/// Removed files of a log that are kept open for a reader that is slower than its container.
pub const LOG_FILES_HELD: usize = 16;
/// Between looks at a followed log when inotify is not available.
pub const LOG_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Writes that wait for the store.
pub const STORE_QUEUE: usize = 256;
/// Pieces of an archive between its stream and those who read or write it.
pub const ARCHIVE_PIECES: usize = 16;
/// Most bytes of `/etc/passwd` or `/etc/group` of an image.
pub const ACCOUNT_FILE_BYTES: u64 = 4 * 1024 * 1024;
/// Most containers on a host.
pub const CONTAINERS: usize = 16 * 1024;
/// Most volumes on a host.
pub const VOLUMES: usize = 64 * 1024;
/// Containers waiting to be attached to before they start, each.
pub const PENDING_ATTACHMENTS: usize = 16;

/// Seconds between a stop signal and SIGKILL, as Docker's.
pub const STOP_TIMEOUT_S: u32 = rcon_types::duration::DEFAULT_STOP_TIMEOUT_S;
/// Probes of a container's health that are remembered.
pub const HEALTH_PROBES: usize = 5;
/// Bytes that are remembered of what a probe wrote.
pub const HEALTH_OUTPUT_BYTES: usize = 4096;
/// How long a probe that took too long may take to be killed.
pub const HEALTH_KILL: Duration = Duration::from_secs(5);
/// How long a container that ended rests before its policy starts it again; doubled each time, as Docker's.
pub const RESTART_DELAY: Duration = Duration::from_millis(100);
/// The longest rest.
pub const RESTART_DELAY_MOST: Duration = Duration::from_secs(60);
/// A run that lasted this long has proven itself: the next rest is the shortest again.
pub const RESTART_PROVEN: Duration = Duration::from_secs(10);
/// How long a shim may take to create a container.
pub const CREATE_DEADLINE: Duration = Duration::from_secs(60);
/// How long a shim may take to answer anything else but a wait.
pub const SHIM_DEADLINE: Duration = Duration::from_secs(15);
/// How long the processes of a container may take to freeze: one that waits for a disk does not before it answers.
pub const FREEZE_DEADLINE: Duration = Duration::from_secs(10);
/// Between looks whether they have.
pub const FREEZE_LOOK: Duration = Duration::from_millis(1);
/// The longest that a backup pauses containers.
pub(crate) const BACKUP_PAUSE: Duration = Duration::from_secs(120);
/// How long SIGKILL may take to show.
pub const KILL_DEADLINE: Duration = Duration::from_secs(15);
/// How long [`crate::Engine::close`] waits for work in flight.
pub const CLOSE_DEADLINE: Duration = Duration::from_secs(10);
/// How long a container waits for somebody who fills one of its volumes.
pub const VOLUME_PATIENCE: Duration = Duration::from_secs(60);
/// How long the user of an `o=bind` volume waits for its directory. A disk may have to spin up.
pub const BIND_READ: Duration = Duration::from_secs(30);
/// How long a report waits for it, before it repeats what was read last.
pub const BIND_REPORT: Duration = Duration::from_secs(1);
/// Bound directories that a report reads at a time.
pub const BIND_READERS: usize = 32;
/// Between checks whether a bound directory was replaced under a running container.
pub const BIND_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The most replaced paths that a report names, and the most containers for each.
pub const BIND_WARNINGS: usize = 10;

/// The directories with kept files of volumes that a warning names.
pub(crate) const KEPT_DIRECTORIES_NAMED: usize = 5;
/// How long ps(1) may take.
pub const PS_DEADLINE: Duration = Duration::from_secs(10);
/// Between tries to reach a shim that lives but does not answer.
pub const RECONNECT_INTERVAL: Duration = Duration::from_millis(200);

/// Deepest directory of a container that is walked one level in the other; each level holds two descriptors, and its part of the stack.
pub const TREE_DEPTH: usize = 400;
/// How long the store remembers a removed container; file systems write a rename to disk within 30 s.
pub(crate) const REMOVAL_RETENTION: Duration = Duration::from_secs(120);
/// What is preallocated for the store beyond twice its length, in bytes.
pub(crate) const STORE_HEADROOM_BYTES: u64 = 512 << 10;
/// How often reserved disk space that was used is replenished.
pub(crate) const RESERVE_INTERVAL: Duration = Duration::from_secs(5);

/// How long an inspection waits for a start that is under way.
pub(crate) const START_PATIENCE: Duration = Duration::from_secs(5);

/// Most layers that a step of a build mounts, as in Docker. Their names must fit into the one page of options of mount(2).
pub const BUILD_LAYERS: usize = 128;
/// How much output of a step is read at a time.
pub const STEP_OUTPUT_BYTES: usize = 32 << 10;

/// The period of hourly snapshots.
pub(crate) const HISTORY_INTERVAL_MS: u64 = 3_600_000;
/// How many snapshots from before deploys are kept, and how many from before rollbacks.
pub(crate) const HISTORY_OF_CHANGES: usize = 3;
/// The most manual snapshots of an image.
pub(crate) const HISTORY_MANUAL: usize = 100;
/// The most entries that a standby accepts, which is more than all retentions together.
pub(crate) const HISTORY_ENTRIES: usize = 1024;
/// The most services whose last deploy an image remembers.
pub(crate) const HISTORY_SERVICES: usize = 256;
/// How often the usage of a replica is checked.
pub(crate) const REPLICA_CHECK: Duration = Duration::from_millis(500);
/// How often its mounts are checked.
pub(crate) const REPLICA_MOUNT_CHECK: Duration = Duration::from_secs(5);
/// After how many received bytes its usage is checked too.
pub(crate) const REPLICA_CHECK_BYTES: usize = 8 << 20;
/// The usage from which an image grows.
pub(crate) const REPLICA_GROW_PERCENT: u64 = 70;
/// The same for the files of the volumes alone, in an image with history. The difference is the least room that history has.
pub(crate) const REPLICA_LIVE_PERCENT: u64 = 60;
/// The most by which it shrinks in one step, during which it cannot grow.
pub(crate) const REPLICA_SHRINK_BYTES: u64 = 1 << 30;
/// The usage from which a primary takes no snapshots.
pub(crate) const REPLICA_PAUSE_PERCENT: u64 = 85;
/// The usage from which it deletes those that it has.
pub(crate) const REPLICA_DROP_PERCENT: u64 = 90;
/// The size of an image is a multiple of this.
pub(crate) const REPLICA_STEP_BYTES: u64 = 16 << 20;
/// Up to their requested size, images leave a tenth of the host's disk free, but no more than this.
pub(crate) const REPLICA_HOST_MARGIN_BYTES: u64 = 2 << 30;
/// How long mounting it must have failed before it counts as broken.
pub(crate) const REPLICA_BROKEN: Duration = Duration::from_secs(10);
/// How long a container waits for it to be mounted again.
pub(crate) const REPLICA_REMOUNT_WAIT: Duration = Duration::from_secs(5);
/// How long a new image is filled with zeros, while tasks wait for it.
pub(crate) const REPLICA_ZEROING: Duration = Duration::from_secs(5);
/// The same for the space by which it grows.
pub(crate) const REPLICA_GROWTH_ZEROING: Duration = Duration::from_secs(1);
/// How much of it is scrubbed by one call, which cannot be interrupted. It is the largest chunk of btrfs on one device.
pub(crate) const REPLICA_SCRUB_BYTES: u64 = 1 << 30;
/// A scrub that is not urgent pauses for so many times as long as it has read.
pub(crate) const REPLICA_SCRUB_PAUSE: u32 = 4;
/// How long the stream of a snapshot may make no progress.
pub(crate) const REPLICA_STALL: Duration = Duration::from_secs(600);
