//! Which containers of tasks may not run at the same time on one node. Pure.
//!
//! The leader orders the tasks of a slot, but its view can be behind the node's: a task that it knows as failed may have been restarted in
//! place, and one of a removed service may still be stopping. So the node checks again before each start.

use std::sync::Arc;

use rcon_proto::{
    binds::tracked_path,
    v1::{self, TaskState, mount::Source},
};

use super::{
    inputs::Assignment,
    request::{DEVICES_LABEL, container_request},
};

const SERVICE_ID_LABEL: &str = "com.docker.swarm.service.id";

/// What a task's container has that another may have too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Footprint {
    /// SERVICE.SLOT.TASK_ID
    container: String,
    service_id: String,
    /// Whether the leader has said that it does not overlap with other tasks of its slot.
    stop_first: bool,
    mounts: Vec<Mounted>,
    /// The CDI devices that it has reserved.
    devices: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Mounted {
    /// A volume's name, or a path of the host.
    source: String,
    /// Whether it is a volume without a plugin or driver options, as far as the mount says.
    is_local_volume: bool,
    /// Whether the cluster has recorded it as a copy on this node. Only then does the planner give a bound directory one writer.
    is_recorded_copy: bool,
    is_writable: bool,
}

/// A container that runs, or is being started.
#[derive(Debug, Clone)]
pub struct Occupant {
    footprint: Arc<Footprint>,
    /// Whether its slot is gone, because its service was removed or scaled down.
    is_leaving: bool,
}

/// Whether the slot of a task with this assignment is gone.
pub(super) fn is_leaving(assignment: &Assignment) -> bool {
    match assignment {
        Assignment::Assigned(assigned) => assigned.task.desired_state() == TaskState::Remove,
        Assignment::Unknown | Assignment::Removed => true,
    }
}

impl Occupant {
    /// The container of a task that has this assignment now.
    #[must_use]
    pub fn new(footprint: Arc<Footprint>, assignment: &Assignment) -> Self {
        Self { footprint, is_leaving: is_leaving(assignment) }
    }

    /// The same container, once its slot is gone.
    pub(super) fn leaving(&self) -> Self {
        Self { is_leaving: true, ..self.clone() }
    }

    pub(super) fn footprint(&self) -> &Footprint {
        &self.footprint
    }
}

impl Footprint {
    /// That of a task; none if its placeholders cannot be replaced, as it then gets no container.
    #[must_use]
    pub fn of_task(template: &v1::Template, task: &v1::Task, node: &v1::Node) -> Option<Self> {
        let stop_first = task.origin.as_ref().is_some_and(|origin| origin.stop_first);
        let mut footprint = Self { stop_first, ..Self::of_container(&container_request(template, task, node).ok()?) };
        for mount in &mut footprint.mounts {
            mount.is_recorded_copy = task.volumes.iter().any(|claim| claim.name == mount.source && claim.identity.is_some());
        }
        let kept = task.volumes.iter().filter(|claim| !claim.target.is_empty());
        let mounted = |claim: &v1::TaskVolume| Mounted {
            source: claim.name.clone(),
            is_local_volume: true,
            is_recorded_copy: true,
            is_writable: true,
        };
        footprint.mounts.extend(kept.map(mounted));
        Some(footprint)
    }

    /// Adds what only its container shows, such as anonymous volumes. A task that has claimed one waits for it, but it waits for none.
    pub(super) fn with_mounts_of(mut self, created: &v1::CreateContainerRequest) -> Self {
        for mount in Self::of_container(created).mounts {
            if self.mounts.iter().all(|known| known.source != mount.source) {
                self.mounts.push(Mounted { is_local_volume: false, ..mount });
            }
        }
        self
    }

    /// That of a task's container, from its name, labels and mounts.
    pub(super) fn of_container(request: &v1::CreateContainerRequest) -> Self {
        let mounted = |mount: &v1::Mount| {
            let (source, is_local_volume) = match mount.source.as_ref()? {
                Source::Volume(volume) if !volume.name.is_empty() => (volume.name.clone(), !volume.is_external()),
                Source::Bind(bind) => (tracked_path(&bind.source).unwrap_or_else(|| bind.source.clone()), false),
                Source::Volume(_) | Source::Tmpfs(_) => return None,
            };
            Some(Mounted { source, is_local_volume, is_recorded_copy: false, is_writable: !mount.read_only })
        };
        Self {
            container: request.name.clone(),
            service_id: request.labels.get(SERVICE_ID_LABEL).cloned().unwrap_or_default(),
            stop_first: false,
            mounts: request.mounts.iter().filter_map(mounted).collect(),
            devices: request.labels.get(DEVICES_LABEL).into_iter().flat_map(|names| names.split(',')).map(str::to_owned).collect(),
        }
    }

    /// The name of a container that has to end before this one starts. `is_external` says whether the host's volume of a name has a
    /// plugin or driver options.
    #[must_use]
    pub fn rival<'a>(&self, others: impl IntoIterator<Item = &'a Occupant>, is_external: &dyn Fn(&str) -> bool) -> Option<String> {
        let is_local = |mount: &Mounted| mount.is_recorded_copy || (mount.is_local_volume && !is_external(&mount.source));
        let excludes = |other: &&Occupant| {
            let (theirs, is_same_service) = (&other.footprint, other.footprint.service_id == self.service_id);
            match (theirs.slot() == self.slot(), is_same_service) {
                _ if theirs.container == self.container => false,
                _ if theirs.devices.iter().any(|device| self.devices.contains(device)) => true,
                (true, true) => self.stop_first || self.contended(theirs).any(is_local),
                // The service was removed and created again.
                (true, false) => self.contended(theirs).next().is_some(),
                // It was created again under another name.
                (false, false) => other.is_leaving && self.contended(theirs).any(is_local),
                (false, true) => false,
            }
        };
        others.into_iter().find(excludes).map(|other| other.footprint.container.clone())
    }

    /// SERVICE.SLOT
    fn slot(&self) -> &str {
        self.container.rsplit_once('.').map_or(&self.container, |(slot, _)| slot)
    }

    /// Its mounts that the other has too, if one of the two may write to them.
    fn contended<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a Mounted> {
        self.mounts
            .iter()
            .filter(|own| other.mounts.iter().any(|theirs| theirs.source == own.source && (theirs.is_writable || own.is_writable)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `mount` is a volume or a path, with `:ro` after it or not.
    fn footprint(container: &str, service_id: &str, mount: &str) -> Footprint {
        let source = mount.trim_end_matches(":ro").to_owned();
        let mounts =
            vec![Mounted { is_local_volume: !source.starts_with('/'), is_recorded_copy: false, is_writable: source == mount, source }];
        Footprint { container: container.to_owned(), service_id: service_id.to_owned(), stop_first: false, mounts, devices: Vec::new() }
    }

    #[test]
    fn a_task_waits_for_a_container_that_has_its_device_under_any_name() {
        let holding = |service: &str, name: &str, parts: &[&str]| {
            let spec = v1::TaskSpec { container: Some(Default::default()), ..Default::default() };
            let template = v1::Template { service_name: service.into(), task: Some(spec), ..Default::default() };
            let devices = vec![v1::CdiDevice { name: name.into(), parts: parts.iter().map(|part| (*part).to_owned()).collect() }];
            let task = v1::Task { id: vec![3; 16].into(), slot: 1, devices, ..Default::default() };
            Footprint::of_task(&template, &task, &v1::Node::default()).unwrap()
        };
        let old = Occupant { footprint: Arc::new(holding("old", "a/gpu=0", &[])), is_leaving: false };
        assert!(holding("new", "a/gpu=uuid", &["a/gpu=0"]).rival([&old], &|_| false).is_some());
        assert!(holding("new", "a/gpu=1", &[]).rival([&old], &|_| false).is_none());
    }

    #[test]
    fn a_bound_directory_or_an_anonymous_volume_has_one_writer_once_it_is_claimed() {
        let with = |source| v1::CreateContainerRequest {
            mounts: vec![v1::Mount { target: "/data".into(), read_only: false, source: Some(source) }],
            ..Default::default()
        };
        let task = |id: u8, path: &str, claims: &[(&str, &str)]| {
            let container = Some(with(Source::Bind(v1::BindMount { source: path.into(), ..Default::default() })));
            let template = v1::Template { task: Some(v1::TaskSpec { container, ..Default::default() }), ..Default::default() };
            let claim = |&(name, target): &(&str, &str)| v1::TaskVolume {
                name: name.into(),
                target: target.into(),
                identity: Some(Default::default()),
                ..Default::default()
            };
            let task = v1::Task { id: vec![id; 16].into(), slot: 1, volumes: claims.iter().map(claim).collect(), ..Default::default() };
            Footprint::of_task(&template, &task, &v1::Node::default()).unwrap()
        };
        let anonymous = with(Source::Volume(v1::VolumeMount { name: "random".into(), ..Default::default() }));
        let old = Occupant { footprint: Arc::new(task(1, "/srv/db/", &[]).with_mounts_of(&anonymous)), is_leaving: false };
        let waits = |new: Footprint| new.rival([&old], &|_| false).is_some();
        assert!(waits(task(2, "/srv//db", &[("/srv/db", "")])) && waits(task(2, "/other", &[("random", "/kept")])));
        assert!(!waits(task(2, "/srv/db", &[]).with_mounts_of(&anonymous)));
    }

    #[test]
    fn a_task_waits_only_for_a_container_that_it_must_not_overlap_with() {
        for (case, mount, stop_first, (container, service_id, is_leaving), expected) in [
            ("a writer of its volume", "data", false, ("db.1.old", "a", false), true),
            ("stop-first", "/srv:ro", true, ("db.1.old", "a", false), true),
            ("start-first with a read-only volume", "data:ro", false, ("db.1.old", "a", false), false),
            ("start-first with a bind", "/srv", false, ("db.1.old", "a", false), false),
            ("start-first with NFS", "nfs", false, ("db.1.old", "a", false), false),
            ("itself", "data", true, ("db.1.new", "a", false), false),
            ("another replica", "data", true, ("db.2.old", "a", true), false),
            ("the removed service of its name", "/srv", false, ("db.1.old", "b", true), true),
            ("the same without shared data", "/srv:ro", true, ("db.1.old", "b", true), false),
            ("a removed service of another name", "data", false, ("pg.1.old", "b", true), true),
            ("a service that shares the volume", "data", true, ("backup.1.old", "b", false), false),
        ] {
            let new = Footprint { stop_first, ..footprint("db.1.new", "a", mount) };
            let old = Occupant { footprint: Arc::new(footprint(container, service_id, mount)), is_leaving };
            assert_eq!(new.rival([&old], &|name| name == "nfs").is_some(), expected, "{case}");
        }
    }
}
