//! The kernel state for network policy in `rcon-overlay`.

use std::sync::Arc;

use super::Wanted;
use crate::{
    desired::HostNetwork,
    kernel::Namespace,
    names,
    policy::{PolicyTables, Ruleset},
};

impl Wanted {
    /// Adds the policy's tables, if a container has a list. The bridges must be there: their neighbours are the addresses that cannot
    /// be spoofed.
    pub(super) fn add_policy(&mut self, desired: &HostNetwork) {
        if desired.policies.is_empty() {
            return;
        }
        let overlay = self.state.namespace_mut(Namespace::Overlay);
        let mut ruleset = Ruleset::default();
        for (id, network) in &desired.networks {
            let bridge = overlay.links.get(&names::bridge(network.vni));
            ruleset.add_network(&desired.policies, *id, network, |address| {
                bridge.is_some_and(|bridge| bridge.neighbours.contains_key(address))
            });
        }
        if !ruleset.chains.is_empty() {
            overlay.policy = PolicyTables::Present(Arc::new(ruleset));
        }
    }
}
