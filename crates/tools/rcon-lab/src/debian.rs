//! A small Debian of the machine's own release, which the programs of a build are made for, and the package of them: what a host is that its own init boots.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::fcntl::{Flock, FlockArg};

use crate::binaries::Binaries;
use crate::command;
use crate::error::LabError;

/// What is installed beside the essential packages: init, what the package of rcon depends on, what people look around with, and what provisioning meets.
const PACKAGES: &str = "systemd,systemd-sysv,dbus,nftables,netbase,kmod,iproute2,procps,wget,busybox-static,ca-certificates,bash-completion,wireguard-tools,apparmor,openssh-server,sudo,ufw,btrfs-progs";
const PACK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../deploy/package.sh");

/// The directory with that Debian, nothing of rcon in it. Made once, and kept beside the programs of the build.
/// `RCON_DEBIAN_TREE` names another one.
///
/// # Errors
/// Where the machine is no Debian, or lacks debootstrap or a package archive.
pub fn tree(binaries: &Binaries) -> Result<PathBuf, LabError> {
    if let Some(tree) = std::env::var_os("RCON_DEBIAN_TREE") {
        return Ok(tree.into());
    }
    let release = fs::read_to_string("/etc/os-release").unwrap_or_default();
    let suite = release.lines().find_map(|line| line.strip_prefix("VERSION_CODENAME="));
    let unsupported =
        |reason: &str| LabError::Unsupported { reason: reason.into(), hint: "`./dev vms` installs what a Debian is made with" };
    let suite = suite.ok_or_else(|| unsupported("the machine is no Debian"))?;
    if !Path::new("/usr/sbin/debootstrap").exists() {
        return Err(unsupported("there is no debootstrap"));
    }
    let place = binaries.directory().with_file_name(format!("debian-{suite}"));
    let lock = place.with_extension("lock");
    let file = File::create(&lock).map_err(|error| LabError::file("make", &lock, error))?;
    let _lock = Flock::lock(file, FlockArg::LockExclusive).map_err(|(_, error)| LabError::file("lock", &lock, error))?;
    // One that was made with other packages is made again.
    let list = place.with_extension("packages");
    if !place.exists() || fs::read_to_string(&list).ok().as_deref() != Some(PACKAGES) {
        let _ = fs::remove_dir_all(&place);
        let draft = place.with_extension("new");
        let _ = fs::remove_dir_all(&draft);
        let mut debootstrap = Command::new("/usr/sbin/debootstrap");
        // Its calls of umount would otherwise create /run/mount on the machine.
        debootstrap.env("LIBMOUNT_UTAB", place.with_extension("utab"));
        command::run(debootstrap.args(["--variant=minbase", &format!("--include={PACKAGES}"), suite]).arg(&draft))?;
        // The tests that need them start them.
        command::run(Command::new("chroot").arg(&draft).args(["systemctl", "disable", "ssh", "ufw"]))?;
        fs::rename(&draft, &place).map_err(|error| LabError::file("rename", &draft, error))?;
        fs::write(&list, PACKAGES).map_err(|error| LabError::file("write", &list, error))?;
    }
    Ok(place)
}

/// Makes the Debian package of the programs of a build in the directory `to`, and gives its path.
///
/// # Errors
/// With what the script that makes it said.
pub fn package(binaries: &Binaries, version: &str, to: &Path) -> Result<PathBuf, LabError> {
    pack(binaries, version, to, "deb")
}

/// The same for the tarball.
///
/// # Errors
/// With what the script that makes it said.
pub fn tarball(binaries: &Binaries, version: &str, to: &Path) -> Result<PathBuf, LabError> {
    pack(binaries, version, to, "tarball")
}

fn pack(binaries: &Binaries, version: &str, to: &Path, what: &str) -> Result<PathBuf, LabError> {
    let mut pack = Command::new(PACK);
    // Nobody has to download them.
    pack.arg(binaries.directory()).arg(version).arg(to).arg(what).env("DPKG_DEB_COMPRESSOR_TYPE", "none").env("GZIP", "-1");
    let path = command::run(&mut pack)?.lines().last().map(PathBuf::from);
    path.ok_or_else(|| LabError::Invalid(format!("`{PACK}` named no file")))
}

/// Makes the disk that a host boots from: that Debian, and a package installed on it, whose settings get more lines.
pub(crate) fn make_disk(tree: &Path, package: &Path, settings: &str, disk: &Path) -> Result<(), LabError> {
    // The mounts go with the namespace. What is installed has its caches: the first boot has none to make. What is emulated takes its time, for which
    // systemd would end services.
    // Without -n, mount creates /run/mount on the machine.
    let line = "mount -n -t overlay -o \"lowerdir=$1,upperdir=$2/files,workdir=$2/work\" overlay \"$2/root\"
                dpkg --root=\"$2/root\" --log=\"$2/root/var/log/dpkg.log\" --install \"$3\"
                printf '%s\\n' \"$4\" >>\"$2/root/etc/rcond/rcond.toml\"
                touch \"$2/root/etc/.updated\" \"$2/root/var/.updated\"
                mkdir -p \"$2/root/etc/systemd/system.conf.d\"
                printf '[Manager]\\nDefaultTimeoutStartSec=15min\\n' >\"$2/root/etc/systemd/system.conf.d/slow.conf\"
                mkfs.ext4 -q -m 0 -d \"$2/root\" \"$2/disk\" 4G";
    let draft = disk.with_extension("draft");
    let _ = fs::remove_dir_all(&draft);
    for part in ["files", "work", "root"] {
        let directory = draft.join(part);
        fs::create_dir_all(&directory).map_err(|error| LabError::file("make", &directory, error))?;
    }
    crate::registry_guard::install(&draft.join("files"))?;
    let mut unshare = Command::new("unshare");
    unshare.args(["--mount", "sh", "-ec", line, "sh"]).arg(tree).arg(&draft).arg(package).arg(settings);
    command::run(unshare.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin"))?;
    fs::rename(draft.join("disk"), disk).map_err(|error| LabError::file("rename", draft.join("disk"), error))?;
    fs::remove_dir_all(&draft).map_err(|error| LabError::file("remove", &draft, error))
}
