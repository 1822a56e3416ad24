//! PostgreSQL as the service `db` on the network `back`, and a client that records each commit that the server has acknowledged.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{bail, ensure};

use crate::{Cluster, Task, eventually, eventually_within};

/// Commits 20 times a second, and reconnects for ever. psql prints a row once its transaction is acknowledged. The key is the time in
/// microseconds, as a sequence would give out the keys of lost commits again.
const WRITER: &str = r"while :; do
    echo 'INSERT INTO commits VALUES (extract(epoch FROM clock_timestamp()) * 1e6) RETURNING time \watch 0.05' |
        psql -qAt 'host=db user=postgres connect_timeout=2 tcp_user_timeout=2000 keepalives_idle=1 keepalives_interval=1'
    sleep 0.2
done";

/// The database of a cluster. Its manager h1 must be up for every call.
#[derive(Clone, Copy, Debug)]
pub struct Database<'a> {
    cluster: &'a Cluster,
    writer_host: &'a str,
}

impl<'a> Database<'a> {
    /// The start of the command that creates the service. A mount and the image are missing.
    pub const CREATE: &'static str = "service create --detach --name db --no-resolve-image --network back --env POSTGRES_PASSWORD=secret \
        --health-cmd 'pg_isready -q -h 127.0.0.1' --health-interval 1s --health-start-period 2m";

    /// PostgreSQL may have to be copied to a node and initialised, or recover from a crash, also on a starved machine.
    pub const DEADLINE: Duration = Duration::from_secs(90);

    /// A database whose writer will run on `writer_host`, which needs the image.
    #[must_use]
    pub const fn new(cluster: &'a Cluster, writer_host: &'a str) -> Self {
        Self { cluster, writer_host }
    }

    /// Runs a statement in the server's container and returns its rows.
    pub fn query(&self, sql: &str) -> anyhow::Result<String> {
        self.cluster.rconctl("h1").run(&["service", "exec", "db.1", "psql", "-U", "postgres", "-Atc", sql])
    }

    /// The one running task, unless it has the id `previous`.
    pub fn task_after(&self, previous: &str) -> anyhow::Result<Task> {
        let h1 = self.cluster.rconctl("h1");
        match &h1.running_tasks("db")?[..] {
            [task] if task.id != previous => Ok(task.clone()),
            _ => bail!("{:#?}", h1.tasks("db")?),
        }
    }

    /// Waits for a running task other than `previous`.
    #[track_caller]
    pub fn wait_for_task_after(&self, previous: &str) -> Task {
        eventually_within(Self::DEADLINE, "a new task of the database runs", || self.task_after(previous))
    }

    /// Creates the table, and starts the writer.
    pub fn start_writer(&self) {
        self.query("CREATE TABLE commits (time bigint PRIMARY KEY)").unwrap();
        let run = ["run", "-d", "--name", "writer", "--network", "back", "-e", "PGPASSWORD=secret", "postgres", "sh", "-c", WRITER];
        self.cluster.rconctl(self.writer_host).run(&run).unwrap();
    }

    /// Waits until the writer has made further commits. The database must then have all that it ever acknowledged. Returns their number.
    #[track_caller]
    pub fn assert_no_commit_is_lost(&self, when: &str) -> usize {
        self.assert_all_are_kept_but(&BTreeSet::new(), when)
    }

    /// The same, except for the commits with these keys.
    #[track_caller]
    pub fn assert_all_are_kept_but(&self, given_up: &BTreeSet<u64>, when: &str) -> usize {
        let (acknowledged, stored) = self.commits(when);
        let lost: Vec<_> = acknowledged.difference(&stored).filter(|key| !given_up.contains(key)).collect();
        assert!(lost.is_empty(), "{} of {} commits are lost {when}: {lost:?}", lost.len(), acknowledged.len());
        acknowledged.len()
    }

    /// Waits until the writer has made further commits. Returns the keys that were acknowledged, and those that are stored.
    #[track_caller]
    pub fn commits(&self, when: &str) -> (BTreeSet<u64>, BTreeSet<u64>) {
        let keys = |text: &str| text.lines().filter(|line| !line.is_empty()).map(|line| line.parse().unwrap()).collect::<BTreeSet<u64>>();
        let log = |tail| self.cluster.rconctl(self.writer_host).finish(&["logs", "--tail", tail, "writer"]).unwrap();
        let newest = || keys(&log("10").success().unwrap()).pop_last();
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_micros();
        eventually_within(Self::DEADLINE, &format!("the writer commits {when}"), || {
            ensure!(newest().is_some_and(|key| u128::from(key) > now), "{}{:#?}", log("5").stderr, self.cluster.rconctl("h1").tasks("db"));
            Ok(())
        });
        let acknowledged = keys(&log("all").success().unwrap());
        let stored = keys(&eventually("the database answers", || self.query("SELECT time FROM commits")));
        (acknowledged, stored)
    }
}
