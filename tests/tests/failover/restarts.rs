//! Routine work on the managers does not disturb a volume with `failover: auto`.

use rcon_tests::{Cluster, IMAGE, Standby, eventually, machine_can};

use super::armed::{MANAGERS, elect, mount, restart_daemon, wait_until_armed};

#[test]
fn a_restart_of_each_daemon_in_turn_and_an_election_keep_the_task_of_an_armed_volume() {
    let Some(cluster) = (machine_can() && Standby::is_supported()).then(|| Cluster::up(MANAGERS.len())) else { return };
    MANAGERS.into_iter().for_each(|host| cluster.import_image(host));
    let h1 = cluster.rconctl("h1");
    let flags = format!("--no-resolve-image --stop-signal KILL -p published=8080,target=80,mode=host {}", mount("/data"));
    let server = "sh -c 'echo started >>/data/index.html; exec httpd -f -h /data'";
    h1.line(&format!("service create -d --name db {flags} {IMAGE} {server}")).unwrap();
    let task = h1.wait_for_tasks("db", 1).remove(0);
    let standby = wait_until_armed(&cluster, &task.node);
    let tasks = h1.tasks("db").unwrap();
    let assert_undisturbed = |after: &str| {
        cluster.wait_until_whole(MANAGERS.len());
        assert_eq!(wait_until_armed(&cluster, &task.node), standby, "after {after}");
        assert_eq!(eventually("h1 lists the tasks", || h1.tasks("db")), tasks, "after {after}");
        assert_eq!(cluster.page(&task.node).unwrap().trim(), "started", "after {after}");
    };

    // The primary can then be disarmed only by its own manager, which is stopping too.
    elect(&cluster, &task.node);
    let others = MANAGERS.into_iter().filter(|host| *host != task.node);
    for host in std::iter::once(task.node.as_str()).chain(others) {
        restart_daemon(&cluster, host);
        assert_undisturbed(&format!("the restart on {host}"));
    }
    let leader = eventually("there is a leader", || h1.leader());
    elect(&cluster, MANAGERS.into_iter().find(|host| *host != leader).unwrap());
    assert_undisturbed("an election");
}
