//! What the nodes have said of themselves.

use std::collections::BTreeMap;

use rcon_proto::v1;
use rcon_types::Failure;

use crate::Message;

/// The conditions of all nodes.
#[derive(Debug, Default)]
pub struct Reports {
    /// By node id. A node without an entry has no conditions.
    pub nodes: BTreeMap<String, NodeReport>,
    /// What a probe of the paths has found besides.
    pub missing_paths: Vec<v1::MissingPath>,
    /// Why that probe has failed.
    pub path_error: Option<Message>,
}

/// The conditions of one node.
#[derive(Debug, Clone, Default)]
pub struct NodeReport {
    /// Its last answer, which holds until it gives another.
    pub conditions: v1::NodeConditions,
    /// The calls in a row that it has not answered, and the error of the last.
    pub misses: u32,
    pub error: String,
}

impl NodeReport {
    /// Takes the outcome of a call to the node.
    pub fn record(&mut self, answer: Result<v1::NodeConditions, Failure>) {
        match answer {
            Ok(conditions) => *self = Self { conditions, ..Self::default() },
            Err(failure) => (self.misses, self.error) = (self.misses.saturating_add(1), Message::from(failure).text),
        }
    }

    /// Whether to ask the node again, if its heartbeats carry this fingerprint.
    pub const fn is_outdated(&self, fingerprint: u64) -> bool {
        self.misses > 0 || self.conditions.fingerprint != fingerprint
    }
}

#[cfg(test)]
mod tests {
    use rcon_types::FailureKind;

    use super::*;

    #[test]
    fn a_silent_node_keeps_its_conditions_and_is_asked_until_it_answers() {
        let mut report = NodeReport::default();
        report.record(Ok(v1::NodeConditions { fingerprint: 7, is_low_on_memory: true, ..Default::default() }));
        assert!(!report.is_outdated(7) && report.is_outdated(0));
        (0..3).for_each(|_| report.record(Err(Failure::new(FailureKind::Unavailable, "no"))));
        assert!(report.misses == 3 && report.conditions.is_low_on_memory && report.is_outdated(7));
        report.record(Ok(v1::NodeConditions::default()));
        assert!(!report.conditions.is_low_on_memory && !report.is_outdated(0));
    }
}
