//! Gives up everything that a helper does not need, before the first byte from the network is read.

use std::{io, os::fd::BorrowedFd};

use landlock::{
    ABI, Access, AccessFs, AccessNet, CompatLevel, Compatible, PathBeneath, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetError,
    RulesetStatus, Scope,
};
use rustix::{
    process::{DumpableBehavior, Gid, Uid, geteuid, set_dumpable_behavior},
    thread::{
        CapabilitySet, CapabilitySets, set_capabilities, set_no_new_privs, set_thread_groups, set_thread_res_gid, set_thread_res_uid,
    },
};

/// The kernel's overflow user and group: `nobody`.
pub const NOBODY: u32 = 65_534;
/// The newest Landlock that is asked for; an older kernel enforces what it has.
const LANDLOCK: ABI = ABI::V6;

/// What a confined process may still do.
#[derive(Debug, Clone, Copy, Default)]
pub struct Allowed<'a> {
    /// Whether it may open TCP connections.
    pub connect: bool,
    /// A directory in which it may create, write and rename files.
    pub directory: Option<BorrowedFd<'a>>,
}

/// Leaves the calling thread, and those that it starts later, as `nobody` without capabilities. With Landlock it also cannot open a file, bind
/// or connect a TCP socket, or send a signal, beyond what is `allowed`. The process holds keys, so it can no longer be traced by its user,
/// or dump core.
///
/// # Errors
/// When the kernel refuses a step that it supports.
pub fn confine(allowed: Allowed<'_>) -> io::Result<()> {
    if geteuid().is_root()
        && let Err(error) = become_nobody()
    {
        tracing::warn!(%error, "could not switch to user {NOBODY}; the process runs as root without capabilities");
    }
    let none = CapabilitySet::empty();
    set_capabilities(None, CapabilitySets { effective: none, permitted: none, inheritable: none })?;
    set_no_new_privs(true)?;
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    if restrict(allowed).map_err(io::Error::other)? == RulesetStatus::NotEnforced {
        tracing::info!("this kernel has no Landlock; the process can open the files that its user can");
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

fn restrict(allowed: Allowed<'_>) -> Result<RulesetStatus, RulesetError> {
    let network = if allowed.connect { AccessNet::BindTcp.into() } else { AccessNet::from_all(LANDLOCK) };
    let ruleset = Ruleset::default()
        .set_compatibility(CompatLevel::BestEffort)
        .handle_access(AccessFs::from_all(LANDLOCK))?
        .handle_access(network)?
        .scope(Scope::from_all(LANDLOCK))?;
    let mut ruleset = ruleset.create()?;
    if let Some(directory) = allowed.directory {
        ruleset = ruleset.add_rule(PathBeneath::new(directory, AccessFs::MakeReg | AccessFs::WriteFile | AccessFs::RemoveFile))?;
    }
    Ok(ruleset.restrict_self()?.ruleset)
}
