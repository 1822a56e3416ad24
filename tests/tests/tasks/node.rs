//! What a node offers to tasks: labels, resources, volumes, images, and room for their history.

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_proto::v1::TaskState;
use rcon_tests::{
    Cluster, IMAGE, eventually, machine_can,
    registry::{Registry, Security},
};

use super::{SERVER, cluster, crash, create, exec, task_in, tasks};

#[test]
fn tasks_are_placed_by_the_labels_and_resources_in_a_daemons_settings() {
    if !machine_can() {
        return;
    }
    let arguments = ["--label", "disk=ssd", "--generic-resource", "gpu=2"].map(String::from).into();
    let cluster =
        Cluster::hosts_with(vec![HostOptions::default(), HostOptions { daemon: Daemon::Rcond { arguments }, ..Default::default() }]);
    cluster.init();
    cluster.join("h2", "worker");
    cluster.import_image("h2");
    create(&cluster, "label", "--constraint engine.labels.disk==ssd --log-driver none", SERVER);
    create(&cluster, "gpu", "--generic-resource gpu=2 --reserve-cpu 0.5 --reserve-memory 16m", SERVER);
    create(&cluster, "plugin", "--mount source=data,target=/data,volume-driver=absent", SERVER);
    for service in ["label", "gpu"] {
        assert_eq!(task_in(&cluster, service, 1, TaskState::Running).node, "h2");
    }
    let error = task_in(&cluster, "plugin", 1, TaskState::Pending).status.error;
    assert!(error.contains("missing plugin on 2 nodes"), "{error}");
}

#[test]
fn finished_tasks_keep_their_containers_up_to_the_history_limit() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let h1 = cluster.rconctl("h1");
    h1.run(&["swarm", "init", "--advertise-addr", "10.99.0.11", "--task-history-limit", "2"]).unwrap();
    cluster.import_image("h1");
    create(&cluster, "web", "--restart-delay 0s --restart-max-attempts 3", "exit 1");
    task_in(&cluster, "web", 4, TaskState::Failed);
    eventually("only the containers of the history are left", || {
        let (tasks, containers) = (tasks(&cluster, "web")?, h1.run(&["ps", "-aq", "--no-trunc"])?);
        ensure!(tasks.len() == 2 && containers.lines().eq(tasks.iter().map(|task| &task.container)), "{tasks:?}: {containers}");
        Ok(())
    });
}

#[test]
fn a_slot_follows_its_volume_and_finished_tasks_do_not_block_the_move() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(2);
    let h1 = cluster.rconctl("h1");
    let set = |host, availability| h1.run(&["node", "update", "--availability", availability, host]).unwrap();
    set("h1", "pause");
    create(&cluster, "db", "--restart-delay 0s --mount source=data-{{.Task.Slot}},target=/data", SERVER);
    let first = task_in(&cluster, "db", 1, TaskState::Running);
    exec(&cluster, &first, "echo kept >/data/file").unwrap();
    set("h1", "active");

    set("h2", "pause");
    crash(&cluster, &first);
    task_in(&cluster, "db", 2, TaskState::Pending);
    eventually("the volume is moved", || h1.run(&["volume", "move", "data-1", "h1"]));
    let second = task_in(&cluster, "db", 2, TaskState::Running);
    assert_eq!((second.node.as_str(), exec(&cluster, &second, "cat /data/file").unwrap().as_str()), ("h1", "kept"));
}

#[test]
fn a_worker_pulls_with_the_clusters_login_and_never_stores_it() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let h1 = cluster.rconctl("h1");
    // On the loopback of h2, so that no other node can have the image.
    let registry = Registry::start(&cluster.lab, "h2", "127.0.0.1:5000", Security::Password);
    let image = format!("{}/private", registry.address);
    let (user, password) = (Registry::USER, Registry::PASSWORD);
    cluster.import_image("h2");
    let config = cluster.lab.directory().join("login");
    let shell = |host, script: &str| {
        let script = format!("export DOCKER_CONFIG={}; {script}", config.display());
        cluster.lab.run(host, &["sh", "-ec", &script]).unwrap().success().unwrap()
    };
    shell("h2", &format!("rconctl login -u {user} -p {password} {}; rconctl tag {IMAGE} {image}", registry.address));
    shell("h2", &format!("rconctl push {image}; rconctl rmi {image} {IMAGE}"));

    let create = "rconctl service create --detach --no-resolve-image --with-registry-auth --constraint node.hostname==h2 --name web";
    shell("h1", &format!("{create} {image} sleep 1000"));
    task_in(&cluster, "web", 1, TaskState::Running);
    assert!(!h1.run(&["service", "inspect", "web"]).unwrap().contains(password));
    let data = cluster.lab.directory().join("h2/data/agent").display().to_string();
    assert_eq!(cluster.lab.run("h2", &["grep", "-rlF", password, &data]).unwrap().status.code(), Some(1));
}
