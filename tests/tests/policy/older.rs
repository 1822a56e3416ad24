//! A node whose release knows no lists.

use anyhow::ensure;
use rcon_lab::HostOptions;
use rcon_tests::{Cluster, Programs, eventually, machine_can, older_build};

use super::{
    probe::probes,
    setup::{IDLE, Setup},
};

#[test]
#[ignore = "builds an older release; `./dev test --all` runs it"]
fn a_node_of_a_release_without_lists_gets_no_task_that_has_one_until_its_upgrade() {
    let Some(release) = machine_can().then(|| older_build("cfc7348")).flatten() else { return };
    let older = Programs::of(&release);
    let Some(setup) = Setup::start(|| Cluster::one_manager_with(vec![HostOptions::default(), older.host()])) else { return };
    let h1 = setup.h1();
    setup.create_network("closed", 73, "-o policy=deny");
    let held =
        [("inbound", "--network plain --allow-from none"), ("outbound", "--network plain --allow-to none"), ("member", "--network closed")];
    for (name, flags) in held {
        setup.create_service(name, &format!("--constraint node.hostname==h2 {flags}"), IDLE);
        let task = h1.wait_for_task_error(name, "network policy");
        assert!(task.state == "Pending" && task.node.is_empty(), "{task:?}");
    }

    // Its tasks are clients like any other.
    let [web, other] = ["web", "other"].map(|name| setup.service(name, "h2", "--network plain"));
    let db = setup.service("db", "h1", "--network plain --allow-from web").addresses("plain");
    setup.wait_until_reached(&web, &db);
    setup.servers.assert(
        "from the older node",
        &other.namespace,
        &[probes(&db, |_, _| false), probes(&web.addresses("plain"), |_, _| true)].concat(),
    );

    // A task that runs there moves when its service gets a list.
    setup.create_service("both", "--network plain --replicas 2", IDLE);
    assert!(h1.wait_for_tasks("both", 2).iter().any(|task| task.node == "h2"));
    setup.update("both", "--allow-from-add web");
    eventually("all tasks run on h1", || {
        let tasks = h1.running_tasks("both")?;
        ensure!(tasks.len() == 2 && tasks.iter().all(|task| task.node == "h1"), "{tasks:#?}");
        ensure!(setup.cluster.rconctl("h2").line("ps --quiet --filter label=com.docker.swarm.service.name=both")?.is_empty());
        Ok(())
    });

    older.upgrade(&setup.cluster, "h2");
    let [inbound, ..] = held.map(|(name, _)| setup.tasks(name, 1).remove(0));
    let table = [probes(&inbound.addresses("plain"), |_, _| false), probes(&db, |_, _| true)].concat();
    setup.servers.assert("after the upgrade", &web.namespace, &table);
}
