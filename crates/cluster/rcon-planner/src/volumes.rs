//! Decisions about the volumes and binds of services: where a slot may run, what `volume adopt`, `forget` and `move` write, and what users
//! are told.
//!
//! The state has nodes' inventories, the recorded copies, and the slots' claims on them (`proto/rcon/v1/volume_state.proto`).

mod advice;
mod binds;
mod commands;
mod first_claim;
mod inventory;
mod listing;
mod lost_history;
mod mounts;
mod move_source;
mod moves;
mod name_clashes;
mod needed;
mod needs;
mod resolver;
mod sharing;
mod sole_writer;
pub mod standby;
mod survey;
mod tasks;
mod tied;
mod warnings;

pub(crate) use advice::Advice;
pub use binds::claim_used_paths;
pub(crate) use binds::directory_readers;
pub use commands::{Decision, adopt, forget};
pub(crate) use commands::{current_copies, is_unavailable};
pub use inventory::inventory_update;
pub(crate) use listing::hostname;
pub use listing::{node_name, recorded_copies, restore_advice};
pub(crate) use lost_history::replacement;
pub(crate) use mounts::of_task;
pub(crate) use mounts::{current_template, has_volumes, migration, writes_local_volumes};
pub use moves::{begin_move, end_move};
pub(crate) use moves::{companions, mounting_template};
pub use name_clashes::check_names;
pub use needed::{last_standbys, only_copies, services_needing};
pub(crate) use needs::{Needs, NewClaims, Obstacle};
pub(crate) use resolver::Resolver;
pub(crate) use sharing::{Member, Sharing, deploy_ends_ms};
pub(crate) use sole_writer::is_sole_writer;
pub use sole_writer::release_writers;
pub(crate) use tasks::is_down;
pub(crate) use tasks::{bound_node, excludes, has_recorded_volumes, lacks_anonymous_volume, must_stop, planned, uses_recorded_volumes};
pub(crate) use tied::{has_failed_over, is_tied, outlasts_outage, tied_node};
pub use warnings::{check_settings, warnings};
pub(crate) use {listing::condition, mounts::of_slot};
