//! The data that a slot mounts: named volumes with their placeholders replaced, bound directories, and anonymous volumes.

use rcon_proto::{
    binds::is_path,
    convert::id_bytes,
    v1,
    volumes::{MAY_BE_EMPTY_LABEL, is_bind},
};
use rcon_rules::task_template::{TaskContext, volume_name};
use rcon_state::{State, migrate};
use rcon_types::{NodeId, ServiceId, TemplateId, VolumeName};

use super::binds;

/// The usual way to give each replica a volume of its own.
const SLOT_PLACEHOLDER: &str = "{{.Task.Slot}}";

/// One volume of a slot, however often it is mounted.
#[derive(Debug, Clone, Default)]
pub(crate) struct SlotVolume {
    pub name: String,
    /// The source of the mount, if `name` differs from node to node. Otherwise empty.
    pub pattern: String,
    pub writable: bool,
    /// The mount names a plugin, or has driver options that put its files elsewhere than on the node.
    pub declared_external: bool,
    /// The mount, or its options, bind a directory of the node.
    pub is_bind: bool,
    /// The mount says that the volume is not missing when its files are gone.
    pub may_be_empty: bool,
    /// The image that the mount asks for, with or without a standby.
    pub standby: Option<v1::ReplicationSettings>,
    /// As the mount names it.
    pub source: String,
    /// Of an anonymous volume: where it is mounted. Otherwise empty.
    pub target: String,
}

impl SlotVolume {
    fn anonymous(name: &str, target: &str) -> Self {
        Self { name: name.to_owned(), target: target.to_owned(), writable: true, may_be_empty: true, ..Self::default() }
    }

    /// Whether the slot writes to it, and a standby could have it.
    pub fn is_for_standby(&self) -> bool {
        self.writable && !self.declared_external && self.target.is_empty() && !is_path(&self.name)
    }

    /// Whether its files are in that node's data directory. A volume that exists is mounted as it is, whatever the mount says.
    pub fn is_local_on(&self, state: &State, node: NodeId) -> bool {
        !state.reported_volume(&self.name, node).map_or(self.declared_external, v1::NodeVolume::is_external)
    }

    /// The slot's claim on it.
    pub fn claim<'a>(&self, state: &'a State, service: &str, slot: u64) -> Option<&'a v1::VolumeClaim> {
        if self.pattern.is_empty() {
            return state.volume_claim(service, slot, &self.name);
        }
        state.claims_of_slot(service, slot).find(|claim| claim.pattern == self.pattern)
    }
}

/// Whether any slot of the template may mount data, or need a path.
pub(crate) fn has_volumes(state: &State, template: &v1::Template) -> bool {
    template.task.iter().flat_map(v1::TaskSpec::named_volumes).next().is_some()
        || binds::tracked(state, template, 1).next().is_some()
        || has_anonymous_claims(state, template)
}

/// Whether it writes to data that is on its node.
pub(crate) fn writes_local_volumes(state: &State, template: &v1::Template) -> bool {
    template.task.iter().flat_map(v1::TaskSpec::named_volumes).any(|(mount, volume)| !mount.read_only && !volume.is_shared())
        || binds::data(state, template, 1).iter().any(|volume| volume.writable)
        || has_anonymous_claims(state, template)
}

fn has_anonymous_claims(state: &State, template: &v1::Template) -> bool {
    state.claims_of_service(&template.service_name).any(|claim| !claim.target.is_empty())
}

/// The volumes of a slot on a node; 0 is the slot of global modes. Without a node, names that have a `pattern` mean nothing.
///
/// A name that differs from task to task is left out, as no later task can want its data. So is one that a node would refuse, and a
/// bound directory that any node can provide.
pub(crate) fn of_slot(state: &State, template: &v1::Template, slot: u64, node: Option<NodeId>) -> Vec<SlotVolume> {
    let mut volumes = specified(state, template, slot, node);
    volumes.extend(state.anonymous_claims(template, slot).map(|claim| SlotVolume::anonymous(&claim.name, &claim.target)));
    volumes
}

/// Those of them that are not anonymous.
fn specified(state: &State, template: &v1::Template, slot: u64, node: Option<NodeId>) -> Vec<SlotVolume> {
    let mut volumes: Vec<SlotVolume> = Vec::new();
    for (mount, volume) in template.task.iter().flat_map(v1::TaskSpec::named_volumes) {
        if is_bind(&volume.driver, &volume.options) && (volume.is_shared() || (mount.read_only && !has_writer(state, &volume.name))) {
            continue;
        }
        let Some((name, pattern)) = expand(state, template, &volume.name, slot, node) else { continue };
        let standby = volume.replication().ok().flatten();
        match volumes.iter_mut().find(|known| known.name == name) {
            Some(known) => (known.writable, known.standby) = (known.writable || !mount.read_only, known.standby.or(standby)),
            None => {
                let is_bind = volume.is_external() && !volume.is_shared() && tracks_bind(state, &name);
                let (declared_external, source) = (volume.is_external() && !is_bind, volume.name.clone());
                let may_be_empty = volume.has_flag(MAY_BE_EMPTY_LABEL);
                volumes.push(SlotVolume {
                    name,
                    pattern,
                    writable: !mount.read_only,
                    declared_external,
                    is_bind,
                    may_be_empty,
                    standby,
                    source,
                    target: String::new(),
                });
            }
        }
    }
    volumes.extend(binds::data(state, template, slot));
    volumes
}

fn has_writer(state: &State, source: &str) -> bool {
    state.volume_copies(source).any(|(_, copy)| copy.is_current()) || is_written(state, source)
}

/// Whether a service has a writable mount with this source.
pub(super) fn is_written(state: &State, source: &str) -> bool {
    let specs = state.services().filter_map(|(_, service)| service.spec.as_ref()?.task.as_ref());
    state.path_writers(source).next().is_some()
        || specs.flat_map(v1::TaskSpec::named_volumes).any(|(mount, volume)| !mount.read_only && volume.name == source)
}

/// False while a bound directory is known only as an external volume, which says nothing of its files.
fn tracks_bind(state: &State, name: &str) -> bool {
    state.volume_copies(name).any(|(_, copy)| copy.had_files)
        || state.reported_volumes(name).any(|(_, volume)| volume.has_files())
        || !state.reported_volumes(name).any(|(_, volume)| volume.is_external())
}

/// The volumes of a task that has a node.
pub(crate) fn of_task(state: &State, task: &v1::Task) -> Vec<SlotVolume> {
    let mut volumes = state.template_of(task).map(|template| specified(state, template, task.slot, task.node())).unwrap_or_default();
    let assigned = task.volumes.iter().filter(|volume| !volume.target.is_empty()).map(|volume| (&volume.name, &volume.target));
    let anonymous = assigned.chain(task.changed_volumes().map(|volume| (&volume.name, &volume.target)));
    volumes.extend(anonymous.map(|(name, target)| SlotVolume::anonymous(name, target)));
    volumes
}

/// The edits that a migrated state needs before its volumes can be planned. Usually none.
pub(crate) fn migration(state: &State) -> Vec<v1::EditVolumes> {
    migrate::replace_pins(state, &|template, slot, node| {
        let local = of_slot(state, template, slot, node).into_iter().filter(|volume| !volume.declared_external && !is_path(&volume.name));
        local.map(|volume| (volume.name, volume.pattern)).collect()
    })
}

/// The template of new tasks of the service with this name.
pub(crate) fn current_template<'a>(state: &'a State, service: &str) -> Option<&'a v1::Template> {
    template_of(state, state.service_by_name(service)?)
}

fn template_of(state: &State, service: ServiceId) -> Option<&v1::Template> {
    state.template(TemplateId::from_slice(&state.service(service)?.template_id).ok()?)
}

/// What the tasks of a service would mount after a rollback, if that has named volumes or binds.
pub(super) fn rollback_template(state: &State, service: ServiceId) -> Option<v1::Template> {
    let task = state.service(service)?.previous_spec.as_ref()?.task.as_ref();
    let task = task.filter(|task| task.named_volumes().next().is_some() || task.binds().next().is_some())?;
    Some(v1::Template { task: Some(task.clone()), ..template_of(state, service)?.clone() })
}

/// The templates of new tasks of all services that have volumes.
pub(super) fn current_templates(state: &State) -> impl Iterator<Item = &v1::Template> {
    let templates = state.services().filter_map(|(_, service)| state.template(TemplateId::from_slice(&service.template_id).ok()?));
    templates.filter(move |template| has_volumes(state, template))
}

/// The name and the pattern of a source.
pub(super) fn expand(state: &State, template: &v1::Template, source: &str, slot: u64, node: Option<NodeId>) -> Option<(String, String)> {
    // Each decision about a slot comes here, and rendering a template three times would take most of the planner's time.
    let plain = if slot > 0 { source.replace(SLOT_PLACEHOLDER, &slot.to_string()) } else { source.to_owned() };
    if !plain.contains("{{") {
        return plain.parse::<VolumeName>().is_ok().then_some((plain, String::new()));
    }
    let name_for = |task: u8, node: &v1::Node| {
        let task = v1::Task { id: vec![task; 16].into(), slot, node_id: node.id.clone(), ..v1::Task::default() };
        volume_name(source, &TaskContext::new(template, &task, node))
    };
    let sample = name_for(1, &sample_node(1));
    if sample != name_for(2, &sample_node(1)) {
        return None;
    }
    let pattern = if sample == name_for(1, &sample_node(2)) { String::new() } else { source.to_owned() };
    let name = node.and_then(|id| state.node(id)).filter(|_| !pattern.is_empty()).map_or(sample, |node| name_for(1, node));
    name.parse::<VolumeName>().is_ok().then_some((name, pattern))
}

fn sample_node(number: u8) -> v1::Node {
    let description =
        v1::NodeDescription { hostname: format!("node{number}"), architecture: format!("arch{number}"), ..Default::default() };
    v1::Node { id: id_bytes(NodeId::from_bytes([number; 16])), description: Some(description), ..v1::Node::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_placeholder_of_the_slot_gives_the_name_that_the_template_engine_gives() {
        let (state, template) = (State::new(), v1::Template { service_name: "db".into(), ..v1::Template::default() });
        for source in ["db-@", "@", "@-@", "db-@/", "{@", "{{.Service.Name}}-@", "{{.Node.ID}}-@", "{{.Task.ID}}-@"] {
            for slot in [0, 1, 12] {
                let name = |placeholder| expand(&state, &template, &source.replace('@', placeholder), slot, None).map(|(name, _)| name);
                assert_eq!(name(SLOT_PLACEHOLDER), name("{{ .Task.Slot }}"), "{source} in slot {slot}");
            }
        }
    }
}
