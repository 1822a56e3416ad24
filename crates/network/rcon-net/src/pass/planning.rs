//! Decides the steps of a pass: incrementally while the kernel is believed to be as the last pass left it, else for the whole host.

use std::{collections::BTreeSet, sync::Arc};

use rcon_netplan::{Changes, HostFacts, HostNetwork, KernelState, Namespace, Scope, Step, Wanted, plan};
use rcon_types::ContainerId;

use super::{Network, observation::Known};
use crate::{NetError, execute::Outcome};

/// What the last pass left in the kernel.
#[derive(Debug)]
pub(super) struct Belief {
    pub(super) facts: HostFacts,
    /// What `wanted` was computed from.
    pub(super) desired: Arc<HostNetwork>,
    /// Without the namespaces of containers that have to be observed again.
    pub(super) wanted: Wanted,
    /// Containers that the next pass plans even if they have not changed: those without their namespace in `wanted`, and those with a MAC
    /// address of their own, which its neighbour entries follow.
    replan: BTreeSet<ContainerId>,
    /// Something was heard of in the host's namespace, or in that of the overlays.
    pub(super) is_doubtful: bool,
}

impl Belief {
    /// Drops what is known of a container's namespace.
    pub(super) fn forget(&mut self, container: ContainerId) {
        self.wanted.state.namespaces.remove(&Namespace::Container(container));
        self.replan.insert(container);
    }
}

/// What a pass is going to do.
pub(super) struct Plan {
    /// The whole host.
    pub(super) wanted: Wanted,
    /// At least the containers that the steps concern.
    pub(super) observed: KernelState,
    pub(super) steps: Vec<Step>,
    with_own_macs: BTreeSet<ContainerId>,
}

impl Plan {
    /// What may be taken for true after the steps were carried out. Where only something of containers themselves failed, that is looked at again.
    pub(super) fn into_belief(self, outcome: &Outcome, facts: HostFacts, desired: Arc<HostNetwork>) -> Option<Belief> {
        let mut belief = Belief { facts, desired, wanted: self.wanted, replan: self.with_own_macs, is_doubtful: false };
        for (scope, _) in &outcome.failed {
            let Scope::Container(id) = scope else { return None };
            belief.forget(*id);
        }
        Some(belief)
    }
}

impl Network {
    /// The belief, unless there is a reason to doubt it.
    pub(super) fn trusted(&self) -> Option<&Belief> {
        self.belief.as_ref().filter(|belief| !belief.is_doubtful)
    }

    /// Computes and plans everything.
    pub(super) fn plan_all(&mut self, desired: &HostNetwork, facts: &HostFacts, belief: Option<Belief>) -> Result<Plan, NetError> {
        let mut wanted = Wanted::of(desired, facts);
        let observed = self.observe(&wanted, belief.map_or(Known::Nothing, |belief| Known::Doubtful(belief.wanted.state)))?;
        self.applied.follow_macs(&mut wanted);
        Ok(Plan { steps: plan(&wanted, &observed), wanted, observed, with_own_macs: self.applied.with_own_macs().collect() })
    }

    /// Computes and plans only `changes`, and the containers of which the belief is not enough.
    pub(super) fn plan_changes(
        &mut self,
        desired: &HostNetwork,
        facts: &HostFacts,
        belief: Belief,
        mut changes: Changes,
    ) -> Result<Plan, NetError> {
        let Belief { mut wanted, desired: previous, facts: previous_facts, mut replan, .. } = belief;
        replan.extend(self.applied.with_own_macs().chain(changes.containers.iter().copied()));
        // A container whose namespace has gone is no longer on its networks in `desired`.
        changes.add_containers(&replan, &previous);
        changes.add_containers(&replan, desired);

        // Containers with their own MAC addresses matter only on bridges of the host, which this leaves to the general case.
        if previous_facts == *facts
            && let Some((replaced, part)) = wanted.update_endpoints([&previous, desired], facts, &changes)
        {
            let observed = self.observe(&part, Known::Part(replaced, &changes))?;
            return Ok(Plan { steps: plan(&part, &observed), wanted, observed, with_own_macs: self.applied.with_own_macs().collect() });
        }
        let replaced = wanted.update(desired, facts, &changes);
        let mut part = wanted.split_off(&changes);
        let observed = self.observe(&part, Known::Part(replaced, &changes))?;
        self.applied.follow_macs(&mut part);
        let steps = plan(&part, &observed);
        wanted.merge(part);
        Ok(Plan { wanted, observed, steps, with_own_macs: self.applied.with_own_macs().collect() })
    }
}
