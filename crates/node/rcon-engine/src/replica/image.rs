//! A fully allocated file with btrfs in it. All functions block.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
    sync::Mutex,
    time::Instant,
};

use nix::mount::{MsFlags, mount};
use rcon_disk::{Replace, ignore_missing, preallocate, sync_directory};
use rcon_types::MutexExt;
use rustix::fs::{IFlags, StatVfsMountFlags, ioctl_setflags, statvfs};

use super::{
    loop_device::LoopDevice,
    programs,
    scrub::{DAMAGED, SCRUBBED},
    space::{Space, round_up},
    zeros::write_zeros,
};
use crate::{
    btrfs,
    error::EngineError,
    limits::{REPLICA_GROWTH_ZEROING, REPLICA_STEP_BYTES, REPLICA_ZEROING},
    overlay::release,
    volume::size_of,
};

/// Discards would punch holes into the file. Without `ssd`, btrfs delays concurrent syncs to batch them.
const OPTIONS: &str = "nodiscard,ssd";
/// The smallest tree node that holds every symbolic link and attribute of ext4. btrfs reserves metadata space in nodes, and with the
/// default size its own reserve takes most of the first chunk.
const NODE_BYTES: &str = "8192";
/// The only sector size that kernels with any page size mount. Hosts with different ones cannot receive each other's clones of extents.
const SECTOR_BYTES: &str = "4096";

pub(crate) struct Image {
    pub(crate) file: PathBuf,
    pub(super) mount_point: PathBuf,
    directory: PathBuf,
    /// Also held while the image grows or shrinks.
    mounted: Mutex<Option<Mounted>>,
}

struct Mounted {
    device: LoopDevice,
    /// Where sysfs shows how its space is allocated.
    counters: Option<PathBuf>,
}

impl Image {
    pub(super) fn new(directory: &Path, id: u64) -> Self {
        let mount_point = directory.join(format!("{id:016x}"));
        Self { file: mount_point.with_extension("img"), mount_point, directory: directory.to_owned(), mounted: Mutex::default() }
    }

    /// Allocates and formats the file, unless it exists.
    pub(super) fn create(&self, least_bytes: u64) -> Result<(), EngineError> {
        let new = self.file.with_extension("new");
        let create = || -> io::Result<()> {
            if self.file.try_exists()? {
                return Ok(());
            }
            fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
            let (bytes, host) = (round_up(least_bytes), space_of(&self.directory)?);
            if bytes > host.spare(true) {
                return Err(shortage(host, bytes, true));
            }
            self.remove_verdict()?;
            Replace::file(&self.file).temporary(new.clone()).write_with(&mut |file| {
                if btrfs::is_btrfs(&new) {
                    // Otherwise each overwrite would need new blocks.
                    ioctl_setflags(&*file, IFlags::NOCOW)?;
                }
                extend(file, bytes)?;
                let begun = Instant::now();
                write_zeros(file, 0..bytes, || begun.elapsed() < REPLICA_ZEROING);
                // That feature needs Linux 6.1. It is a default since btrfs-progs 6.19, and older ones may not know it.
                format(&new, &["--features", "^block-group-tree"]).or_else(|_| format(&new, &[]))
            })?;
            sync_directory(&self.directory.join(".."))
        };
        create().map_err(EngineError::io("create the image", &self.file))
    }

    /// Mounts it, unless it is mounted.
    pub(super) fn mount(&self) -> Result<(), EngineError> {
        let mut mounted = self.mounted.locked();
        if mounted.is_some() && is_mounted(&self.mount_point) {
            return Ok(());
        }
        let attach = || -> io::Result<Mounted> {
            let device = LoopDevice::of(&self.file)?;
            if !is_mounted(&self.mount_point) {
                fs::create_dir_all(&self.mount_point)?;
                let flags = MsFlags::MS_NODEV | MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC | MsFlags::MS_NOATIME;
                mount(Some(&device.path()), &self.mount_point, Some("btrfs"), flags, Some(OPTIONS))?;
            }
            let mut all = fs::read_dir("/sys/fs/btrfs").into_iter().flatten().flatten().map(|entry| entry.path());
            let own = all.find(|path| path.join("devices").join(&device.name).exists());
            Ok(Mounted { device, counters: own.map(|path| path.join("allocation")) })
        };
        *mounted = Some(attach().map_err(EngineError::io("mount the image", &self.file))?);
        Ok(())
    }

    pub(crate) fn unmount(&self) -> Result<(), EngineError> {
        let mut mounted = self.mounted.locked();
        release(&self.mount_point)?;
        *mounted = None;
        Ok(())
    }

    pub(super) fn delete(&self) -> Result<(), EngineError> {
        self.unmount()?;
        let deleted = ignore_missing(fs::remove_dir(&self.mount_point)).and_then(|()| ignore_missing(fs::remove_file(&self.file)));
        let deleted = deleted.and_then(|()| self.remove_verdict());
        deleted.and_then(|()| sync_directory(&self.directory)).map_err(EngineError::io("remove", &self.file))
    }

    /// Deletes the outcome of the last scrub.
    pub(super) fn remove_verdict(&self) -> io::Result<()> {
        [SCRUBBED, DAMAGED].into_iter().try_for_each(|extension| ignore_missing(fs::remove_file(self.file.with_extension(extension))))
    }

    /// Its root directory, and never the directory beneath the mount.
    pub(super) fn open_root(&self) -> Result<File, EngineError> {
        self.with_mount("open the image", |_| File::open(&self.mount_point))
    }

    /// Whether btrfs has made it read-only after an error.
    pub(crate) fn has_failed(&self) -> bool {
        statvfs(&self.mount_point).is_ok_and(|found| found.f_flag.contains(StatVfsMountFlags::RDONLY))
    }

    /// Its usage, including writes that are not committed yet, which statvfs(3) omits.
    pub(crate) fn space(&self) -> Result<Space, EngineError> {
        self.with_mount("measure the image", |mounted| self.measure(mounted))
    }

    /// Grows it to [`Space::attainable_size`], and fails if that is less than desired. It also allocates again what `fstrim` has freed.
    pub(crate) fn grow(&self, least_bytes: u64, incoming_bytes: u64) -> Result<(), EngineError> {
        self.with_mount("allocate disk space for the image", |mounted| {
            let file = File::options().write(true).open(&self.file)?;
            let (length, space) = (file.metadata()?.len(), self.measure(mounted)?);
            preallocate(&file, length)?;
            let (desired, host) = (space.desired_size(least_bytes, incoming_bytes), space_of(&self.directory)?);
            let limit = round_up(least_bytes).clamp(length + host.spare(false), length + host.spare(true));
            let possible = space.attainable_size(least_bytes, incoming_bytes, limit).max(length);
            if possible > space.size {
                extend(&file, possible)?;
                // btrfs does not use the new part yet. A fast writer needs it at once.
                let (begun, most_used) = (Instant::now(), space.used + (space.size - space.used) / 8);
                let has_time = || begun.elapsed() < REPLICA_GROWTH_ZEROING && self.measure(mounted).is_ok_and(|now| now.used <= most_used);
                write_zeros(&file, length..possible, has_time);
                mounted.device.resize()?;
                btrfs::resize(&self.mount_point, "max")?;
                tracing::info!(image = %self.file.display(), bytes = possible, "grew the image of a replicated volume");
            }
            if limit < desired { Err(shortage(host, desired - length, desired <= round_up(least_bytes))) } else { Ok(()) }
        })
    }

    /// Grows a standby towards the size of its primary, but not so far that it would shrink again.
    pub(crate) fn follow(&self, primary_bytes: u64) -> Result<(), EngineError> {
        let (space, spare) = (self.space()?, space_of(&self.directory).map_or(0, |host| host.spare(false)));
        self.grow(primary_bytes.min(space.used / 2 * 5).min(space.size + spare), 0)
    }

    /// Takes one step towards [`Space::shrunk_size`]. After a crash in it, [`Self::grow`] fits the file system to the file.
    pub(crate) fn shrink(&self, least_bytes: u64) -> Result<(), EngineError> {
        self.with_mount("shrink the image", |mounted| {
            let space = self.measure(mounted)?;
            if space.size_for_chunks() > space.shrunk_size(least_bytes) {
                // Moves the data of one sparse chunk into the others.
                let run = programs::command("btrfs")?.args(["balance", "start", "-dusage=50,limit=1"]).arg(&self.mount_point).output()?;
                programs::outcome(run.status, &run.stderr)?;
            }
            let space = self.measure(mounted)?;
            let bytes = space.shrunk_size(least_bytes).max(space.size_for_chunks());
            if bytes < space.size {
                btrfs::resize(&self.mount_point, &bytes.to_string()).and_then(|()| btrfs::sync(&self.mount_point))?;
                File::options().write(true).open(&self.file)?.set_len(bytes)?;
                tracing::info!(image = %self.file.display(), bytes, "shrank the image of a replicated volume");
            }
            mounted.device.resize()
        })
    }

    /// Whether history has to go. If the volumes' own files fill the image, it grows instead. A standby with room leaves it to its primary.
    pub(crate) fn grow_or_must_cut_history(&self) -> Result<bool, EngineError> {
        let (space, live) = (self.space()?, self.mount_point.join("live"));
        let can_grow = space_of(&self.directory).is_ok_and(|host| host.spare(false) > 0);
        if can_grow && space.is_crowded(true) && space.is_outgrown_by(size_of(&live)) {
            return Ok(self.grow(0, REPLICA_STEP_BYTES).is_err() && self.space()?.is_crowded(false));
        }
        Ok(space.is_crowded(can_grow) && (live.exists() || !can_grow))
    }

    pub(crate) fn sync(&self) -> Result<(), EngineError> {
        btrfs::sync(&self.mount_point).map_err(EngineError::io("sync", &self.mount_point))
    }

    /// Grows it if that is due. A failure counts only if the space that it has is not `enough`.
    pub(super) fn make_room(&self, enough: fn(Space) -> bool) -> Result<(), EngineError> {
        self.grow(0, 0).or_else(|error| if enough(self.space()?) { Ok(()) } else { Err(error) })
    }

    fn with_mount<T>(&self, action: &'static str, work: impl FnOnce(&Mounted) -> io::Result<T>) -> Result<T, EngineError> {
        let mounted = self.mounted.locked();
        let usable = mounted.as_ref().filter(|_| is_mounted(&self.mount_point) && !self.has_failed());
        usable.ok_or_else(|| io::Error::other("it is not mounted writable")).and_then(work).map_err(EngineError::io(action, &self.file))
    }

    fn measure(&self, mounted: &Mounted) -> io::Result<Space> {
        let Space { size, used, .. } = space_of(&self.mount_point)?;
        let read = |name: &str| fs::read_to_string(mounted.counters.as_ref()?.join(name)).ok()?.trim_end().parse::<u64>().ok();
        let used = ["data/bytes_may_use", "data/bytes_reserved"].into_iter().filter_map(read).fold(used, u64::saturating_add);
        // btrfs needs its global reserve, and about as much for a transaction.
        let taken = ["data/disk_total", "system/disk_total", "metadata/disk_used", "global_rsv_size", "global_rsv_size"];
        let allocated = taken.into_iter().filter_map(read).fold(REPLICA_STEP_BYTES, u64::saturating_add);
        let has_history = fs::read_dir(self.mount_point.join("history")).is_ok_and(|mut entries| entries.next().is_some());
        Ok(Space { size, used: used.min(size), allocated, has_history })
    }
}

/// Whether a directory shows another file system than its parent.
pub(crate) fn is_mounted(directory: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).map(|found| found.dev()).ok();
    device(directory).is_some_and(|own| Some(own) != directory.parent().and_then(device))
}

/// Shows a directory of an image at a volume's `_data`, without the restrictions of the image's own mount.
pub(crate) fn bind(source: &Path, data: &Path) -> Result<(), EngineError> {
    let none = None::<&str>;
    let bound = if is_mounted(data) { Ok(()) } else { mount(Some(source), data, none, MsFlags::MS_BIND, none) };
    let bound = bound.and_then(|()| mount(none, data, none, MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_NOATIME, none));
    bound.map_err(|error| EngineError::io("mount", data)(error.into()))
}

/// Whether the image with this id exists, for the volume in this directory.
pub(crate) fn has_image(volume_dir: &Path, id: u64) -> bool {
    volume_dir.ancestors().nth(2).is_some_and(|data_dir| Image::new(&data_dir.join("replicas"), id).file.exists())
}

fn format(file: &Path, options: &[&str]) -> io::Result<()> {
    // Before Linux 5.19, a kernel with pages of 16 KiB mounts only sectors of that size.
    let supported = fs::read_to_string("/sys/fs/btrfs/features/supported_sectorsizes").unwrap_or_default();
    let (sector, node) = if supported.trim() == "16384" { ("16384", "16384") } else { (SECTOR_BYTES, NODE_BYTES) };
    let mut mkfs = programs::command("mkfs.btrfs")?;
    mkfs.args(["--quiet", "--nodiscard", "--metadata", "single", "--sectorsize", sector, "--nodesize", node]);
    let made = mkfs.args(options).arg(file).output()?;
    programs::outcome(made.status, &made.stderr)
}

fn extend(file: &File, bytes: u64) -> io::Result<()> {
    preallocate(file, bytes)?;
    file.set_len(bytes)?;
    file.sync_all()
}

fn space_of(path: &Path) -> io::Result<Space> {
    let found = statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok(Space { size: bytes(found.f_blocks), used: bytes(found.f_blocks.saturating_sub(found.f_bavail)), ..Space::default() })
}

fn shortage(host: Space, growth: u64, is_requested: bool) -> io::Error {
    let bytes = growth.saturating_add(host.used + host.margin(is_requested)).saturating_sub(host.size);
    io::Error::new(io::ErrorKind::StorageFull, format!("the disk needs {} MiB more free space", bytes.div_ceil(1 << 20)))
}
