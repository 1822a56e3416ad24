//! Gives up everything that forwarding does not need, before the first byte from the network is read.

use std::io;

use landlock::{ABI, Access, AccessFs, AccessNet, CompatLevel, Compatible, Ruleset, RulesetAttr, RulesetError, RulesetStatus, Scope};
use rustix::{
    process::{DumpableBehavior, Gid, Uid, geteuid, set_dumpable_behavior},
    thread::{
        CapabilitySet, CapabilitySets, set_capabilities, set_no_new_privs, set_thread_groups, set_thread_res_gid, set_thread_res_uid,
    },
};

/// The kernel's overflow user and group: `nobody`.
const NOBODY: u32 = 65_534;
/// The newest Landlock that is asked for; an older kernel enforces what it has.
const LANDLOCK: ABI = ABI::V6;

/// Leaves the calling thread as `nobody` without capabilities. With Landlock it also cannot open a file, bind or connect a TCP socket, or
/// send a signal. The process holds the node's key, so it can no longer be traced by its user, or dump core.
pub(super) fn confine() -> io::Result<()> {
    if geteuid().is_root()
        && let Err(error) = become_nobody()
    {
        tracing::warn!(%error, "could not switch to user {NOBODY}; the relay runs as root without capabilities");
    }
    let none = CapabilitySet::empty();
    set_capabilities(None, CapabilitySets { effective: none, permitted: none, inheritable: none })?;
    set_no_new_privs(true)?;
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    if restrict().map_err(io::Error::other)? == RulesetStatus::NotEnforced {
        tracing::info!("this kernel has no Landlock; the relay can open the files that its user can");
    }
    Ok(())
}

/// Fails in a user namespace that does not map that user.
fn become_nobody() -> rustix::io::Result<()> {
    let (user, group) = (Uid::from_raw(NOBODY), Gid::from_raw(NOBODY));
    set_thread_groups(&[])?;
    set_thread_res_gid(group, group, group)?;
    set_thread_res_uid(user, user, user)
}

fn restrict() -> Result<RulesetStatus, RulesetError> {
    let ruleset = Ruleset::default()
        .set_compatibility(CompatLevel::BestEffort)
        .handle_access(AccessFs::from_all(LANDLOCK))?
        .handle_access(AccessNet::from_all(LANDLOCK))?
        .scope(Scope::from_all(LANDLOCK))?;
    Ok(ruleset.create()?.restrict_self()?.ruleset)
}
