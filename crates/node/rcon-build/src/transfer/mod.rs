//! The rules of a build session: what it needs, which listings of a client's directory are valid, and how a node's copy is updated.

mod changes;
mod listing;
mod sources;

use std::{collections::BTreeSet, time::Duration};

use rcon_proto::v1;
use rcon_types::{ByteSize, Failure};

pub use self::{
    changes::{Action, Changes, Record},
    listing::{Kind, Listing},
    sources::{copy_key, sources},
};
use crate::invalid;

/// The source of an additional context that is a directory of the client.
pub const LOCAL: &str = "local";
/// How long a client may send nothing while the daemon waits for its context.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The most SSH agents of one build.
pub const SSH_AGENTS: usize = 64;
/// The most requests to a build's SSH agents at a time.
pub const SSH_REQUESTS: usize = 64;
/// The largest message of the SSH agent protocol: OpenSSH's `AGENT_MAX_LEN`.
pub const SSH_MESSAGE_BYTES: usize = 256 << 10;
/// How long an SSH agent may take. It may be waiting for its user to confirm.
pub const SSH_TIMEOUT: Duration = Duration::from_secs(120);
/// The message `SSH_AGENT_FAILURE`.
pub const SSH_FAILURE: &[u8] = &[5];
/// The longest key of a directory: a host name and a path.
const KEY_BYTES: usize = 8 << 10;

/// Checks the directories and SSH agents of a request.
///
/// # Errors
/// If there are any outside a session, or the directories are not those that the additional contexts name.
pub fn check(head: &v1::BuildHead, is_session: bool) -> Result<(), Failure> {
    if !(is_session || (head.directories.is_empty() && head.ssh_ids.is_empty())) {
        return Err(invalid("directories and SSH agents need a session").hint("call `Builds.BuildSession`"));
    }
    // The session carries SSH requests only after the directories, which come after the Dockerfile.
    if !(head.git_context.is_empty() || head.directories.is_empty() || head.ssh_ids.is_empty()) {
        return Err(invalid("a build of a Git repository cannot have both SSH agents and contexts that are directories")
            .hint("clone the repository, and name the directory"));
    }
    if head.ssh_ids.len() > SSH_AGENTS {
        return Err(invalid(format!("a build may have at most {SSH_AGENTS} SSH agents")));
    }
    if head.directories.iter().any(|directory| directory.key.len() > KEY_BYTES) {
        return Err(invalid(format!("the key of a directory is longer than {}", ByteSize(KEY_BYTES as u64))));
    }
    let mut names: BTreeSet<&str> = head.directories.iter().map(|directory| directory.name.as_str()).collect();
    if names.len() < head.directories.len() {
        return Err(invalid("two directories have the same name"));
    }
    if names.remove("") && head.dockerfile_text.is_none() {
        return Err(invalid("a build of a directory needs `dockerfile_text`"));
    }
    let local = head.contexts.iter().filter(|(_, source)| *source == LOCAL).map(|(name, _)| name.as_str()).collect();
    match names.symmetric_difference(&local).next() {
        Some(name) => Err(invalid(format!("`{}` is not both a local context and one of the directories", name.escape_debug()))),
        None => Ok(()),
    }
}

/// The failure of a context that exceeds the daemon's limit.
#[must_use]
pub fn too_large(limit_bytes: u64) -> Failure {
    invalid(format!("the context is larger than the limit of {}", ByteSize(limit_bytes)))
        .hint("exclude files with `.dockerignore`, or raise the setting `build_context_limit` of rcond")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_local_context_needs_one_directory_and_a_session() {
        let head = |names: &[&str]| v1::BuildHead {
            dockerfile_text: Some("FROM scratch".into()),
            contexts: [("lib".into(), LOCAL.into()), ("base".into(), "docker-image://a".into())].into(),
            directories: names.iter().map(|&name| v1::BuildDirectory { name: name.into(), ..Default::default() }).collect(),
            ..Default::default()
        };
        assert_eq!([check(&head(&["", "lib"]), true), check(&head(&["lib"]), true)], [Ok(()), Ok(())]);
        for (names, is_session) in [(&["lib"][..], false), (&[], false), (&["lib", "lib"], true), (&["lib", "base"], true)] {
            assert!(check(&head(names), is_session).is_err(), "{names:?}");
        }
    }
}
