//! Services and stacks on several hosts, through the `docker` CLI.

use std::fs;

use anyhow::ensure;
use rcon_tests::{Docker, eventually};
use serde_json::json;

use super::{CREATE, cli, cluster, refusal};

const STACK: &str = r#"
services:
  web:
    image: busybox
    command: httpd -f -p 80 -h /www
    environment: {B: "2", A: "1"}
    ports: ["8080:80"]
    stop_grace_period: 0s
    secrets: [key]
    configs: [{source: page, target: /www/index.html}]
    volumes: [{type: volume, source: data, target: /data}, {type: tmpfs, target: /scratch}]
    deploy: {replicas: 2, update_config: {monitor: 100ms}}
volumes:
  data: {name: "data-{{.Task.Slot}}"}
secrets:
  key: {file: ./text}
configs:
  page: {file: ./text}
"#;

#[test]
fn dockers_cli_follows_creation_update_scaling_rollback_and_logs_across_hosts() {
    let Some(cli) = cli() else { return };
    let cluster = cluster(2);
    let h1 = Docker::rcon(&cluster.lab, "h1").with_cli(&cli);
    // The CLI prints no bars if an update has completed before its first look, so the tasks are checked instead.
    let converge = |script: &str, value: &str, count: usize| {
        let printed = h1.sh(script).unwrap();
        let tasks = h1.get("/tasks").unwrap();
        let running =
            tasks.as_array().unwrap().iter().filter(|task| task["Status"]["State"] == "running" && task["DesiredState"] == "running");
        let values: Vec<_> = running.map(|task| task["Spec"]["ContainerSpec"]["Env"][0].as_str().unwrap()).collect();
        assert_eq!(values, vec![value; count], "`{script}`: {printed}");
        printed
    };
    let command = "busybox sh -c 'echo $V on $HOSTNAME; exec sleep 1000'";
    let printed = converge(&format!("{CREATE} --name web --replicas 2 --hostname '{{{{.Node.Hostname}}}}' -e V=one {command}"), "V=one", 2);
    assert!(printed.contains("2 out of 2 tasks") && printed.contains("converged"), "{printed}");
    let logs = "docker service logs --no-task-ids web | sed 's/^web.[0-9]//' | sort";
    eventually("both tasks have written", || {
        let lines = h1.sh(logs)?;
        ensure!(lines == "@h1    | one on h1\n@h2    | one on h2", "{lines}");
        Ok(())
    });

    let followed = cluster.lab.directory().join("followed");
    h1.sh(&format!("(docker service logs -f --raw web && echo end) >{} 2>&1 </dev/null &", followed.display())).unwrap();
    converge("docker service update --env-add V=two web", "V=two", 2);
    eventually("the update's monitor period is over", || {
        h1.sh("docker service inspect -f '{{.UpdateStatus.State}}' web | grep -x completed")
    });
    converge("docker service scale web=3", "V=two", 3);
    eventually("the follower has the lines of tasks that started after it", || {
        let lines = fs::read_to_string(&followed)?;
        ensure!((lines.matches("one on").count(), lines.matches("two on").count()) == (2, 3), "{lines}");
        Ok(())
    });
    converge("docker service update --env-add V=three web", "V=three", 3);
    converge("docker service rollback web", "V=two", 3);
    let broken = refusal(&h1, "docker service update --update-monitor 30s --args /nowhere web");
    assert!(broken.contains("service update paused"), "{broken}");
    h1.sh("docker service rm web").unwrap();
    eventually("following ends with the service", || {
        let lines = fs::read_to_string(&followed)?;
        ensure!(lines.ends_with("end\n"), "{lines}");
        Ok(())
    });

    for mode in ["global-job", "replicated-job --replicas 3 --max-concurrent 2"] {
        let printed = h1.sh(&format!("timeout 100 docker service create --no-resolve-image --mode {mode} busybox true")).unwrap();
        assert!(printed.ends_with("job complete"), "{printed}");
    }
}

#[test]
fn a_second_deploy_restarts_nothing_and_an_update_keeps_rcons_own_fields() {
    let Some(cli) = cli() else { return };
    let cluster = cluster(2);
    let (docker, rconctl) = (Docker::rcon(&cluster.lab, "h1").with_cli(&cli), cluster.rconctl("h1"));
    let directory = cluster.lab.directory();
    fs::write(directory.join("stack.yml"), STACK).unwrap();
    fs::write(directory.join("text"), "hello").unwrap();
    let deploy = format!("cd {} && docker stack deploy --detach=false --resolve-image never -c stack.yml shop", directory.display());
    docker.sh(&deploy).unwrap();
    assert_eq!(eventually("the mesh serves the config", || cluster.page("h2")), "hello");
    let tasks = rconctl.wait_for_tasks("shop_web", 2);
    docker.sh(&deploy).unwrap();
    assert_eq!((rconctl.tasks("shop_web").unwrap(), rconctl.update_state("shop_web").unwrap()), (tasks, String::new()));
    // What was sent gives way to a change by rconctl.
    rconctl.line("service scale -d shop_web=1").unwrap();
    assert_eq!(docker.get("/services/shop_web").unwrap()["Spec"]["Mode"], json!({"Replicated": {"Replicas": 1}}));
    docker.sh("docker stack rm shop").unwrap();
    assert_eq!(docker.sh("docker service ls -q; docker secret ls -q; docker config ls -q; docker network ls -qf name=shop").unwrap(), "");

    let own = "--stop-drain 1s --reschedule-after 1m --update-deadline 2m --shm-size 1m --mount type=tmpfs,dst=/scratch -p 127.0.0.1:81:80";
    rconctl.line(&format!("service create -d --no-resolve-image --name own {own} busybox httpd -f")).unwrap();
    rconctl.line("service create -d --no-resolve-image --name nightly --mode replicated-job --schedule '0 3 29 2 *' busybox true").unwrap();
    let tasks = rconctl.wait_for_tasks("own", 1);
    for name in ["own", "nightly"] {
        let spec = || rconctl.object(&["service", "inspect", name]).unwrap()["Spec"].take();
        let mut expected = spec();
        expected["Labels"] = json!({"team": "a"});
        docker.sh(&format!("docker service update -d --label-add team=a {name}")).unwrap();
        assert_eq!(spec(), expected);
    }
    assert_eq!((rconctl.tasks("own").unwrap(), rconctl.update_state("own").unwrap()), (tasks, String::new()));
}
