//! Leases go back to the cluster: with their container, or when no container holds them.
//!
//! A lease that was asked for and never written down, because the agent was killed in between, shows in the assignments as an endpoint
//! of this node that no container holds: [`Networking::tidy`] gives it back. What is interrupted on the way out is found there too.
//! One whose container does not live and is not being started has no use any more: after a loss of power that is all of them. The others
//! may belong to something that is under way, and have some time.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use rcon_proto::{convert, limits::DETACH_BATCH, v1};
use rcon_types::{ContainerId, EndpointId};
use tracing::debug;

use super::Networking;
use crate::{
    attachments::{ContainerNetworks, Table},
    desired::{self, Unheld},
    limits,
};

/// Since when each lease has been without a container.
#[derive(Debug, Default)]
pub struct Unclaimed(BTreeMap<EndpointId, Instant>);

impl Unclaimed {
    /// Which of the leases that are unheld `now` are to be given back: those that nobody `may_claim`, and those that were so for longer than
    /// `grace`.
    pub fn due(&mut self, unheld: &[Unheld], may_claim: impl Fn(&Unheld) -> bool, now: Instant, grace: Duration) -> Vec<EndpointId> {
        let before = std::mem::take(&mut self.0);
        let since = |lease: &Unheld| (lease.endpoint, before.get(&lease.endpoint).copied().unwrap_or(now));
        self.0 = unheld.iter().map(since).collect();
        let is_due = |lease: &&Unheld| {
            let waited = self.0.get(&lease.endpoint).map_or(Duration::ZERO, |since| now.saturating_duration_since(*since));
            waited >= grace || !may_claim(lease)
        };
        unheld.iter().filter(is_due).map(|lease| lease.endpoint).collect()
    }
}

/// The unheld endpoints that this node may give back. Those of tasks are the managers' to release.
fn unheld_leases(set: &v1::Assignments, table: &Table) -> Vec<Unheld> {
    desired::unheld(set, table).into_iter().filter(|lease| lease.container.task().is_none()).collect()
}

/// The requests that give leases back: a manager takes a limited number at once.
fn requests(endpoints: &[EndpointId]) -> impl Iterator<Item = v1::DetachRequest> {
    let request = |batch: &[EndpointId]| v1::DetachRequest { endpoint_ids: batch.iter().map(|id| convert::id_bytes(*id)).collect() };
    endpoints.chunks(DETACH_BATCH).map(request)
}

impl Networking {
    /// Gives back what a run of the container had that ended with its host's power: its name is to be free at once. The caller has its turn.
    pub(super) async fn release_earlier(&self, container: ContainerId) {
        let (set, id) = (self.ledger.current(), container.to_string());
        if !set.networks.iter().flat_map(|network| &network.endpoints).any(|endpoint| endpoint.container_id == id) {
            return;
        }
        let unheld = self.attachments.read(|table| unheld_leases(&set, table));
        let left: Vec<EndpointId> = unheld.into_iter().filter(|lease| lease.container == container).map(|lease| lease.endpoint).collect();
        if !left.is_empty() {
            self.release(left).await;
        }
    }

    /// Gives leases back; a failure is no matter, the leases are unheld from now on. `false` while there is nobody to give them to.
    pub(super) async fn release(&self, endpoints: Vec<EndpointId>) -> bool {
        let Some(link) = self.link.load_full().filter(|_| self.has_session()) else { return endpoints.is_empty() };
        for asked in requests(&endpoints) {
            let answer = link.ask("to release addresses", asked, |mut manager, request| async move { manager.detach(request).await }).await;
            if let Err(failure) = answer {
                debug!(failure = %failure.message, "addresses stay allocated until a manager is reachable");
                break;
            }
        }
        true
    }

    /// Gives back leases that no container holds, and takes down what belongs to no living container.
    pub async fn tidy(&self, alive: impl Fn(&ContainerId) -> bool, interval: Duration) {
        let mut unclaimed = Unclaimed::default();
        loop {
            for container in self.known_containers().into_iter().filter(|id| !alive(id)) {
                if let Some(_turn) = self.turns.try_take(container)
                    && !alive(&container)
                {
                    self.tear_down(container).await;
                }
            }
            let unheld = self.attachments.read(|table| unheld_leases(&self.ledger.current(), table));
            let due = unclaimed.due(&unheld, |lease| self.may_claim(lease, &alive), Instant::now(), limits::LEASE_GRACE);
            // Right after a start the way to the managers is not known yet, and containers wait for their names.
            let told = self.release(due).await;
            tokio::time::sleep(if told { interval } else { interval.min(limits::PASS_RETRY.current()) }).await;
        }
    }

    /// Whether a container lives or is being started that may have asked for this lease. Who starts one has its turn.
    fn may_claim(&self, lease: &Unheld, alive: impl Fn(&ContainerId) -> bool) -> bool {
        let Some(_turn) = self.turns.try_take(lease.container) else { return true };
        let is_held = |networks: ContainerNetworks| networks.attached.iter().any(|attached| attached.endpoint_id == lease.endpoint);
        alive(&lease.container) || self.attachments.get(&lease.container).is_some_and(is_held)
    }

    /// Containers that have a namespace or hold an endpoint.
    fn known_containers(&self) -> BTreeSet<ContainerId> {
        let mut known: BTreeSet<ContainerId> = self.attachments.read(|table| table.keys().copied().collect());
        let directory = self.net.overlay_namespace();
        let entries = directory.parent().and_then(|path| std::fs::read_dir(path).ok()).into_iter().flatten().flatten();
        known.extend(entries.filter_map(|entry| entry.file_name().to_str()?.parse::<ContainerId>().ok()));
        known
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_secs(20);

    fn lease(number: u8) -> Unheld {
        Unheld { endpoint: EndpointId::from_bytes([number; 16]), container: ContainerId::from_bytes([number; 32]) }
    }

    #[test]
    fn what_nobody_can_claim_is_given_back_at_once_and_the_rest_after_its_own_time() {
        let mut unclaimed = Unclaimed::default();
        let (begin, claimable) = (Instant::now(), |lease: &Unheld| lease.container != ContainerId::from_bytes([1; 32]));
        let after = |seconds| begin + Duration::from_secs(seconds);
        assert_eq!(unclaimed.due(&[lease(1), lease(2)], claimable, begin, GRACE), [lease(1).endpoint]);
        // Others that come do not make the first one wait anew, nor does one that was claimed and is unheld again.
        assert_eq!(unclaimed.due(&[lease(2), lease(3), lease(4)], claimable, after(15), GRACE), []);
        assert_eq!(unclaimed.due(&[lease(2), lease(3)], claimable, after(20), GRACE), [lease(2).endpoint]);
        assert_eq!(unclaimed.due(&[lease(3), lease(4)], claimable, after(35), GRACE), [lease(3).endpoint]);
    }

    #[test]
    fn a_host_gives_back_more_leases_than_a_request_may_have() {
        let many: Vec<EndpointId> = (0..=u16::try_from(DETACH_BATCH).unwrap())
            .map(|number| {
                let mut bytes = [0; 16];
                bytes[..2].copy_from_slice(&number.to_be_bytes());
                EndpointId::from_bytes(bytes)
            })
            .collect();
        assert_eq!(requests(&many).map(|request| request.endpoint_ids.len()).collect::<Vec<_>>(), [DETACH_BATCH, 1]);
        assert_eq!(requests(&[]).count(), 0);
    }
}
