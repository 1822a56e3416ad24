//! The mounts of a container: the kernel's file systems as Docker sets them up, the files of `/etc`, then the user's.

use std::path::{Path, PathBuf};

use oci_spec::runtime::{Mount, MountBuilder};
use rcon_types::mount::Recursion;

use crate::{ContainerSpec, MountKind, MountSpec, SharedMemory, SpecError};

/// Where the program of `--init` is inside; Docker's path, so that scripts that look for it work.
pub const INIT_DESTINATION: &str = "/sbin/docker-init";

/// Docker's size of `/dev/shm`.
pub const SHM_SIZE_BYTES: u64 = 64 * 1024 * 1024;

/// All mounts in the order of mounting.
pub(crate) fn mounts(spec: &ContainerSpec) -> Result<Vec<Mount>, SpecError> {
    let overridden = |path: &str| spec.mounts.iter().any(|mount| mount.destination == Path::new(path));
    let mut all = Vec::new();
    for (destination, kind, source, options) in kernel_mounts(spec) {
        // The user's own `/dev` comes with its own `pts`, `shm` and `mqueue`.
        let is_replaced = overridden(destination) || (destination.starts_with("/dev/") && overridden("/dev"));
        if !is_replaced {
            all.push(mount(spec, destination.into(), kind, source, options)?);
        }
    }
    let mut own: Vec<&MountSpec> = spec.mounts.iter().collect();
    own.sort_by_key(|mount| mount.destination.components().count());
    // The generated files go on top of a mount of `/etc` itself.
    let (of_etc, others): (Vec<_>, Vec<_>) = own.into_iter().partition(|mount| mount.destination == Path::new("/etc"));
    for wanted in of_etc {
        all.push(user_mount(spec, wanted)?);
    }
    let files = &spec.etc_files;
    let etc = [("/etc/resolv.conf", &files.resolv_conf), ("/etc/hostname", &files.hostname), ("/etc/hosts", &files.hosts)];
    for (destination, source) in etc {
        if let Some(source) = source.as_ref().filter(|_| !overridden(destination)) {
            let access = if spec.root.read_only { "ro" } else { "rw" };
            all.push(mount(spec, destination.into(), "bind", source.clone(), strings(&["rbind", access, "rprivate"]))?);
        }
    }
    if let Some(program) = &spec.init {
        all.push(mount(spec, INIT_DESTINATION.into(), "bind", program.clone(), strings(&["bind", "ro", "rprivate"]))?);
    }
    for wanted in others {
        all.push(user_mount(spec, wanted)?);
    }
    Ok(all)
}

type KernelMount = (&'static str, &'static str, PathBuf, Vec<String>);

fn kernel_mounts(spec: &ContainerSpec) -> Vec<KernelMount> {
    let writable = if spec.privileged { "rw" } else { "ro" };
    let of_kernel = |destination, kind: &'static str, options: &[&str]| (destination, kind, PathBuf::from(kind), strings(options));
    let mut all = vec![
        of_kernel("/proc", "proc", &["nosuid", "noexec", "nodev"]),
        of_kernel("/dev", "tmpfs", &["nosuid", "strictatime", "mode=755", "size=65536k"]),
        of_kernel("/dev/pts", "devpts", &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"]),
        of_kernel("/sys", "sysfs", &["nosuid", "noexec", "nodev", writable]),
        of_kernel("/sys/fs/cgroup", "cgroup", &["nosuid", "noexec", "nodev", writable]),
        of_kernel("/dev/mqueue", "mqueue", &["nosuid", "noexec", "nodev"]),
    ];
    match &spec.shm {
        SharedMemory::Own { size_bytes } => {
            let size = format!("size={}", size_bytes.unwrap_or(SHM_SIZE_BYTES));
            all.push(("/dev/shm", "tmpfs", "shm".into(), strings(&["nosuid", "noexec", "nodev", "mode=1777", &size])));
        }
        SharedMemory::Shared(path) => all.push(("/dev/shm", "bind", path.clone(), strings(&["rbind", "rw", "rprivate"]))),
        SharedMemory::None => {}
    }
    all
}

fn user_mount(spec: &ContainerSpec, wanted: &MountSpec) -> Result<Mount, SpecError> {
    absolute("mount destination", &wanted.destination)?;
    match &wanted.kind {
        MountKind::Bind { source, propagation, recursion } => {
            absolute("mount source", source)?;
            let mut options = vec![if *recursion == Recursion::Disabled { "bind" } else { "rbind" }];
            match (wanted.read_only, recursion) {
                (false, _) => options.push("rw"),
                (true, Recursion::Enabled | Recursion::ReadOnly) => options.extend(["ro", "rro"]),
                (true, Recursion::Disabled | Recursion::Writable) => options.push("ro"),
            }
            options.push(propagation.as_str());
            mount(spec, wanted.destination.clone(), "bind", source.clone(), strings(&options))
        }
        MountKind::Tmpfs { options } => mount(spec, wanted.destination.clone(), "tmpfs", "tmpfs".into(), options.clone()),
    }
}

fn mount(spec: &ContainerSpec, destination: PathBuf, kind: &str, source: PathBuf, options: Vec<String>) -> Result<Mount, SpecError> {
    MountBuilder::default()
        .destination(destination)
        .typ(kind)
        .source(source)
        .options(options)
        .build()
        .map_err(|source| SpecError::Oci { id: spec.id.clone(), source })
}

/// Refuses a path that depends on somebody's working directory.
pub(crate) fn absolute(what: &'static str, path: &Path) -> Result<(), SpecError> {
    if path.is_absolute() { Ok(()) } else { Err(SpecError::RelativePath { what, path: path.display().to_string() }) }
}

fn strings(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}
