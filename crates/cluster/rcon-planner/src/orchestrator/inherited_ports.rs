//! Decides which ports a new task awaits if its service has no routes and published ports: those of the other tasks.
//!
//! Nobody has asked for these ports, so they can delay a task, but never fail it.

use rcon_proto::{listening::FIRST_EPHEMERAL_PORT, v1};

/// The wait for the ports of another version, which the new one may have given up.
const OTHER_VERSION_MS: u64 = 60_000;
/// The wait for the ports of a task with the same specification.
const SAME_VERSION_MS: u64 = 120_000;

/// A running task of the service.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sibling<'a> {
    /// Without those on loopback addresses.
    pub ports: &'a [u32],
    pub is_current: bool,
    /// Whether it has run for so long that it is not just slow.
    pub is_settled: bool,
}

/// The wait for the ports that all siblings have, so that a leader's port or a standby holds nothing up. Current ones take precedence.
pub(super) fn decide(mut siblings: Vec<Sibling<'_>>, deadline_ms: Option<u64>) -> Option<v1::ListenWait> {
    siblings.retain(|sibling| sibling.is_settled || !sibling.ports.is_empty());
    let is_same_version = siblings.iter().any(|sibling| sibling.is_current);
    siblings.retain(|sibling| sibling.is_current == is_same_version);
    let (first, others) = siblings.split_first()?;
    let mut ports = first.ports.to_vec();
    ports.retain(|port| others.iter().all(|other| other.ports.contains(port)));
    // Only a second task tells a random port from a fixed one such as gRPC's 50051.
    if others.is_empty() && ports.iter().any(|port| *port < FIRST_EPHEMERAL_PORT) {
        ports.retain(|port| *port < FIRST_EPHEMERAL_PORT);
    }
    let timeout_ms = if is_same_version { SAME_VERSION_MS } else { OTHER_VERSION_MS };
    let timeout_ms = timeout_ms.min(deadline_ms.unwrap_or(u64::MAX) / 2);
    (!ports.is_empty()).then(|| v1::ListenWait { timeout_ms, inherited_ports: ports, ..Default::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn old(ports: &[u32]) -> Sibling<'_> {
        Sibling { ports, is_current: false, is_settled: true }
    }

    fn new(ports: &[u32]) -> Sibling<'_> {
        Sibling { ports, is_current: true, is_settled: false }
    }

    #[test]
    fn a_task_inherits_the_ports_that_its_siblings_have_in_common() {
        for (name, siblings, expected) in [
            ("first task", vec![], None),
            ("standby", vec![old(&[80]), old(&[])], None),
            ("leader", vec![old(&[80, 81]), old(&[80])], Some(vec![80])),
            ("random ports", vec![old(&[40_000]), old(&[40_001])], None),
            ("fixed high port", vec![old(&[80, 40_000, 50_051]), old(&[80, 50_051])], Some(vec![80, 50_051])),
            ("one task", vec![old(&[80, 40_000])], Some(vec![80])),
            ("only a high port", vec![old(&[50_051])], Some(vec![50_051])),
            ("changed port", vec![old(&[80]), new(&[90])], Some(vec![90])),
            ("slow start", vec![old(&[80]), new(&[])], Some(vec![80])),
            ("dropped port", vec![old(&[80]), Sibling { is_settled: true, ..new(&[]) }], None),
        ] {
            assert_eq!(decide(siblings, None).map(|wait| wait.inherited_ports), expected, "{name}");
        }
    }

    #[test]
    fn the_wait_is_shorter_for_a_new_version_and_ends_before_the_deadline() {
        let cases = [(old(&[80]), None), (new(&[80]), None), (new(&[80]), Some(8_000))];
        let timeouts = cases.map(|(sibling, deadline_ms)| decide(vec![sibling], deadline_ms).unwrap().timeout_ms);
        assert_eq!(timeouts, [OTHER_VERSION_MS, SAME_VERSION_MS, 4_000]);
    }
}
