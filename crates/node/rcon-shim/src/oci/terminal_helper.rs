//! Gives the terminal of an exec to a container with a user namespace.
//!
//! libcontainer opens that terminal as the host's root, who has no id in the namespace, so nobody inside may change its owner. A helper
//! process stays outside the namespace and does it.

use std::{
    io::{self, Read},
    os::{
        fd::AsFd,
        unix::{fs::fchown, net::UnixStream},
    },
};

use nix::unistd::{ForkResult, fork};

use crate::descriptor;

/// The connection to the helper, which ends when this is closed.
#[derive(Debug)]
pub struct TerminalHelper(UnixStream);

impl TerminalHelper {
    /// Forks a helper that gives one terminal to the host's user `owner`. To be called before joining the namespace.
    #[allow(unsafe_code)]
    pub fn spawn(owner: u32) -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        // SAFETY: this process has one thread, so the child may do anything.
        if let ForkResult::Parent { .. } = unsafe { fork() }? {
            return Ok(Self(ours));
        }
        drop(ours);
        let is_given = descriptor::receive(&theirs).ok().flatten().is_some_and(|terminal| fchown(terminal, Some(owner), None).is_ok());
        std::process::exit(i32::from(!is_given))
    }

    /// Sends it standard input, and waits until it has ended.
    pub fn change_owner(&self) -> io::Result<()> {
        descriptor::send(&self.0, io::stdin().as_fd())?;
        (&self.0).read_to_end(&mut Vec::new()).map(drop)
    }
}
