//! The automatic removal of builds that nothing needs.

use std::{fs, path::Path};

use anyhow::ensure;
use rcon_lab::{Daemon, DataDisk, HostOptions};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

const COMPOSE: &str = "services: {web: {build: ., init: true, command: sleep 1000, deploy: {replicas: 0}}}";

/// Runs a script on h1, in a directory with a Dockerfile that copies the file `bundle`.
fn in_project(cluster: &Cluster, script: &str) -> String {
    let project = cluster.lab.directory().join("project");
    fs::create_dir_all(&project).unwrap();
    fs::write(project.join("Dockerfile"), format!("FROM {IMAGE}\nCOPY bundle /\n")).unwrap();
    fs::write(project.join("compose.yaml"), COMPOSE).unwrap();
    let script = format!("cd {}; {script}", project.display());
    cluster.lab.run("h1", &["sh", "-ec", &script]).unwrap().success().unwrap().trim().to_owned()
}

fn build_by_hand(cluster: &Cluster, content: &str, flags: &str) -> String {
    in_project(cluster, &format!("echo {content} >bundle; rconctl build -q {flags} ."))
}

/// Which of these images a host has.
fn present<'a>(cluster: &Cluster, host: &str, ids: &'a [String]) -> Vec<&'a str> {
    let listed = cluster.rconctl(host).line("images -q --no-trunc").unwrap();
    ids.iter().map(String::as_str).filter(|id| listed.contains(id)).collect()
}

fn wait_until_removed(cluster: &Cluster, ids: &[String]) {
    eventually("the builds are removed", || {
        let left = present(cluster, "h1", ids);
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    });
}

/// A host that checks every second, and logs its attempts.
fn without_grace_period(directory: &Path) -> HostOptions {
    let config = directory.join("rcond.toml");
    fs::write(&config, "image_gc_min_age_s = 0\nimage_gc_high_percent = 99\n").unwrap();
    let daemon = Daemon::Rcond { arguments: vec!["--config".to_owned(), config.display().to_string()] };
    let environment = vec![("RCON_LOG".to_owned(), "info,openraft=error,rcon_operations::images=debug".to_owned())];
    HostOptions { daemon, environment, ..HostOptions::default() }
}

#[test]
fn deploys_fill_no_disk_and_leave_the_rollback_and_the_builds_by_hand() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager_with(vec![HostOptions { data: DataDisk::Small { mebibytes: 300 }, ..HostOptions::default() }; 2]);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let by_hand = [("a", ""), ("b", "-t mine"), ("c", "-t mine")].map(|(content, flags)| build_by_hand(&cluster, content, flags));

    // Even the build cache alone would not fit.
    let deploy = |release: usize| {
        let bundle = format!("(echo {release}; head -c 6000000 /dev/urandom) >bundle");
        let id = "rconctl image inspect -f {{.Id}} shop_web";
        in_project(&cluster, &format!("{bundle}; rconctl stack deploy -q -c compose.yaml shop >&2; {id}"))
    };
    let releases: Vec<String> = (0..48).map(deploy).collect();
    for host in ["h1", "h2"] {
        // The last deploy released an image after its own had arrived.
        cluster.import_image(host);
        eventually(&format!("{host} has only the last ten releases"), || {
            let left = present(&cluster, host, &releases);
            ensure!(left == releases[38..], "{left:?}");
            Ok(())
        });
    }
    assert_eq!(present(&cluster, "h1", &by_hand), by_hand);

    h1.line("stack rollback shop").unwrap();
    h1.line("service scale -d shop_web=2").unwrap();
    for task in h1.wait_for_tasks("shop_web", 2) {
        assert_eq!(h1.run(&["service", "exec", &task.name, "head", "-n1", "/bundle"]).unwrap(), "46");
    }
}

#[test]
fn a_build_goes_only_when_a_quorum_confirms_that_no_service_needs_it() {
    if !machine_can() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::up_with(vec![without_grace_period(directory.path()), HostOptions::default(), HostOptions::default()]);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let mut kept = vec![build_by_hand(&cluster, "held", ""), build_by_hand(&cluster, "previous", "-t app")];
    h1.line("service create -d --name job --mode replicated-job --schedule @yearly app true").unwrap();
    kept.push(build_by_hand(&cluster, "current", "-t app"));
    h1.line("service update -d --image app job").unwrap();
    let unneeded = [build_by_hand(&cluster, "unneeded", "-t app")];

    for host in ["h3", "h2", "h1"] {
        cluster.lab.off(host).unwrap();
    }
    cluster.lab.on("h1").unwrap();
    kept.push(build_by_hand(&cluster, "tagged", "-t app"));
    let attempts = || fs::read_to_string(cluster.lab.daemon_log("h1")).unwrap().matches("could not remove old builds").count();
    let before = attempts();
    eventually("a whole attempt has failed", || {
        ensure!(attempts() >= before + 2);
        Ok(())
    });
    assert_eq!(present(&cluster, "h1", &unneeded), unneeded);

    cluster.lab.on("h2").unwrap();
    wait_until_removed(&cluster, &unneeded);
    assert_eq!(present(&cluster, "h1", &kept), kept);

    // A backup may bring the service back, so its builds stay until the next image arrives.
    h1.line("service rm job").unwrap();
    h1.line(&format!("tag {IMAGE} app")).unwrap();
    wait_until_removed(&cluster, &kept[3..]);
    assert_eq!(present(&cluster, "h1", &kept), kept[..3]);
    build_by_hand(&cluster, "next", "");
    wait_until_removed(&cluster, &kept[1..]);
    assert_eq!(present(&cluster, "h1", &kept), kept[..1]);
}

#[test]
fn a_host_outside_a_cluster_removes_its_old_builds_but_not_those_of_its_former_services() {
    if !machine_can() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::up_with(vec![without_grace_period(directory.path())]);
    cluster.import_image("h1");
    let deploy = "rconctl stack deploy -q -c compose.yaml shop >&2; rconctl image inspect -f {{.Id}} shop_web";
    let deployed = ["one", "two"].map(|content| in_project(&cluster, &format!("echo {content} >bundle; {deploy}")));
    cluster.rconctl("h1").line("swarm leave --force").unwrap();

    let by_hand = ["old", "new"].map(|content| build_by_hand(&cluster, content, "-t app"));
    wait_until_removed(&cluster, &by_hand[..1]);
    assert_eq!(present(&cluster, "h1", &by_hand), by_hand[1..]);
    assert_eq!(present(&cluster, "h1", &deployed), deployed);
}
