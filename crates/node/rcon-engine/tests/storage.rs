//! Root file systems as snapshots of btrfs.

use std::fs;

use crate::support::{Host, log_text, request, until, within};
use rcon_engine::{CommitRequest, CreateRequest, Engine, EngineOptions, LogQuery, StorageDriver};

async fn changes(engine: &Engine, id: rcon_types::ContainerId) -> Vec<String> {
    engine.diff(id).await.unwrap().iter().map(|change| format!("{:?} {}", change.kind, change.path)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_on_btrfs_is_a_snapshot_of_its_image() {
    let Some(host) = Host::on_btrfs() else { return };
    let engine = host.engine().await;
    let script = "busybox rm /etc/script; echo more >> /etc/group; busybox mkdir -p /new/deep; echo text > /new/file; cat /new/file";
    let id = host.run(&engine, "one", script).await;
    assert_eq!(within(engine.wait(id)).await.unwrap().code, 0);
    assert_eq!(log_text(&engine, id, LogQuery::default()).await, "text\n");
    let expected = ["Changed /etc", "Changed /etc/group", "Deleted /etc/script", "Added /new", "Added /new/deep", "Added /new/file"];
    assert_eq!(changes(&engine, id).await, expected);
    let (_, bytes) = engine.disk_usage(false).await.unwrap().containers.remove(0);
    assert!(bytes < 100_000, "{bytes} bytes: what it shares with its image is not its own");

    engine.commit(id, CommitRequest { reference: Some("two".into()), ..CommitRequest::default() }).await.unwrap();
    let look = "cat /new/file; test -e /etc/script || echo gone; busybox tail -n 1 /etc/group";
    let second = engine.create(CreateRequest { image: "two".into(), ..request("two", look) }).await.unwrap().id;
    host.start(&engine, second).await;
    within(engine.wait(second)).await.unwrap();
    assert_eq!(log_text(&engine, second, LogQuery::default()).await, "text\ngone\nmore\n");
    assert_eq!(changes(&engine, second).await, [""; 0]);

    // It stays what it was made as when the daemon is told otherwise.
    engine.close().await;
    drop(engine);
    let engine = Engine::open(EngineOptions { storage: StorageDriver::Overlayfs, ..host.options() }).await.unwrap();
    host.start(&engine, second).await;
    within(engine.wait(second)).await.unwrap();
    assert_eq!(changes(&engine, second).await, [""; 0]);
    for id in [id, second] {
        engine.remove(id, false, false).await.unwrap();
    }
    for image in ["two", "busybox"] {
        engine.remove_image(image, false).await.unwrap();
    }
    let count = |dir: &str| fs::read_dir(host.data_dir().join(dir)).unwrap().count();
    until("the end of all subvolumes", || count("containers") + count("snapshots") == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_holds_no_more_than_it_may() {
    let Some(host) = Host::on_btrfs() else { return };
    let engine = host.engine().await;
    let script = "busybox dd if=/dev/zero of=/big bs=1M count=64 2>&1 && sync; echo ended";
    let limited = CreateRequest { size_bytes: Some(24 << 20), ..request("small", script) };
    let id = engine.create(limited.clone()).await.unwrap().id;
    host.start(&engine, id).await;
    within(engine.wait(id)).await.unwrap();
    let text = log_text(&engine, id, LogQuery::default()).await;
    assert!(text.contains("quota exceeded") && text.ends_with("ended\n"), "{text}");
    engine.close().await;
    drop(engine);
    let engine = Engine::open(EngineOptions { storage: StorageDriver::Overlayfs, ..host.options() }).await.unwrap();
    let refused = engine.create(CreateRequest { name: "other".into(), ..limited }).await.unwrap_err().to_string();
    assert!(refused.contains("overlayfs") && refused.contains("btrfs also supports them"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_holds_no_more_than_it_may_where_projects_have_quotas() {
    let Some(host) = Host::on_disk_with_quotas() else { return };
    let engine = host.engine().await;
    let script = "busybox dd if=/dev/zero of=/big bs=1M count=64 2>&1; busybox rm /big; echo kept > /small && cat /small";
    let limited = |name: &str| CreateRequest { size_bytes: Some(24 << 20), ..request(name, script) };
    for name in ["first", "second"] {
        let id = engine.create(limited(name)).await.unwrap().id;
        host.start(&engine, id).await;
        within(engine.wait(id)).await.unwrap();
        let text = log_text(&engine, id, LogQuery::default()).await;
        // ext4 says that the quota is exceeded, XFS that there is no space left.
        assert!((text.contains("quota exceeded") || text.contains("No space left")) && text.ends_with("kept\n"), "{text}");
    }
    let free = engine.create(request("free", "busybox dd if=/dev/zero of=/big bs=1M count=64 && echo whole")).await.unwrap().id;
    host.start(&engine, free).await;
    within(engine.wait(free)).await.unwrap();
    assert!(log_text(&engine, free, LogQuery::default()).await.ends_with("whole\n"));
    engine.close().await;
}
