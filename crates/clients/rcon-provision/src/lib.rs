//! The decisions of `rconctl swarm provision`: facts about hosts in, steps out.
//!
//! [`plan`] compares the hosts with a [`Request`]. `rconctl` carries the steps out over ssh, collects the facts again and plans again, until
//! the plan is empty. So no run depends on a record of an earlier one.

mod cluster;
mod context;
mod firewall;
mod host;
mod package;
mod plan;
mod report;
mod step;
#[cfg(test)]
mod tests;
mod version;

pub use cluster::{Cluster, Node, Rank};
pub use context::{ContextPlan, SavedContexts, plan_context};
pub use firewall::{Firewall, FirewallKind, OverlayPorts};
pub use host::{Daemon, Host, Member, why_not_ready};
pub use package::{Format, Package};
pub use plan::{Request, plan};
pub use report::{Installation, Installed, Login, Privilege, REPORT_BEGINS, System};
pub use step::{Action, Plan, Stage};
pub use version::Version;
