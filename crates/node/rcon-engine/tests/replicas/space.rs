//! The size of an image: its limit, shrinking, and history that gives way.

use std::fs;

use rcon_engine::SnapshotReason;

use super::{ID, IMAGE, Node, SIZE, eventually, shell};

impl Node {
    fn image_bytes(&self) -> u64 {
        self.path(IMAGE).with_extension("img").metadata().unwrap().len()
    }

    /// Writes a new file, once the image has room for it.
    async fn add_file(&self, name: &str, mebibytes: usize) {
        eventually("the image has room", || self.info().used_bytes < self.info().size_bytes / 4 * 3).await;
        self.fill(name, mebibytes);
        let is_current = || self.info().used_bytes >= shell(&self.data(), "du -sB1 . | cut -f1").trim().parse::<u64>().unwrap();
        eventually("the file is counted", is_current).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn both_images_give_back_the_space_of_deleted_files_also_after_a_crash() {
    let Some((primary, standby)) = Node::pair().await else { return };
    for number in 0..5 {
        primary.add_file(&format!("log{number}"), 40).await;
        primary.fill(&format!("kept{number}"), 1);
    }
    primary.send_to(&standby, false).await.unwrap();
    assert!(primary.image_bytes() > SIZE && standby.image_bytes() > SIZE);
    shell(&primary.data(), "rm log*");
    primary.send_to(&standby, false).await.unwrap();
    let primary = primary.restart("btrfs subvolume sync $IMAGE; btrfs filesystem sync $IMAGE; btrfs filesystem resize 256M $IMAGE").await;
    eventually("both have shrunk", || [&primary, &standby].map(Node::image_bytes) == [SIZE; 2]).await;
    primary.write("two");
    primary.send_to(&standby, false).await.unwrap();
    let standby = standby.restart("umount --no-mtab $IMAGE").await;
    assert!(standby.engine.scrub_replica(ID, true).await.unwrap());
    assert_eq!((standby.promoted_rows().await.as_str(), fs::read(standby.data().join("kept4")).unwrap()), ("two", vec![1; 1 << 20]));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_that_outgrows_its_size_leaves_a_fifth_of_the_disk() {
    let Some(node) = Node::plain().await else { return };
    node.convert(&["data"]).await.unwrap();
    let disk = || rustix::fs::statvfs(node.path("")).unwrap();
    let filler = (disk().f_bavail - disk().f_blocks / 5) * disk().f_frsize - (40 << 20);
    shell(&node.path(""), &format!("fallocate -l {filler} filler"));
    node.fill("large", 190);
    eventually("the shortage is reported", || node.info().space_error.is_some()).await;
    assert!(node.image_bytes() > SIZE && disk().f_bavail >= disk().f_blocks / 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_oldest_history_gives_way_and_only_files_grow_the_image() {
    let Some(node) = Node::plain().await else { return };
    node.convert(&["data"]).await.unwrap();
    let (ids, mut taken) = (|| node.info().history.iter().map(|entry| entry.id).collect::<Vec<_>>(), Vec::new());
    // For one large write btrfs would set nearly all of so small an image aside, which then grows for its metadata.
    let write = |name: &str, mebibytes: u32| {
        shell(&node.data(), &format!("dd if=/dev/zero of={name} bs=1M count={mebibytes} conv=notrunc oflag=dsync; sync -f ."))
    };
    for _ in 0..3 {
        write("table", 45);
        taken.push(node.engine.take_history(ID, SnapshotReason::Manual).await.unwrap().id);
    }
    write("table", 45);
    eventually("there is room again", || ids().len() < 3 && node.info().used_bytes < 160 << 20).await;
    assert_eq!((ids().as_slice(), node.image_bytes()), (&taken[1..], SIZE));

    for entry in &taken[1..] {
        node.engine.remove_history(ID, *entry).await.unwrap();
    }
    let last = node.engine.take_history(ID, SnapshotReason::Manual).await.unwrap().id;
    shell(&node.data(), "btrfs subvolume sync .; btrfs filesystem sync .");
    write("large", 135);
    eventually("the image grows", || node.image_bytes() > SIZE).await;
    assert_eq!(ids(), [last]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_volume_is_created_in_its_image_again_but_never_in_that_of_a_standby() {
    let Some((primary, standby)) = Node::pair().await else { return };
    primary.engine.remove_volume("data", false, None).await.unwrap();
    primary.set_term(1).await.unwrap();
    primary.convert(&["data"]).await.unwrap();
    primary.write("restored");
    assert!(standby.convert(&["data"]).await.is_err());
    primary.send_to(&standby, false).await.unwrap();
    assert_eq!(standby.promoted_rows().await, "restored");
}
