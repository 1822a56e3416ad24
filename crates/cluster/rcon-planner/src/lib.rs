//! The leader's decisions about services: which tasks should exist (the orchestrator) and on which nodes (the scheduler).
//!
//! The replicated state and the keys that changed flow in through [`Planner::plan`]; operations to propose flow out. Nothing here
//! reads a clock, a file or randomness. Every decision follows from the state and the time, so a new leader continues exactly where
//! the last one stopped. What a [`Planner`] remembers only keeps the cost of a plan proportional to the change.

pub mod backups;
mod batch;
mod build_nodes;
mod constraint;
mod counts;
mod cron;
mod dependencies;
pub mod directories;
mod first_start;
pub mod floating;
mod ingress;
mod orchestrator;
pub mod outdated;
mod pending;
mod pending_detail;
mod planner;
mod platform;
mod policy;
pub mod protection;
mod scheduler;
pub mod sidecars;
mod spec;
mod status;
mod timers;
mod validate;
mod view;
pub mod volumes;

pub use batch::CompactOp;
pub use build_nodes::{build_nodes, require_volume_architectures};
pub use constraint::satisfies_constraint;
pub use cron::{Schedule, ScheduleError};
pub use ingress::{check_constraint, ingress_nodes, is_ingress_node};
pub use pending::{explain_pending, pending_details, pending_reasons};
pub use pending_detail::pending_text;
pub use planner::{Plan, Planner};
pub use platform::architectures;
pub use policy::enforces_policy;
pub use spec::{is_current, platform_warning};
pub use status::{status_after, status_for_rerun};
pub use validate::validate;
pub use view::view;
