//! Replicas: btrfs images that hold volumes with a standby, or the snapshots that a standby has received.
//!
//! | path in `replicas/` | contents |
//! |---|---|
//! | `<id>.img` | the image; `<id>.new` until it is formatted |
//! | `<id>.scrubbed`, `<id>.damaged` | the outcome of the last scrub, at the file's time |
//! | `<id>/state.json` | [`State`], inside the mounted image |
//! | `<id>/live/<volume>` | the files of a volume, bound to its `_data`; `live` is one subvolume |
//! | `<id>/snapshots/` | read-only snapshots of `live`, and the root directory of `btrfs receive` |
//! | `<id>/history/` | the entries of the history, and the next `live` during a rollback |
//!
//! The state decides what counts, so replacing it commits an operation. Whatever it does not list is a remainder, and is deleted.

mod contents;
mod history;
mod image;
mod loop_device;
mod mirror;
mod modes;
mod programs;
mod retention;
mod scrub;
mod space;
mod state;
mod table;
mod transfer;
mod zeros;

pub(crate) use contents::Contents;
pub(crate) use history::unknown_entry;
pub(crate) use image::{bind, has_image, is_mounted};
pub use programs::replica_support;
pub(crate) use retention::forget_volumes;
pub use retention::{HistoryEntry, SnapshotReason};
pub(crate) use scrub::{await_cleaner, blocking as without_lock, scrub};
pub(crate) use state::State;
pub use state::{IncomingSnapshot, ReplicaInfo, ReplicaSettings, ReplicaSnapshot};
pub(crate) use table::{Replica, Replicas};
pub(crate) use transfer::{Outgoing, receive, room_for_snapshot, send};
