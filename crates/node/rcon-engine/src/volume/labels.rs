//! The labels by which the agent and the engine describe the volumes of tasks.

/// On a task's mount: the local image whose only layer fills the volume in place of the task's image. The volume does not get this label.
pub const SEED_IMAGE: &str = "rcon.mount.seed";
/// On a task's mount: the named volume has been an anonymous one. The volume does not get this label.
pub const WAS_ANONYMOUS: &str = "rcon.mount.was-anonymous";

/// On an anonymous volume: the digest of the files that a deploy has brought for it.
pub const SEED_DIGEST: &str = "rcon.seed.digest";

/// On an anonymous volume that is kept because a task has changed it: the name of its service.
pub const SERVICE: &str = "rcon.kept.service";
/// The number of the task's slot, or [`GLOBAL_SLOT`].
pub const SLOT: &str = "rcon.kept.slot";
/// Where the task has mounted it.
pub const TARGET: &str = "rcon.kept.target";
/// What the task has mounted of it; empty for all.
pub const SUBPATH: &str = "rcon.kept.subpath";
/// The ids of the containers that had it while it was anonymous, separated by commas.
pub const CONTAINERS: &str = "rcon.kept.containers";

/// On the copy that a former primary keeps after a failover: the name of the volume that it was.
pub const FAILOVER_OF: &str = "rcon.failover.of";

/// The [`SLOT`] of a task of a global service.
pub const GLOBAL_SLOT: &str = "global";
