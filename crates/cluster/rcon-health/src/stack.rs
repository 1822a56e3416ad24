//! Stacks whose latest release has failed.

use rcon_proto::v1;

/// The current release of a stack, or the one that an automatic rollback has replaced.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct FailedRelease {
    pub stack: String,
    pub number: u64,
    pub verdict: v1::Verdict,
    /// The release that the stack has returned to automatically.
    pub restored: Option<u64>,
}

impl FailedRelease {
    pub fn of(stack: &v1::Stack) -> Option<Self> {
        let current = stack.releases.first()?;
        let (failed, restored) = if current.verdict.as_ref().is_some_and(|verdict| verdict.state() == v1::VerdictState::Failed) {
            (current, None)
        } else if current.kind() == v1::ReleaseKind::AutomaticRollback {
            (stack.releases.get(1)?, Some(current.restored))
        } else {
            return None;
        };
        Some(Self { stack: stack.name.clone(), number: failed.number, verdict: failed.verdict.clone().unwrap_or_default(), restored })
    }
}
