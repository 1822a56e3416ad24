//! Network policy in the kernel: what it supports, its rules, and what it has denied.

mod denials;
mod enforce;
mod open_flows;
mod support;
mod tables;

pub(crate) use enforce::Enforced;
pub use support::{PolicySupport, policy_support};

use rcon_netplan::policy::TABLE;

use crate::{attribute::Attributes, nf_tables::header};

/// The start of every message about our table of a family: the table's name is type 1 in all of them.
fn in_table(family: u8) -> Attributes {
    Attributes::after(&header(family, 0)).text(1, TABLE)
}
