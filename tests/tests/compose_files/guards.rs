//! The data of a service is not dangling, has no empty or stale twin, and is exported at one moment.

use anyhow::ensure;
use rcon_tests::{Cluster, Docker, IMAGE, Rconctl, eventually, machine_can};
use serde_json::{Value, json};

const LOCATION: &str = "volume `data` of db.1 is on node";

#[test]
fn the_volume_of_a_service_is_guarded_on_every_node_and_through_moves() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(2)) else { return };
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let [h1, h2] = ["h1", "h2"].map(|host| cluster.rconctl(host));
    let create = "service create -d --no-resolve-image --stop-signal KILL --update-monitor 0s --mount src=data,dst=/data";
    h1.line("node update --availability pause h2").unwrap();
    h1.line(&format!("{create} --name db {IMAGE} sleep 1000")).unwrap();
    eventually("db writes", || h1.line("service exec db.1 sh -c 'echo one >/data/rows'"));
    h1.line("node update --availability active h2").unwrap();

    assert_refused(h1, &format!("{create} --name renamed {IMAGE} sleep 1000"), "`rconctl service rm db`");
    a_worker_gets_no_twin(&cluster);
    an_original_is_obsolete_until_a_move_back_or_a_prune(&cluster);
    only_force_removes_the_volume_of_a_stopped_service(&cluster);

    cluster.lab.kill("h1", None).unwrap();
    assert_refused(h2, &run("new:/data", "true"), "`rconctl volume create new`");
    assert_eq!(h2.line(&run("own:/data", "ls /data")).unwrap(), "file");
}

#[test]
fn an_export_fails_if_a_file_changes_after_it_was_read() {
    let Some(cluster) = machine_can().then(|| Cluster::hosts(1)) else { return };
    // The reader has got `a` when it changes that, and the rest does not fit into the buffers.
    let script = format!(
        "cd {}; data=$(rconctl volume inspect -f {{{{.Mountpoint}}}} $(rconctl volume create data))
        echo old >$data/a; head -c 32000000 /dev/urandom >$data/b
        {{ rconctl volume export data 2>said || echo $? >status; }} | {{ dd bs=64k count=1 iflag=fullblock; echo new >$data/a; cat; }} >torn.tar
        ! rconctl volume import torn torn.tar || exit 1
        rconctl volume export -o whole.tar data; cat status said",
        cluster.lab.directory().display()
    );
    let said = cluster.lab.run("h1", &["sh", "-ec", &script]).unwrap().success().unwrap();
    assert!(said.starts_with("1\n") && said.contains("`a`") && said.contains("--pause"), "{said}");
}

fn a_worker_gets_no_twin(cluster: &Cluster) {
    let h2 = cluster.rconctl("h2");
    for mount in ["data:/data", "data:/data:ro"] {
        assert_refused(h2, &run(mount, "true"), LOCATION);
    }
    let container = json!({"Image": IMAGE, "Cmd": ["true"], "HostConfig": {"Binds": ["data:/data"]}});
    let refused = Docker::rcon(&cluster.lab, "h2").request("POST", "/containers/create", &container).unwrap();
    assert!(refused.status >= 400 && refused.body.contains(LOCATION), "{}", refused.body);
    assert_eq!([h2.line("volume ls -q").unwrap(), h2.line("ps -aq").unwrap()], ["", ""]);

    h2.line("volume create data").unwrap();
    assert_refused(h2, &run("data:/data:ro", "true"), LOCATION);
    h2.line(&run("data:/data", "touch /data/restored")).unwrap();
    h2.line("volume rm --force data").unwrap();
}

fn an_original_is_obsolete_until_a_move_back_or_a_prune(cluster: &Cluster) {
    let [h1, h2] = ["h1", "h2"].map(|host| cluster.rconctl(host));
    let copies = || h1.run(&["volume", "ls", "--cluster", "--format", "{{.Node}}:{{.Condition}}"]).unwrap();
    h1.line("volume move data h2").unwrap();
    h1.line("service exec db.1 sh -c 'echo two >>/data/rows'").unwrap();
    assert_eq!(copies(), "h1:obsolete\nh2:");
    for line in [run("data:/data:ro", "true"), "volume clone data stale".to_owned()] {
        assert_refused(h1, &line, "the copy on this node is obsolete");
    }

    h1.line("volume move data h1").unwrap();
    assert_eq!(h1.line("service exec db.1 cat /data/rows").unwrap(), "one\ntwo");
    assert_eq!(copies(), "h1:\nh2:obsolete");
    h2.line("volume prune --all --force").unwrap();
    assert_eq!(copies(), "h1:");
    h2.line(&run("own:/data", "touch /data/file")).unwrap();
}

fn only_force_removes_the_volume_of_a_stopped_service(cluster: &Cluster) {
    let (h1, docker) = (cluster.rconctl("h1"), Docker::rcon(&cluster.lab, "h1"));
    h1.line("service scale db=0").unwrap();
    eventually("its containers are gone", || {
        h1.line("container prune -f")?;
        ensure!(h1.line("ps -aq")?.is_empty());
        Ok(())
    });
    h1.line("volume create spare").unwrap();
    assert_eq!(["true", "false"].map(|value| h1.line(&format!("volume ls -q -f dangling={value}")).unwrap()), ["spare", "data"]);
    assert_refused(h1, "volume rm data", "--force");
    let remove = |target: &str| docker.request("DELETE", target, &Value::Null).unwrap().status;
    assert_eq!([remove("/volumes/data"), remove("/volumes/data?force=1")], [409, 204]);
}

fn run(mount: &str, command: &str) -> String {
    format!("run --rm --network none -v {mount} {IMAGE} {command}")
}

#[track_caller]
fn assert_refused(host: Rconctl<'_>, line: &str, words: &str) {
    let refusal = host.line(line).unwrap_err().to_string();
    assert!(refusal.contains(words), "{refusal}");
}
