use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, chown, symlink};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use rcon_proto::{Message, v1};
use rcon_types::Failure;
use rustic_core::repofile::{Metadata, Node, NodeType, SnapshotFile};
use rustic_core::{FileType, Id, ReadBackend, TreeId};
use rustix::fs::{CWD, Mode, XattrFlags, lgetxattr, lsetxattr, mknodat};
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use crate::child::{Operation, Request, Staged, Warnings};
use crate::server::{Protocol, Server};
use crate::{failure, operations::execute, restore, snapshot};

/// A repository in `repository`, and an empty directory `source`.
struct World {
    directory: TempDir,
    access: v1::RepositoryAccess,
}

impl World {
    fn without_repository() -> Self {
        let _ = log::set_logger(&Warnings);
        log::set_max_level(log::LevelFilter::Warn);
        let directory = TempDir::new().unwrap();
        fs::create_dir(directory.path().join("source")).unwrap();
        let location = Some(location(directory.path().join("repository").to_str().unwrap()));
        Self { directory, access: v1::RepositoryAccess { location, ..Default::default() } }
    }

    fn new() -> Self {
        let mut world = Self::without_repository();
        world.access = world.connect("right", true).unwrap().access.unwrap();
        world
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn run(&self, operation: Operation, input: Vec<u8>) -> Result<Vec<u8>, Failure> {
        let request = Request { parent: 0, cache: self.path("cache"), access: self.access.encode_to_vec(), operation };
        let request = serde_json::from_str(&serde_json::to_string(&request).unwrap()).unwrap();
        let mut output = Vec::new();
        execute(request, Box::new(io::Cursor::new(input)), &mut output).map_err(failure)?;
        Ok(output)
    }

    fn call<T: DeserializeOwned>(&self, operation: Operation) -> Result<T, Failure> {
        Ok(serde_json::from_slice(&self.run(operation, Vec::new())?).unwrap())
    }

    fn connect(&self, password: &str, may_create: bool) -> Result<v1::BackupRepository, Failure> {
        let answer: Vec<u8> = self.call(Operation::Connect { password: password.into(), may_create })?;
        Ok(v1::BackupRepository::decode(&answer[..]).unwrap())
    }

    fn stage(&self, parent: Option<Staged>) -> Staged {
        let snapshot = Box::new(snapshot::from_backup(&backup()).unwrap());
        self.call(Operation::Stage { snapshot, directory: Some(self.path("source")), parent }).unwrap()
    }

    fn commit(&self, staged: Staged) -> String {
        assert_eq!(staged.error, None);
        let id = staged.snapshot.id.to_hex().to_string();
        self.call::<()>(Operation::Commit(vec![staged])).unwrap();
        id
    }

    fn list(&self) -> Vec<String> {
        self.call::<Vec<SnapshotFile>>(Operation::List).unwrap().iter().map(|snapshot| snapshot.id.to_hex().to_string()).collect()
    }

    fn restore(&self, id: &str) -> Result<PathBuf, Failure> {
        fs::create_dir_all(self.path("target")).unwrap();
        self.call::<()>(Operation::Restore { id: id.into(), directory: self.path("target") })?;
        Ok(self.path("target"))
    }

    fn maintain(&self, expired: &[&str]) -> String {
        self.call::<()>(Operation::Prune { expired: expired.iter().map(|id| (*id).to_owned()).collect() }).unwrap();
        self.check()
    }

    fn check(&self) -> String {
        self.call(Operation::Check { part: (1, 1) }).unwrap()
    }

    /// The smallest first.
    fn packs(&self) -> Vec<PathBuf> {
        let directories = fs::read_dir(self.path("repository/data")).unwrap();
        let files = directories.flat_map(|directory| fs::read_dir(directory.unwrap().path()).unwrap());
        let mut packs = Vec::from_iter(files.map(|file| file.unwrap().path()));
        packs.sort_by_key(|pack| fs::metadata(pack).unwrap().len());
        packs
    }
}

fn location(url: &str) -> v1::RepositoryLocation {
    v1::RepositoryLocation { url: url.into(), user: "ann".into(), secret: "hunter2".into(), ..Default::default() }
}

fn backup() -> v1::StoredBackup {
    let (cluster_id, name, owner, hostname) = ("c1".into(), "orders".into(), "db.1".into(), "h1".into());
    v1::StoredBackup { cluster_id, epoch: 2, name, owner, hostname, taken_ms: 1_700_000_000_123, ..Default::default() }
}

fn noise(bytes: u64) -> Vec<u8> {
    let mut data = Vec::new();
    File::open("/dev/urandom").unwrap().take(bytes).read_to_end(&mut data).unwrap();
    data
}

/// All that a restore must keep of a tree.
fn describe(path: &Path) -> Vec<String> {
    let status = fs::symlink_metadata(path).unwrap();
    let mut note = [0_u8; 16];
    let note = lgetxattr(path, "user.note", &mut note[..]).ok().map(|length| note[..length].to_vec());
    let content = (status.is_file().then(|| fs::read(path).unwrap()), fs::read_link(path).ok(), note);
    let (owner, links) = ((status.uid(), status.gid()), status.is_file().then(|| status.nlink()));
    let mut lines = vec![format!("{:o} {owner:?} {links:?} {:?} {content:?}", status.mode(), status.modified().unwrap())];
    if status.is_dir() {
        let mut names = Vec::from_iter(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().file_name()));
        names.sort();
        lines.extend(names.iter().flat_map(|name| [vec![format!("{name:?}")], describe(&path.join(name))].concat()));
    }
    lines
}

/// Gives these answers, each on its own connection, and returns the first lines of the requests.
fn serve(answers: Vec<(u16, String)>) -> (String, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let answer = move |(status, body): (u16, String)| {
        let (mut stream, _) = listener.accept().unwrap();
        let mut head = Vec::from_iter(BufReader::new(&stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty()));
        write!(stream, "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
        head.remove(0)
    };
    (url, std::thread::spawn(move || answers.into_iter().map(answer).collect()))
}

#[test]
fn a_repository_is_created_only_on_request_and_opens_only_with_its_password() {
    let world = World::without_repository();
    assert!(world.connect("right", false).unwrap_err().message.contains("no repository"));
    assert!(!world.path("repository").exists());
    let created = world.connect("right", true).unwrap();
    assert_eq!(created.state_key.len(), 32);
    assert_eq!(world.connect("right", true).unwrap(), created);
    assert!(world.connect("wrong", true).unwrap_err().message.contains("wrong password"));
    fs::remove_file(world.path("repository/config")).unwrap();
    assert!(world.connect("right", true).unwrap_err().message.contains("`config`"));
}

#[test]
fn another_repository_at_the_location_is_refused() {
    let mut world = World::new();
    world.access.id = "0".repeat(64);
    assert!(world.run(Operation::List, Vec::new()).unwrap_err().message.contains("another repository"));
}

#[test]
fn odd_files_and_the_root_come_back_as_they_were() {
    let world = World::new();
    let source = world.path("source");
    fs::create_dir_all(source.join("a/.git")).unwrap();
    fs::write(source.join("a/.gitignore"), "*").unwrap();
    for name in [&b"a/empty"[..], b"a.b", b"\xff\"\\\n"] {
        fs::write(source.join(OsStr::from_bytes(name)), &name[..name.len() % 7]).unwrap();
    }
    fs::hard_link(source.join("a.b"), source.join("a/linked")).unwrap();
    symlink(world.path("repository"), source.join("outside")).unwrap();
    mknodat(CWD, source.join("fifo"), rustix::fs::FileType::Fifo, Mode::from_raw_mode(0o640), 0).unwrap();
    for (name, mode) in [("a.b", 0o6750), ("a", 0o1777), (".", 0o700)] {
        chown(source.join(name), Some(70), Some(71)).unwrap();
        fs::set_permissions(source.join(name), Permissions::from_mode(mode)).unwrap();
        lsetxattr(source.join(name), "user.note", b"\0\xff", XattrFlags::empty()).unwrap();
    }
    let target = world.restore(&world.commit(world.stage(None))).unwrap();
    assert_eq!(describe(&target), describe(&source));
    assert_eq!(world.maintain(&[]), "");
}

#[test]
fn a_socket_is_skipped_and_an_empty_volume_keeps_its_mode() {
    let world = World::new();
    mknodat(CWD, world.path("source/socket"), rustix::fs::FileType::Socket, Mode::from_raw_mode(0o600), 0).unwrap();
    fs::set_permissions(world.path("source"), Permissions::from_mode(0o710)).unwrap();
    let target = world.restore(&world.commit(world.stage(None))).unwrap();
    assert_eq!((fs::read_dir(&target).unwrap().count(), fs::metadata(&target).unwrap().mode() & 0o7777), (0, 0o710));
}

#[test]
fn holes_stay_holes_and_a_target_with_files_is_refused() {
    let world = World::new();
    File::create(world.path("source/sparse")).unwrap().write_all_at(b"end", 16 << 20).unwrap();
    let id = world.commit(world.stage(None));
    let restored = fs::metadata(world.restore(&id).unwrap().join("sparse")).unwrap();
    assert_eq!(restored.len(), (16 << 20) + 3);
    assert!(restored.blocks() * 512 < 1 << 20);
    assert!(world.restore(&id).unwrap_err().message.contains("not empty"));
}

#[test]
fn a_file_that_cannot_be_stored_makes_the_stage_incomplete() {
    let world = World::new();
    fs::write(world.path("source/file"), "x").unwrap();
    lsetxattr(world.path("source/file"), OsStr::from_bytes(b"user.\xff"), b"x", XattrFlags::empty()).unwrap();
    assert!(world.stage(None).error.unwrap().contains("/volumes/orders/file"));
}

#[test]
fn a_discarded_stage_is_no_backup_and_saves_the_upload_but_recent_files_are_read_again() {
    let world = World::new();
    fs::write(world.path("source/file"), noise(1 << 20)).unwrap();
    let first = world.stage(None);
    assert!(world.list().is_empty());
    let second = world.stage(Some(first.clone()));
    let summary = second.snapshot.summary.clone().unwrap();
    assert_eq!((second.snapshot.parent, summary.data_added_files, summary.files_changed), (Some(first.snapshot.id), 0, 1));
    let id = world.commit(second);
    assert_eq!(world.list(), [id.as_str()]);
    assert_eq!(world.stage(None).snapshot.parent.unwrap().to_hex().as_str(), id);
}

#[test]
fn a_stream_comes_back_as_a_stream_and_as_the_file_dump() {
    let (world, data) = (World::new(), noise(2 << 20));
    let snapshot = Box::new(snapshot::from_backup(&backup()).unwrap());
    let answer = world.run(Operation::Stage { snapshot, directory: None, parent: None }, data.clone()).unwrap();
    let staged: Staged = serde_json::from_slice(&answer).unwrap();
    assert_eq!(snapshot::to_backup(&staged.snapshot).unwrap().size_bytes, 2 << 20);
    let id = world.commit(staged);
    assert!(world.run(Operation::Read { id: id.clone() }, Vec::new()).unwrap() == data);
    assert!(fs::read(world.restore(&id).unwrap().join("dump")).unwrap() == data);
}

#[test]
fn maintenance_spares_foreign_snapshots_and_the_data_of_a_running_backup() {
    let world = World::new();
    let expired = world.commit(world.stage(None));
    let mut snapshot = Box::new(SnapshotFile::default());
    snapshot.paths.add("/home".into());
    let foreign = world.commit(world.call(Operation::Stage { snapshot, directory: Some(world.path("source")), parent: None }).unwrap());
    fs::write(world.path("source/file"), "new").unwrap();
    let running = world.stage(None);
    assert_eq!(world.maintain(&[&expired, &foreign]), "");
    let id = world.commit(running);
    assert_eq!(world.list(), [id.as_str()]);
    assert!(world.path("repository/snapshots").join(foreign).exists());
    assert_eq!(fs::read(world.restore(&id).unwrap().join("file")).unwrap(), b"new");
}

#[test]
fn damage_is_found_in_the_repository_although_the_cache_is_sound() {
    let world = World::new();
    fs::write(world.path("source/file"), noise(100_000)).unwrap();
    let id = world.commit(world.stage(None));
    let files = [world.packs(), vec![world.path("repository/snapshots").join(id)]].concat();
    assert_eq!(files.len(), 3);
    for file in files {
        assert_eq!(world.maintain(&[]), "");
        let sound = fs::read(&file).unwrap();
        let mut flipped = sound.clone();
        flipped[50] ^= 1;
        for damaged in [&flipped[..], &sound[..50]] {
            fs::write(&file, damaged).unwrap();
            assert_ne!(world.check(), "", "{}", file.display());
        }
        fs::write(&file, sound).unwrap();
    }
}

#[test]
fn a_forged_tree_is_refused() {
    let accepts = |entries: &[(&str, &str, NodeType, bool)]| {
        let mut last = PathBuf::new();
        entries.iter().all(|(parent, name, node_type, has_children)| {
            let mut node = Node::new_node(OsStr::new(name), node_type.clone(), Metadata::default());
            node.subtree = has_children.then(TreeId::default);
            restore::check(&mut last, (Path::new(parent).join(name), node)).is_ok()
        })
    };
    let link = || NodeType::from_link(Path::new("elsewhere"));
    assert!(accepts(&[("", "a", NodeType::Dir, true), ("a", "z", link(), false), ("", "a.b", NodeType::File, false)]));
    for name in ["", ".", "..", "/x", "x/y", "x/", "../x"] {
        assert!(!accepts(&[("", "a", NodeType::Dir, true), ("a", name, NodeType::File, false)]), "{name}");
    }
    assert!(!accepts(&[("", "a", link(), true)]));
    assert!(!accepts(&[("", "a", link(), false), ("", "a", NodeType::Dir, true)]));
    assert!(!accepts(&[("", "a", link(), false), ("", "b", NodeType::File, false), ("", "a", NodeType::Fifo, false)]));
}

#[test]
fn a_snapshot_has_a_plain_path_and_keeps_the_rest_in_tags() {
    for (kind, name, path) in [
        (v1::BackupKind::Files, "orders", "/volumes/orders"),
        (v1::BackupKind::Files, "/srv/a,b=c/", "/directories/srv/a,b=c"),
        (v1::BackupKind::Dump, "orders", "/dumps/orders"),
        (v1::BackupKind::Image, "shop/web:1", "/images/shop/web:1"),
        (v1::BackupKind::State, "", "/cluster"),
    ] {
        let backup = v1::StoredBackup { id: "0".repeat(64), kind: kind.into(), name: name.into(), ..backup() };
        let snapshot = snapshot::from_backup(&backup).unwrap();
        assert_eq!((snapshot::root(&snapshot), snapshot::to_backup(&snapshot)), (PathBuf::from(path), Some(backup)));
    }
}

#[test]
fn locations_are_read_as_restic_reads_them() {
    let parse = |url: &str| {
        Protocol::parse(&location(url)).map(|protocol| match protocol {
            Protocol::S3 { bucket, prefix, .. } => format!("{}{prefix} {}", bucket.base_url(), bucket.region()),
            Protocol::Rest { base } => base,
        })
    };
    for (url, expected) in [
        ("s3:store.test/b", "https://store.test/b/ us-east-1"),
        ("s3://store.test/b/x//y/", "https://store.test/b/x/y/ us-east-1"),
        ("s3:http://store.test:9000/b/x", "http://store.test:9000/b/x/ us-east-1"),
        ("s3:s3.eu-west-1.store.test/b", "https://s3.eu-west-1.store.test/b/ eu-west-1"),
        ("rest:https://store.test:8000/x/", "https://store.test:8000/x"),
    ] {
        assert_eq!(parse(url).as_deref(), Some(expected));
    }
    for url in ["", "backups", "sftp:ann@store.test:/b", "s3:store.test", "s3:https://a:b@store.test/b", "rest:store.test:8000"] {
        assert_eq!(parse(url), None, "{url}");
    }
}

#[test]
fn a_list_of_s3_is_retried_and_has_all_pages() {
    let ids = [Id::random(), Id::random()];
    let page = |id: Id, more: &str| {
        let object = format!("<Contents><Key>x/index/{}</Key><Size>7</Size></Contents>", id.to_hex().as_str());
        (200, format!(r#"<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">{object}{more}</ListBucketResult>"#))
    };
    let (url, requests) =
        serve(vec![(503, String::new()), page(ids[0], "<NextContinuationToken>t</NextContinuationToken>"), page(ids[1], "")]);
    let server = Server::new(&location(&format!("s3:{url}/b/x"))).unwrap();
    assert_eq!(server.list_with_size(FileType::Index).unwrap(), ids.map(|id| (id, 7)));
    assert!(requests.join().unwrap()[2].contains("continuation-token=t"));
}

#[test]
fn a_rest_server_has_its_packs_in_one_directory() {
    let (id, name) = (Id::default(), "0".repeat(64));
    let (url, requests) = serve(vec![(200, format!(r#"[{{"name":"{name}","size":7}}]"#)), (206, "abc".into()), (404, String::new())]);
    let server = Server::new(&location(&format!("rest:{url}/x"))).unwrap();
    assert_eq!(server.list_with_size(FileType::Pack).unwrap(), [(id, 7)]);
    assert_eq!(server.read_partial(FileType::Pack, &id, false, 2, 3).unwrap(), "abc");
    assert!(server.list_with_size(FileType::Config).unwrap().is_empty());
    let paths = ["data/".to_owned(), format!("data/{name}"), "config".to_owned()];
    assert_eq!(requests.join().unwrap(), paths.map(|path| format!("GET /x/{path} HTTP/1.1")));
}

#[test]
fn a_refusal_ends_the_operation_and_shows_no_signature() {
    let (url, _) = serve(vec![(403, "<Error><Message>Access Denied.</Message><Request>X-Amz-Signature=1</Request></Error>".into())]);
    let server = Server::new(&location(&format!("s3:{url}/b"))).unwrap();
    let panic = catch_unwind(AssertUnwindSafe(|| server.list_with_size(FileType::Config))).unwrap_err();
    let text = panic.downcast::<Failure>().unwrap().to_string();
    assert!(text.contains("403 Forbidden Access Denied.") && !text.contains("X-Amz") && !text.contains("hunter2"), "{text}");
}

#[test]
fn an_error_that_rustic_unwraps_is_shown_without_its_structure() {
    let panic =
        r#"called `Result::unwrap()` on an `Err` value: RusticError { guidance: "data/b7 is missing", backtrace: Some([{ fn: "f" }]) }"#;
    assert_eq!([panic, "other"].map(crate::child::unwrapped_error), ["data/b7 is missing", "other"]);
}
