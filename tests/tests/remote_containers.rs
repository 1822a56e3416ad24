//! The containers of every node, from one manager.

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

const SERVER: &str = "--init busybox sh -c 'echo started; exec httpd -f -h /www'";

#[test]
fn every_container_verb_reaches_another_node_and_leaves_its_origin_there() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.import_image("h1");
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    let run = |line: &str| h1.line(line).unwrap();
    // Only h1 has the image, and both get a container of one name.
    run(&format!("run --node h2 -d --name web -p 8080:80 {SERVER}"));
    // The other nodes are searched for one second, so the hint is best effort.
    for verb in ["logs", "inspect"] {
        eventually("the error names the node", || {
            let error = h1.fail(&[verb, "web"])?;
            ensure!(error.contains("use `h2/web`"), "{error}");
            Ok(())
        });
    }
    run(&format!("run -d --name web --hostname here {SERVER}"));
    assert_eq!(run("ps --cluster --format '{{.Node}} {{.Names}} {{.Image}} {{.State}}'"), "h1 web busybox running\nh2 web busybox running");
    assert!(run("ps --cluster --filter publish=80 --filter publish=8080").contains(":8080->80/tcp"));
    assert_eq!(run("ps --cluster -l --format {{.Node}}"), "h1");
    assert!(cluster.rconctl("h1").fail(&["rm", "-f", "h9/web"]).unwrap().contains("there is no node `h9`"));
    assert_eq!(run("rm -f h2/missing"), "");

    assert_eq!(run("exec web hostname"), "here");
    assert_eq!(run("exec h2/web hostname"), run("inspect --format {{.Config.Hostname}} h2/web"));
    assert_eq!(h1.finish(&["exec", "--node", "h2", "web", "sh", "-c", "exit 3"]).unwrap().status.code(), Some(3));
    eventually("the log has the first line", || {
        ensure!(h1.line("logs h2/web")? == "started");
        Ok(())
    });
    assert_eq!(run("stats --no-stream --format {{.Name}} web h2/web"), "web\nh2/web");
    run("exec web sh -c 'echo moved >/note'");
    run("cp web:/note h2/web:/copy");
    assert_eq!(h2.line("exec web cat /copy").unwrap(), "moved");
    assert!(run("diff h2/web").contains("A /copy"));

    assert_eq!(run("restart h2/web"), "h2/web");
    assert_eq!(run("stop h2/web"), "h2/web");
    assert_eq!(run("ps --cluster --format {{.Node}}"), "h1");
    run(&format!("rm {}", run("ps --cluster -aq --filter status=exited")));
    assert_eq!((h2.line("ps -aq").unwrap().as_str(), run("ps --format {{.Names}}").as_str()), ("", "web"));

    let events =
        h2.line("events --since 1h --until 0s --format '{{.Action}} {{.Actor.Attributes.name}} {{index .Actor.Attributes \"origin\"}}'");
    let events = events.unwrap();
    for action in ["create", "exec hostname", "copy in", "restart", "stop", "remove"] {
        assert!(events.lines().any(|line| line == format!("remote: {action} web h1")), "{action} in {events}");
    }
    for line in ["exec h1/web true", "rm -f --node h1 web", "cp h1/web:/note -", "ps --cluster"] {
        assert!(h2.line(line).unwrap_err().to_string().contains("manager"), "{line}");
    }
}

#[test]
fn a_dead_node_costs_a_warning_and_info_says_what_is_missing() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let h1 = cluster.rconctl("h1");
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let flags = "--replicas 2 --replicas-max-per-node 1 --update-monitor 1s";
    h1.line(&format!("service create -q --no-resolve-image --name web {flags} {SERVER}")).unwrap();
    assert!(h1.line("info").unwrap().contains(" Nodes: 2 (all ready)\n Managers: 1 (1 reachable, leader: h1)\n Quorum: yes"));
    let lists_h1_and_warns = || {
        let listed = h1.finish(&["ps", "--cluster", "--format", "{{.Node}}"]).unwrap();
        assert_eq!((listed.status.code(), listed.stdout.as_str()), (Some(0), "h1\n"), "{}", listed.stderr);
        assert!(listed.stderr.starts_with("warning: skipping node `h2`"), "{}", listed.stderr);
    };
    cluster.lab.off("h2").unwrap();
    lists_h1_and_warns();
    eventually("info names the node and the service", || {
        let info = h1.line("info")?;
        ensure!(info.contains("(down: h2)") && info.contains("short of replicas: web 1/2"), "{info}");
        Ok(())
    });
    lists_h1_and_warns();
    assert!(h1.fail(&["ps", "--cluster", "--filter", "colour=red"]).unwrap().contains("colour"));
}

#[test]
fn a_node_behind_nat_is_reached_through_its_own_connection_also_after_the_manager_restarts() {
    if !machine_can() {
        return;
    }
    let cluster = crate::nat::cluster_behind(&[rcon_lab::Nat::FullyRandom]);
    cluster.rconctl("h2").line(&format!("run -d --name web --network none {IMAGE} sleep 1000")).unwrap();
    let h1 = cluster.rconctl("h1");
    let wait_until_listed = || {
        eventually("h1 lists it", || {
            ensure!(h1.line("ps --cluster --format {{.Node}}/{{.Names}}")? == "h2/web");
            Ok(())
        })
    };
    wait_until_listed();
    // Each of these has a connection of its own.
    let script = "for n in 1 2 3; do head -c 3000000 /dev/zero | rconctl exec -i h2/web cat | wc -c & done; wait";
    assert_eq!(cluster.lab.run("h1", &["sh", "-c", script]).unwrap().success().unwrap().trim_end(), ["3000000"; 3].join("\n"));
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    wait_until_listed();
}
