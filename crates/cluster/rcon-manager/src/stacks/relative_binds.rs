//! Decides what is mounted in place of a deploy's relative binds: a path of a node, a volume of the stack, or a volume of each task. Pure.
//!
//! A *written directory* is one that a service writes to, and that is inside no other such directory. All binds of it, and of paths in
//! it, share one place.

mod refusals;

use std::{
    collections::{BTreeMap, BTreeSet},
    iter::successors,
    path::{Component, Path, PathBuf},
};

use rcon_planner::directories;
use rcon_proto::{
    binds::{is_path, tracked_path},
    convert::id_bytes,
    seeds,
    services::STACK_LABEL,
    sidecars,
    v1::{self, mount::Source},
    volumes::MAY_BE_EMPTY_LABEL,
};
use rcon_state::State;
use rcon_types::{Failure, mount::DIRECTORY_LABEL};

use super::{deploy::Desired, directory_volumes};

/// The slots of a service whose claims are examined.
const EXAMINED_SLOTS: u64 = 1_000;

/// The relative binds of all services of a deploy.
pub(super) struct RelativeBinds<'a> {
    state: &'a State,
    desired: &'a Desired,
    binds: Vec<Bind<'a>>,
    /// By the directory's path on the client.
    written: BTreeMap<PathBuf, Result<Place<'a>, Failure>>,
}

/// What the client is told about one service.
#[derive(Debug, Default)]
pub(super) struct Notes {
    pub needed_files: Vec<String>,
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy)]
struct Bind<'a> {
    spec: &'a v1::ServiceSpec,
    mount: &'a v1::Mount,
    /// Its source is the path on the client.
    asked: &'a v1::BindMount,
    files: &'a v1::RelativeBind,
}

#[derive(Clone)]
enum Place<'a> {
    /// The client's own path, on its node.
    Here,
    /// The path on a node that an earlier deploy has bound.
    Earlier(&'a str),
    /// A volume that an earlier deploy has filled. It is anonymous if the name is empty.
    Kept(v1::VolumeMount, Option<&'a v1::VolumeSeed>),
    /// A volume that is filled with the client's files, if there are any.
    Filled(v1::VolumeMount, &'a v1::RelativeBind),
}

impl<'a> RelativeBinds<'a> {
    pub fn new(state: &'a State, desired: &'a Desired) -> Self {
        let mut binds = Vec::new();
        for service in &desired.request.services {
            let Some(spec) = &service.spec else { continue };
            for files in &service.relative_binds {
                let found = spec.task.iter().flat_map(v1::TaskSpec::binds).find(|(mount, _)| mount.target == files.target);
                binds.extend(found.map(|(mount, asked)| Bind { spec, mount, asked, files }));
            }
        }
        let mut this = Self { state, desired, binds, written: BTreeMap::new() };
        let mut writable: Vec<Bind<'a>> = this.binds.iter().copied().filter(|bind| !bind.mount.read_only && !bind.files.is_file).collect();
        writable.sort_by_key(|bind| bind.source());
        let known = if writable.is_empty() { BTreeSet::new() } else { directory_volumes::known(state, &desired.options.stack) };
        for bind in writable {
            if !this.written.keys().any(|outer| bind.source().starts_with(outer)) {
                let place = this.place_of_written(bind, &known);
                this.written.insert(bind.source().to_owned(), place);
            }
        }
        this.add_written_outside();
        this
    }

    /// Adds the directories whose writers are not in the deploy and keep running, as far as a bind is at, in or above one.
    fn add_written_outside(&mut self) {
        let (state, Desired { options, request, .. }) = (self.state, self.desired);
        let mut outside = state.services_of_stack(&options.stack);
        outside.retain(|name, _| !request.prune && request.services.iter().flat_map(|wanted| &wanted.spec).all(|spec| spec.name != *name));
        let mut volumes = BTreeMap::new();
        for task in outside.into_values().filter_map(|(_, service)| service.spec.as_ref()?.task.as_ref()) {
            for (mount, volume) in task.named_volumes().filter(|(mount, _)| !mount.read_only) {
                let place = Place::Kept(v1::VolumeMount { subpath: String::new(), ..volume.clone() }, task.seed(&mount.target));
                volumes.insert(directories::without_digest(&volume.name), place);
            }
        }
        for bind in self.binds.clone().into_iter().filter(|_| !volumes.is_empty()) {
            let own = (Path::new(&bind.files.path), bind.source());
            let above = successors(Some(own), |&(path, source)| path.file_name().and(path.parent()).zip(source.parent()));
            let mounts = self.current(bind).into_iter().flat_map(|spec| &spec.task).flat_map(v1::TaskSpec::named_volumes);
            let below = mounts.filter_map(|(mount, _)| Path::new(&mount.target).strip_prefix(&bind.mount.target).ok());
            let above = above.map(|(path, source)| (path, source, Path::new("")));
            for (path, source, inside) in above.chain(below.map(|inside| (own.0, own.1, inside))) {
                let base = directory_volumes::base_name(&options.stack, &join(&path.to_string_lossy(), inside));
                let source = PathBuf::from(join(&source.to_string_lossy(), inside));
                if let Some(place) = volumes.get(base.as_str()).filter(|_| !self.written.keys().any(|outer| source.starts_with(outer))) {
                    self.written.insert(source, Ok(place.clone()));
                }
            }
        }
    }

    /// Replaces the relative binds of `spec`, which is a copy of a service of the deploy.
    pub fn replace(&self, spec: &mut v1::ServiceSpec) -> Result<Notes, Failure> {
        let (mut notes, name) = (Notes::default(), spec.name.clone());
        for &bind in self.binds.iter().filter(|bind| bind.spec.name == name) {
            let outer = self.written.iter().find_map(|(outer, place)| Some((bind.source().strip_prefix(outer).ok()?, place)));
            let (inside, place) = match outer {
                Some((inside, place)) => (inside, place.clone()?),
                None => (Path::new(""), self.place_of_other(bind)?),
            };
            if place.volume().is_some_and(|volume| volume.name.is_empty()) && self.is_inherited(bind) {
                let container = spec.task.get_or_insert_default().container.get_or_insert_default();
                container.mounts.retain(|mount| mount.target != bind.mount.target);
                continue;
            }
            self.check_swap(bind, &place, inside)?;
            self.check_added(bind, &place, inside)?;
            notes.warnings.extend(self.unused_files(bind, &place));
            self.mount(spec, self.asked_mount(bind, &place), (&place, inside), &mut notes)?;
            // The reader of a directory must see what others write further down.
            for (inner, inner_place) in self.written.iter().filter(|_| outer.is_none()) {
                let Ok(below) = inner.strip_prefix(bind.source()) else { continue };
                let (inner_place, target) = (inner_place.clone()?, join(&bind.mount.target, below));
                if mount_at(spec, &target).is_none() && (place.volume().is_some() || inner_place.volume().is_some()) {
                    let source = Some(Source::Bind(v1::BindMount { source: join(&bind.asked.source, below), ..bind.asked.clone() }));
                    self.mount(spec, v1::Mount { target, read_only: true, source }, (&inner_place, Path::new("")), &mut notes)?;
                }
            }
        }
        spec.task.iter_mut().for_each(|task| task.seeds.sort_by(|a, b| a.target.cmp(&b.target)));
        Ok(notes)
    }

    /// Whether `volumes_from` gives the service this mount of its primary, and with it the primary's copy of the files.
    fn is_inherited(&self, bind: Bind<'a>) -> bool {
        let mut references = bind.spec.task.iter().flat_map(|task| &task.container).flat_map(|container| &container.volumes_from);
        references.any(|reference| {
            self.binds.iter().filter(|other| sidecars::primary(reference) == Some(&other.spec.name)).any(|other| {
                let read_only = other.mount.read_only || reference.ends_with(":ro");
                (other.source(), &other.mount.target, read_only) == (bind.source(), &bind.mount.target, bind.mount.read_only)
            })
        })
    }

    /// `known` are the stack's volumes for directories.
    fn place_of_written(&self, bind: Bind<'a>, known: &BTreeSet<&str>) -> Result<Place<'a>, Failure> {
        let (stack, has_files) = (&self.desired.options.stack, bind.files.has_files);
        let (base, wanted) = (directory_volumes::base_name(stack, &bind.files.path), directory_volumes::name(stack, bind.files));
        let labels = [(STACK_LABEL, stack.as_str()), (DIRECTORY_LABEL, "true"), (MAY_BE_EMPTY_LABEL, "true")];
        let labels = BTreeMap::from(labels.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let volume = |name: &str| v1::VolumeMount { name: name.to_owned(), no_copy: true, labels: labels.clone(), ..Default::default() };
        let mounted = directories::mounted(self.state, stack, &base);
        if mounted.is_none() {
            if self.is_on_node() && has_files {
                return Ok(Place::Here);
            }
            let mut users = self.binds.iter().filter(|other| other.source() == bind.source());
            if let Some(source) = users.find_map(|user| self.current_bind(*user)).or_else(|| self.abandoned_bind(bind)) {
                return Ok(Place::Earlier(source));
            }
        }
        let created_ms = |name: &str| self.state.reported_volumes(name).map(|(_, volume)| volume.created_ms).max();
        let left = known.iter().copied().filter(|name| directories::without_digest(name) == base && self.changed_on(name).is_some());
        let existing = mounted.or_else(|| Some((left.max_by_key(|name| (*name == wanted, created_ms(name)))?, None)));
        match existing {
            Some((name, seed)) if self.is_on_node() || !has_files => return Ok(Place::Kept(volume(name), seed)),
            Some((name, _)) if name != wanted => self.check_unchanged(bind, name)?,
            None if self.is_on_node() => return Ok(Place::Here),
            _ => {}
        }
        refusals::check_can_travel(bind)?;
        Ok(Place::Filled(volume(&wanted), bind.files))
    }

    /// For a file, or a directory that nobody writes to.
    fn place_of_other(&self, bind: Bind<'a>) -> Result<Place<'a>, Failure> {
        if let Some(source) = self.current_bind(bind).filter(|_| !bind.files.has_files) {
            return Ok(Place::Earlier(source));
        }
        let seed = self.current(bind).and_then(|spec| spec.task.as_ref()?.seed(&bind.mount.target));
        if self.claim(bind).is_some()
            && let Some(Source::Volume(volume)) = self.current_source(bind)
            && seed.is_some_and(|seed| self.is_on_node() || !bind.files.has_files || seed.digest == bind.files.digest)
        {
            return Ok(Place::Kept(volume.clone(), seed));
        }
        if self.is_on_node() {
            return Ok(Place::Here);
        }
        refusals::check_can_travel(bind)?;
        self.check_unshared(bind)?;
        let subpath = if bind.files.is_file { seeds::FILE_ENTRY.to_owned() } else { String::new() };
        Ok(Place::Filled(v1::VolumeMount { no_copy: true, subpath, ..Default::default() }, bind.files))
    }

    /// Only one node has the files of a bind, so the other nodes of a global service must not create an empty directory in their place.
    fn asked_mount(&self, bind: Bind<'a>, place: &Place<'_>) -> v1::Mount {
        let is_new = matches!(place, Place::Here) && !bind.files.has_files;
        let was_created = matches!(self.current_source(bind), Some(Source::Bind(old)) if old.make_missing);
        let make_missing = bind.asked.make_missing && (!bind.spec.mode().is_global() || is_new || was_created);
        v1::Mount { source: Some(Source::Bind(v1::BindMount { make_missing, ..bind.asked.clone() })), ..bind.mount.clone() }
    }

    /// Gives `spec` the bind `mount` with the path `inside` of a place as its source.
    fn mount(&self, spec: &mut v1::ServiceSpec, mut mount: v1::Mount, at: (&Place<'_>, &Path), notes: &mut Notes) -> Result<(), Failure> {
        let (place, inside) = at;
        let own_node = self.desired.client_node.map(id_bytes);
        let seed = match place {
            Place::Here => {
                spec.origin_node_id = own_node.unwrap_or_default();
                None
            }
            Place::Earlier(source) => {
                let earlier = self.state.spec_named(&spec.name).map(|old| old.origin_node_id.clone()).filter(|id| !id.is_empty());
                if spec.origin_node_id.is_empty() {
                    spec.origin_node_id = earlier.or(own_node).unwrap_or_default();
                }
                if let Some(Source::Bind(bind)) = &mut mount.source {
                    bind.source = join(source, inside);
                }
                None
            }
            Place::Kept(_, seed) => seed.cloned(),
            Place::Filled(_, files) => self.seed(files, notes)?,
        };
        if let Some(volume) = place.volume() {
            mount.source = Some(Source::Volume(v1::VolumeMount { subpath: join(&volume.subpath, inside), ..volume.clone() }));
        }
        let task = spec.task.get_or_insert_default();
        task.seeds.extend(seed.map(|seed| v1::VolumeSeed { target: mount.target.clone(), ..seed }));
        let mounts = &mut task.container.get_or_insert_default().mounts;
        match mounts.iter().position(|other| other.target == mount.target) {
            Some(position) => mounts[position] = mount,
            None => mounts.push(mount),
        }
        Ok(())
    }

    fn seed(&self, files: &v1::RelativeBind, notes: &mut Notes) -> Result<Option<v1::VolumeSeed>, Failure> {
        if files.digest.is_empty() {
            return Ok(None);
        }
        let mut image = files.image.clone();
        if image.is_empty() {
            if !self.desired.options.dry_run {
                return Err(refusals::not_uploaded(files));
            }
            notes.needed_files.push(files.path.clone());
            // It stands in for the image, whose digest is not known yet.
            image = seeds::image(&format!("sha256:{}", files.digest));
        }
        Ok(Some(v1::VolumeSeed { target: String::new(), image, digest: files.digest.clone() }))
    }

    /// The path that the service binds at the same target, if that is the same relative path in another project directory.
    fn current_bind(&self, bind: Bind<'a>) -> Option<&'a str> {
        let Source::Bind(current) = self.current_source(bind)? else { return None };
        Some(current.source.as_str()).filter(|source| Path::new(source).ends_with(bind.tail()) && self.may_exist(source))
    }

    /// The same for a service that was renamed or removed, or has another target now.
    fn abandoned_bind(&self, bind: Bind<'a>) -> Option<&'a str> {
        let (state, tail) = (self.state, bind.tail());
        let stored = state.services_of_stack(&self.desired.options.stack).into_values();
        let stored = stored.filter_map(|(_, service)| service.spec.as_ref()?.task.as_ref()).flat_map(v1::TaskSpec::binds);
        let removed = self.binds.iter().filter(|user| user.source() == bind.source() && self.current(**user).is_none());
        let claims = removed.flat_map(|user| state.claims_of_slot(&user.spec.name, 1)).filter(|claim| claim.node().is_some());
        let sources = stored.map(|(_, old)| old.source.as_str()).chain(claims.map(|claim| claim.name.as_str()));
        let wanted = || self.desired.request.services.iter().filter_map(|service| service.spec.as_ref()?.task.as_ref());
        let is_of_another_bind = |source: &Path| {
            (source != bind.source() && wanted().flat_map(v1::TaskSpec::binds).any(|(_, other)| Path::new(&other.source) == source))
                || self.binds.iter().map(|other| other.tail()).any(|other| source.ends_with(&other) && !tail.ends_with(&other))
        };
        let mut matching = sources.filter(|source| is_path(source) && tail.file_name().is_some() && Path::new(source).ends_with(&tail));
        matching.find(|source| self.changed_on(source).is_some() && !is_of_another_bind(Path::new(source)))
    }

    /// False if all nodes that have looked at a path have found nothing.
    fn may_exist(&self, source: &str) -> bool {
        let Some(path) = tracked_path(source) else { return true };
        let mut reported = self.state.nodes().filter_map(|(id, _)| Some((id, self.state.reported_path(&path, id)?))).peekable();
        reported.peek().is_none()
            || reported.any(|(_, volume)| volume.content() != v1::VolumeContent::Absent)
            || self.changed_on(&path).is_some()
    }

    /// A slot's claim on an anonymous volume at the bind's target, which a task has changed.
    fn claim(&self, bind: Bind<'a>) -> Option<&'a v1::VolumeClaim> {
        let replicas = bind.spec.replicas.max(self.current(bind).and_then(|spec| spec.replicas)).unwrap_or(1);
        let state = self.state;
        let mut claims = (1..=replicas.clamp(1, EXAMINED_SLOTS)).flat_map(|slot| state.claims_of_slot(&bind.spec.name, slot));
        claims.find(|claim| claim.node().is_some() && Path::new(&claim.target) == Path::new(&bind.mount.target))
    }

    fn current(&self, bind: Bind<'_>) -> Option<&'a v1::ServiceSpec> {
        self.state.spec_named(&bind.spec.name)
    }

    fn current_source(&self, bind: Bind<'_>) -> Option<&'a Source> {
        mount_at(self.current(bind)?, &bind.mount.target)?.source.as_ref()
    }

    fn changed_on(&self, name: &str) -> Option<rcon_types::NodeId> {
        directories::changed_on(self.state, name, &self.desired.silent_nodes)
    }

    const fn is_on_node(&self) -> bool {
        self.desired.client_node.is_some()
    }
}

impl<'a> Bind<'a> {
    fn source(self) -> &'a Path {
        Path::new(&self.asked.source)
    }

    /// What its source ends with, wherever the project is.
    fn tail(self) -> PathBuf {
        Path::new(&self.files.path).components().filter(|part| matches!(part, Component::Normal(_))).collect()
    }
}

impl Place<'_> {
    const fn volume(&self) -> Option<&v1::VolumeMount> {
        match self {
            Self::Kept(volume, _) | Self::Filled(volume, _) => Some(volume),
            Self::Here | Self::Earlier(_) => None,
        }
    }
}

fn mount_at<'a>(spec: &'a v1::ServiceSpec, target: &str) -> Option<&'a v1::Mount> {
    spec.task.as_ref()?.container.as_ref()?.mounts.iter().find(|mount| Path::new(&mount.target) == Path::new(target))
}

fn join(outer: &str, inside: &Path) -> String {
    Path::new(outer).components().chain(inside.components()).collect::<PathBuf>().to_string_lossy().into_owned()
}
