//! What only shows when two work on one thing at the same time, or somebody breaks off: no container runs here.

use std::{fs, process::Command};

use bytes::Bytes;
use rcon_image::Unpacker;
use tokio::{sync::mpsc, task::yield_now};

use super::{container::Container, *};
use crate::{
    record::tests::record,
    request::{CreateRequest, ListFilter},
    volume::VolumeRequest,
};

/// An engine on a directory of its own; none without root, whom removing needs.
async fn engine(dir: &tempfile::TempDir) -> Option<Engine> {
    if !nix::unistd::geteuid().is_root() {
        eprintln!("SKIPPED: an engine needs root");
        return None;
    }
    Some(Engine::open(options(dir)).await.unwrap())
}

fn options(dir: &tempfile::TempDir) -> EngineOptions {
    EngineOptions {
        data_dir: dir.path().join("data"),
        run_dir: dir.path().join("run"),
        // Never started.
        shim_binary: "/bin/true".into(),
        runtime: None,
        cgroup_parent: "/rcon-test-without-containers".into(),
        unpacker: Unpacker::Thread,
        remap: None,
        storage: StorageDriver::default(),
        cdi_dirs: crate::CdiDirs::default(),
    }
}

/// Lets all tasks of a runtime with one thread go as far as they can.
async fn settled() {
    for _ in 0..100 {
        yield_now().await;
    }
}

#[tokio::test]
async fn what_is_removed_stays_removed_while_others_work_on_it() {
    let dir = tempfile::tempdir().unwrap();
    let Some(engine) = engine(&dir).await else { return };
    let record = record(1, "doomed");
    let (id, container) = (record.id, Arc::new(Container::new(record)));
    engine.inner.table().insert(container.clone());
    engine.inner.put(&container.record()).await.unwrap();
    // All of them wait for their turn, the removal first.
    let turn = container.noting.lock().await;
    let (remover, noter, renamer) = (engine.clone(), engine.clone(), engine.clone());
    let removed = tokio::spawn(async move { remover.remove(id, false, true).await });
    settled().await;
    let noted = tokio::spawn(async move { noter.set_notes(id, "late".into()).await });
    let renamed = tokio::spawn(async move { renamer.rename(id, "risen").await });
    settled().await;
    drop(turn);
    removed.await.unwrap().unwrap();
    assert!(matches!(noted.await.unwrap(), Err(EngineError::Unknown(_))));
    assert!(matches!(renamed.await.unwrap(), Err(EngineError::Unknown(_))));
    engine.close().await;
    let again = Engine::open(engine.inner.options.clone()).await.unwrap();
    assert!(again.list(ListFilter::All).is_empty(), "its record came back");
    again.close().await;
}

#[tokio::test]
async fn the_end_of_a_run_is_not_missed_where_the_next_follows_at_once() {
    let running = record(1, "quick").starting(false).unwrap().running(7, 1).unwrap();
    let (run, container) = (running.run, Arc::new(Container::new(running)));
    let waiting = container.clone();
    let waited = tokio::spawn(async move {
        waiting.stopped(run).await;
        waiting.over(run).await;
    });
    settled().await;
    // Nobody has a chance to look between these.
    let exit = crate::record::Exit { code: 137, error: String::new(), oom_killed: false, finished_ms: 2 };
    container.change(|record| record.exited(exit)).unwrap();
    container.change(|record| record.starting(false)).unwrap();
    tokio::time::timeout(std::time::Duration::from_secs(20), waited).await.expect("the end was missed").unwrap();
}

#[tokio::test]
async fn an_archive_that_breaks_off_between_two_files_is_refused_and_leaves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let Some(engine) = engine(&dir).await else { return };
    for name in ["first", "second"] {
        fs::write(dir.path().join(name), name).unwrap();
    }
    let packed = Command::new("tar").arg("-C").arg(dir.path()).args(["-c", "first", "second"]).output().unwrap().stdout;
    // A header and a block of data: all of the first file, and nothing of the second.
    for (length, is_whole) in [(1024, false), (packed.len(), true)] {
        let (sender, archive) = mpsc::channel(2);
        sender.send(Ok(Bytes::copy_from_slice(&packed[..length]))).await.unwrap();
        if is_whole {
            sender.send(Ok(Bytes::new())).await.unwrap();
        }
        drop(sender);
        let request = VolumeRequest { name: Some("data".parse().unwrap()), ..VolumeRequest::default() };
        let imported = engine.import_volume(request, archive).await;
        assert_eq!(imported.is_ok(), is_whole, "{imported:?}");
        assert_eq!(engine.volume("data").is_ok(), is_whole);
        assert_eq!(fs::read_dir(dir.path().join("data/volumes")).unwrap().count(), usize::from(is_whole));
    }
    engine.close().await;
}

/// A btrfs in a file, for as long as the value lives; none where this machine lacks something.
struct Btrfs(PathBuf);

impl Btrfs {
    fn on(dir: &std::path::Path) -> Option<Self> {
        let file = dir.with_extension("btrfs");
        fs::File::create(&file).unwrap().set_len(256 << 20).unwrap();
        fs::create_dir(dir).unwrap();
        let run = |program: &str, arguments: &[&std::ffi::OsStr]| {
            Command::new(program).args(arguments).output().is_ok_and(|output| output.status.success())
        };
        let made = run("mkfs.btrfs", &["--quiet".as_ref(), file.as_os_str()])
            && run("mount", &["--no-mtab".as_ref(), "-o".as_ref(), "loop".as_ref(), file.as_os_str(), dir.as_os_str()]);
        if !made {
            eprintln!("SKIPPED: this takes mkfs.btrfs of Debian's btrfs-progs, and btrfs and loop devices in the kernel");
        }
        made.then(|| Self(dir.to_owned()))
    }

    fn counts(&self) -> bool {
        Command::new("btrfs").args(["qgroup", "show"]).arg(&self.0).output().unwrap().status.success()
    }
}

impl Drop for Btrfs {
    fn drop(&mut self) {
        let _ = nix::mount::umount2(&self.0, nix::mount::MntFlags::MNT_DETACH);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_waits_while_the_first_limit_of_a_size_has_all_files_counted() {
    let dir = tempfile::tempdir().unwrap();
    if !nix::unistd::geteuid().is_root() {
        return eprintln!("SKIPPED: an engine needs root");
    }
    let Some(disk) = Btrfs::on(&dir.path().join("data")) else { return };
    let engine = Engine::open(EngineOptions { storage: StorageDriver::Btrfs, ..options(&dir) }).await.unwrap();
    assert!(!disk.counts());
    // A removal of an image has its turn: whoever is counted for must not have taken one.
    let turn = engine.inner.image_use.write().await;
    let creator = engine.clone();
    let request = CreateRequest { image: "nothing".into(), size_bytes: Some(1 << 20), ..CreateRequest::default() };
    let creating = tokio::spawn(async move { creator.create(request).await });
    let counted = async {
        while !disk.counts() {
            yield_now().await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(20), counted).await.expect("it is counted during the turn");
    drop(turn);
    assert!(creating.await.unwrap().is_err(), "there is no such image");
    engine.close().await;
}

#[tokio::test]
async fn an_interrupted_removal_is_finished_whatever_state_was_last_stored() {
    use crate::record::ContainerState::{Created, Exited, Removing, Running, Starting};
    for state in [Created, Exited, Removing, Starting, Running] {
        let dir = tempfile::tempdir().unwrap();
        let Some(engine) = engine(&dir).await else { return };
        // An automatic removal renames the directory without storing the exit first.
        let record = crate::record::ContainerRecord { state, auto_remove: true, ..record(1, "doomed") };
        let trash = crate::paths::trash(&options(&dir).data_dir, record.id);
        engine.inner.put(&record).await.unwrap();
        engine.close().await;
        fs::create_dir(trash).unwrap();
        let again = Engine::open(options(&dir)).await.unwrap();
        assert!(again.list(ListFilter::All).is_empty(), "{state:?}");
        again.close().await;
    }
}
