//! Judges the holder's host by its answers to a manager's probes.
//!
//! Silence is counted in probes, not in time, so a manager that stalls does not take that for the holder's silence.

use rcon_types::NodeId;

/// How often each manager probes the holder.
pub const PROBE_INTERVAL_MS: u64 = 100;
/// A holder that has answered no probe for this long is lost. A new leader is elected sooner.
pub const SILENCE_MS: u64 = 900;
/// How much later than its last answer the last heartbeat of a lost host may seem.
const HEARTBEAT_SKEW_MS: u64 = 300;
/// A silence that has lasted longer has outlasted an election, so this manager may have been the one that was cut off.
const PROMPT_MS: u64 = 2_500;

/// What the probes say about the holder's host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contact {
    /// It answers, or has not been probed for long enough.
    Answers,
    /// It has stopped answering.
    Silent,
    /// Probes do not reach it, so only its session tells.
    Unknown,
}

/// One manager's record of its probes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Silence {
    node: Option<NodeId>,
    has_answered: bool,
    silent_ms: u64,
}

impl Silence {
    /// Notes that a probe is due for this node, or for none.
    pub fn tick(&mut self, node: Option<NodeId>) {
        if node.is_some() && node == self.node {
            self.silent_ms += PROBE_INTERVAL_MS;
        } else {
            *self = Self { node, ..Self::default() };
        }
    }

    /// Notes an answer to any earlier probe.
    pub fn answered(&mut self, node: NodeId) {
        if self.node == Some(node) {
            (self.has_answered, self.silent_ms) = (true, 0);
        }
    }

    /// `heartbeat_age_ms` is the time since the holder's last known heartbeat.
    #[must_use]
    pub fn contact(&self, holder: NodeId, heartbeat_age_ms: Option<u64>) -> Contact {
        if self.node != Some(holder) || self.silent_ms < SILENCE_MS {
            Contact::Answers
        } else if self.has_answered && heartbeat_age_ms.is_none_or(|age_ms| age_ms + HEARTBEAT_SKEW_MS >= self.silent_ms) {
            Contact::Silent
        } else {
            Contact::Unknown
        }
    }

    /// Whether the holder must get another [`SILENCE_MS`] to answer once there is a quorum.
    #[must_use]
    pub const fn may_be_stale(&self) -> bool {
        self.silent_ms > PROMPT_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOLDER: NodeId = NodeId::from_bytes([1; 16]);

    fn after(has_answered: bool, ticks: usize) -> Silence {
        let mut silence = Silence::default();
        silence.tick(Some(HOLDER));
        if has_answered {
            silence.answered(HOLDER);
        }
        (0..ticks).for_each(|_| silence.tick(Some(HOLDER)));
        silence
    }

    #[test]
    fn only_a_holder_that_has_answered_before_falls_silent() {
        assert_eq!(after(true, 8).contact(HOLDER, None), Contact::Answers);
        assert_eq!(after(true, 9).contact(HOLDER, None), Contact::Silent);
        assert_eq!(after(false, 9).contact(HOLDER, None), Contact::Unknown);
        assert_eq!(after(true, 9).contact(NodeId::from_bytes([2; 16]), None), Contact::Answers);
    }

    #[test]
    fn a_heartbeat_during_the_silence_disproves_it() {
        assert_eq!(after(true, 9).contact(HOLDER, Some(800)), Contact::Silent);
        assert_eq!(after(true, 9).contact(HOLDER, Some(200)), Contact::Unknown);
    }

    #[test]
    fn a_pause_of_the_probes_forgets_the_silence() {
        let mut silence = after(true, 30);
        assert!(silence.may_be_stale());
        silence.tick(None);
        silence.tick(Some(HOLDER));
        assert_eq!(silence.contact(HOLDER, None), Contact::Answers);
    }
}
