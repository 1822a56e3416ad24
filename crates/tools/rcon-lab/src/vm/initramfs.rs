//! What a virtual machine finds first: a shell, the modules without which it sees nothing, and the way to the machine's files.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{GUEST_ROLE, GuestPlan, kernel::Kernel, kernel::load_order};
use crate::command;
use crate::error::LabError;

/// For the PCI bus, the machine's files, the disk, the interfaces, the log, and a root that can be written to.
const MODULES: [&str; 8] = ["virtio_pci", "virtiofs", "virtio_blk", "virtio_net", "virtio_console", "overlay", "crc32c_generic", "ext4"];

/// After `set -e` each failure ends this process, and with it the machine; the console then has the reason.
const PROLOGUE: &str = "#!/busybox sh
set -e
/busybox mkdir -p /bin /dev /proc /machine /writable /root
/busybox --install -s /bin
export PATH=/bin
mount -t devtmpfs devtmpfs /dev
mount -t proc proc /proc
";

/// What this host writes is in its memory, over the machine's files.
const MACHINES_ROOT: &str = "mount -t tmpfs -o mode=755 writable /writable
mkdir /writable/upper /writable/work
mount -t overlay -o lowerdir=/machine,upperdir=/writable/upper,workdir=/writable/work root /root
";

/// It has a disk of its own for them.
const OWN_ROOT: &str = "mount -t ext4 /dev/vdb /root
";

const EPILOGUE: &str = "mount --move /dev /root/dev
umount /proc
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
";

/// What a host has of the machine's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Files {
    /// All.
    All,
    /// These directories, each with the place where the host has it; its root is on a disk of its own.
    Shared(Vec<(PathBuf, PathBuf)>),
}

impl Files {
    fn script(&self) -> String {
        let Self::Shared(directories) = self else { return MACHINES_ROOT.to_owned() };
        let shared = directories.iter().map(|(path, place)| {
            let (from, to) = (quoted(&format!("/machine{}", path.display())), quoted(&format!("/root{}", place.display())));
            format!("mkdir -p {to}\nmount -o bind {from} {to}\n")
        });
        std::iter::once(OWN_ROOT.to_owned()).chain(shared).collect()
    }
}

/// Makes it in the host's directory.
pub fn make(directory: &Path, kernel: &Kernel, program: &Path, files: &Files, plan: &GuestPlan) -> Result<PathBuf, LabError> {
    let root = directory.join("initramfs");
    let archive = directory.join("initramfs.cpio");
    let _ = fs::remove_dir_all(&root);
    fs::create_dir_all(root.join("modules")).map_err(|error| LabError::file("make", &root, error))?;
    copy(&kernel.busybox, &root.join("busybox"))?;
    let modules = kernel.modules.join(&kernel.release);
    let list = modules.join("modules.dep");
    let dependencies = fs::read_to_string(&list).map_err(|error| LabError::file("read", &list, error))?;
    let mut script = PROLOGUE.to_owned();
    for file in load_order(&dependencies, &MODULES) {
        let name = file.rsplit('/').next().unwrap_or(file);
        copy(&modules.join(file), &root.join("modules").join(name))?;
        script.push_str(&format!("insmod /modules/{name}\n"));
    }
    script.push_str("mount -t virtiofs -o ro machine /machine\n");
    script.push_str(&files.script());
    script.push_str(EPILOGUE);
    let plan = serde_json::to_string(plan).map_err(|error| LabError::Invalid(format!("the plan cannot be written: {error}")))?;
    script.push_str(&format!("exec switch_root /root {} {GUEST_ROLE} {}\n", quoted(&program.display().to_string()), quoted(&plan)));
    let init = root.join("init");
    fs::write(&init, script).map_err(|error| LabError::file("write", &init, error))?;
    fs::set_permissions(&init, fs::Permissions::from_mode(0o755)).map_err(|error| LabError::file("write", &init, error))?;
    let pack = "cd \"$0\" && find . | /bin/busybox cpio -o -H newc > \"$1\"";
    command::run(Command::new("sh").args(["-c", pack]).arg(&root).arg(&archive))?;
    fs::remove_dir_all(&root).map_err(|error| LabError::file("remove", &root, error))?;
    Ok(archive)
}

fn copy(from: &Path, to: &Path) -> Result<(), LabError> {
    fs::copy(from, to).map(drop).map_err(|error| LabError::file("copy", from, error))
}

/// As one word for a shell.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_with_a_disk_of_its_own_sees_what_it_shares_at_the_same_place() {
        let script = Files::Shared(["/a b", "/c"].map(|path| (path.into(), path.into())).into()).script();
        let shared =
            "mkdir -p '/root/a b'\nmount -o bind '/machine/a b' '/root/a b'\nmkdir -p '/root/c'\nmount -o bind '/machine/c' '/root/c'\n";
        assert_eq!(script, format!("{OWN_ROOT}{shared}"));
    }

    #[test]
    fn any_text_is_one_word_for_a_shell() {
        for text in ["plain", "two words", "it's $HOME \"and\" `more`\n"] {
            let printed = Command::new("sh").args(["-c", &format!("printf %s {}", quoted(text))]).output().unwrap().stdout;
            assert_eq!(String::from_utf8(printed).unwrap(), text);
        }
    }
}
