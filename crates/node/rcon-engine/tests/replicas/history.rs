//! The history of an image: taking it, rolling back, restoring into it, and mirroring it to a standby.

use std::{fs, os::unix::fs::MetadataExt, path::PathBuf};

use rcon_engine::{EngineError, HistoryEntry, SnapshotReason};
use rcon_spawn::BoxFuture;
use rcon_types::{Failure, FailureKind};
use tokio::sync::{mpsc, oneshot};

use super::{ID, IMAGE, Node, eventually, shell};

impl Node {
    async fn primary() -> Option<Self> {
        let node = Self::plain().await?;
        node.convert(&["data"]).await.unwrap();
        Some(node)
    }

    async fn save(&self) -> u32 {
        self.engine.take_history(ID, SnapshotReason::Manual).await.unwrap().id
    }

    async fn roll_back(&self, entry: u32, index: u64) -> Result<(), EngineError> {
        self.engine.roll_back_replica(ID, entry, (1, index)).await
    }

    /// Returns the length of the streams.
    async fn mirror_to(&self, standby: &Self, index: u64) -> Result<usize, EngineError> {
        let (own, mut length) = (self.info(), 0);
        standby.engine.mirror_history(ID, (1, index), own.history.clone(), own.deployed).await?;
        for entry in own.history.into_iter().rev() {
            if standby.entry_ids().contains(&entry.id) {
                continue;
            }
            let mut stream = self.engine.send_history(ID, entry.clone(), standby.info().snapshots, standby.entry_ids());
            let (sender, pieces) = mpsc::channel(1024);
            while let Some(piece) = stream.recv().await.transpose()? {
                length += piece.len();
                sender.try_send(Ok(piece)).unwrap();
            }
            standby.engine.receive_history(ID, (1, index), entry, pieces).await?;
        }
        Ok(length)
    }

    async fn restore(
        &self,
        fill: impl FnOnce(PathBuf) -> BoxFuture<'static, Result<(), Failure>> + Send + 'static,
    ) -> Result<HistoryEntry, Failure> {
        self.engine.restore_into_history(ID, ["data".parse().unwrap()].into(), 0, "backup".to_owned(), Box::new(fill)).await
    }

    fn entry_ids(&self) -> Vec<u32> {
        self.info().history.iter().map(|entry| entry.id).collect()
    }

    fn history_subvolumes(&self) -> usize {
        fs::read_dir(self.path(IMAGE).join("history")).map_or(0, Iterator::count)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_happens_once_in_a_step_can_be_undone_and_is_sent_as_an_increment() {
    let Some((primary, standby)) = Node::pair().await else { return };
    primary.fill("large", 4);
    let first = primary.save().await;
    primary.write("two");
    primary.send_to(&standby, false).await.unwrap();
    primary.roll_back(first, 5).await.unwrap();
    assert_eq!(primary.rows(), "one");
    primary.write("three");
    primary.roll_back(first, 5).await.unwrap();
    let saved = primary.info().history.pop().unwrap();
    assert_eq!((primary.rows().as_str(), saved.reason, primary.history_subvolumes()), ("three", SnapshotReason::Rollback, 2));
    assert!(primary.send_to(&standby, false).await.unwrap() < 1 << 20);
    primary.roll_back(saved.id, 6).await.unwrap();
    assert!(primary.send_to(&standby, false).await.unwrap() < 1 << 20);
    assert_eq!((primary.rows().as_str(), standby.promoted_rows().await.as_str()), ("two", "two"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_during_a_rollback_leaves_the_files_that_the_state_says() {
    let commit = r#"sed -i 's/"rolled_back":null/"rolled_back":[1,5]/' $IMAGE/state.json"#;
    for (rest, expected) in [("true", "two"), (commit, "one"), (&*format!("{commit}; btrfs subvolume delete $IMAGE/live"), "one")] {
        let Some(node) = Node::primary().await else { return };
        let first = node.save().await;
        node.write("two");
        let prepare = format!("btrfs subvolume snapshot $IMAGE/history/{first:08x} $IMAGE/history/live-1-5");
        let node = node.restart(&format!("{prepare}; umount --no-mtab volumes/data/_data; {rest}")).await;
        assert_eq!((node.rows().as_str(), node.history_subvolumes()), (expected, 1), "{rest}");
        node.roll_back(first, 5).await.unwrap();
        assert_eq!(node.rows(), "one");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_that_a_rollback_empties_is_not_lost() {
    let Some(node) = Node::primary().await else { return };
    fs::remove_file(node.data().join("rows")).unwrap();
    let empty = node.save().await;
    node.write("two");
    shell(&node.path("volumes/data"), "printf 7 >copy-id; touch had-files");
    node.roll_back(empty, 5).await.unwrap();
    assert_eq!(node.engine.volume_content("data").await.unwrap(), Some(rcon_engine::VolumeContent::Empty));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_that_would_lose_files_changes_nothing() {
    let Some(node) = Node::primary().await else { return };
    let first = node.save().await;
    node.write("two");
    let writer = fs::File::options().append(true).open(node.data().join("rows")).unwrap();
    assert!(matches!(node.roll_back(first, 5).await, Err(EngineError::VolumeOpenForWriting { .. })));
    drop(writer);
    shell(&node.data(), "btrfs subvolume create nested");
    assert!(node.roll_back(first, 5).await.unwrap_err().to_string().contains("subvolumes"));
    assert!(node.engine.take_history(ID, SnapshotReason::Manual).await.is_err());
    shell(&node.data(), "btrfs subvolume delete nested");
    node.convert(&["data", "logs"]).await.unwrap();
    assert!(node.roll_back(first, 5).await.unwrap_err().to_string().contains("lacks volume `logs`"));
    assert_eq!((node.rows().as_str(), node.entry_ids(), node.history_subvolumes()), ("two", vec![first], 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_a_removed_volume_do_not_come_back_and_the_history_ends_with_the_last_one() {
    let Some(node) = Node::primary().await else { return };
    node.convert(&["data", "logs"]).await.unwrap();
    fs::write(node.path("volumes/logs/_data/secret"), "old").unwrap();
    let first = node.save().await;
    node.engine.remove_volume("logs", false, None).await.unwrap();
    node.roll_back(first, 5).await.unwrap();
    assert!(node.engine.volume("logs").is_err() && !node.path(IMAGE).join("live/logs").exists());
    node.convert(&["data", "logs"]).await.unwrap();
    assert!(node.roll_back(first, 6).await.is_err());
    for name in ["data", "logs"] {
        node.engine.remove_volume(name, false, None).await.unwrap();
    }
    assert_eq!((node.entry_ids().len(), node.history_subvolumes()), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_image_gets_hourly_entries_after_changes_and_deploy_entries_for_other_work() {
    let Some((node, standby)) = Node::pair().await else { return };
    let new_fields = r#"s/,"(history|deployed|rolled_back|without_standby|hourly_snapshots)":(\[\]|\{\}|null|false)//g"#;
    let mut node = node.restart(&format!("sed -Ei '{new_fields}' $IMAGE/state.json")).await;
    for (rows, expected) in [(None, 1), (None, 1), (Some("two"), 2), (Some("three"), 2)] {
        rows.into_iter().for_each(|rows| node.write(rows));
        node.engine.take_hourly_history(ID, 2).await.unwrap();
        node.send_to(&standby, false).await.unwrap();
        assert_eq!(node.history_subvolumes(), expected);
        node = node.restart(r#"sed -Ei 's/"taken_ms":[0-9]+,"reason"/"taken_ms":1,"reason"/g' $IMAGE/state.json"#).await;
    }
    node.engine.take_hourly_history(ID, 0).await.unwrap();
    for (work, expected) in [(1, 1), (1, 1), (2, 2), (1, 3), (2, 3)] {
        node.engine.take_deploy_history(ID, "db".to_owned(), work).await.unwrap();
        assert_eq!(node.history_subvolumes(), expected);
    }
    node.engine.revert_volumes(ID).await.unwrap();
    fs::remove_file(node.data().join("rows")).unwrap();
    node.convert(&["data"]).await.unwrap();
    node.engine.take_deploy_history(ID, "db".to_owned(), 3).await.unwrap();
    assert_eq!(node.history_subvolumes(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn taking_an_entry_ends_no_stream() {
    let Some(node) = Node::primary().await else { return };
    node.fill("large", 16);
    let snapshot = node.engine.snapshot_replica(ID, Vec::new(), None).await.unwrap();
    let mut stream = node.engine.send_snapshot(ID, snapshot, Vec::new());
    stream.recv().await.unwrap().unwrap();
    node.save().await;
    while !stream.recv().await.unwrap().unwrap().is_empty() {}
    assert_eq!(node.history_subvolumes(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_mirrors_the_history_by_increments_in_its_term_and_has_it_after_a_hand_over() {
    let Some((primary, standby)) = Node::pair().await else { return };
    primary.fill("large", 4);
    shell(&primary.data(), "touch tool; chmod 4755 tool");
    let first = primary.save().await;
    shell(&primary.data(), "echo two >rows; chown 9 tool; chmod 4755 tool");
    let (second, third) = (primary.save().await, primary.save().await);
    primary.send_to(&standby, false).await.unwrap();
    let recovery_point = standby.info().snapshots;
    assert!(primary.mirror_to(&standby, 1).await.unwrap() < 1 << 20);
    assert_eq!((standby.entry_ids(), standby.info().snapshots), (vec![first, second, third], recovery_point));

    primary.engine.remove_history(ID, second).await.unwrap();
    assert!(primary.mirror_to(&standby, 0).await.is_err() && standby.engine.history_path(ID, second).is_ok());
    primary.mirror_to(&standby, 1).await.unwrap();
    assert!(standby.engine.history_path(ID, second).is_err());

    primary.send_to(&standby, true).await.unwrap();
    standby.promoted_rows().await;
    assert!(primary.mirror_to(&standby, 2).await.is_err(), "a primary's history is its own");
    standby.roll_back(first, 5).await.unwrap();
    assert_eq!((standby.rows().as_str(), standby.data().join("tool").metadata().unwrap().mode() & 0o7777), ("one", 0o4755));
    primary.engine.remove_volume("data", false, None).await.unwrap();
    primary.set_term(2).await.unwrap();
    assert_eq!(primary.entry_ids(), [first, third]);
    assert!(standby.send_to(&primary, false).await.unwrap() + standby.mirror_to(&primary, 2).await.unwrap() < 1 << 20);
    assert_eq!(primary.entry_ids(), standby.entry_ids());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_is_an_entry_only_when_it_is_whole() {
    let Some((node, standby)) = Node::pair().await else { return };
    assert!(node.restore(|_| Box::pin(async { Err(Failure::new(FailureKind::Internal, "cut")) })).await.is_err());
    eventually("its files are deleted", || node.history_subvolumes() == 0).await;

    let (resume, resumed) = oneshot::channel::<()>();
    let restore = node.restore(move |directory| {
        Box::pin(async move {
            resumed.await.unwrap();
            fs::write(directory.join("data/rows"), "restored").unwrap();
            Ok(())
        })
    });
    let meanwhile = async {
        eventually("it has begun", || node.history_subvolumes() == 1).await;
        node.save().await;
        resume.send(()).unwrap();
    };
    let (entry, ()) = tokio::join!(restore, meanwhile);
    node.roll_back(entry.unwrap().id, 5).await.unwrap();
    node.send_to(&standby, false).await.unwrap();
    assert_eq!((node.rows().as_str(), standby.promoted_rows().await.as_str()), ("restored", "restored"));
}
