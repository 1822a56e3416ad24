//! A missing, empty or older store of records deletes and kills nothing.

use std::fs;

use rcon_lab::{DataDisk, HostOptions};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

#[test]
fn the_doctor_reports_what_an_empty_store_sets_aside_and_the_right_store_brings_it_back() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let id = h1.run(&["run", "-d", "--name", "db", "-v", "vol:/data", IMAGE, "sleep", "10000"]).unwrap();
    h1.run(&["exec", "db", "sh", "-c", "echo shared > /data/file; echo own > /own"]).unwrap();
    let pid = || h1.object(&["container", "inspect", "db"]).unwrap()["State"]["Pid"].clone();
    let pid_before = pid();
    let interface = || h1.run(&["exec", "db", "ip", "-o", "-4", "address", "show", "eth0"]).unwrap();
    let interface_before = interface();
    let data = cluster.lab.status().unwrap().hosts[0].data_dir.clone();
    let swap_store = |content: &[u8]| {
        cluster.lab.kill("h1", None).unwrap();
        let replaced = fs::read(data.join("engine.redb")).unwrap();
        fs::write(data.join("engine.redb"), content).unwrap();
        cluster.lab.start("h1").unwrap();
        eventually("the daemon answers", || h1.run(&["info"]));
        replaced
    };
    let findings = || -> Vec<String> {
        let report = h1.finish(&["doctor", "--format", "json"]).unwrap().stdout;
        report.lines().filter(|line| line.contains(r#""Subject":"records""#)).map(str::to_owned).collect()
    };

    let current = swap_store(b"");
    let reported = findings();
    let [container, volume] = &reported[..] else { panic!("{reported:?}") };
    let directory = data.join("containers").join(&id).display().to_string();
    assert!(["`db`", "still running", &directory, "restore"].iter().all(|words| container.contains(words)), "{container}");
    assert!(volume.contains("rconctl volume create vol"), "{volume}");
    assert!(h1.run(&["info"]).unwrap().contains("without a record are set aside (2)"));
    assert!(fs::read_to_string(cluster.lab.daemon_log("h1")).unwrap().contains(&directory));

    assert_eq!(h1.run(&["run", "--rm", "--network", "none", "-v", "vol:/data", IMAGE, "cat", "/data/file"]).unwrap(), "shared");
    assert_eq!(findings().len(), 1, "the volume has a record again");
    assert!(h1.fail(&["volume", "rm", "vol"]).unwrap().contains("db (set aside"));

    swap_store(&current);
    assert_eq!((pid(), findings()), (pid_before, vec![]));
    assert_eq!(interface(), interface_before, "the container kept its network");
    assert_eq!(h1.run(&["exec", "db", "cat", "/own", "/data/file"]).unwrap(), "own\nshared");
}

#[test]
fn what_was_removed_just_before_a_power_loss_does_not_return_without_its_record() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts_with(vec![HostOptions { data: DataDisk::WriteBack { mebibytes: 256 }, ..HostOptions::default() }]);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.line(&format!("run --rm --network none -v named:/data -v unused:/other {IMAGE} touch /data/file /other/file")).unwrap();
    h1.run(&["run", "--name", "db", "--network", "none", "-v", "/data", IMAGE, "touch", "/data/file"]).unwrap();
    let data = cluster.lab.status().unwrap().hosts[0].data_dir.display().to_string();
    let shell = |script: &str| cluster.lab.run("h1", &["sh", "-ec", &format!("cd {data}; {script}")]).unwrap().success().unwrap();
    for (removal, volumes) in
        [("volume rm named", 2), ("volume prune --all --force", 1), ("rm --volumes db", 0), (&format!("image rm {IMAGE}"), 0)]
    {
        shell("sync -f .");
        h1.line(removal).unwrap();
        cluster.lab.off("h1").unwrap();
        cluster.lab.on("h1").unwrap();
        let info = eventually("the daemon answers", || h1.run(&["info"]));
        assert!(!info.contains("set aside"), "after `{removal}`: {info}");
        assert_eq!(shell("ls -A volumes").lines().count(), volumes, "after `{removal}`");
    }
}

#[test]
fn a_volume_directory_that_is_restored_under_a_running_daemon_is_used_with_its_files() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let files = cluster.lab.status().unwrap().hosts[0].data_dir.join("volumes/restored/_data");
    fs::create_dir_all(&files).unwrap();
    fs::write(files.join("file"), "kept").unwrap();
    let read = ["run", "--rm", "--network", "none", "-v", "restored:/data", IMAGE, "cat", "/data/file"];
    assert_eq!(cluster.rconctl("h1").run(&read).unwrap(), "kept");
}

#[test]
fn a_damaged_store_names_a_remedy_that_keeps_volumes_and_images() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let image = h1.run(&["images", "--quiet"]).unwrap();
    let shell = |line: &str| h1.run(&["run", "--rm", "--network", "none", "--pull", "never", "-v", "vol:/data", IMAGE, "sh", "-c", line]);
    shell("echo kept > /data/file").unwrap();
    let data = cluster.lab.status().unwrap().hosts[0].data_dir.clone();
    cluster.lab.kill("h1", None).unwrap();
    fs::write(data.join("images.json"), r#"{"version": 1, "ima"#).unwrap();
    fs::write(data.join("engine.redb"), [b'x'; 8192]).unwrap();
    let refused = cluster.lab.run("h1", &["rcond", "--data-dir", data.to_str().unwrap(), "--run-dir", "/run/rcond"]).unwrap();
    assert!(refused.stderr.contains("move it away"), "{refused:?}");

    fs::rename(data.join("engine.redb"), data.join("engine.damaged")).unwrap();
    cluster.lab.start("h1").unwrap();
    eventually("the daemon answers", || h1.run(&["tag", &image, IMAGE]));
    assert_eq!(shell("cat /data/file").unwrap(), "kept");
}
