//! An anonymous volume belongs to its slot once a task has changed it. Until then it ties nothing, and each image fills it afresh.

use anyhow::ensure;
use rcon_tests::{Cluster, Rconctl, eventually, machine_can};

const FLAGS: &str = "--detach --no-resolve-image --init --restart-delay 100ms --update-monitor 0s";

/// Gives a host the images `localhost/db:1` and `:2`, which declare two volumes and have their tag in `/db/data/version`.
fn import_images(cluster: &Cluster, host: &str) {
    cluster.import_image(host);
    let script = format!(
        "cd {}; cp -a rootfs root-{host}; cd root-{host}; mkdir -p db/data
        for tag in 1 2; do
            echo $tag >db/data/version
            tar -c . | rconctl image import --change 'VOLUME /db/data' --change 'VOLUME /var/cache/db' - localhost/db:$tag
        done",
        cluster.lab.directory().display()
    );
    cluster.lab.run(host, &["sh", "-ec", &script]).unwrap().success().unwrap();
}

/// Waits until the only task of a service runs on a node and is not `previous`, and checks the words that a script prints in it.
#[track_caller]
fn expect(manager: Rconctl<'_>, (service, node): (&str, &str), previous: &str, script: &str, words: &str) -> String {
    let (id, printed) = eventually(&format!("a new task of {service} runs on {node}"), || {
        let tasks = manager.running_tasks(service)?;
        ensure!(tasks.len() == 1 && tasks[0].node == node && tasks[0].id != previous, "{:#?}", manager.tasks(service)?);
        Ok((tasks[0].id.clone(), manager.run(&["service", "exec", &tasks[0].id, "sh", "-ec", script])?))
    });
    assert_eq!(printed.split_whitespace().collect::<Vec<_>>().join(" "), words, "{service}");
    id
}

#[test]
fn what_a_task_has_written_survives_an_update_and_a_reboot_and_nothing_else_does() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(1)) else { return };
    import_images(&cluster, "h1");
    let h1 = cluster.rconctl("h1");
    let sleep = "localhost/db:1 sleep 1000";
    let at_sigterm = r#"localhost/db:1 sh -c 'trap "echo saved >/db/data/dump; exit" TERM; touch /ready; sleep 1000 & wait'"#;
    let tidy = "chown -R 5:5 /db/data; mkdir -p /db/data/empty; echo 1 >/db/data/db.pid; touch /var/cache/db/page";
    let write = "echo row >/db/data/rows";
    // The name, how it is created, what its first task does, and what its next one finds.
    let services = [
        ("unchanged", sleep.to_owned(), tidy, "version 2"),
        ("changed", sleep.to_owned(), write, "rows version 1"),
        ("global", format!("--mode global {sleep}"), write, "rows version 1"),
        ("below", format!("--mount src=whole,dst=/db {sleep}"), write, "rows version 1"),
        ("late", at_sigterm.to_owned(), "until [ -e /ready ]; do sleep 0.1; done", "dump version 1"),
    ];
    for (name, rest, ..) in &services {
        h1.line(&format!("service create --name {name} {FLAGS} {rest}")).unwrap();
    }
    let updated = services.each_ref().map(|(name, _, script, _)| {
        let id = expect(h1, (*name, "h1"), "", script, "");
        h1.line(&format!("service update --detach --no-resolve-image --image localhost/db:2 {name}")).unwrap();
        id
    });
    let look = "ls /db/data; cat /db/data/version; ls /var/cache/db";
    let mut rebooted: Vec<String> =
        services.iter().zip(&updated).map(|((name, .., found), previous)| expect(h1, (*name, "h1"), previous, look, found)).collect();
    assert_eq!(h1.line("run --rm --network none -v whole:/v:ro localhost/db:1 cat /v/data/rows").unwrap().trim(), "row");

    h1.line(&format!("service create --name absent {FLAGS} --mount src=var,dst=/var {sleep}")).unwrap();
    expect(h1, ("absent", "h1"), "", "touch /var/cache/db/page", "");

    let named = "service update --detach --no-resolve-image --mount-add src=named,dst=/db/data changed";
    let refusal = format!("{:#}", h1.line(named).unwrap_err());
    let kept = refusal.split("volume clone ").nth(1).and_then(|rest| rest.split(' ').next()).unwrap_or_else(|| panic!("{refusal}"));
    h1.line(&format!("volume clone {kept} named")).unwrap();
    h1.line(named).unwrap();
    rebooted[1] = expect(h1, ("changed", "h1"), &rebooted[1], look, "rows version 1");

    h1.line("service exec unchanged.1 sh -c 'echo row >/db/data/rows; sync'").unwrap();
    cluster.lab.off("h1").unwrap();
    cluster.lab.on("h1").unwrap();
    for ((name, .., found), previous) in services.iter().zip(&rebooted) {
        expect(h1, (*name, "h1"), previous, look, if *name == "unchanged" { "rows version 2" } else { found });
    }
}

#[test]
fn only_a_changed_volume_ties_its_slot_and_it_outlives_its_containers_and_moves() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(2)) else { return };
    ["h1", "h2"].into_iter().for_each(|host| import_images(&cluster, host));
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    let create = |name: &str| h1.line(&format!("service create --name {name} {FLAGS} localhost/db:1 sleep 1000")).unwrap();
    h1.line("node update --availability pause h1").unwrap();
    create("web");
    create("db");
    expect(h1, ("web", "h2"), "", "true", "");
    expect(h1, ("db", "h2"), "", "echo row >/db/data/rows", "");
    h1.line("node update --availability active h1").unwrap();
    h1.line("node update --availability drain h2").unwrap();
    expect(h1, ("web", "h1"), "", "ls /db/data", "version");
    eventually("db stays with its volume", || {
        let tasks = h1.running_tasks("db")?;
        ensure!(matches!(&tasks[..], [task] if task.node == "h2" && task.error.contains("drained node")), "{tasks:#?}");
        Ok(())
    });

    h1.line("service rm db").unwrap();
    eventually("the containers of db are gone", || {
        let left = h2.line("ps -aq --filter label=com.docker.swarm.service.name=db")?;
        ensure!(left.trim().is_empty(), "{left}");
        Ok(())
    });
    h2.line("volume prune --force").unwrap();
    let kept = h2.line("volume ls -q --filter label=rcon.kept.service=db --filter label=rcon.kept.target=/db/data").unwrap();
    create("db");
    h1.wait_for_task_error("db", "h2");
    h1.line(&format!("volume move {} h1", kept.trim())).unwrap();
    expect(h1, ("db", "h1"), "", "cat /db/data/rows", "row");
}
