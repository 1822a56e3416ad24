//! A task counts as running only when it listens.

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

#[test]
fn an_update_waits_until_the_new_task_listens_and_keeps_the_old_one_if_it_never_does() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let flags = "--route host=a.test,port=80,tls=none --update-monitor 0s --stop-drain 0s --stop-signal KILL -e GATE=/www";
    let server = "sh -c 'httpd -p 81; until [ -e $GATE ]; do sleep 0.1; done; exec httpd -f -h /www'";
    h1.line(&format!("service create -d --no-resolve-image --name web {flags} {IMAGE} {server}")).unwrap();
    let running = || h1.wait_for_tasks("web", 1).remove(0).id;
    let page =
        || anyhow::Ok(cluster.lab.run("h1", &["curl", "-fsS", "--noproxy", "*", "-m", "9", "-HHost:a.test", "127.0.0.1"])?.success()?);
    let first = running();
    eventually("the route serves", page);

    h1.line("service update -d --env-add GATE=/open web").unwrap();
    h1.wait_for_task_error("web", "waiting for the task to listen on port 80; it listens on port 81");
    assert_eq!(running(), first);
    page().unwrap();
    let second = h1.tasks("web").unwrap().into_iter().find(|task| task.id != first).unwrap().id;
    let container = h1.line(&format!("ps -q --filter name={second}")).unwrap();
    h1.line(&format!("exec {container} touch /open")).unwrap();
    eventually("the update completes", || {
        ensure!(h1.update_state("web")? == "completed", "{:#?}", h1.tasks("web")?);
        Ok(())
    });

    let failure = h1.fail(&["service", "update", "--force", "--update-deadline", "4s", "web"]).unwrap();
    assert!(failure.contains("it has to listen on port 80"), "{failure}");
    assert_eq!(running(), second);
    page().unwrap();

    let failure = h1.fail(&["service", "update", "--force", "--update-order", "stop-first", "web"]).unwrap();
    assert!(failure.contains("it has to listen on port 80"), "{failure}");
}

#[test]
fn a_published_port_whose_listener_closes_is_a_problem_until_it_returns() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let server = "sh -c 'httpd -f & until [ -e /close ]; do sleep 0.1; done; kill $!; while [ -e /close ]; do sleep 0.1; done; httpd -f'";
    h1.line(&format!("service create -d --no-resolve-image --name web -p 8080:80 {IMAGE} {server}")).unwrap();
    assert_eq!(h1.wait_for_tasks("web", 1)[0].error, "");
    for (command, warns) in [("touch", true), ("rm", false)] {
        h1.line(&format!("service exec web.1 {command} /close")).unwrap();
        eventually("the service's state follows its listener", || {
            let warnings = h1.finish(&["service", "ls"])?.stderr;
            ensure!(warnings.contains("does not listen on port 80") == warns, "{warnings}");
            Ok(())
        });
    }
}

#[test]
fn an_internal_task_gets_no_traffic_until_it_listens_like_its_siblings() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.line("network create -d overlay --attachable backend").unwrap();
    let flags = "--replicas 2 --network backend --update-monitor 2s --rollback-monitor 0s --stop-signal KILL -e GATE=/www";
    let server = "sh -c 'until [ -e $GATE ]; do sleep 0.1; done; exec httpd -f -h /www'";
    h1.line(&format!("service create -q --no-resolve-image --name app {flags} {IMAGE} {server}")).unwrap();
    h1.line(&format!("run -d --name client --network backend {IMAGE} sleep 1000")).unwrap();
    let old = h1.wait_for_tasks("app", 2);

    h1.line("service update -d --update-monitor 0s --update-order stop-first --env-add GATE=/open app").unwrap();
    h1.wait_for_task_error("app", "waiting for the task to listen on port 80 like the service's other tasks, for up to 60 s");
    let running = h1.running_tasks("app").unwrap();
    assert!(running.len() == 1 && old.contains(&running[0]), "{running:?}");
    h1.line("exec client sh -ec 'for request in $(seq 20); do wget -qO- http://app/; done'").unwrap();
    h1.line("service rollback -q app").unwrap();

    // A version without the port is only delayed.
    let flags = "--update-monitor 0s --update-deadline 12s --update-order start-first --update-parallelism 2";
    h1.line(&format!("service update -q {flags} --env-add GATE=/never app")).unwrap();
    assert!(h1.wait_for_tasks("app", 2).iter().all(|task| task.error.is_empty()));
}
