//! PostgreSQL on a local volume commits while its cluster is upgraded.

use rcon_lab::Workload;
use rcon_tests::{Cluster, Database, PREVIOUS_RELEASE, Programs, eventually, machine_can, older_build};

use super::{HOSTS, wait_for_migration};

#[test]
#[ignore = "builds a release; `./dev test --all` runs it"]
fn a_database_on_a_local_volume_keeps_running_and_keeps_its_commits_through_an_upgrade() {
    let Some(postgres) = machine_can().then(|| Workload::Postgres.find_or_skip()).flatten() else { return };
    let programs = HOSTS.map(|_| Programs::of(&older_build(PREVIOUS_RELEASE)));
    let cluster = Cluster::up_with(programs.iter().map(Programs::host).collect());
    let (h1, database) = (cluster.rconctl("h1"), Database::new(&cluster, "h2"));
    // Nothing but its volume keeps it on a node.
    let create = format!("{} --mount src=data,dst=/var/lib/postgresql/data", Database::CREATE);
    HOSTS.iter().for_each(|host| postgres.import(&cluster.lab, host).unwrap());
    h1.line("network create -d overlay -o encrypted --attachable back").unwrap();
    // h3 gets the volume and the most tasks, so a scheduler that forgets the volume chooses another node.
    h1.line("service create --detach --name filler --no-resolve-image --init --constraint node.hostname==h3 postgres sleep 1d").unwrap();
    h1.line(&format!("{create} --constraint node.hostname==h3 postgres")).unwrap();
    database.wait_for_task_after("");
    h1.line("service update --quiet --update-monitor 1s --constraint-rm node.hostname==h3 db").unwrap();
    let task = database.wait_for_task_after("").id;
    let start_time = || eventually("the database answers", || database.query("SELECT pg_postmaster_start_time()"));
    let started = start_time();
    database.start_writer();
    database.assert_no_commit_is_lost("before the upgrade");

    for number in [2, 0, 1] {
        programs[number].upgrade(&cluster, HOSTS[number]);
        cluster.wait_until_whole(3);
        database.assert_no_commit_is_lost(&format!("after the upgrade of {}", HOSTS[number]));
    }
    wait_for_migration(&cluster, &HOSTS);
    database.assert_no_commit_is_lost("after the migration");
    assert_eq!((database.wait_for_task_after("").id, start_time()), (task.clone(), started), "the upgrade restarted the database");

    h1.line("service update --detach --force db").unwrap();
    let task = database.wait_for_task_after(&task).id;
    database.assert_no_commit_is_lost("after a forced update");

    h1.line("service rm db").unwrap();
    h1.line(&format!("{create} postgres")).unwrap();
    database.wait_for_task_after(&task);
    database.assert_no_commit_is_lost("after the service was removed and created again");
}
