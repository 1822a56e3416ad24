//! Managers under faults: nothing acknowledged is lost, nothing stale is read; and who watches that would notice.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use rcon_lab::{DataDisk, HostOptions};
use rcon_tests::Cluster;
use rcon_tests::history::faults::{Kind, Victims};
use rcon_tests::history::{Fault, Summary, Trial, Unrecovered, Violation, seed};

/// Times that a planted bug may stay unnoticed.
const ROUNDS: usize = 5;
/// After this time without a write, managers with a planted bug are taken for lost. Sound ones need three seconds at most.
const LOST: Duration = Duration::from_secs(15);

fn machine_can() -> bool {
    let can = DataDisk::SyncedOnly.is_available();
    if !can {
        eprintln!("SKIPPED: there is no /dev/fuse");
    }
    can && rcon_tests::machine_can()
}

/// One cluster at a time: elections of five managers want the processors for themselves.
fn alone() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Managers on hosts that lose what was not synced when their power goes.
fn managers(count: usize, planted_bug: Option<&str>) -> Cluster {
    let environment = planted_bug.map(|bug| ("RCON_PLANTED_BUG".to_owned(), bug.to_owned())).into_iter().collect();
    let host = HostOptions { data: DataDisk::SyncedOnly, environment, ..HostOptions::default() };
    let cluster = Cluster::hosts_with(vec![host; count]);
    cluster.init();
    if planted_bug.is_some() {
        let log = std::fs::read_to_string(cluster.lab.daemon_log("h1")).unwrap();
        assert!(log.contains("fault injection is enabled"), "this rcond ignores RCON_PLANTED_BUG: the trial needs a debug build");
    }
    (2..=count).for_each(|number| cluster.join(&format!("h{number}"), "manager"));
    cluster.wait_until_whole(count);
    cluster
}

#[test]
fn five_managers_under_faults_lose_no_acknowledged_write_and_read_nothing_stale() {
    if !machine_can() {
        return;
    }
    let _turn = alone();
    let (operations, faults) = if std::env::var_os("RCON_TEST_LONG").is_some() { (20_000, 100) } else { (900, 15) };
    let seed = seed();
    println!("seed {seed} (RCON_SEED)");
    let cluster = managers(5, None);
    let mut trial = Trial::begin(&cluster.lab, seed).unwrap();
    trial.run(operations, faults).unwrap();
    let summary = trial.end().unwrap_or_else(|error| panic!("{error:#}"));
    println!("{summary}");
    cluster.wait_until_whole(5);
}

/// One trial of managers with a planted bug.
fn suffer(bug: &str, fault: Fault, seed: u64) -> anyhow::Result<Summary> {
    let cluster = managers(3, Some(bug));
    let mut trial = Trial::begin(&cluster.lab, seed)?;
    trial.patience(LOST);
    // With a vote, all of the log comes on disk: without one, the cluster itself would be what is lost.
    trial.suffer(Fault { kind: Kind::Kill, victims: Victims { leader: true, followers: 0 } }, 0)?;
    trial.operations(60);
    trial.suffer(fault, 120)?;
    trial.operations(30);
    trial.end()
}

/// Has managers with a planted bug suffer that fault again and again until somebody notices: the checker, or all who wait for a
/// cluster whose disks have forgotten what its managers promised each other.
fn notices(bug: &str, fault: Fault) {
    let _turn = alone();
    let seed = seed();
    println!("seed {seed} (RCON_SEED)");
    let noticed = (0..ROUNDS).find_map(|round| match suffer(bug, fault, seed.wrapping_add(round as u64)) {
        Ok(summary) => {
            println!("not noticed: {summary}");
            None
        }
        Err(error) => Some(error),
    });
    let error = noticed.unwrap_or_else(|| panic!("`{bug}` was not noticed in {ROUNDS} rounds"));
    assert!(error.is::<Violation>() || error.is::<Unrecovered>(), "{error:#}");
    println!("noticed: {error:?}");
}

#[test]
#[ignore = "up to five clusters in a row; `./dev test --all` runs it"]
fn a_manager_that_acknowledges_before_its_disk_has_it_is_noticed() {
    if machine_can() {
        notices("acknowledge-before-fsync", Fault { kind: Kind::PowerOff, victims: Victims { leader: true, followers: 2 } });
    }
}

#[test]
#[ignore = "up to five clusters in a row; `./dev test --all` runs it"]
fn a_manager_that_reads_without_asking_a_quorum_is_noticed() {
    if machine_can() {
        notices("read-without-quorum", Fault { kind: Kind::Partition, victims: Victims { leader: true, followers: 0 } });
    }
}
