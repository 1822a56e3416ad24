//! What to do about a container after a start of the daemon. Pure: record and shim in, decision out.

use rcon_oci::shim::{ExitRecord, ShimStatus};
use rcon_types::cluster::HOST_DOWN;

use crate::{
    record::{ContainerRecord, Exit},
    shim::Observed,
};

/// The exit code of a container that the host went down under, or whose shim was killed.
pub(crate) const LOST_EXIT_CODE: i32 = 255;

/// What is to be done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Recovery {
    /// It rests as its record says; whatever is left of a run is cleared away.
    Rest,
    /// It runs: watch it.
    Adopt {
        /// Its first process.
        pid: u32,
        /// When it was started, in ms since 1970.
        started_ms: u64,
    },
    /// It has ended while nobody looked.
    Ended {
        /// How.
        exit: Exit,
        /// When it was started, in ms since 1970, where that is known.
        started_ms: Option<u64>,
    },
    /// It was being set up and never started: take that back.
    TakeBack,
}

/// Decides. The run directory of a shim is the proof of a run: the record on disk may be older.
pub(crate) fn decide(record: &ContainerRecord, observed: &Observed, now_ms: u64) -> Recovery {
    match observed {
        Observed::Alive(state) => match (state.status, u32::try_from(state.pid)) {
            (ShimStatus::Created, _) => Recovery::TakeBack,
            (ShimStatus::Running, Ok(pid)) => Recovery::Adopt { pid, started_ms: state.started_at_ns / 1_000_000 },
            _ => match &state.exit {
                Some(exit) => ended(exit),
                None => lost(now_ms, "its shim did not record an exit status"),
            },
        },
        Observed::Dead { exit: Some(exit) } => ended(exit),
        Observed::Dead { exit: None } => lost(now_ms, "its shim was killed"),
        Observed::Absent if record.is_alive() => lost(now_ms, HOST_DOWN),
        Observed::Absent => Recovery::Rest,
    }
}

/// The start time in the record, if that is of the run that was found.
pub(crate) fn noted_start(record: &ContainerRecord, pid: u32, started_ms: u64) -> Option<u64> {
    // Process ids repeat, so the time counts too: a record notes a start no earlier than the shim does.
    record.started_ms.filter(|noted| record.pid == Some(pid) && started_ms <= *noted)
}

/// The record without a pending stop that was meant for an earlier run than the one found, as an older copy of the store may hold.
pub(crate) fn without_stale_stop(record: &ContainerRecord, pid: u32, started_ms: u64) -> ContainerRecord {
    if noted_start(record, pid, started_ms).is_some() || record.kill_at_ms.is_none() {
        return record.clone();
    }
    ContainerRecord { kill_at_ms: None, restarts: record.restarts.started_by_user(), ..record.clone() }
}

fn ended(exit: &ExitRecord) -> Recovery {
    let started_ms = (exit.started_at_ns > 0).then_some(exit.started_at_ns / 1_000_000);
    Recovery::Ended { exit: exit_of(exit), started_ms }
}

fn lost(now_ms: u64, error: &str) -> Recovery {
    let exit = Exit { code: LOST_EXIT_CODE, error: error.to_owned(), oom_killed: false, finished_ms: now_ms };
    Recovery::Ended { exit, started_ms: None }
}

/// A shim's record of an end as the engine keeps it.
pub(crate) fn exit_of(exit: &ExitRecord) -> Exit {
    Exit {
        code: exit.exit_code,
        error: exit.error.clone().unwrap_or_default(),
        oom_killed: exit.oom_killed,
        finished_ms: exit.finished_at_ns / 1_000_000,
    }
}

#[cfg(test)]
mod tests {
    use rcon_oci::shim::ShimState;

    use super::*;
    use crate::record::tests::record;

    fn state(status: ShimStatus, exit: Option<ExitRecord>) -> Observed {
        Observed::Alive(ShimState {
            status,
            shim_pid: 10,
            pid: 11,
            started_at_ns: 5_000_000,
            exit,
            execs: 0,
            oom_killed: false,
            lost_log_records: 0,
        })
    }

    fn exit_record() -> ExitRecord {
        ExitRecord {
            exit_code: 3,
            signal: None,
            oom_killed: true,
            started_at_ns: 5_000_000,
            finished_at_ns: 9_000_000,
            lost_log_records: 0,
            error: None,
        }
    }

    #[test]
    fn a_living_shim_says_what_its_container_is_whatever_the_record_says() {
        let created = record(1, "c");
        let exited =
            created.starting(false).unwrap().exited(Exit { code: 0, error: String::new(), oom_killed: false, finished_ms: 1 }).unwrap();
        for record in [created, exited] {
            assert_eq!(decide(&record, &state(ShimStatus::Running, None), 100), Recovery::Adopt { pid: 11, started_ms: 5 });
            assert_eq!(decide(&record, &state(ShimStatus::Created, None), 100), Recovery::TakeBack);
            let Recovery::Ended { exit, started_ms } = decide(&record, &state(ShimStatus::Exited, Some(exit_record())), 100) else {
                panic!("not ended")
            };
            assert_eq!((exit.code, exit.oom_killed, exit.finished_ms, started_ms), (3, true, 9, Some(5)));
        }
    }

    #[test]
    fn a_run_that_is_found_again_keeps_its_start_time() {
        let running = record(1, "c").starting(false).unwrap().running(11, 5).unwrap();
        assert_eq!([(11, 4), (12, 4), (11, 20)].map(|(pid, started_ms)| noted_start(&running, pid, started_ms)), [Some(5), None, None]);
    }

    #[test]
    fn a_pending_stop_applies_only_to_the_run_that_it_was_meant_for() {
        let running = record(1, "c").starting(false).unwrap().running(11, 5).unwrap();
        let stopping = ContainerRecord { kill_at_ms: Some(50), restarts: running.restarts.stopped_by_user(), ..running.clone() };
        for started_ms in [4, 5] {
            assert_eq!(without_stale_stop(&stopping, 11, started_ms), stopping);
        }
        for (pid, started_ms) in [(12, 5), (11, 20)] {
            assert_eq!(without_stale_stop(&stopping, pid, started_ms), running);
        }
    }

    #[test]
    fn a_dead_shim_has_left_the_exit_or_it_is_lost() {
        let running = record(1, "c").starting(false).unwrap().running(11, 5).unwrap();
        assert_eq!(decide(&running, &Observed::Dead { exit: Some(exit_record()) }, 100), ended(&exit_record()));
        let Recovery::Ended { exit, .. } = decide(&running, &Observed::Dead { exit: None }, 100) else { panic!("not ended") };
        assert_eq!((exit.code, exit.finished_ms), (LOST_EXIT_CODE, 100));
    }

    #[test]
    fn without_a_shim_only_what_was_running_has_ended() {
        let created = record(1, "c");
        let running = created.starting(false).unwrap().running(11, 5).unwrap();
        assert_eq!(decide(&created, &Observed::Absent, 100), Recovery::Rest);
        let Recovery::Ended { exit, .. } = decide(&running, &Observed::Absent, 100) else { panic!("not ended") };
        assert_eq!(exit.error, "the host went down");
    }
}
