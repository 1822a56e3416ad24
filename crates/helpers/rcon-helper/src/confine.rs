//! Gives up everything that a helper does not need, before the first byte from the network is read.

use std::{io, os::fd::BorrowedFd, path::Path};

use landlock::{
    ABI, Access, AccessFs, AccessNet, BitFlags, CompatLevel, Compatible, PathBeneath, Ruleset, RulesetAttr, RulesetCreatedAttr,
    RulesetError, RulesetStatus, Scope, make_bitflags, path_beneath_rules,
};
use rustix::{
    process::{DumpableBehavior, Gid, Uid, geteuid, set_dumpable_behavior},
    thread::{
        CapabilitySet, CapabilitySets, capabilities, remove_capability_from_bounding_set, set_capabilities, set_keep_capabilities,
        set_no_new_privs, set_thread_groups, set_thread_res_gid, set_thread_res_uid,
    },
};

/// The kernel's overflow user and group: `nobody`.
pub const NOBODY: u32 = 65_534;
/// The newest Landlock that is asked for; an older kernel enforces what it has.
const LANDLOCK: ABI = ABI::V6;

/// What a confined process may still do.
#[derive(Debug, Clone, Copy, Default)]
pub struct Allowed<'a> {
    /// Whether it stays root. It then keeps `CAP_DAC_OVERRIDE`, because the daemon's directories may belong to another user.
    pub root: bool,
    /// The capabilities that it keeps, as far as it has them.
    pub capabilities: &'a [CapabilitySet],
    /// What it may do with these files, or below these directories. A rule follows the inode, and a missing path gets none.
    pub files: &'a [(&'a Path, Files)],
    /// Whether it may bind TCP ports.
    pub bind: bool,
    /// Whether it may open TCP connections.
    pub connect: bool,
    /// A directory in which it may create, write and rename files.
    pub directory: Option<BorrowedFd<'a>>,
}

/// A kind of access to files. A namespace that is bound to a file needs a rule for its directory.
#[derive(Debug, Clone, Copy)]
pub enum Files {
    /// Read files.
    Read,
    /// Read, write, create, move and remove files, and control a device.
    Write,
    /// Create sockets, and remove files.
    Sockets,
}

/// Leaves the calling thread, and those that it starts later, as `nobody` without capabilities. With Landlock it also cannot open a file, bind
/// or connect a TCP socket, or send a signal, beyond what is `allowed`. The process holds keys, so it can no longer be traced by its user,
/// or dump core.
///
/// # Errors
/// When the kernel refuses a step that it supports.
pub fn confine(allowed: Allowed<'_>) -> io::Result<()> {
    let mut kept = CapabilitySet::from_iter(allowed.capabilities.iter().copied());
    kept.set(CapabilitySet::DAC_OVERRIDE, allowed.root);
    kept &= capabilities(None)?.permitted;
    for capability in (0..u64::BITS).map(|bit| CapabilitySet::from_bits_retain(1 << bit)).filter(|one| !kept.contains(*one)) {
        // Fails for a number that the kernel does not know, and without CAP_SETPCAP. `no_new_privs` covers that case.
        let _ = remove_capability_from_bounding_set(capability);
    }
    if geteuid().is_root()
        && !allowed.root
        && let Err(error) = become_nobody()
    {
        tracing::warn!(%error, "could not switch to user {NOBODY}; the process runs as root");
    }
    set_capabilities(None, CapabilitySets { effective: kept, permitted: kept, inheritable: CapabilitySet::empty() })?;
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
    set_keep_capabilities(true)?;
    set_thread_groups(&[])?;
    set_thread_res_gid(group, group, group)?;
    set_thread_res_uid(user, user, user)
}

fn restrict(allowed: Allowed<'_>) -> Result<RulesetStatus, RulesetError> {
    let mut ruleset = Ruleset::default().set_compatibility(CompatLevel::BestEffort).handle_access(AccessFs::from_all(LANDLOCK))?;
    for (access, is_allowed) in [(AccessNet::BindTcp, allowed.bind), (AccessNet::ConnectTcp, allowed.connect)] {
        if !is_allowed {
            ruleset = ruleset.handle_access(access)?;
        }
    }
    let mut ruleset = ruleset.scope(Scope::from_all(LANDLOCK))?.create()?;
    for (path, files) in allowed.files {
        let access: BitFlags<AccessFs> = match files {
            Files::Read => AccessFs::ReadFile.into(),
            Files::Write => make_bitflags!(AccessFs::{ReadFile | ReadDir | WriteFile | Truncate | MakeReg | RemoveFile | Refer | IoctlDev}),
            Files::Sockets => AccessFs::MakeSock | AccessFs::RemoveFile,
        };
        ruleset = ruleset.add_rules(path_beneath_rules([path], access))?;
    }
    if let Some(directory) = allowed.directory {
        ruleset = ruleset.add_rule(PathBeneath::new(directory, AccessFs::MakeReg | AccessFs::WriteFile | AccessFs::RemoveFile))?;
    }
    Ok(ruleset.restrict_self()?.ruleset)
}

#[cfg(test)]
mod tests {
    use std::{fs, process::Command, thread};

    use super::*;

    #[test]
    fn only_the_listed_files_can_be_read_or_written_and_none_executed() {
        let directories = [(); 4].map(|()| tempfile::tempdir().unwrap());
        let [hidden, read, written, spare] = directories.each_ref().map(|directory| directory.path().join("file"));
        for file in [&hidden, &read, &written] {
            fs::write(file, "text").unwrap();
        }
        let files = [(1, Files::Read), (2, Files::Write), (3, Files::Write)].map(|(index, access)| (directories[index].path(), access));
        let confined = || {
            if restrict(Allowed { files: &files, ..Allowed::default() }).unwrap() != RulesetStatus::FullyEnforced {
                return eprintln!("SKIPPED: this kernel lacks parts of Landlock");
            }
            let rights = [&hidden, &read, &written].map(|file| (fs::read(file).is_ok(), fs::write(file, "new").is_ok()));
            assert_eq!(rights, [(false, false), (true, false), (true, true)]);
            fs::rename(&written, &spare).unwrap();
            assert_eq!(Command::new("/bin/true").status().unwrap_err().kind(), io::ErrorKind::PermissionDenied);
        };
        thread::scope(|scope| scope.spawn(confined).join().unwrap());
    }
}
