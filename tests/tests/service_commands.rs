//! The `service` verbs as a user meets them: waiting, exit codes, logs and exec. Other files test what the cluster does with services.

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, Rconctl, Terminal, eventually, machine_can};

/// Says which slot it is, on both streams, and stops at once when asked.
const GREETER: &str = "trap exit TERM; echo out $SLOT $WORD; echo err $SLOT >&2; sleep 1000 & wait";

fn cluster_with_image(hosts: usize) -> Cluster {
    let cluster = Cluster::one_manager(hosts);
    (1..=hosts).for_each(|host| cluster.import_image(&format!("h{host}")));
    cluster
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// The arguments that create a service which runs a script.
fn create<'a>(flags: &'a str, script: &'a str) -> Vec<&'a str> {
    [words("service create --no-resolve-image -e SLOT={{.Task.Slot}}"), words(flags), vec![IMAGE, "sh", "-c", script]].concat()
}

fn run(rconctl: &Rconctl<'_>, line: &str) -> String {
    rconctl.run(&words(line)).unwrap()
}

/// The exit code and standard error of a command.
fn outcome(rconctl: &Rconctl<'_>, arguments: &[&str]) -> (i32, String) {
    let finished = rconctl.finish(arguments).unwrap();
    (finished.status.code().unwrap(), finished.stderr)
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn changes_return_when_the_service_has_converged() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_with_image(1);
    let h1 = cluster.rconctl("h1");
    let replicas = || run(&h1, "service ls --format {{.Name}}={{.Replicas}}");
    let progress = h1.run(&create("--name web --replicas 2 --update-monitor 200ms --rollback-monitor 200ms -e WORD=old", GREETER)).unwrap();
    assert!(progress.contains("overall progress: 2 out of 2 tasks\n") && progress.ends_with("verify: Service web converged"), "{progress}");
    assert!(!progress.contains('\x1b'), "{progress:?}");
    assert_eq!(replicas(), "web=2/2");

    assert_eq!(run(&h1, "service update -q --env-add WORD=new web"), "web");
    assert_eq!(run(&h1, "service inspect -f {{.UpdateStatus.State}} web"), "completed");
    assert_eq!(h1.run(&["service", "exec", "web.2", "sh", "-c", "echo $WORD"]).unwrap(), "new");
    run(&h1, "service update -q --rollback web");
    assert_eq!(h1.run(&["service", "exec", "web.2", "sh", "-c", "echo $WORD"]).unwrap(), "old");

    let progress = h1.run(&create("--name job --mode replicated-job --replicas 3 --max-concurrent 2", "true")).unwrap();
    assert!(progress.contains("job progress: 3 out of 3 complete\n"), "{progress}");
    let (code, errors) = outcome(&h1, &words("service scale nothing=1 web=3 job=1"));
    assert!(code == 1 && errors.contains("nothing"), "{errors}");
    assert_eq!(replicas(), "job=0/0 (1/1 completed)\nweb=3/3");
    run(&h1, "service scale -q web=1");
    assert_eq!(outcome(&h1, &words("service rollback web")), (0, String::new()));
    assert_eq!(run(&h1, "service ls -f name=web --format {{.Replicas}}"), "3/3");
}

#[test]
fn a_change_that_cannot_succeed_exits_with_1_and_quotes_the_tasks_error() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_with_image(1);
    let h1 = cluster.rconctl("h1");
    h1.run(&create("--name web --update-monitor 0 --rollback-monitor 0", GREETER)).unwrap();
    for (action, said) in [("rollback", "failed and was rolled back"), ("pause", "is paused")] {
        let line = format!("service update --update-monitor 1m --update-failure-action {action} --entrypoint /no/such/program web");
        let (code, errors) = outcome(&h1, &words(&line));
        assert!(code == 1 && errors.contains(said) && errors.contains("/no/such/program"), "{action}: {code}: {errors}");
    }
    let (code, errors) = outcome(&h1, &create("--name once --restart-condition none --update-monitor 1m", "exit 3"));
    assert!(code == 1 && errors.contains("no further task in 1 slot") && errors.contains("caused by: once.1"), "{code}: {errors}");
    assert_eq!(run(&h1, "inspect -f {{.Status.ContainerStatus.ExitCode}} once.1"), "3");
}

#[test]
fn a_failed_update_and_a_crash_loop_show_the_end_of_the_tasks_log() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_with_image(1);
    let h1 = cluster.rconctl("h1");
    let script = format!("if [ $BAD ]; then seq 40; printf 'no %s' $BAD; exit 3; fi; {GREETER}");
    h1.run(&create("--name web --update-monitor 0 --rollback-monitor 0 --restart-delay 10ms", &script)).unwrap();
    let update = "service update -q --update-monitor 1m --update-failure-action rollback --env-add BAD=database web";
    let (code, errors) = outcome(&h1, &words(update));
    assert!(code == 1 && errors.contains("web.1: its log ends with:\n  | 12\n") && errors.contains("  | no database"), "{code}: {errors}");

    let arguments = create("--name loop -e BAD=cache --restart-delay 500ms --update-monitor 1m", &script);
    let mut terminal = Terminal::rconctl(&cluster.lab, "h1", &arguments);
    terminal.expect("| no cache");
    run(&h1, "service rm loop");
    assert!(!terminal.finish().success());
}

#[test]
fn a_pending_task_says_why_and_ctrl_c_ends_only_the_waiting() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_with_image(1);
    let h1 = cluster.rconctl("h1");
    let mut terminal = Terminal::rconctl(&cluster.lab, "h1", &create("--name web --constraint node.labels.zone==east", GREETER));
    terminal.expect("web.1: no suitable node (scheduling constraints not satisfied on 1 node)");
    terminal.press("\x03");
    terminal.expect("Operation continuing in background.");
    assert_eq!(terminal.finish().code(), Some(130));
    run(&h1, "node update --label-add zone=east h1");
    eventually("the task runs", || {
        let replicas = h1.run(&words("service ls --format {{.Replicas}}"))?;
        ensure!(replicas == "1/1", "{replicas}");
        Ok(())
    });
}

#[test]
fn an_update_that_leaves_a_replica_pending_fails_and_names_commands_that_start_it() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_with_image(1);
    let h1 = cluster.rconctl("h1");
    let limits = "--replicas 2 --replicas-max-per-node 1 -p published=8081,target=80,mode=host --update-monitor 0";
    h1.run(&create(&format!("-d --name web {limits}"), &format!("httpd; {GREETER}"))).unwrap();
    h1.wait_for_tasks("web", 1);
    let needs = "--reserve-memory 9000g --reserve-cpu 9000 --generic-resource gpu=1 --constraint node.labels.disk==ssd --update-monitor 0";
    h1.run(&create(&format!("-d --name large {needs}"), GREETER)).unwrap();

    let (code, errors) = outcome(&h1, &words("service update -q --env-add WORD=new web"));
    assert!(code == 1 && errors.contains("1 of 2 tasks") && errors.contains("no suitable node"), "{code}: {errors}");
    for (service, replicas) in [("large", 1), ("web", 2)] {
        let tasks = h1.tasks(service).unwrap();
        let message = &tasks.iter().find(|task| task.state == "Pending").unwrap().error;
        let remedy = message.split(", or ").next().unwrap();
        for command in remedy.split('`').skip(1).step_by(2) {
            cluster.lab.run("h1", &["timeout", "60", "sh", "-c", command]).unwrap().success().unwrap();
        }
        h1.wait_for_tasks(service, replicas);
    }
}

#[test]
fn waiting_outlasts_the_loss_of_the_leader() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(3);
    let leader = cluster.rconctl("h1").leader().unwrap();
    let host = if leader == "h2" { "h3" } else { "h2" };
    cluster.import_image(host);
    let arguments = create("--name web --update-monitor 0 --constraint node.labels.zone==east", GREETER);
    let mut terminal = Terminal::rconctl(&cluster.lab, host, &arguments);
    terminal.expect("no suitable node");
    cluster.lab.kill(&leader, None).unwrap();
    eventually("a new leader takes the label", || cluster.rconctl(host).run(&["node", "update", "--label-add", "zone=east", host]));
    terminal.expect("Service web converged");
    assert!(terminal.finish().success());
}

#[test]
fn concurrent_updates_keep_each_others_changes() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_with_image(1);
    let h1 = cluster.rconctl("h1");
    h1.run(&create("--name web --replicas 0", GREETER)).unwrap();
    let script = "for n in 1 2 3 4 5 6; do rconctl service update -d --label-add l$n web & done; wait";
    assert_eq!(cluster.lab.run("h1", &["sh", "-c", script]).unwrap().stderr, "");
    assert_eq!(h1.run(&["service", "inspect", "-f", "{{len .Spec.Labels}}", "web"]).unwrap(), "6");
}

#[test]
fn logs_and_exec_reach_every_node_and_name_one_that_is_gone() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_with_image(2);
    let h1 = cluster.rconctl("h1");
    h1.run(&create("--name web --replicas 2 --update-monitor 0 --reschedule-after 1h", GREETER)).unwrap();
    let slot_on = |node: &str| run(&h1, &format!("service ps -f node={node} --format {{{{.Name}}}} web")).replace("web.", "");
    let (near, far) = (slot_on("h1"), slot_on("h2"));
    let line = |slot: &str, node: &str, stream: &str| format!("web.{slot}@{node}    | {stream} {slot}");
    eventually("both tasks have written", || {
        let logs = h1.finish(&words("service logs --no-task-ids web"))?;
        for (printed, stream) in [(&logs.stdout, "out"), (&logs.stderr, "err")] {
            ensure!(sorted(printed) == sorted(&[line(&near, "h1", stream), line(&far, "h2", stream)].join("\n")), "{printed}");
        }
        Ok(())
    });
    let task = run(&h1, "service ps -q -f node=h2 web");
    for target in [&format!("web.{far}"), "web.h2", &task, &format!("web.{far}.{task}")] {
        assert_eq!(run(&h1, &format!("service logs --raw {target}")), format!("out {far}"));
        assert_eq!(outcome(&h1, &["service", "exec", target, "sh", "-c", "echo $SLOT >&2; exit 7"]), (7, format!("{far}\n")));
    }
    assert_eq!(run(&h1, "service logs --tail 0 web"), "");
    assert_eq!(outcome(&h1, &words("service exec web.9 true")).0, 125);
    assert_eq!(outcome(&h1, &words("service logs web.9")).0, 1);

    cluster.lab.kill("h2", None).unwrap();
    let logs = h1.finish(&words("service logs --raw web")).unwrap();
    assert!(logs.status.success() && logs.stderr.contains("warning: node h2 "), "{}", logs.stderr);
    assert_eq!(logs.stdout, format!("out {near}\n"));
    assert_eq!(outcome(&h1, &words("service logs web.h2")).0, 1);
}

#[test]
fn followed_logs_pick_up_new_tasks_and_end_with_the_service() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_with_image(1);
    let h1 = cluster.rconctl("h1");
    h1.run(&create("--name web --update-monitor 0 -e WORD=old", GREETER)).unwrap();
    let mut terminal = Terminal::rconctl(&cluster.lab, "h1", &words("service logs -f --no-task-ids web"));
    terminal.expect("web.1@h1    | out 1 old");
    run(&h1, "service update -d --env-add WORD=new --replicas 2 web");
    eventually("slot 2 runs", || h1.run(&words("service exec web.2 true")));
    terminal.expect("web.2@h1    | out 2 new");
    run(&h1, "service rm web");
    assert!(terminal.finish().success());
}

#[test]
fn a_drain_can_be_awaited_and_node_ps_lists_tasks_beside_containers() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_with_image(2);
    let h1 = cluster.rconctl("h1");
    run(&h1, "network create -d overlay --attachable back");
    run(&h1, &format!("run -d --name plain --network back {IMAGE} sleep 1000"));
    h1.run(&create("--name web --replicas 2 --update-monitor 0 --network back -l tier=front", GREETER)).unwrap();
    let rows = h1.rows(&words("node ps")).unwrap();
    let [container, task] = &rows[..] else { panic!("{rows:?}") };
    assert!(container["Name"] == "plain" && task["DesiredState"] == "Running" && task["Network"] == "back", "{rows:?}");
    let document = h1.object(&["inspect", task["ID"].as_str().unwrap()]).unwrap();
    assert_eq!(document["NetworksAttachments"][0]["Addresses"][0], format!("{}/24", task["Address"].as_str().unwrap()));
    assert_eq!(run(&h1, "node ps -f label=tier=front --format {{.Node}} h1 h2").lines().count(), 2);
    assert_eq!(run(&h1, "node ps -q -f label=tier=back h1 h2"), "");

    assert!(run(&h1, "node update --availability drain --wait h2").ends_with("no task runs on h2"));
    assert_eq!(run(&cluster.rconctl("h2"), "ps -q"), "");
    run(&h1, "node update --availability active h2");
    run(&h1, "service rebalance -q web");
    assert_eq!(sorted(&run(&h1, "service ps -f desired-state=running --format {{.Node}} web")), ["h1", "h2"]);
}
