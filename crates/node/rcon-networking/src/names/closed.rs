//! The containers whose `allow_to` keeps their DNS queries inside, as a forwarded query can carry data anywhere. Pure.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::{convert, services::INGRESS_NETWORK, v1};
use rcon_types::{
    ContainerId,
    policy::{Destination, DestinationRule, Mode, Policy},
};

use super::overlay;
use crate::attachments::{ContainerNetworks, Table};

/// The containers on overlays with an enforced list that allows nothing outside. A task that the cluster has removed is one of them
/// while it stops, because its lists are unknown.
pub(super) fn closed_containers(set: &v1::Assignments, table: &Table) -> BTreeSet<ContainerId> {
    let templates: BTreeMap<_, _> = set.templates.iter().map(|template| (&template.id, template.policy.as_ref())).collect();
    let tasks: BTreeMap<_, _> = set.tasks.iter().filter_map(|task| Some((&task.id[..], *templates.get(&task.template_id)?))).collect();
    let is_closed = |id: &ContainerId, held: &ContainerNetworks| {
        let Some(task) = id.task() else {
            let policy = held.policy.as_ref().map(|stored| stored.lists().policy());
            return policy.is_some_and(|policy| policy.mode == Mode::Enforce && allows_nothing_outside(policy, held, set));
        };
        tasks.get(&task.to_bytes()[..]).is_none_or(|policy| {
            let list = policy.filter(|policy| policy.mode() != v1::PolicyMode::Audit).and_then(|policy| policy.allow_to.as_ref());
            // Parsing ends with the first entry that leads outside.
            list.is_some_and(|list| list.entries.iter().filter_map(|entry| entry.parse().ok()).all(|rule| is_inside(&rule, held, set)))
        })
    };
    let on_overlays = table.iter().filter(|(_, held)| held.attached.iter().any(|attached| attached.lease.is_none()));
    on_overlays.filter(|(id, held)| is_closed(id, held)).map(|(id, _)| *id).collect()
}

/// Whether a container has an `allow_to` without an entry that leads outside, whatever the mode.
pub fn allows_nothing_outside(policy: &Policy, held: &ContainerNetworks, set: &v1::Assignments) -> bool {
    policy.allow_to.as_ref().is_some_and(|rules| rules.iter().all(|rule| is_inside(rule, held, set)))
}

/// Whether an entry names only the container's loopback or a part of its overlays. The ingress network's addresses mean machines outside.
fn is_inside(rule: &DestinationRule, held: &ContainerNetworks, set: &v1::Assignments) -> bool {
    let Destination::Network(allowed) = rule.destination else { return false };
    let own = held.attached.iter().filter(|attached| attached.network_id != INGRESS_NETWORK).filter_map(|attached| overlay(set, attached));
    let mut subnets = own.flat_map(|network| &network.subnets).filter_map(|subnet| convert::prefix("prefix", subnet.prefix.as_ref()?).ok());
    allowed.addr().is_loopback() || subnets.any(|subnet| subnet.contains(&allowed))
}

#[cfg(test)]
mod tests {
    use rcon_types::TaskId;

    use super::*;
    use crate::{
        stored_policy::StoredPolicy,
        test_worlds::{self, World, attached, on},
    };

    const TASK: TaskId = TaskId::from_bytes([7; 16]);

    #[test]
    fn an_enforced_list_closes_a_task_and_a_standalone_container_unless_an_entry_leads_outside() {
        let standalone = ContainerId::from_bytes(std::array::from_fn(|position| u8::from(position == 0)));
        for (entries, mode, is_closed) in [
            (Some(""), v1::PolicyMode::Enforce, true),
            (Some("10.1.0.0/16:80 127.0.0.1 ::1"), v1::PolicyMode::Enforce, true),
            (Some("10.1.0.0/16:80 192.0.2.7:443"), v1::PolicyMode::Enforce, false),
            (Some("0.0.0.0/0"), v1::PolicyMode::Enforce, false),
            (Some("internet:443"), v1::PolicyMode::Enforce, false),
            (Some(""), v1::PolicyMode::Audit, false),
            (None, v1::PolicyMode::Enforce, false),
        ] {
            let allow_to = entries.map(|entries| v1::AllowList { entries: entries.split_whitespace().map(str::to_owned).collect() });
            let policy = Some(v1::NetworkPolicy { allow_from: Some(v1::AllowList::default()), allow_to, mode: mode.into() });
            let own = ContainerNetworks { policy: StoredPolicy::requested(policy.clone()).unwrap(), ..on("own", attached(0, None)) };
            let table = Table::from([(standalone, own.into()), (ContainerId::of_task(TASK), on("task", attached(0, None)).into())]);
            let mut set = test_worlds::set(&World::new());
            set.tasks = vec![v1::Task { id: convert::id_bytes(TASK), ..Default::default() }];
            set.templates = vec![v1::Template { policy, ..Default::default() }];
            assert_eq!(closed_containers(&set, &table).len(), if is_closed { 2 } else { 0 }, "{entries:?} {mode:?}");
        }
    }

    #[test]
    fn a_removed_task_is_closed_unless_it_is_on_a_bridge() {
        for (place, closed) in [(attached(0, None), 1), (attached(3, Some("172.17.0.2")), 0)] {
            let table = Table::from([(ContainerId::of_task(TASK), on("task", place).into())]);
            assert_eq!(closed_containers(&test_worlds::set(&World::new()), &table).len(), closed);
        }
    }
}
