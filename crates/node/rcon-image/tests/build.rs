//! The layers of build steps: equal on every node, cached, and never used when torn. Needs root, as unpacking does.

use std::{
    fs::{self, File, Permissions},
    os::unix::{
        fs::{FileTypeExt, MetadataExt, PermissionsExt, lchown, symlink},
        net::UnixListener,
    },
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use rcon_image::{
    BuildContent, CachedStep, Chain, Digest, FinishedStep, Image, ImageError, ImageStore, ImageStoreOptions, Platform, PruneFilter,
    UnpackLimits, Unpacker, Usage,
};
use rustix::fs::{CWD, FileType, Mode, OFlags, XattrFlags, lgetxattr, llistxattr, lsetxattr, makedev, mkdirat, mknodat, openat};
use serde_json::json;
use tempfile::TempDir;

struct Node {
    store: Arc<ImageStore>,
    directory: TempDir,
}

impl Node {
    fn new() -> Option<Self> {
        if !nix::unistd::geteuid().is_root() {
            eprintln!("SKIPPED: layers have owners and trusted attributes, which needs root");
            return None;
        }
        Some(Self::open(tempfile::tempdir().unwrap()))
    }

    fn open(directory: TempDir) -> Self {
        let options =
            ImageStoreOptions { data_dir: directory.path().to_owned(), unpacker: Unpacker::Thread, limits: UnpackLimits::default() };
        let store = Arc::new(ImageStore::open(options).unwrap());
        store.collect_garbage(&[]).unwrap();
        Self { store, directory }
    }

    fn restart(self) -> Self {
        Self::open(self.directory)
    }

    fn build(&self) -> BuildContent {
        BuildContent::new(self.store.clone())
    }

    fn top(&self, chain: &Chain) -> PathBuf {
        self.store.dirs_of(chain.layers()).pop().unwrap()
    }

    fn lookup(&self) -> Option<CachedStep> {
        self.build().lookup(&Digest::of(b"key"), &Chain::default()).unwrap()
    }

    fn load_from(&self, other: &Self) {
        let mut archive = Vec::new();
        other.store.save(&["app".to_owned()], &mut archive).unwrap();
        self.store.load(&mut &archive[..], &Platform::host()).unwrap();
    }

    fn prune(&self) -> Vec<Digest> {
        let usage = Usage { users: &|_| Vec::new(), layers: &[] };
        self.store.prune(&PruneFilter { all: true, ..PruneFilter::default() }, &usage).unwrap().removed.deleted
    }
}

fn commit(build: &BuildContent, fill: impl FnOnce(&Path)) -> Result<Chain, ImageError> {
    let layer = build.new_layer()?;
    fill(&layer.upper());
    build.commit(&Chain::default(), layer)
}

/// Writes `file` with a fixed time, so that the same text gives the same layer.
fn write(root: &Path, text: &str) {
    fs::write(root.join("file"), text).unwrap();
    File::open(root.join("file")).unwrap().set_modified(UNIX_EPOCH).unwrap();
}

/// Runs and records the step that [`Node::lookup`] asks for.
fn step(build: &BuildContent, text: &str, replace: bool) -> CachedStep {
    let result = &commit(build, |root| write(root, text)).unwrap();
    build.record(FinishedStep { key: Digest::of(b"key"), parent: &Chain::default(), result, description: "COPY", replace }).unwrap()
}

fn publish(build: &BuildContent, chain: &Chain) -> Result<Arc<Image>, ImageError> {
    let configuration = json!({"rootfs": {"type": "layers", "diff_ids": chain.diff_ids()}});
    build.publish(&build.store_image(configuration.to_string().as_bytes())?, vec!["app".parse().unwrap()], rcon_image::Retention::Kept)
}

/// One line for each file, with all that a container can see of it.
fn listing(root: &Path, relative: &Path) -> Vec<String> {
    let path = root.join(relative);
    let file = fs::symlink_metadata(&path).unwrap();
    if file.file_type().is_char_device() && file.rdev() == 0 {
        return vec![format!("{} whiteout", relative.display())];
    }
    let (mut names, mut value) = ([0; 1024], [0; 1024]);
    let length = llistxattr(&path, &mut names[..]).unwrap();
    let mut attributes = Vec::new();
    for name in names[..length].split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
        let length = lgetxattr(&path, name, &mut value[..]).unwrap();
        attributes.push(format!("{}={}", name.escape_ascii(), value[..length].escape_ascii()));
    }
    attributes.sort();
    // A container's root has the time of its own upper directory.
    let time = (relative != Path::new("")).then(|| (file.mtime(), file.mtime_nsec()));
    let content = (file.is_file().then(|| fs::read_to_string(&path).unwrap()), fs::read_link(&path).ok(), file.rdev());
    let (mode, uid, gid, links) = (file.mode(), file.uid(), file.gid(), file.nlink());
    let mut lines = vec![format!("{} {mode:o} {uid}:{gid} {links} {time:?} {content:?} {attributes:?}", relative.display())];
    if file.is_dir() {
        lines.extend(fs::read_dir(&path).unwrap().flat_map(|entry| listing(root, &relative.join(entry.unwrap().file_name()))));
    }
    lines.sort();
    lines
}

/// An upper directory with every kind of file and attribute.
fn fill_with_everything(root: &Path) {
    let set = |path: &str, name: &str, value: &[u8]| lsetxattr(root.join(path), name, value, XattrFlags::empty()).unwrap();
    let node = |path: &str, kind, device| mknodat(CWD, root.join(path), kind, Mode::from_raw_mode(0o660), device).unwrap();
    let chmod = |path: &str, mode| fs::set_permissions(root.join(path), Permissions::from_mode(mode)).unwrap();
    for directory in ["opaque", "acl", "run", &"ü".repeat(120)] {
        fs::create_dir(root.join(directory)).unwrap();
    }
    // user::rwx, user:7:rwx, group::r-x, mask::r-x, other::---
    let entries =
        [[1, 7, 255], [2, 7, 7], [4, 5, 255], [16, 5, 255], [32, 0, 255]].map(|[tag, rights, id]| [tag, 0, rights, 0, id, 0, 0, 0]);
    set("acl", "system.posix_acl_default", &[&[2u8, 0, 0, 0][..], entries.as_flattened()].concat());
    for file in ["program", "opaque/-first", "acl/file", "old"] {
        fs::write(root.join(file), file).unwrap();
    }
    File::open(root.join("old")).unwrap().set_modified(UNIX_EPOCH - Duration::from_millis(1500)).unwrap();
    symlink("/nowhere", root.join("link")).unwrap();
    node("gone", FileType::CharacterDevice, 0);
    node("null", FileType::CharacterDevice, makedev(1, 3));
    node("acl/fifo", FileType::Fifo, 0);
    UnixListener::bind(root.join("run/socket")).unwrap();
    File::open(root.join("run")).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(5)).unwrap();
    for path in ["program", "link", "gone", "null"] {
        fs::hard_link(root.join(path), root.join(format!("{path}-2"))).unwrap();
    }
    for path in ["", "program", "link", "null", "opaque"] {
        lchown(root.join(path), Some(3_000_000), Some(8)).unwrap();
        set(path, "trusted.overlay.origin", b"handle");
    }
    for (path, mode) in [("", 0o700), ("program", 0o6755), ("opaque", 0o3777), ("null", 0o4666), ("acl/fifo", 0o666)] {
        chmod(path, mode);
    }
    for name in ["user.z", "user.a", "user.a=b", "user.overlay.x", "trusted.other"] {
        set("program", name, b"\n\0");
    }
    set("program", "security.capability", &[&[1u8, 0, 0, 2, 0, 4][..], &[0; 14]].concat());
    set("opaque", "trusted.overlay.opaque", b"y");
}

#[test]
fn a_committed_layer_equals_what_another_node_unpacks() {
    let (Some(node), Some(other)) = (Node::new(), Node::new()) else { return };
    let build = node.build();
    let chain = commit(&build, fill_with_everything).unwrap();
    publish(&build, &chain).unwrap();
    other.load_from(&node);
    let [expected, unpacked] = [&node, &other].map(|node| listing(&node.top(&chain), Path::new("")).join("\n"));
    assert_eq!(unpacked, expected);
    // A step may give a layer that was pulled before. Its blob is then packed from the unpacked files.
    assert_eq!(commit(&other.build(), |root| fs::rename(other.top(&chain), root).unwrap()).unwrap(), chain);
    for kept in [
        "gone-2 whiteout",
        "opaque=y",
        "program-2 106755 3000000:8 2",
        "capability",
        "user.z",
        "posix_acl_access",
        "(5, 0)",
        "(-2, 500000000)",
    ] {
        assert!(expected.contains(kept), "{kept}: {expected}");
    }
}

#[test]
fn what_another_node_would_misread_is_refused_and_leaves_nothing() {
    let Some(node) = Node::new() else { return };
    let refusal = |fill: &dyn Fn(&Path)| commit(&node.build(), fill).unwrap_err().to_string();
    assert!(refusal(&|root| fs::write(root.join(".wh.a"), "").unwrap()).contains("`/.wh.a`"));
    write(node.directory.path(), "");
    assert!(refusal(&|root| fs::hard_link(node.directory.path().join("file"), root.join("a")).unwrap()).contains("hard link outside"));
    let nest = |root: &Path| {
        let mut directory = File::open(root).unwrap();
        for _ in 0..400 {
            mkdirat(&directory, "d", Mode::RWXU).unwrap();
            directory = openat(&directory, "d", OFlags::RDONLY, Mode::empty()).unwrap().into();
        }
    };
    assert!(refusal(&nest).contains("255 components"));

    let (build, mut chain) = (node.build(), Chain::default());
    for _ in 0..127 {
        chain = build.commit(&chain, build.new_layer().unwrap()).unwrap();
    }
    assert!(matches!(build.commit(&chain, build.new_layer().unwrap()), Err(ImageError::TooManyLayers)));
    build.cancel();
    assert!(matches!(commit(&build, |root| write(root, "a")), Err(ImageError::Cancelled)));
    assert_eq!(fs::read_dir(node.directory.path().join("layers/tmp")).unwrap().count(), 0);
}

#[test]
fn an_unsynced_step_survives_a_restart_only_if_it_is_complete() {
    let Some(node) = Node::new() else { return };
    let first = step(&node.build(), "whole", false);
    let node = node.restart();
    assert_eq!(node.lookup().as_ref(), Some(&first));
    write(&node.top(&first.chain), "\0\0\0\0\0");
    let node = node.restart();
    assert_eq!(node.lookup(), None);
    assert_eq!(step(&node.build(), "whole", false).chain, first.chain);
    assert_eq!(fs::read(node.top(&first.chain).join("file")).unwrap(), b"whole");

    fs::write(node.directory.path().join("build/steps").join(Digest::of(b"key").hex()), "{").unwrap();
    let node = node.restart();
    assert!(node.lookup().is_none() && !node.top(&first.chain).exists());
}

#[test]
fn a_loaded_image_replaces_a_torn_layer_and_syncs_an_unsynced_one() {
    let Some(source) = Node::new() else { return };
    let build = source.build();
    publish(&build, &step(&build, "whole", false).chain).unwrap();
    for is_torn in [true, false] {
        let mut node = Node::new().unwrap();
        let directory = node.top(&step(&node.build(), "whole", false).chain);
        if is_torn {
            write(&directory, "");
            node = node.restart();
        }
        node.load_from(&source);
        assert_eq!(fs::read(directory.join("file")).unwrap(), b"whole");
        assert_eq!(node.restart().store.resolve("app").unwrap().size_bytes, 5);
    }
}

#[test]
fn a_layer_that_changed_on_disk_is_not_published() {
    let Some(node) = Node::new() else { return };
    let build = node.build();
    let chain = step(&build, "whole", false).chain;
    write(&node.top(&chain), "other");
    assert!(matches!(publish(&build, &chain), Err(ImageError::DamagedStep(_))));
    assert!(node.lookup().is_none() && node.store.list().is_empty());
}

#[test]
fn the_first_result_of_a_step_stays_until_a_build_without_the_cache() {
    let Some(node) = Node::new() else { return };
    let first = step(&node.build(), "a", false);
    assert!(!node.store.take_build_garbage());
    assert_eq!(step(&node.build(), "b", false), first);
    assert!(node.store.take_build_garbage());
    let build = node.build();
    let replaced = step(&build, "c", true);
    assert_ne!(replaced.chain, first.chain);
    assert_eq!(step(&build, "d", true), replaced);
    drop(build);
    let garbage = node.store.detach_garbage(&[]);
    let undeleted = || fs::read_dir(node.directory.path().join("layers/tmp")).unwrap().count();
    // The store is unlocked before any file is deleted.
    assert!(node.prune().is_empty() && undeleted() == 3);
    assert_eq!((garbage.delete().unwrap(), undeleted()), (3, 0));
    assert_eq!(node.lookup(), Some(replaced));
}

#[test]
fn a_layer_stays_while_an_image_a_record_or_a_build_has_it() {
    let Some(node) = Node::new() else { return };
    let chain = step(&node.build(), "whole", false).chain;
    let image = publish(&node.build(), &chain).unwrap();
    let protected = node.store.protect(image.id);
    assert!(node.prune().is_empty() && node.store.cached_steps()[0].is_shared);
    drop(protected);
    assert_eq!(node.prune(), [image.id]);
    let usage = node.store.cached_steps().remove(0);
    assert_eq!((usage.size_bytes, usage.is_shared), (5, false));

    let build = node.build();
    build.lookup(&usage.key, &Chain::default()).unwrap().unwrap();
    node.store.forget_steps(&[usage.key].into()).unwrap();
    assert!(node.prune().is_empty());
    assert_eq!(publish(&build, &chain).unwrap().manifest, image.manifest);
    drop(build);
    assert_eq!(node.prune(), [image.id, chain.layers()[0]]);
}

#[test]
fn the_result_of_some_sources_outlasts_the_cache_but_not_its_image() {
    let Some(node) = Node::new() else { return };
    let (sources, build) = (Digest::of(b"sources"), node.build());
    let image = publish(&build, &step(&build, "whole", false).chain).unwrap();
    build.record_result(&sources, image.id).unwrap();
    drop(build);
    node.store.forget_steps(&node.store.cached_steps().iter().map(|step| step.key).collect()).unwrap();
    node.store.collect_garbage(&[]).unwrap();
    assert_eq!(node.build().lookup_result(&sources).map(|configuration| Digest::of(&configuration)), Some(image.id));
    assert_eq!(node.build().lookup_result(&Digest::of(b"other sources")), None);
    node.prune();
    assert!(node.build().lookup_result(&sources).is_none() && node.store.build_results().is_empty());
}
