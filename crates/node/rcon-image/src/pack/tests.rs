use std::{
    fs,
    os::unix::fs::{FileExt, MetadataExt, PermissionsExt, symlink},
    path::Path,
    process::Command,
};

use rustix::fs::{XattrFlags, fsetxattr};

use super::*;
use crate::{Purpose, UnpackLimits, Unpacker};

/// A tree with one of everything; none (said out loud) where the test may not make it.
fn tree(root: &Path) -> Option<()> {
    if !nix::unistd::geteuid().is_root() {
        eprintln!("SKIPPED: giving files away needs root");
        return None;
    }
    let long = "n".repeat(120);
    fs::create_dir_all(root.join(&long).join("deeper")).unwrap();
    fs::write(root.join(&long).join("file"), "text").unwrap();
    fs::hard_link(root.join(&long).join("file"), root.join("zz-link")).unwrap();
    fs::set_permissions(root.join("zz-link"), fs::Permissions::from_mode(0o4751)).unwrap();
    symlink("x".repeat(150), root.join("symlink")).unwrap();
    std::os::unix::fs::chown(root.join(&long), Some(3_000_000), Some(34)).unwrap();
    fs::write(root.join("naïve name"), vec![7; 1000]).unwrap();
    fs::write(root.join(".wh.plain"), "").unwrap();
    let sparse = File::create(root.join("sparse")).unwrap();
    sparse.write_all_at(b"begin", 0).unwrap();
    sparse.write_all_at(b"middle", 4 << 20).unwrap();
    sparse.set_len(9 << 20).unwrap();
    fsetxattr(&sparse, "user.note", b"a\nnote", XattrFlags::empty()).unwrap();
    nix::unistd::mkfifo(&root.join("fifo"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    let old = rustix::fs::Timestamps {
        last_access: Timespec { tv_sec: 0, tv_nsec: 0 },
        last_modification: Timespec { tv_sec: -2, tv_nsec: 750_000_000 },
    };
    rustix::fs::futimens(&sparse, &old).unwrap();
    Some(())
}

fn packed(root: &Path, style: PackStyle) -> Vec<u8> {
    let mut packer = Packer::new(Vec::new(), style);
    packer.add_directory(File::open(root).unwrap().as_fd(), b".").unwrap();
    packer.finish().unwrap()
}

fn unpacked(bytes: &[u8], purpose: Purpose, root: &Path) -> Result<(), crate::unpack::UnpackError> {
    let mut archive = tempfile::tempfile().unwrap();
    archive.write_all(bytes).unwrap();
    archive.rewind().unwrap();
    Unpacker::Thread.unpack_for(purpose, archive, root, &UnpackLimits::default()).map(drop)
}

/// What there is to compare of a tree, by path.
fn described(root: &Path) -> Vec<String> {
    let mut lines = Vec::new();
    let mut waiting = vec![root.to_owned()];
    while let Some(path) = waiting.pop() {
        let meta = fs::symlink_metadata(&path).unwrap();
        let content = if meta.is_file() { crate::Digest::of(&fs::read(&path).unwrap()).to_string() } else { String::new() };
        let name = path.strip_prefix(root).unwrap().display();
        let (mode, links, link) = (meta.mode(), if meta.is_dir() { 0 } else { meta.nlink() }, fs::read_link(&path).ok());
        lines.push(format!(
            "{name} {mode:o} {}:{} {links} {} {}.{} {link:?} {content}",
            meta.uid(),
            meta.gid(),
            meta.len(),
            meta.mtime(),
            meta.mtime_nsec()
        ));
        if meta.is_dir() {
            waiting.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        }
    }
    lines.sort();
    lines
}

#[test]
fn a_backup_comes_back_exactly() {
    let dir = tempfile::tempdir().unwrap();
    let [from, to] = ["from", "to"].map(|name| dir.path().join(name));
    fs::create_dir(&from).unwrap();
    fs::create_dir(&to).unwrap();
    let Some(()) = tree(&from) else { return };
    let archive = packed(&from, PackStyle::Exact);
    assert!(archive.len() < 1 << 20, "{} bytes: holes were packed", archive.len());
    unpacked(&archive, Purpose::Volume, &to).unwrap();
    assert_eq!(described(&to), described(&from));
    let sparse = File::open(to.join("sparse")).unwrap();
    assert!(sparse.metadata().unwrap().blocks() * 512 < 1 << 20, "the holes are holes again");
    let mut note = [0; 16];
    let length = fgetxattr(&sparse, "user.note", &mut note[..]).unwrap();
    assert_eq!(&note[..length], b"a\nnote");
}

#[test]
fn gnu_tar_reads_what_we_pack() {
    let dir = tempfile::tempdir().unwrap();
    let [from, to] = ["from", "to"].map(|name| dir.path().join(name));
    fs::create_dir(&from).unwrap();
    fs::create_dir(&to).unwrap();
    let Some(()) = tree(&from) else { return };
    for style in [PackStyle::Exact, PackStyle::Plain] {
        let archive = dir.path().join("archive.tar");
        fs::write(&archive, packed(&from, style)).unwrap();
        let tar = Command::new("tar").arg("-C").arg(&to).args(["--numeric-owner", "-xpf"]).arg(&archive).output().unwrap();
        assert!(tar.status.success(), "{}", String::from_utf8_lossy(&tar.stderr));
        // A plain stream has whole seconds.
        let lines = |root: &Path| described(root).iter().filter(|line| !line.starts_with("sparse")).cloned().collect::<Vec<_>>();
        if style == PackStyle::Exact {
            assert_eq!(lines(&to), lines(&from));
        }
        assert_eq!(fs::read(to.join("sparse")).unwrap(), fs::read(from.join("sparse")).unwrap());
    }
}

#[test]
fn what_an_overlay_hides_becomes_whiteouts_and_back() {
    let dir = tempfile::tempdir().unwrap();
    let [upper, layer] = ["upper", "layer"].map(|name| dir.path().join(name));
    fs::create_dir_all(upper.join("opaque/kept")).unwrap();
    fs::create_dir(&layer).unwrap();
    let opaque = File::open(upper.join("opaque")).unwrap();
    let hidden = rustix::fs::mknodat(&opaque, "hidden", FileType::CharacterDevice, Mode::empty(), 0);
    if hidden.is_err() || fsetxattr(&opaque, "trusted.overlay.opaque", b"y", XattrFlags::empty()).is_err() {
        eprintln!("SKIPPED: an overlay's marks need root");
        return;
    }
    let archive = packed(&upper, PackStyle::Layer);
    let listed = String::from_utf8_lossy(&archive);
    assert!(listed.contains("opaque/.wh..wh..opq") && listed.contains("opaque/.wh.hidden"));
    unpacked(&archive, Purpose::Layer, &layer).unwrap();
    assert!(is_opaque(File::open(layer.join("opaque")).unwrap().as_fd()));
    assert_eq!(fs::symlink_metadata(layer.join("opaque/hidden")).unwrap().rdev(), 0);
    assert!(layer.join("opaque/kept").is_dir());
}

#[test]
fn copies_go_into_a_tree_that_is_lived_in_and_never_out_of_it() {
    let dir = tempfile::tempdir().unwrap();
    let [from, root] = ["from", "root"].map(|name| dir.path().join(name));
    fs::create_dir_all(from.join("sub")).unwrap();
    fs::write(from.join("sub/file"), "new").unwrap();
    fs::create_dir_all(root.join("srv/real/sub")).unwrap();
    fs::write(root.join("srv/real/sub/kept"), "old").unwrap();
    symlink("/srv/real", root.join("link")).unwrap();
    symlink(dir.path(), root.join("out")).unwrap();
    symlink("../../../../../..", root.join("up")).unwrap();
    let archive = packed(&from, PackStyle::Plain);
    let copy = |into: &str| unpacked(&archive, Purpose::Copy { into: into.into(), keep_owners: true, owner: (0, 0), ids: None }, &root);
    copy("/link").unwrap();
    assert_eq!(fs::read_to_string(root.join("srv/real/sub/file")).unwrap(), "new");
    assert_eq!(fs::read_to_string(root.join("srv/real/sub/kept")).unwrap(), "old");
    copy("/up").unwrap();
    assert!(root.join("sub/file").exists(), "above the root is the root");
    let _ = copy("/out");
    assert!(!dir.path().join("sub").exists());
    fs::write(root.join("srv/sub"), "a file").unwrap();
    assert!(copy("/srv").unwrap_err().to_string().contains("a directory cannot replace a file"));
}

#[test]
fn a_directory_packed_as_the_root_has_no_double_slashes() {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join("bin")).unwrap();
    let mut packer = Packer::new(Vec::new(), PackStyle::Plain);
    packer.add_directory(File::open(root.path()).unwrap().as_fd(), b"/").unwrap();
    let bytes = packer.finish().unwrap();
    let names: Vec<_> = tar::Archive::new(&bytes[..]).entries().unwrap().map(|entry| entry.unwrap().path_bytes().to_vec()).collect();
    assert_eq!(names, [&b"/"[..], b"/bin/"]);
}
