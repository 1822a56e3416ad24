//! The mounts of a container: holding its volumes, filling new ones from the image, and what the runtime is to mount.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::{
        fd::AsFd,
        unix::fs::{DirBuilderExt, lchown},
    },
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_oci::{MountKind, MountSpec};
use rcon_types::{ContainerId, Mount, MountSource, VolumeName, mount::DIRECTORY_LABEL, mount::Propagation, mount::Recursion};
use tokio::{sync::MutexGuard, time::timeout};

use crate::{
    engine::{
        Inner, blocking,
        changed_volumes::is_worth_keeping,
        volumes::{Volumes, random_name},
    },
    error::EngineError,
    idmapped::{Remap, Tree},
    limits::{BIND_READ, VOLUME_PATIENCE},
    mounts::{MountPlan, MountPoint, MountPointSource, MountWishes, parse_volumes_from},
    paths::ContainerPaths,
    private_mounts::with_private_mounts,
    read_only_sockets,
    record::ContainerRecord,
    root::ContainerRoot,
    rootfs::RootFs,
    store::Change,
    volume::{Baseline, Driver, Subpath, Volume, copy_content, has_files, is_empty, staging, uses},
};

/// The mounts of a container that is being created. Its volumes are held from now on.
#[derive(Default)]
pub(super) struct Claimed {
    pub(super) points: Vec<MountPoint>,
    /// Anonymous volumes, prepared; they appear together with the container.
    fresh: Vec<Arc<Volume>>,
    /// Targets whose volume takes the image's content if it is empty.
    fill: Vec<String>,
    /// By target: the image whose only layer it takes instead.
    seeds: BTreeMap<String, String>,
    /// As in [`MountPlan`].
    covered: Vec<MountPoint>,
    /// The named volumes of a task that were empty.
    unused: Vec<VolumeName>,
}

impl Claimed {
    /// What goes to disk with the container's record.
    pub(super) fn changes(&self) -> Result<Vec<Change>, EngineError> {
        self.fresh.iter().map(|volume| Change::put_volume(&volume.record)).collect()
    }

    /// Undoes [`Self::changes`].
    pub(super) fn removals(&self) -> impl Iterator<Item = Change> {
        self.fresh.iter().map(|volume| Change::remove_volume(&volume.record.name))
    }

    pub(super) fn needs_filling(&self) -> bool {
        !(self.fill.is_empty() && self.covered.is_empty())
    }
}

impl Inner {
    /// Plans the mounts of a new container, and holds its volumes.
    pub(super) async fn claim_mounts(
        &self,
        id: ContainerId,
        asked: Vec<Mount>,
        volumes_from: &[String],
        image_volumes: &[String],
    ) -> Result<Claimed, EngineError> {
        if asked.is_empty() && volumes_from.is_empty() && image_volumes.is_empty() {
            return Ok(Claimed::default());
        }
        let inherited = self.inherited(volumes_from)?;
        rcon_oci::rules::check_mount_count(asked.len() + inherited.len() + image_volumes.len())?;
        let binds: Vec<String> = asked.iter().filter_map(needed_source).filter(|source| self.api_socket(source).is_none()).collect();
        blocking(move || binds.into_iter().try_for_each(check_source)).await?;
        let mut plan = MountWishes { asked, inherited, image_volumes, is_task: id.task().is_some() }.plan(random_name)?;
        for point in &mut plan.points {
            if let MountPointSource::Bind(bind) = &point.source {
                point.api_socket = self.api_socket(&bind.source);
            }
        }
        let run_dir = self.options.run_dir.clone();
        let plan = blocking(move || read_only_sockets::restrict(&mut plan.points, &run_dir).map(|()| plan)).await?;
        let mut claimed = Claimed::default();
        match self.hold_volumes(id, plan, &mut claimed).await {
            Ok(()) => Ok(claimed),
            Err(error) => {
                self.abandon_mounts(id, claimed).await;
                Err(error)
            }
        }
    }

    fn inherited(&self, volumes_from: &[String]) -> Result<Vec<MountPoint>, EngineError> {
        let mut points = Vec::new();
        for text in volumes_from {
            let (container, read_only) = parse_volumes_from(text)?;
            let id = self.table().resolve(container)?;
            let record = self.container(id)?.record();
            let read_only = read_only.unwrap_or(false);
            points.extend(record.mounts.iter().cloned().map(|point| MountPoint { read_only: point.read_only || read_only, ..point }));
        }
        Ok(points)
    }

    async fn hold_volumes(&self, id: ContainerId, plan: MountPlan, claimed: &mut Claimed) -> Result<(), EngineError> {
        // First, so that whatever fails is given back.
        claimed.points = plan.points;
        claimed.fill = plan.fill;
        claimed.seeds = plan.seeds;
        claimed.covered = plan.covered;
        for request in plan.named {
            let Some(name) = request.name.clone() else { continue };
            // Somebody may remove it between the two.
            while self.volumes.table.hold(&name, id).is_none() {
                self.ensure_volume(request.clone()).await?;
            }
            self.label_replicated(&name, request.labels).await?;
        }
        for request in plan.anonymous {
            claimed.fresh.push(self.prepare_volume(request, true).await?);
        }
        for name in claimed.points.iter().filter_map(MountPoint::volume) {
            let is_fresh = claimed.fresh.iter().any(|volume| volume.record.name == *name);
            if !is_fresh && self.volumes.table.hold(name, id).is_none() {
                return Err(EngineError::UnknownVolume(name.to_string()));
            }
        }
        if id.task().is_some() {
            claimed.unused = self.empty_volumes(&claimed.points).await?;
        }
        Ok(())
    }

    /// Takes back what [`Inner::claim_mounts`] did; volumes with a name that it made stay, as Docker's do.
    pub(super) async fn abandon_mounts(&self, id: ContainerId, claimed: Claimed) {
        self.let_volumes_go(id, &claimed.points);
        for volume in claimed.fresh {
            self.discard_volume(&volume).await;
        }
    }

    /// The container is on disk: its anonymous volumes appear.
    pub(super) async fn publish_mounts(&self, id: ContainerId, claimed: Claimed) {
        self.mark_volumes_unused(claimed.unused).await;
        for volume in claimed.fresh {
            let name = volume.record.name.clone();
            if let Err(error) = self.publish_volume(volume).await {
                tracing::error!(volume = %name, error = %error.failure(), "the next start of the daemon completes this volume");
            }
            self.volumes.table.hold(&name, id);
        }
    }

    pub(super) fn let_volumes_go(&self, id: ContainerId, points: &[MountPoint]) {
        for name in points.iter().filter_map(MountPoint::volume) {
            self.volumes.table.let_go(name, id);
        }
    }

    /// Fills empty volumes with what the image has at their place, owner and mode included. Needs the container's directories.
    pub(super) async fn fill_volumes(&self, record: &ContainerRecord, claimed: &Claimed) -> Result<(), EngineError> {
        for point in record.mounts.iter().filter(|point| claimed.fill.contains(&point.target)).chain(&claimed.covered) {
            let MountPointSource::Volume { name, subpath } = point.source.clone() else { continue };
            let (volumes, root, target) = (self.volumes.clone(), self.root(record), point.target.clone());
            let seed = match claimed.seeds.get(&target) {
                Some(image) => Some(self.seed_layer(image.clone()).await?),
                None => None,
            };
            // A seed has all files of its volume.
            let subpath = if seed.is_some() { String::new() } else { subpath };
            let may_be_kept = record.id.task().is_some() && !point.read_only && is_worth_keeping(&target, seed.is_some());
            let filling = Filling { volumes, root, target, name: name.clone(), subpath, seed, is_covered: claimed.covered.contains(point) };
            match self.volumes.table.get(&name) {
                // A new volume has no subdirectory, and its root is not what is mounted.
                None if !filling.subpath.is_empty() => {}
                // What a driver brings covers the directory.
                None if claimed.fresh.iter().any(|volume| volume.record.name == name && is_elsewhere(volume)) => {}
                None => blocking(move || filling.fill_anonymous(may_be_kept)).await?,
                Some(volume) if is_elsewhere(&volume) => {
                    self.refresh_bind(name.as_str(), BIND_READ).await?;
                    self.mount_volume(&volume, record.id).await?;
                    let filled = blocking(move || filling.fill_named(true)).await;
                    self.unmount_volume(&volume, record.id).await;
                    filled?;
                }
                Some(volume) => {
                    self.await_image(&name).await;
                    let mounted_for = self.turn_at(&volume).await?;
                    self.volumes.paths.check_image(&name)?;
                    let is_mounted = !mounted_for.is_empty();
                    blocking(move || filling.fill_named(is_mounted)).await?;
                    drop(mounted_for);
                }
            }
        }
        Ok(())
    }

    /// The directory with the files of a seed. The caller keeps images from being removed.
    async fn seed_layer(&self, reference: String) -> Result<PathBuf, EngineError> {
        let images = self.images.clone();
        blocking(move || {
            let image = images.resolve(&reference)?;
            let reason = format!("the image `{reference}` must have exactly one layer");
            let [layer] =
                <[PathBuf; 1]>::try_from(images.layer_dirs(&image)?).map_err(|_| EngineError::Invalid { what: "seed", reason })?;
            Ok(layer)
        })
        .await
    }

    /// Mounts the volumes of a container that starts. Returns those that count as unused until it runs.
    pub(super) async fn mount_volumes(&self, record: &ContainerRecord) -> Result<Vec<VolumeName>, EngineError> {
        for name in record.mounts.iter().filter_map(MountPoint::volume) {
            let volume = self.volumes.table.get(name).ok_or_else(|| EngineError::UnknownVolume(name.to_string()))?;
            self.mount_volume(&volume, record.id).await?;
        }
        self.admit_writer(record).await
    }

    /// Waits for whoever fills or mounts a volume, but not for as long as an import may take: others wait for us.
    pub(super) async fn turn_at<'volume>(
        &self,
        volume: &'volume Volume,
    ) -> Result<MutexGuard<'volume, BTreeSet<ContainerId>>, EngineError> {
        let busy = |_| EngineError::VolumeInUse { volume: volume.record.name.to_string(), users: self.names_of(volume.holders()) };
        timeout(VOLUME_PATIENCE, volume.mounted_for.lock()).await.map_err(busy)
    }

    /// Mounts a volume for somebody, unless it is mounted already.
    pub(super) async fn mount_volume(&self, volume: &Volume, holder: ContainerId) -> Result<(), EngineError> {
        self.await_image(&volume.record.name).await;
        let mut mounted_for = self.turn_at(volume).await?;
        self.volumes.paths.check_image(&volume.record.name)?;
        if mounted_for.is_empty() {
            let name = &volume.record.name;
            Driver::of(&volume.record)?.mount(name, &self.volumes.paths.data(name)).await?;
        } else if is_elsewhere(volume) {
            self.check_mount(self.volumes.paths.data(&volume.record.name), mounted_for.iter().copied().collect()).await?;
        }
        mounted_for.insert(holder);
        Ok(())
    }

    /// Notes the volumes of a container that runs since before this daemon.
    pub(super) async fn adopt_volumes(&self, record: &ContainerRecord) {
        for volume in record.mounts.iter().filter_map(MountPoint::volume).filter_map(|name| self.volumes.table.get(name)) {
            volume.mounted_for.lock().await.insert(record.id);
        }
    }

    /// Unmounts the volumes of a container of which nothing runs any more, but for those that others use.
    pub(super) async fn unmount_volumes(&self, record: &ContainerRecord) {
        for volume in record.mounts.iter().filter_map(MountPoint::volume).filter_map(|name| self.volumes.table.get(name)) {
            self.unmount_volume(&volume, record.id).await;
        }
    }

    /// Undoes [`Inner::mount_volume`].
    pub(super) async fn unmount_volume(&self, volume: &Volume, holder: ContainerId) {
        let mut mounted_for = volume.mounted_for.lock().await;
        if mounted_for.remove(&holder) && mounted_for.is_empty() {
            self.unmount_idle(volume).await;
        }
    }

    /// Unmounts what a daemon before us has mounted for containers that are not there any more.
    pub(super) async fn clear_volume_mounts(&self) {
        for volume in self.volumes.table.all() {
            let mounted_for = volume.mounted_for.lock().await;
            if mounted_for.is_empty() {
                self.unmount_idle(&volume).await;
            }
        }
    }

    async fn unmount_idle(&self, volume: &Volume) {
        let name = &volume.record.name;
        let unmounted = match Driver::of(&volume.record) {
            Ok(driver) => driver.unmount(name, &self.volumes.paths.data(name)).await,
            Err(error) => Err(error),
        };
        if let Err(error) = unmounted {
            tracing::warn!(volume = %name, error = %error.failure(), "an unused volume is still mounted");
        }
    }
}

/// Whether a volume's files are only there while it is mounted.
pub(super) fn is_elsewhere(volume: &Volume) -> bool {
    Driver::of(&volume.record).is_ok_and(|driver| driver.mounts())
}

/// What is needed to fill one volume, where one may block.
struct Filling {
    volumes: Arc<Volumes>,
    root: ContainerRoot,
    target: String,
    name: VolumeName,
    /// The directory of the volume that is mounted; empty for all of it.
    subpath: String,
    /// What is copied in place of the image's directory.
    seed: Option<PathBuf>,
    /// The subpath stands for a volume of the image, which exists whatever the image has there.
    is_covered: bool,
}

impl Filling {
    /// Fills a volume that nobody sees yet.
    fn fill_anonymous(&self, may_be_kept: bool) -> Result<(), EngineError> {
        let data = self.volumes.paths.new_data(&self.name);
        if self.fill(&data)? && may_be_kept && !is_empty(&data)? {
            Baseline::of(&data)?.write(data.parent().unwrap_or(&data))?;
        }
        Ok(())
    }

    /// Fills a directory whose files are about to become those of a named volume.
    fn fill_staged(&self, staged: &Path) -> Result<bool, EngineError> {
        let is_filled = self.fill(staged)?;
        if self.seed.is_some() {
            Baseline::of(staged)?.write(&self.volumes.paths.dir(&self.name))?;
        }
        Ok(is_filled)
    }

    /// Fills a volume that others may see. While it is mounted, only in place: its files may not be replaced under somebody.
    fn fill_named(&self, is_mounted: bool) -> Result<(), EngineError> {
        // The image's files would pass for the lost ones.
        if self.volumes.has_lost_files(&self.name) {
            return Ok(());
        }
        let volumes = &self.volumes.paths;
        volumes.check_image(&self.name)?;
        // Once a task has started on it, an empty volume is one that its service has emptied.
        if self.seed.is_some() && !uses::read(&volumes.dir(&self.name)).is_empty() {
            return Ok(());
        }
        let data = volumes.data(&self.name);
        if self.is_covered && Subpath::open(&data, &self.subpath).is_err() {
            Subpath::make_missing(&data, &self.subpath)?;
        }
        if !self.subpath.is_empty() {
            return match Subpath::open(&data, &self.subpath) {
                Ok(found) if found.is_directory && is_empty(&found.path())? => self.fill(&found.path()).map(drop),
                // It need not exist before the start, which reports a bad one.
                Ok(_) | Err(EngineError::Invalid { .. }) => Ok(()),
                Err(error) => Err(error),
            };
        }
        let is_staged_inside = if is_mounted { self.seed.is_some() } else { volumes.marks(&self.name).replica().is_some() };
        if (is_staged_inside || self.seed.is_some()) && !has_files(&data)? {
            // What a crash has left of an earlier attempt.
            staging::abandon(&data)?;
        }
        if !is_empty(&data)? {
            return Ok(());
        }
        if is_staged_inside {
            return staging::fill_in_place(&data, |staged| self.fill_staged(staged)).map(drop);
        }
        if is_mounted {
            return self.fill(&data).map(drop);
        }
        let staged = volumes.begin_filling(&self.name)?;
        if self.fill_staged(&staged)? {
            return volumes.finish_filling(&self.name);
        }
        fs::remove_dir(&staged).map_err(EngineError::io("remove", staged))
    }

    /// Copies the image's directory into an empty one; false when the image has none there.
    fn fill(&self, to: &Path) -> Result<bool, EngineError> {
        let merged = self.root.paths.merged();
        with_private_mounts(|| {
            let (root, directory) = match &self.seed {
                Some(layer) => (layer, "/"),
                None => self.root.mount().map(|()| (&merged, self.target.as_str()))?,
            };
            let root = RootFs::open(root).map_err(EngineError::io("open", root))?;
            let Some(from) = root.directory(directory).map_err(EngineError::io("open", directory))? else { return Ok(false) };
            copy_content(from.as_fd(), to)?;
            let copied = fs::File::open(to).map_err(EngineError::io("open", to))?;
            // Before the record says that the volume is there.
            rustix::fs::syncfs(&copied).map_err(|error| EngineError::io("sync", to)(error.into()))?;
            Ok(true)
        })
    }
}

/// The source that must be there when the container is created.
fn needed_source(mount: &Mount) -> Option<String> {
    match &mount.source {
        MountSource::Bind(bind) if !bind.make_missing => Some(bind.source.clone()),
        _ => None,
    }
}

fn check_source(source: String) -> Result<(), EngineError> {
    match fs::metadata(&source) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Err(EngineError::NoBindSource(source)),
        other => other.map(drop).map_err(EngineError::io("stat", source)),
    }
}

/// Makes a directory of the host, and those above it, as far as they are missing. What is new belongs to the container's root.
fn make_missing(path: &Path, remap: Option<&Remap>) -> io::Result<()> {
    let missing: Vec<&Path> = path.ancestors().take_while(|path| fs::symlink_metadata(path).is_err()).collect();
    for dir in missing.into_iter().rev() {
        match fs::DirBuilder::new().mode(0o755).create(dir) {
            // Somebody else was quicker, and it is theirs.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => continue,
            other => other?,
        }
        if let Some(Remap { ids, .. }) = remap {
            lchown(dir, Some(ids.users.first), Some(ids.groups.first))?;
        }
    }
    Ok(())
}

/// What the runtime mounts; makes host directories that `-v` promised. Files of volumes belong to whom they belong inside, whatever numbers
/// these have here; but only where the volume has them in a directory of its own. A directory of the host that a volume shows keeps its
/// owners: there, a container's root must not be the host's. Blocks.
pub(super) fn runtime_mounts(
    points: &[MountPoint],
    paths: &ContainerPaths,
    volumes: &Volumes,
    remap: Option<&Remap>,
) -> Result<Vec<MountSpec>, EngineError> {
    let mut specs = Vec::with_capacity(points.len());
    for (number, point) in points.iter().enumerate() {
        let kind = match &point.source {
            MountPointSource::Volume { name, subpath } => {
                let data = volumes.paths.data(name);
                let is_own = |volume: Arc<Volume>| matches!(Driver::of(&volume.record), Ok(Driver::Directory));
                let remap = remap.filter(|_| volumes.table.get(name).is_some_and(is_own));
                if volumes.table.get(name).is_some_and(|volume| volume.record.labels.contains_key(DIRECTORY_LABEL)) {
                    Subpath::make_missing(&data, subpath)?;
                }
                let is_whole = subpath.is_empty() && remap.is_none();
                let source = if is_whole { data } else { bind_subpath(&data, subpath, &paths.subpaths().join(number.to_string()), remap)? };
                MountKind::Bind { source, propagation: Propagation::default(), recursion: Recursion::default() }
            }
            MountPointSource::Bind(bind) => {
                if bind.make_missing {
                    make_missing(Path::new(&bind.source), remap).map_err(EngineError::io("create the host directory", &bind.source))?;
                }
                check_source(bind.source.clone())?;
                MountKind::Bind { source: bind.source.clone().into(), propagation: bind.propagation, recursion: bind.recursion }
            }
            MountPointSource::Tmpfs(tmpfs) => MountKind::Tmpfs { options: tmpfs.options.clone() },
        };
        specs.push(MountSpec { destination: point.target.clone().into(), kind, read_only: point.read_only });
    }
    Ok(specs)
}

/// Binds a file or directory of a volume to a place of our own: a path into the volume could be turned into a link to the host by whoever else has
/// the volume, between our look and the runtime's.
fn bind_subpath(data: &Path, subpath: &str, place: &Path, remap: Option<&Remap>) -> Result<PathBuf, EngineError> {
    let found = Subpath::open(data, subpath)?;
    let place = &found.make_mount_point(place).map_err(EngineError::io("make", place))?;
    let bound = || -> io::Result<()> {
        let tree = Tree::at(&found.path())?;
        if let Some(remap) = remap {
            match tree.shift(&fs::File::open(&remap.namespace)?) {
                // A file system that cannot do that, such as NFS or a plugin's, keeps its own idea of owners.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                    tracing::debug!(volume = %data.display(), "ownership left unchanged")
                }
                other => other?,
            }
        }
        tree.attach(place)
    };
    bound().map_err(EngineError::io("mount", place))?;
    Ok(place.to_owned())
}
