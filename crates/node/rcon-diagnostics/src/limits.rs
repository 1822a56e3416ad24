//! The limits and intervals of this crate.

use std::time::Duration;

/// What belongs to no living container is looked for this often.
pub const TIDY: Duration = Duration::from_secs(5);
/// How often a host with allow lists reads their denials from the kernel.
pub(crate) const DENIALS_POLL: Duration = Duration::from_secs(1);
/// How long a node may take to report its denials.
pub(crate) const DENIALS_ANSWER: Duration = Duration::from_secs(3);
/// The denied flows that a node keeps.
pub(crate) const DENIED_FLOWS: usize = 8192;
/// The most of them between one source and one destination.
pub(crate) const DENIED_FLOWS_OF_PAIR: usize = 512;
/// With this many denied flows in the kernel, all are deleted there once they are counted.
pub(crate) const DENIED_FLOWS_IN_KERNEL: usize = 1024;
/// The counters of denials that carry a service's name.
pub(crate) const DENIED_SERIES: usize = 1024;
/// How often a member of a cluster checks its own conditions.
pub(crate) const CONDITIONS_POLL: Duration = Duration::from_secs(5);
/// The entries of each list of its conditions.
pub(crate) const CONDITIONS: usize = 100;
