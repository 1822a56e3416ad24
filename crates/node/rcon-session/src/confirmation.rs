//! Whether a newly applied revision is reported at once, or with the next heartbeat. Pure.

use rcon_proto::v1::session_down::Down;

/// Of one session.
#[derive(Debug, Default)]
pub(super) struct Confirmation {
    /// The revision of the last message that something may wait for.
    awaited: u64,
    /// Whether nothing waits for the last message.
    may_wait: bool,
    /// The last applied revision.
    applied: u64,
}

impl Confirmation {
    /// Of a session that resumes from this revision.
    pub(super) fn new(revision: u64) -> Self {
        Self { awaited: revision, ..Self::default() }
    }

    pub(super) fn receive(&mut self, message: &Down) {
        match message {
            Down::Full(set) => *self = Self::new(set.revision),
            Down::Delta(delta) if delta.confirm_with_heartbeat => self.may_wait = true,
            Down::Delta(delta) => *self = Self::new(delta.revision),
            _ => {}
        }
    }

    /// Notes that a revision is applied. Returns whether to report that now.
    pub(super) fn apply(&mut self, revision: u64) -> bool {
        let previous = std::mem::replace(&mut self.applied, revision);
        !self.may_wait || previous < self.awaited
    }
}

#[cfg(test)]
mod tests {
    use rcon_proto::v1;

    use super::*;

    #[test]
    fn a_later_delta_does_not_delay_the_confirmation_of_an_awaited_one() {
        let mut confirmation = Confirmation::new(1);
        for (revision, confirm_with_heartbeat) in [(2, true), (3, false), (4, true), (5, true)] {
            confirmation.receive(&Down::Delta(v1::AssignmentsDelta { revision, confirm_with_heartbeat, ..Default::default() }));
        }
        assert_eq!([2, 4, 5].map(|revision| confirmation.apply(revision)), [true, true, false]);
    }
}
