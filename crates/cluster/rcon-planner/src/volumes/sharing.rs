//! The slots that have to run on one node because they share local volumes, directly or through others.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1;
use rcon_state::State;

use super::mounts;

/// The most slots of one service, and the most slots of one group, that a placement considers.
const MAX_SLOTS: usize = 64;
/// How long first placements wait for the next service of a client that writes them one by one, such as `docker stack deploy`.
const NEXT_SERVICE_MS: u64 = 2_000;

/// A slot, by the template of its next task.
pub(crate) type Member<'a> = (&'a v1::Template, u64);

/// The slots that mount each local volume, whether or not they have a task.
pub(crate) struct Sharing<'a> {
    state: &'a State,
    slots: BTreeMap<String, Vec<Member<'a>>>,
}

impl<'a> Sharing<'a> {
    pub fn new(state: &'a State) -> Self {
        let mut slots: BTreeMap<String, Vec<Member<'a>>> = BTreeMap::new();
        for template in mounts::current_templates(state).filter(|template| !template.mode().is_global()) {
            let replicas = state.service_named(&template.service_name).and_then(|service| service.spec.as_ref()?.replicas);
            for slot in (1..=replicas.unwrap_or(1).max(1)).take(MAX_SLOTS) {
                local_names(state, (template, slot)).into_iter().for_each(|name| slots.entry(name).or_default().push((template, slot)));
            }
        }
        Self { state, slots }
    }

    /// The other slots of a slot's group, nearest first, and the volumes that only they mount.
    pub fn group(&self, first: Member<'a>) -> (Vec<Member<'a>>, BTreeSet<String>) {
        let (mut members, mut names, mut visited) = (vec![first], BTreeSet::new(), 0);
        while let Some((template, slot)) = members.get(visited).copied() {
            for name in local_names(self.state, (template, slot)).into_iter().filter(|name| names.insert(name.clone())) {
                // Replicas that only read may each have a copy.
                let is_written = mounts::is_written(self.state, &name);
                for user in self.slots.get(&name).into_iter().flatten().filter(|(_, number)| is_written || *number == slot) {
                    let is_known = members.iter().any(|(other, number)| other.service_id == user.0.service_id && *number == user.1);
                    if !is_known && members.len() < MAX_SLOTS {
                        members.push(*user);
                    }
                }
            }
            visited += 1;
        }
        let own = local_names(self.state, first);
        names.retain(|name| !own.contains(name));
        (members.split_off(1), names)
    }
}

/// Until when more services of the template's stack are expected, of which any may share its volumes. Other releases than those of
/// single changes have all their services at once.
pub(crate) fn deploy_ends_ms(state: &State, template: &v1::Template) -> Option<u64> {
    let stack = state.service_named(&template.service_name)?.spec.as_ref()?.stack()?;
    state.stack(stack)?.releases.first().filter(|current| current.kind() == v1::ReleaseKind::Update)?;
    let newest_ms = state.services_of_stack(stack).values().map(|(_, other)| other.created_ms).max()?;
    Some(newest_ms.saturating_add(NEXT_SERVICE_MS))
}

fn local_names(state: &State, (template, slot): Member<'_>) -> Vec<String> {
    let is_external = |name: &str| state.reported_volumes(name).next().is_some_and(|(_, volume)| volume.is_external());
    let volumes = mounts::of_slot(state, template, slot, None).into_iter();
    volumes
        .filter(|volume| !volume.declared_external && volume.pattern.is_empty() && !is_external(&volume.name))
        .map(|volume| volume.name)
        .collect()
}
