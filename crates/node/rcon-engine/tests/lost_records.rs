//! An engine whose `engine.redb` or `images.json` is missing, empty or older deletes and kills nothing.

use std::{fs, path::PathBuf};

use rcon_engine::{
    ContainerState, CreateRequest, Engine, EngineError, EventKind, ListFilter, SetAside, StopRequest, VolumeRequest, read_set_aside,
};
use rcon_image::PruneFilter;
use rcon_types::{ContainerId, Mount};

use crate::support::{Host, create, request, until, within};

const WRITE_AND_WAIT: &str = "echo own > /own; echo shared > /data/file; while ! test -e /end; do sleep 0.02; done; exit 7";

fn with_volume(name: &str, volume: &str) -> CreateRequest {
    CreateRequest { mounts: vec![Mount::from_volume_flag(volume).unwrap()], ..request(name, WRITE_AND_WAIT) }
}

fn container_dir(host: &Host, id: ContainerId) -> PathBuf {
    host.data_dir().join(format!("containers/{id}"))
}

async fn run(host: &Host, engine: &Engine, request: CreateRequest) -> ContainerId {
    let id = engine.create(request).await.unwrap().id;
    host.start(engine, id).await;
    until("the container's write", || container_dir(host, id).join("upper/own").exists()).await;
    id
}

/// The contents of the store and of the image index.
fn save(host: &Host) -> [Option<Vec<u8>>; 2] {
    ["engine.redb", "images.json"].map(|name| fs::read(host.data_dir().join(name)).ok())
}

/// Opens an engine on these contents of the store and of the image index; none removes the file.
async fn open_with(host: &Host, files: &[Option<Vec<u8>>; 2]) -> Engine {
    for (name, content) in ["engine.redb", "images.json"].iter().zip(files) {
        let path = host.data_dir().join(name);
        content.as_ref().map_or_else(|| fs::remove_file(&path), |content| fs::write(&path, content)).unwrap();
    }
    Box::pin(within(Engine::open(host.options()))).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_records_cost_no_file_and_no_process_and_the_right_ones_bring_everything_back() {
    let Some(host) = Host::new() else { return };
    Engine::open(host.options()).await.unwrap().close().await;
    let older = [save(&host)[0].clone(), Some(br#"{"version": 1, "images": []}"#.to_vec())];
    let engine = host.engine().await;
    let running = run(&host, &engine, with_volume("running", "data:/data")).await;
    let created = create(&engine, "created", "true").await;
    let pid = engine.inspect(running).unwrap().pid;
    engine.close().await;
    let current = save(&host);

    for files in [[None, None], [Some(Vec::new()), Some(Vec::new())], older] {
        let engine = open_with(&host, &files).await;
        assert!(engine.list(ListFilter::All).is_empty() && engine.images().list().is_empty());
        engine.prune_images(PruneFilter { all: true, ..PruneFilter::default() }).await.unwrap();
        engine.prune_volumes(true, &[]).await.unwrap();
        assert!(engine.is_running_without_record(running) && !engine.is_running_without_record(created));
        let set_aside = engine.set_aside();
        let [SetAside::Container { .. }, SetAside::Container { .. }, SetAside::Volume { .. }, SetAside::Image { .. }] = &set_aside[..]
        else {
            panic!("{set_aside:?}")
        };
        assert_eq!(read_set_aside(&host.run_dir()), set_aside);
        engine.close().await;
    }

    let engine = open_with(&host, &current).await;
    assert_eq!((engine.set_aside(), read_set_aside(&host.run_dir())), (vec![], vec![]));
    assert_eq!(engine.inspect(running).unwrap().pid, pid);
    fs::write(container_dir(&host, running).join("merged/end"), "").unwrap();
    assert_eq!(within(engine.wait(running)).await.unwrap().code, 7);
    assert_eq!(fs::read_to_string(engine.volume("data").unwrap().mountpoint.join("file")).unwrap(), "shared\n");
    host.start(&engine, created).await;
    assert_eq!(within(engine.wait(created)).await.unwrap().code, 0);
    engine.images().resolve("busybox").unwrap();
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_container_without_a_record_uses_stays_until_its_removal_is_recorded() {
    for has_summary in [true, false] {
        let Some(host) = Host::new() else { return };
        let engine = host.engine().await;
        let options = [("type", "tmpfs"), ("device", "tmpfs")].map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        engine.create_volume(VolumeRequest { name: Some("data".parse().unwrap()), options, ..VolumeRequest::default() }).await.unwrap();
        engine.close().await;
        let older = save(&host);
        let engine = open_with(&host, &older).await;
        let id = run(&host, &engine, with_volume("newer", "data:/data")).await;
        let file = engine.volume("data").unwrap().mountpoint.join("file");
        until("the write to the volume", || file.exists()).await;
        engine.close().await;
        if !has_summary {
            fs::remove_file(container_dir(&host, id).join("summary.json")).unwrap();
        }

        let engine = open_with(&host, &older).await;
        assert!(file.exists(), "the volume stays mounted");
        let in_use = engine.remove_volume("data", false, None).await.unwrap_err();
        assert!(matches!(in_use, EngineError::VolumeInUse { .. }), "{in_use:?}");
        for error in [in_use, engine.remove_image("busybox", false).await.unwrap_err()] {
            assert!(error.failure().hint.unwrap().contains("rconctl doctor"), "{error:?}");
        }
        assert!(engine.prune_images(PruneFilter { all: true, ..PruneFilter::default() }).await.unwrap().removed.deleted.is_empty());
        engine.close().await;

        fs::create_dir(host.data_dir().join(format!("containers/removed-{id}"))).unwrap();
        let engine = Engine::open(host.options()).await.unwrap();
        assert_eq!((engine.set_aside(), host.leftovers()), (vec![], vec![]));
        assert_eq!(fs::read_dir(host.data_dir().join("containers")).unwrap().count(), 0);
        engine.remove_volume("data", false, None).await.unwrap();
        engine.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_in_an_older_store_does_not_kill_a_later_run() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let id = run(&host, &engine, with_volume("db", "data:/data")).await;
    let (mut events, stopper) = (engine.events(), engine.clone());
    // As process 1 the shell ignores SIGTERM, so the stop stays pending.
    let stop = tokio::spawn(async move { stopper.stop(id, StopRequest { timeout_s: Some(1000), signal: String::new() }).await });
    while !matches!(within(events.recv()).await.unwrap().kind, EventKind::Signalled(15)) {}
    engine.close().await;
    stop.await.unwrap().unwrap_err();
    let older = save(&host);
    let engine = open_with(&host, &older).await;
    let pending_stop = |engine: &Engine| serde_json::to_value(engine.inspect(id).unwrap()).unwrap()["kill_at_ms"].is_u64();
    assert!(pending_stop(&engine));
    engine.kill(id, "").await.unwrap();
    within(engine.wait(id)).await.unwrap();
    host.start(&engine, id).await;
    engine.close().await;

    let engine = open_with(&host, &older).await;
    assert_eq!((engine.inspect(id).unwrap().state, pending_stop(&engine)), (ContainerState::Running, false));
    within(engine.remove(id, true, true)).await.unwrap();
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_creation_and_a_removal_that_a_power_loss_undid_leave_nothing() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let removed = create(&engine, "removed", "true").await;
    engine.remove(removed, false, true).await.unwrap();
    engine.close().await;
    let before = save(&host);
    let engine = open_with(&host, &before).await;
    let interrupted = container_dir(&host, create(&engine, "interrupted", "true").await);
    engine.close().await;
    fs::rename(interrupted.join("summary.json"), interrupted.join("creating.json")).unwrap();
    fs::create_dir_all(container_dir(&host, removed).join("upper")).unwrap();

    let engine = open_with(&host, &before).await;
    assert_eq!(fs::read_dir(host.data_dir().join("containers")).unwrap().count(), 0);
    engine.close().await;
}
