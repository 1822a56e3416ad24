//! Volumes in btrfs images, and their snapshots between two engines.

mod history;

use std::{
    fs::{self, File},
    io::{self, Write},
    mem::MaybeUninit,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use bytes::Bytes;
use rcon_engine::{
    CreateRequest, Engine, EngineError, IncomingSnapshot, NetworkFiles, ReplicaInfo, ReplicaSettings, ReplicaSnapshot, VolumeContent,
    VolumeRequest,
};
use rcon_types::{ContainerId, Mount};
use rustix::fs::inotify;
use tokio::sync::{mpsc, oneshot};

use crate::support::{Host, request, within};

mod space;

const ID: u64 = 7;
const STEP: (u64, u64) = (1, 4);
const SIZE: u64 = 256 << 20;
const IMAGE: &str = "replicas/0000000000000007";

/// An engine with a replica, on a disk of 1 GiB.
struct Node {
    engine: Engine,
    host: Host,
}

impl Node {
    async fn standby() -> Option<Self> {
        let host = Host::for_replicas()?;
        let node = Self { engine: host.engine().await, host };
        node.engine.create_replica(ID, SIZE).await.unwrap();
        node.set_term(1).await.unwrap();
        Some(node)
    }

    /// With the plain volume `data`, which has the file `rows`.
    async fn plain() -> Option<Self> {
        let node = Self::standby().await?;
        node.engine.create_volume(VolumeRequest { name: "data".parse().ok(), ..VolumeRequest::default() }).await.unwrap();
        node.write("one");
        Some(node)
    }

    /// A primary, and a standby that has its first snapshot.
    async fn pair() -> Option<(Self, Self)> {
        let (primary, standby) = (Self::plain().await?, Self::standby().await?);
        primary.convert(&["data"]).await.unwrap();
        primary.send_to(&standby, false).await.unwrap();
        Some((primary, standby))
    }

    async fn set_term(&self, index: u64) -> Result<(), EngineError> {
        self.engine
            .configure_replica(ID, ReplicaSettings { term: (1, index), size_bytes: SIZE, interval_ms: 1000, ..Default::default() })
            .await
    }

    async fn convert(&self, names: &[&str]) -> Result<(), EngineError> {
        self.engine.convert_volumes(ID, names.iter().map(|name| name.parse().unwrap()).collect()).await
    }

    async fn stream_for(&self, standby: &Self, seal: bool) -> Result<(ReplicaSnapshot, Vec<Bytes>), EngineError> {
        let offered = if standby.info().is_damaged { Vec::new() } else { standby.info().snapshots };
        let snapshot = self.engine.snapshot_replica(ID, offered.clone(), seal.then_some(STEP)).await?;
        let (mut stream, mut pieces) = (self.engine.send_snapshot(ID, snapshot.clone(), offered), Vec::new());
        while let Some(piece) = stream.recv().await {
            pieces.push(piece?);
        }
        Ok((snapshot, pieces))
    }

    /// Without `close`, the stream stays open after these pieces.
    async fn receive(&self, snapshot: &ReplicaSnapshot, pieces: &[Bytes], close: bool) -> Result<(), EngineError> {
        let (sender, stream) = mpsc::channel(pieces.len());
        pieces.iter().for_each(|piece| sender.try_send(Ok(piece.clone())).unwrap());
        let _open = (!close).then_some(sender);
        let labels = [("data".to_owned(), [("owner".to_owned(), "shop".to_owned())].into())].into();
        let incoming = IncomingSnapshot { snapshot: snapshot.clone(), size_bytes: SIZE, labels };
        self.engine.receive_snapshot(ID, incoming, stream, Box::new(|_| true)).await
    }

    /// Returns the length of the stream.
    async fn send_to(&self, standby: &Self, seal: bool) -> Result<usize, EngineError> {
        let (snapshot, pieces) = self.stream_for(standby, seal).await?;
        standby.receive(&snapshot, &pieces, true).await?;
        self.engine.prune_replica(ID, snapshot).await?;
        Ok(pieces.iter().map(Bytes::len).sum())
    }

    async fn promoted_rows(&self) -> String {
        self.set_term(2).await.unwrap();
        self.engine.promote_replica(ID).await.unwrap();
        self.rows()
    }

    /// Runs a script in the data directory while there is no engine.
    async fn restart(self, script: &str) -> Self {
        let Self { engine, host } = self;
        engine.close().await;
        drop(engine);
        shell(&host.data_dir(), script);
        Self { engine: Engine::open(host.options()).await.unwrap(), host }
    }

    async fn container(&self, name: &str, mount: &str, script: &str) -> ContainerId {
        let mounts = vec![Mount::from_volume_flag(mount).unwrap()];
        self.engine.create(CreateRequest { mounts, ..request(name, script) }).await.unwrap().id
    }

    fn info(&self) -> ReplicaInfo {
        self.engine.replica(ID).unwrap()
    }

    fn path(&self, path: &str) -> PathBuf {
        self.host.data_dir().join(path)
    }

    fn data(&self) -> PathBuf {
        self.path("volumes/data/_data")
    }

    fn write(&self, rows: &str) {
        fs::write(self.data().join("rows"), rows).unwrap();
    }

    fn rows(&self) -> String {
        fs::read_to_string(self.data().join("rows")).unwrap()
    }

    /// Writes the first mebibytes of a file in place.
    fn fill(&self, name: &str, mebibytes: usize) {
        let mut file = File::options().write(true).create(true).truncate(false).open(self.data().join(name)).unwrap();
        let block = vec![1; 1 << 20];
        (0..mebibytes).for_each(|_| file.write_all(&block).unwrap());
        file.sync_all().unwrap();
    }

    /// Overwrites the blocks of the image that are full of this byte.
    fn damage(&self, byte: u8) {
        let path = self.path(IMAGE).with_extension("img");
        let (bytes, image) = (fs::read(&path).unwrap(), File::options().write(true).open(&path).unwrap());
        for (index, _) in bytes.chunks(4096).enumerate().filter(|(_, block)| **block == [byte; 4096]) {
            image.write_all_at(&[0; 4096], index as u64 * 4096).unwrap();
        }
        image.sync_all().unwrap();
    }

    fn fill_disk(&self) {
        shell(&self.path(""), "fallocate -l 2G filler || true");
    }

    fn subvolumes(&self) -> usize {
        fs::read_dir(self.path(IMAGE).join("snapshots")).unwrap().count()
    }

    fn is_plain(&self) -> bool {
        self.data().metadata().unwrap().dev() == self.path("").metadata().unwrap().dev() && !self.path("volumes/data/replica").exists()
    }
}

fn shell(directory: &Path, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).env("IMAGE", IMAGE).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

async fn eventually(what: &str, holds: impl Fn() -> bool) {
    let wait = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), wait).await.expect(what);
}

#[tokio::test(flavor = "multi_thread")]
async fn files_keep_their_metadata_through_conversion_hand_over_and_conversion_back() {
    let (Some(first), Some(second)) = (Node::plain().await, Node::standby().await) else { return };
    shell(&first.data(), "ln rows link; ln -s /etc out; mknod null c 1 3; truncate -s 1M hole; chown 9:9 . rows; chmod 4750 rows");
    first.fill("large", 4);
    let listing = |node: &Node| shell(&node.data(), "stat -c '%a %u %y' .; stat -c '%N %f %u %h %s %y' *; cksum rows large hole");
    let before = listing(&first);
    first.convert(&["data", "logs"]).await.unwrap();
    assert!(!first.is_plain() && first.send_to(&second, false).await.unwrap() > 4 << 20);
    assert!(first.send_to(&second, true).await.unwrap() < 1 << 20);
    assert!(first.info().sealed && fs::write(first.data().join("late"), "").is_err());
    assert_eq!((second.promoted_rows().await, listing(&second)), ("one".to_owned(), before.clone()));
    assert_eq!(second.engine.volume("data").unwrap().record.labels["owner"], "shop");

    assert!(first.engine.discard_replica(ID).await.is_err() && second.send_to(&first, false).await.is_err());
    for name in ["data", "logs"] {
        first.engine.remove_volume(name, false, None).await.unwrap();
    }
    assert!(second.send_to(&first, false).await.unwrap() < 1 << 20, "the old primary catches up by an increment");

    second.engine.revert_volumes(ID).await.unwrap();
    second.engine.discard_replica(ID).await.unwrap();
    assert_eq!((second.is_plain(), listing(&second), shell(&second.path("replicas"), "ls")), (true, before, String::new()));
    assert_eq!(second.engine.volume_content("data").await.unwrap(), Some(VolumeContent::Data));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_is_cut_damaged_or_overtaken_by_a_promotion_leaves_the_last_snapshot() {
    let Some((primary, standby)) = Node::pair().await else { return };
    primary.write("two");
    primary.fill("large", 2);
    let (before, (snapshot, pieces)) = (standby.info().snapshots, primary.stream_for(&standby, false).await.unwrap());
    let (half, whole) = (&pieces[..pieces.len() / 2], Bytes::from(pieces.concat()));
    let damaged = [half, &[Bytes::from_static(b"noise")], &pieces[half.len()..]].concat();
    // The last ten bytes are the end command, so this one is cut between two commands.
    for bad in [half.to_vec(), vec![whole.slice(..whole.len() - 10)], damaged] {
        assert!(standby.receive(&snapshot, &bad, true).await.is_err());
        assert_eq!((standby.info().snapshots, standby.subvolumes()), (before.clone(), 1));
    }
    assert!(standby.receive(&ReplicaSnapshot { number: 9, ..snapshot.clone() }, &pieces, true).await.is_err());

    let promote = async {
        eventually("the stream begins", || standby.subvolumes() == 2).await;
        standby.promoted_rows().await
    };
    let (received, rows) = tokio::join!(standby.receive(&snapshot, half, false), promote);
    assert_eq!((received.is_err(), rows.as_str(), standby.subvolumes()), (true, "one", 1));
    standby.write("three");
    assert_eq!(standby.promoted_rows().await, "three", "a repeated promotion keeps the writes since the first");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_refuses_an_earlier_term_after_a_reboot_and_a_primary_does_not_overwrite_a_later_snapshot() {
    let Some((primary, standby)) = Node::pair().await else { return };
    standby.set_term(2).await.unwrap();
    let standby = standby.restart("btrfs subvolume create $IMAGE/snapshots/9-9-9-9; umount --no-mtab $IMAGE").await;
    primary.write("two");
    assert!(primary.send_to(&standby, false).await.is_err() && standby.set_term(1).await.is_err());
    assert_eq!((standby.subvolumes(), standby.promoted_rows().await.as_str()), (1, "one"));
    let later = ReplicaSnapshot { number: 9, ..primary.info().snapshots.remove(0) };
    assert!(primary.engine.snapshot_replica(ID, vec![later], None).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_subvolumes_make_snapshots_incomplete_and_prevent_a_hand_over() {
    let Some((primary, standby)) = Node::pair().await else { return };
    shell(&primary.data(), "btrfs subvolume create nested; echo kept >nested/file");
    primary.send_to(&standby, false).await.unwrap();
    assert!(standby.info().snapshots[0].incomplete && primary.send_to(&standby, true).await.is_err());
    primary.write("still writable");
    primary.engine.revert_volumes(ID).await.unwrap();
    assert_eq!(shell(&primary.data(), "cat nested/file"), "kept\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_start_only_with_the_image_mounted_and_block_conversions_while_they_run() {
    let Some(node) = Node::standby().await else { return };
    node.convert(&["data"]).await.unwrap();
    let id = node.container("writer", "data:/bin", "echo run >>/bin/rows; sleep 1000").await;
    let node = node.restart("umount --no-mtab volumes/data/_data $IMAGE; mv $IMAGE.img away; touch $IMAGE.img").await;
    assert_eq!(node.engine.volume_content("data").await.unwrap(), Some(VolumeContent::InUse), "the image may still have the files");
    let refused = node.engine.start(id, node.host.namespace(), NetworkFiles::default()).await.unwrap_err();
    assert!(refused.failure().to_string().contains("is not mounted"), "{refused:?}");
    assert!(node.info().mount_error.is_some() && node.engine.discard_replica(ID).await.is_err());

    let node = node.restart("mv away $IMAGE.img").await;
    node.host.start(&node.engine, id).await;
    eventually("the container writes", || node.data().join("rows").exists()).await;
    // The container keeps the file system, so a second loop device would corrupt it.
    let node = node.restart("umount --no-mtab -l volumes/data/_data $IMAGE").await;
    assert_eq!(shell(&node.path(""), "losetup -j $IMAGE.img").lines().count(), 1);
    assert!(matches!(node.engine.revert_volumes(ID).await, Err(EngineError::VolumeInUse { .. })));
    assert!(matches!(node.engine.snapshot_replica(ID, Vec::new(), Some(STEP)).await, Err(EngineError::VolumeInUse { .. })));
    within(node.engine.remove(id, true, false)).await.unwrap();
    assert!(node.engine.remove_volume("data", false, Some(0)).await.is_err());
    assert_eq!(node.rows(), "run\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_conversion_deletes_a_file_that_a_process_of_the_host_has_open_for_writing() {
    let Some(node) = Node::plain().await else { return };
    let open = || File::options().append(true).open(node.data().join("rows")).unwrap();
    let mut writer = open();
    assert!(node.convert(&["data"]).await.unwrap_err().to_string().contains("has `rows` open for writing"));
    writer.write_all(b" two").unwrap();
    drop(writer);
    node.convert(&["data"]).await.unwrap();

    let mut writer = open();
    assert!(node.engine.revert_volumes(ID).await.unwrap_err().to_string().contains("has `rows` open for writing"));
    writer.write_all(b" three").unwrap();
    drop(writer);
    node.engine.revert_volumes(ID).await.unwrap();
    assert!(node.is_plain() && node.rows() == "one two three");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hand_over_is_refused_while_a_process_of_the_host_has_a_file_open_for_writing() {
    let Some((primary, standby)) = Node::pair().await else { return };
    let mut writer = File::options().append(true).open(primary.data().join("rows")).unwrap();
    primary.send_to(&standby, false).await.unwrap();
    assert!(primary.send_to(&standby, true).await.unwrap_err().to_string().contains("has `rows` open for writing"));
    fs::write(primary.data().join("still-writable"), "").unwrap();
    writer.write_all(b" two").unwrap();
    drop(writer);
    primary.send_to(&standby, true).await.unwrap();
    assert_eq!(standby.promoted_rows().await, "one two");
}

#[tokio::test(flavor = "multi_thread")]
async fn files_beneath_the_mount_of_a_volume_stop_a_hand_over_and_survive_its_removal() {
    let Some((primary, standby)) = Node::pair().await else { return };
    let write_beneath = "unshare --mount sh -ec 'umount --no-mtab volumes/data/_data; echo late >volumes/data/_data/covered'";
    shell(&primary.path(""), write_beneath);
    let refusal = primary.send_to(&standby, true).await.unwrap_err().to_string();
    assert_eq!(primary.engine.revert_volumes(ID).await.unwrap_err().to_string(), refusal);
    let show = refusal.split('`').find(|text| text.starts_with("mount ")).expect(&refusal).replace(" /mnt", " mnt --no-mtab");
    shell(&primary.path(""), &format!("mkdir mnt; {show}; mv mnt/_data/covered volumes/data/_data; umount --no-mtab mnt"));
    primary.send_to(&standby, true).await.unwrap();
    standby.promoted_rows().await;
    assert!(standby.data().join("covered").exists());

    shell(&primary.path(""), write_beneath);
    assert!(primary.engine.kept_files_warning().await.is_none());
    primary.engine.remove_volume("data", false, None).await.unwrap();
    assert_eq!(shell(&primary.path("volumes"), "ls; cat .kept-*-data/covered"), "late\n");
    assert!(primary.engine.kept_files_warning().await.unwrap().message.contains("/volumes/.kept-"));
}

/// Appends to `rows` as a script would, as soon as the engine has read it so many times.
fn append_after(reads: usize, data: PathBuf) -> oneshot::Receiver<io::Result<()>> {
    let watcher = inotify::init(inotify::CreateFlags::CLOEXEC).unwrap();
    // Equal events in a row would be merged.
    inotify::add_watch(&watcher, data.join("rows"), inotify::WatchFlags::OPEN | inotify::WatchFlags::CLOSE_NOWRITE).unwrap();
    let (sender, outcome) = oneshot::channel();
    std::thread::spawn(move || {
        let mut buffer = [MaybeUninit::uninit(); 1024];
        let mut events = inotify::Reader::new(watcher, &mut buffer);
        for _ in 0..reads {
            while !events.next().unwrap().events().contains(inotify::ReadFlags::CLOSE_NOWRITE) {}
        }
        let opened = fs::create_dir_all(&data).and_then(|()| File::options().append(true).create(true).open(data.join("rows")));
        sender.send(opened.and_then(|mut file| file.write_all(b" late")))
    });
    outcome
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_of_the_host_during_a_conversion_fails_or_is_kept() {
    let Some(node) = Node::plain().await else { return };
    for to_plain in [false, true] {
        // The engine reads a file for the first check, for the copy and for the last check.
        for reads in 1..=3 {
            if to_plain { node.convert(&["data"]).await } else { node.engine.revert_volumes(ID).await }.unwrap();
            node.write("one");
            let writer = append_after(reads, node.data());
            let outcome = if to_plain { node.engine.revert_volumes(ID).await } else { node.convert(&["data"]).await };
            assert!(matches!(outcome, Ok(()) | Err(EngineError::VolumeChanged { .. })), "{outcome:?}");
            let expected = if within(writer).await.unwrap().is_ok() { "one late" } else { "one" };
            assert_eq!((node.rows().as_str(), node.is_plain()), (expected, to_plain == outcome.is_ok()), "after {reads} reads");
            assert_eq!(shell(&node.path("volumes"), "ls -A"), "data\n");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_during_the_last_check_of_a_conversion_loses_nothing() {
    let Some(node) = Node::plain().await else { return };
    let hide = "mv volumes/data volumes/.gone-0-data; ln -s .being-checked volumes/data";
    let node = node.restart(hide).await;
    node.convert(&["data"]).await.unwrap();
    let node = node.restart(hide).await;
    assert!(!node.is_plain() && node.rows() == "one");
    assert_eq!(shell(&node.path("volumes"), "ls -A"), "data\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mounted_volume_is_removed_with_its_files_in_the_image() {
    let Some(node) = Node::plain().await else { return };
    node.convert(&["data"]).await.unwrap();
    node.engine.remove_volume("data", false, None).await.unwrap();
    assert!(node.info().volumes.is_empty() && !node.data().exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_during_a_conversion_leaves_the_files_where_the_state_says() {
    let Some(node) = Node::plain().await else { return };
    let copied = "btrfs subvolume create $IMAGE/live; cp -a volumes/data/_data $IMAGE/live/data; printf 7 >volumes/data/replica";
    let node = node.restart(copied).await;
    assert!(node.is_plain() && node.rows() == "one" && !node.path(IMAGE).join("live").exists());

    let commit = r#"sed -Ei 's/"(volumes|duplicated)":\[\]/"\1":["data"]/g' $IMAGE/state.json"#;
    let node = node.restart(&format!("{copied}; {commit}")).await;
    assert!(!node.is_plain() && node.rows() == "one");
    node.write("two");
    // A promotion that has not created its volume yet, and a lost store.
    let node = node.restart("umount --no-mtab volumes/data/_data; rmdir volumes/data/_data; rm -r volumes/data engine.redb").await;
    assert_eq!(node.rows(), "two");
    let node = node.restart("rm $IMAGE/state.json").await;
    assert!(node.info().mount_error.is_some() && node.rows() == "two");
}

#[tokio::test(flavor = "multi_thread")]
async fn images_grow_as_they_fill_and_stay_allocated() {
    let Some((primary, standby)) = Node::pair().await else { return };
    shell(&primary.data(), "fstrim .");
    let allocated = || primary.path(IMAGE).with_extension("img").metadata().unwrap().blocks() * 512;
    eventually("the image is allocated again", || allocated() >= SIZE).await;
    primary.fill("large", 180);
    eventually("the image grows", || primary.info().size_bytes > SIZE).await;
    primary.fill("more", 80);

    standby.fill_disk();
    let (before, (snapshot, pieces)) = (standby.info().snapshots, primary.stream_for(&standby, false).await.unwrap());
    assert!(standby.receive(&snapshot, &pieces, true).await.unwrap_err().is_disk_full());
    assert_eq!((standby.info().snapshots, standby.subvolumes()), (before, 1));
    fs::remove_file(standby.path("filler")).unwrap();
    standby.receive(&snapshot, &pieces, true).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_size_that_exceeds_the_disk_takes_no_space_and_can_be_corrected() {
    let Some(node) = Node::standby().await else { return };
    let resize = |size_bytes| {
        node.engine.configure_replica(ID, ReplicaSettings { term: (1, 1), size_bytes, interval_ms: 1000, ..Default::default() })
    };
    resize(2 << 40).await.unwrap();
    eventually("the shortage is reported", || node.info().space_error.is_some()).await;
    assert_eq!(node.path(IMAGE).with_extension("img").metadata().unwrap().len(), SIZE);
    resize(2 * SIZE).await.unwrap();
    eventually("the image grows", || (node.info().size_bytes, node.info().space_error) == (2 * SIZE, None)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_with_a_mount_inside_it_is_not_converted() {
    let Some(node) = Node::plain().await else { return };
    shell(&node.path(""), "mkdir share volumes/data/_data/wal; echo kept >share/file; mount --no-mtab --bind share volumes/data/_data/wal");
    let converted = node.convert(&["data"]).await;
    assert_eq!(shell(&node.path(""), "cat share/file; umount --no-mtab volumes/data/_data/wal"), "kept\n");
    assert!(converted.unwrap_err().failure().to_string().contains("_data/wal") && node.is_plain());
    node.convert(&["data"]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn on_a_full_disk_snapshots_give_way_to_writes_and_conversions_change_nothing() {
    let Some((primary, standby)) = Node::pair().await else { return };
    primary.fill("large", 120);
    primary.engine.snapshot_replica(ID, Vec::new(), None).await.unwrap();
    primary.fill_disk();
    assert!(primary.engine.create_replica(ID + 1, SIZE).await.unwrap_err().is_disk_full());
    assert!(primary.engine.revert_volumes(ID).await.unwrap_err().is_disk_full());
    primary.fill("large", 100);
    eventually("the snapshots are deleted", || primary.subvolumes() == 0).await;
    primary.write("two");
    fs::remove_file(primary.data().join("large")).unwrap();
    shell(&primary.data(), "btrfs filesystem sync .");
    eventually("their space is free", || primary.info().used_bytes < SIZE / 2).await;
    primary.send_to(&standby, false).await.unwrap();
    assert_eq!(standby.promoted_rows().await, "two");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_holes_of_a_rewritten_sparse_file_do_not_fill_the_standby() {
    let Some((primary, standby)) = Node::pair().await else { return };
    shell(&primary.data(), "echo old >disk; truncate -s 300M disk; echo old >>disk");
    primary.send_to(&standby, false).await.unwrap();
    shell(&primary.data(), ": >disk; truncate -s 300M disk; echo new >>disk");
    // Whether the increment is too long depends on the kernel.
    let length = match primary.send_to(&standby, true).await {
        Ok(length) => length,
        Err(_) => primary.send_to(&standby, true).await.unwrap(),
    };
    assert!(length < 1 << 20, "{length}");
    assert_eq!(standby.promoted_rows().await, "one");
    assert_eq!(shell(&standby.data(), "head -c 1 disk; tail -c 4 disk"), "\0new\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_owner_keeps_the_setuid_and_setgid_bits_and_the_capabilities_of_a_file() {
    let Some((primary, standby)) = Node::pair().await else { return };
    let capability = [[1_u8, 0, 0, 2, 0, 32].as_slice(), [0_u8; 14].as_slice()].concat();
    shell(&primary.data(), "touch user group both plain; mkfifo pipe; mkdir a; mv user group both plain pipe a");
    for (owner, from, to) in [(1, "a", "b"), (2, "b", "c")] {
        let modes = "chmod 4755 user pipe; chmod 2755 group; chmod 6755 both";
        shell(&primary.data(), &format!("mv {from} {to}; cd {to}; chown {owner}:{owner} *; {modes}"));
        let path = primary.data().join(to).join("plain");
        rustix::fs::setxattr(&path, "security.capability", &capability, rustix::fs::XattrFlags::empty()).unwrap();
        primary.send_to(&standby, false).await.unwrap();
    }
    standby.promoted_rows().await;
    let listing = |node: &Node| shell(&node.data(), "stat -c '%n %a %u %g %y' c/*");
    assert_eq!(listing(&standby), listing(&primary));
    let mut found = [0_u8; 20];
    rustix::fs::getxattr(standby.data().join("c/plain"), "security.capability", &mut found[..]).unwrap();
    assert_eq!(found.as_slice(), capability.as_slice());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_is_unchanged_until_a_write_even_if_that_is_not_synced() {
    let Some((primary, standby)) = Node::pair().await else { return };
    let file = File::options().write(true).open(primary.data().join("rows")).unwrap();
    for _ in 0..3 {
        let last = primary.info().snapshots.pop().unwrap();
        primary.rows();
        assert!(primary.engine.replica_unchanged_at(ID, last.clone()).await.unwrap() >= Some(last.taken_ms));
        file.write_all_at(b"two", 0).unwrap();
        assert_eq!(primary.engine.replica_unchanged_at(ID, last).await.unwrap(), None);
        primary.send_to(&standby, false).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seal_makes_one_marked_snapshot_for_each_step() {
    let Some((primary, _standby)) = Node::pair().await else { return };
    let mut taken = Vec::new();
    for step in [Some(STEP), Some(STEP), None, Some((1, 9))] {
        let snapshot = primary.engine.snapshot_replica(ID, Vec::new(), step).await.unwrap();
        taken.push((snapshot.number, snapshot.sealed_step));
    }
    assert_eq!(taken, [(2, Some(STEP)), (2, Some(STEP)), (2, Some(STEP)), (3, Some((1, 9)))]);
    let format = shell(&primary.path(""), "btrfs inspect-internal dump-super $IMAGE.img | grep -E '^(sector|node)size' | tr -dc '0-9\\n'");
    assert_eq!(format, "4096\n8192\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_block_is_found_and_repaired_by_a_full_snapshot_and_then_by_a_new_image() {
    let Some((primary, standby)) = Node::pair().await else { return };
    primary.write(&"x".repeat(8192));
    primary.send_to(&standby, false).await.unwrap();
    assert!(standby.engine.scrub_replica(ID, true).await.unwrap() && standby.info().scrubbed.is_some());
    let (increment, pieces) = primary.stream_for(&standby, false).await.unwrap();
    standby.damage(b'x');
    assert!(!standby.engine.scrub_replica(ID, false).await.unwrap());
    standby.receive(&increment, &pieces, true).await.unwrap();
    let standby = standby.restart("true").await;
    assert!(standby.info().is_damaged && standby.subvolumes() == 1, "an increment repairs nothing, and the snapshot is kept");
    primary.send_to(&standby, false).await.unwrap();
    assert!(standby.engine.scrub_replica(ID, true).await.unwrap());

    for is_repaired in [true, false] {
        standby.damage(b'x');
        assert!(!standby.engine.scrub_replica(ID, true).await.unwrap());
        assert_eq!(primary.send_to(&standby, false).await.is_ok(), is_repaired);
    }
    assert_eq!(shell(&standby.path("replicas"), "ls"), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_image_is_mounted_again_and_its_volume_is_never_lost() {
    let Some(node) = Node::plain().await else { return };
    node.convert(&["data"]).await.unwrap();
    shell(&node.path(""), "chattr +i $IMAGE.img; (echo two >volumes/data/_data/late; btrfs filesystem sync $IMAGE) || true");
    eventually("the image is unmounted", || node.info().is_read_only && !node.path(IMAGE).join("live").exists()).await;
    let content = node.engine.volume_content("data").await.unwrap();
    shell(&node.path(""), "chattr -i $IMAGE.img");
    assert!(matches!(content, Some(VolumeContent::Data | VolumeContent::InUse)), "{content:?}");
    let id = node.container("writer", "data:/data", "echo run >/data/probe; sleep 1000").await;
    node.host.start(&node.engine, id).await;
    eventually("the container writes", || node.data().join("probe").exists()).await;
    assert!(!node.info().is_read_only && !node.info().is_broken && node.rows() == "one");
    within(node.engine.remove(id, true, false)).await.unwrap();
}
