//! A file system that fills up under a manager: it must not be the end of it.

use std::{
    fs,
    path::PathBuf,
    process::{Command, Stdio},
    time::Instant,
};

use crate::support::{Cluster, DEADLINE};
use rcon_raft::{DiskLimits, ProposeError, Timing};

/// Set in the copy of this test that runs inside a mount namespace of its own.
const INSIDE: &str = "RCON_RAFT_FULL_DISK";
/// Printed by that copy at its end: a test program also succeeds when its filter matches no test.
const FINISHED: &str = "finished in the small file system";

#[test]
fn a_disk_that_fills_up_stops_writes_and_not_the_manager() {
    in_a_small_file_system(fill_up);
}

#[test]
fn a_leader_whose_disk_is_full_makes_way_for_one_that_has_room() {
    in_a_small_file_system(fill_up_the_leader);
}

/// Runs the current test again in a mount namespace, where [`INSIDE`] names a file system of 24 MiB and `body` gets its path.
fn in_a_small_file_system<F: Future<Output = ()>>(body: impl FnOnce(PathBuf) -> F) {
    if let Some(path) = std::env::var_os(INSIDE) {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        runtime.block_on(body(path.into()));
        println!("{FINISHED}");
        return;
    }
    let root = Command::new("id").arg("-u").output().is_ok_and(|out| out.stdout == b"0\n");
    if !root {
        eprintln!("SKIPPED: mounting a small file system needs root");
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let test = std::thread::current().name().expect("a test runs on a thread with its name").to_owned();
    let script =
        format!("mount --no-mtab -t tmpfs -o size=24m rcon-test {} && exec \"$0\" --exact {test} --nocapture", directory.path().display());
    let output = Command::new("unshare")
        .args(["--mount", "--propagation", "private", "sh", "-c", &script])
        .arg(std::env::current_exe().unwrap())
        .env(INSIDE, directory.path())
        .stderr(Stdio::inherit())
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && stdout.contains(FINISHED), "{}: {stdout}", output.status);
}

async fn fill_up_the_leader(path: PathBuf) {
    let directory = tempfile::tempdir_in(&path).unwrap();
    let disk = DiskLimits { ballast_bytes: 128 << 10, refuse_below_bytes: 4 << 20 };
    let mut cluster = Cluster::found(directory, crate::support::patient(), disk).await;
    let elsewhere = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        cluster.join_in(elsewhere.path()).await;
    }
    cluster.all_vote().await;
    assert_eq!(cluster.leader().await, 0);
    let filler = path.join("filler");
    fs::write(&filler, vec![1; 64 << 20]).unwrap_err();
    // What is left is too little for proposals, and enough for a vote.
    let taken = fs::metadata(&filler).unwrap().len();
    fs::File::options().write(true).open(&filler).unwrap().set_len(taken - (2 << 20)).unwrap();
    let since = Instant::now();
    while cluster.leader().await == 0 {
        cluster.hosts[1].consensus().propose(cluster.network(&format!("n{}", since.elapsed().as_nanos()))).await.unwrap();
        assert!(since.elapsed() < DEADLINE, "the leader stays");
    }
    eprintln!("another one led after {} ms", since.elapsed().as_millis());
    // Whichever manager is asked.
    for (position, host) in cluster.hosts.iter().enumerate() {
        host.consensus().propose(cluster.network(&format!("after-{position}"))).await.unwrap();
    }
}

async fn fill_up(path: PathBuf) {
    let directory = tempfile::tempdir_in(&path).unwrap();
    // Nothing is refused beforehand, so that the log itself meets the full disk.
    let disk = DiskLimits { ballast_bytes: 128 << 10, refuse_below_bytes: 0 };
    let cluster = Cluster::found(directory, Timing::default(), disk).await;
    let consensus = cluster.hosts[0].consensus();
    consensus.propose(cluster.network("before")).await.unwrap();
    let filler = path.join("filler");
    fs::write(&filler, vec![1; 64 << 20]).unwrap_err();
    let mut written = 1;
    let error = loop {
        match consensus.propose(cluster.network(&format!("n{written}"))).await {
            Ok(_) => written += 1,
            Err(error) => break error,
        }
    };
    eprintln!("after {written} writes: {}", error.failure());
    assert!(!matches!(error, ProposeError::Rejected(_)), "{error:?}");
    assert!(consensus.state().network_by_name("before").is_some(), "what is there can be read");
    fs::remove_file(&filler).unwrap();
    let (since, after) = (Instant::now(), cluster.network("after"));
    loop {
        match consensus.propose(after.clone()).await {
            Ok(_) => break,
            Err(error) => assert!(since.elapsed() < DEADLINE, "{error:?}"),
        }
    }
    let state = consensus.read().await.unwrap();
    assert!(state.network_by_name("before").is_some() && state.networks().count() > written);
}
