//! The host's own view of the file system: its processes, its devices' `/sys`, its cgroups, an empty `/run`, its disk.
//!
//! The rest stays the machine's. Nothing mounted here is seen outside, and all of it goes with the host.

use std::fs;
use std::path::Path;
use std::process::Command;

use nix::mount::{MntFlags, MsFlags, mount, umount2};

use super::BootPlan;
use crate::command;
use crate::error::LabError;

/// File systems below `/sys` that belong to the kernel as a whole and are mounted again.
const KERNEL_WIDE: [&str; 7] = ["securityfs", "debugfs", "tracefs", "bpf", "configfs", "fusectl", "pstore"];
/// Docker Engine, containerd, skopeo, Buildah and sshd write here whatever their options say.
const VOLATILE: [&str; 5] = ["/var/lib", "/var/cache", "/var/log", "/opt", "/etc/docker"];

pub fn make_private(plan: &BootPlan) -> Result<(), LabError> {
    let mounted = fs::read_to_string("/proc/self/mountinfo").map_err(|error| LabError::file("read", "/proc/self/mountinfo", error))?;
    // Slave, not private: what the machine unmounts later must not be kept alive by a lab.
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_SLAVE | MsFlags::MS_REC, None::<&str>)
        .map_err(|error| LabError::file("make private", "/", error))?;
    let safe = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    attach("proc", Path::new("/proc"), safe, None)?;
    attach("sysfs", Path::new("/sys"), safe, None)?;
    for (kind, point) in kernel_wide(&mounted) {
        // A kernel may refuse one of these a second time; nothing of ours depends on them.
        let _ = attach(kind, Path::new(point), safe, None);
    }
    mount_cgroups(plan, safe)?;
    if plan.volatile_directories {
        VOLATILE.iter().try_for_each(|directory| make_volatile(plan, Path::new(directory)))?;
    }
    attach("tmpfs", Path::new("/run"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV, Some("mode=755"))?;
    if let Some((image, point, options)) = &plan.disk {
        command::run(Command::new("mount").args(["-o", options]).arg(image).arg(point))?;
        // Otherwise rcond would miss this disk in a later lab of the same name.
        let records = Path::new("/var/lib/rcond-mounts");
        fs::create_dir_all(records).map_err(|error| LabError::file("create", records, error))?;
        attach("tmpfs", records, safe, None)?;
    }
    Ok(())
}

/// Keeps what the host writes to a directory of the machine in memory, with an overlay.
fn make_volatile(plan: &BootPlan, target: &Path) -> Result<(), LabError> {
    let scratch = Path::new("/run");
    // The lab's own files, and those of its test, must stay shared with the machine.
    let shared = [plan.log.parent().map(Path::to_owned), Some(std::env::temp_dir()), std::env::current_exe().ok()];
    if shared.iter().flatten().flat_map(fs::canonicalize).any(|path| path.starts_with(target)) {
        return Ok(());
    }
    attach("tmpfs", scratch, MsFlags::empty(), None)?;
    for directory in ["/run/upper", "/run/work"] {
        fs::create_dir(directory).map_err(|error| LabError::file("make", directory, error))?;
    }
    let options = format!("lowerdir={},upperdir=/run/upper,workdir=/run/work", target.display());
    // A machine without overlayfs, or without this directory, can still run a lab.
    let _ = attach("overlay", target, MsFlags::empty(), Some(&options));
    umount2(scratch, MntFlags::MNT_DETACH).map_err(|error| LabError::file("unmount", scratch, error))
}

fn mount_cgroups(plan: &BootPlan, flags: MsFlags) -> Result<(), LabError> {
    let base = Path::new("/sys/fs/cgroup");
    if plan.hierarchies.iter().all(|hierarchy| hierarchy.mount_point != base) {
        attach("tmpfs", base, flags, Some("mode=755"))?;
    }
    for hierarchy in &plan.hierarchies {
        let point = &hierarchy.mount_point;
        if point != base {
            fs::create_dir_all(point).map_err(|error| LabError::file("make", point, error))?;
        }
        match &hierarchy.controllers {
            Some(options) => attach("cgroup", point, flags, Some(options))?,
            None => attach("cgroup2", point, flags, None)?,
        }
    }
    Ok(())
}

fn kernel_wide(mountinfo: &str) -> Vec<(&str, &str)> {
    let entries = mountinfo.lines().filter_map(|line| {
        let (mount, filesystem) = line.split_once(" - ")?;
        Some((filesystem.split(' ').next()?, mount.split(' ').nth(4)?))
    });
    entries.filter(|(kind, point)| KERNEL_WIDE.contains(kind) && point.starts_with("/sys/")).collect()
}

fn attach(kind: &str, point: &Path, flags: MsFlags, options: Option<&str>) -> Result<(), LabError> {
    mount(Some(kind), point, Some(kind), flags, options).map_err(|error| LabError::file("mount over", point, error))
}
