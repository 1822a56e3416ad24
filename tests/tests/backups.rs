//! Volumes as archives: `volume export`, `import`, `clone`.

use rcon_lab::{DataDisk, HostOptions};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

/// One host with a volume `data` that has one of everything.
fn host() -> Option<Cluster> {
    if !machine_can() {
        return None;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let fill = "cd /d && mkdir -p a/b && echo text > a/b/file && ln a/b/file hard && ln -s a/b/file soft && chown 33:34 a/b/file && \
                chmod 4750 a/b/file && chown 5:6 . && chmod 711 . && dd if=/dev/urandom of=sparse bs=1k count=4 seek=20000 2>/dev/null && mkfifo fifo";
    cluster.rconctl("h1").run(&["run", "--rm", "--network", "none", "-v", "data:/d", IMAGE, "sh", "-c", fill]).unwrap();
    Some(cluster)
}

fn on_host(cluster: &Cluster, line: &str) -> String {
    let dir = cluster.lab.directory().join("work");
    std::fs::create_dir_all(&dir).unwrap();
    let line = format!("cd {} && {line}", dir.display());
    cluster.lab.run("h1", &["sh", "-ec", &line]).unwrap().success().unwrap().trim_end().to_owned()
}

/// All that `find` tells of a volume's files, and their content.
fn described(cluster: &Cluster, volume: &str) -> String {
    let path = cluster.rconctl("h1").run(&["volume", "inspect", "--format", "{{.Mountpoint}}", volume]).unwrap();
    on_host(
        cluster,
        &format!("cd {path} && find . -printf '%p %M %U:%G %s %n %T@ %l %k\\n' | sort && find . -type f | sort | xargs cat | sha256sum"),
    )
}

#[test]
fn a_volume_goes_out_and_comes_back_exactly() {
    let Some(cluster) = host() else { return };
    let original = described(&cluster, "data");
    on_host(
        &cluster,
        "rconctl volume export -o a.tar.zst data && rconctl volume export -o a.tar.gz data && rconctl volume export data > a.tar",
    );
    assert_eq!(on_host(&cluster, "[ $(stat -c %s a.tar) -lt 100000 ] && ls"), "a.tar\na.tar.gz\na.tar.zst", "holes are not packed");
    for archive in ["a.tar.zst", "a.tar.gz", "a.tar"] {
        let name = archive.replace('.', "-");
        assert_eq!(on_host(&cluster, &format!("rconctl volume import {name} {archive}")), name);
        assert_eq!(described(&cluster, &name), original, "{archive}");
    }
    on_host(&cluster, "rconctl volume clone data copy");
    assert_eq!(described(&cluster, "copy"), original);
    // The well-known way, too.
    let by_tar = on_host(
        &cluster,
        &format!(
            "rconctl run --rm --network none -v data:/d:ro {IMAGE} tar -C /d -c . | rconctl volume import by-tar && rconctl run --rm --network none -v by-tar:/d {IMAGE} cat /d/hard"
        ),
    );
    assert_eq!(by_tar, "by-tar\ntext");
}

#[test]
fn an_import_that_fails_leaves_no_volume() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    on_host(&cluster, "rconctl volume export data > a.tar && head -c 3000 a.tar > short.tar && echo nonsense > bad.tar");
    let work = cluster.lab.directory().join("work").display().to_string();
    for archive in ["short.tar", "bad.tar"] {
        let complaint = h1.fail(&["volume", "import", "new", &format!("{work}/{archive}")]).unwrap();
        assert!(complaint.contains("tar archive"), "{complaint}");
        assert_eq!(h1.run(&["volume", "ls", "-q"]).unwrap(), "data");
    }
    let before = described(&cluster, "data");
    let complaint = h1.fail(&["volume", "import", "data", &format!("{work}/a.tar")]).unwrap();
    assert!(complaint.contains("is not empty"), "{complaint}");
    assert_eq!(described(&cluster, "data"), before);
    h1.run(&["run", "-d", "--name", "one", "--network", "none", "-v", "busy:/d", IMAGE, "sleep", "1000"]).unwrap();
    assert!(h1.fail(&["volume", "clone", "data", "busy"]).unwrap().contains("in use by one"));
}

#[test]
fn a_full_disk_is_said_and_what_was_there_stays_whole() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts_with(vec![HostOptions { data: DataDisk::Small { mebibytes: 96 }, ..HostOptions::default() }]);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let shell = |line: &str| h1.finish(&["run", "--rm", "--network", "none", "-v", "data:/d", IMAGE, "sh", "-c", line]).unwrap();
    assert!(shell("echo text > /d/file").status.success());
    on_host(&cluster, "mkdir large && dd if=/dev/urandom of=large/file bs=1M count=120 2>/dev/null && tar -C large -cf large.tar .");
    let archive = cluster.lab.directory().join("work/large.tar").display().to_string();
    let complaint = h1.fail(&["volume", "import", "large", &archive]).unwrap();
    assert!(complaint.contains("disk is full"), "{complaint}");
    h1.run(&["create", "--name", "kept", "--network", "none", IMAGE, "true"]).unwrap();
    let file = cluster.lab.directory().join("work/large/file").display().to_string();
    let complaint = h1.fail(&["cp", &file, "kept:/www/file"]).unwrap();
    assert!(complaint.contains("disk is full"), "{complaint}");
    let changed = h1.run(&["diff", "kept"]).unwrap();
    assert!(!changed.contains("/www/"), "half a file is none: {changed}");
    h1.fail(&["cp", &file, "kept:/www/index.html"]).unwrap();
    assert!(h1.run(&["cp", "kept:/www/index.html", "-"]).unwrap().contains("a page"), "what was to be replaced is still there");
    let full = shell("dd if=/dev/zero of=/d/more bs=1M count=120; rm /d/more; cat /d/file");
    assert!(full.stderr.contains("No space left on device") && full.stdout.trim() == "text", "{full:?}");
    assert_eq!(h1.run(&["volume", "ls", "-q"]).unwrap(), "data");
}

#[test]
fn containers_are_frozen_while_a_volume_is_written_out_and_only_then() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let count = "i=0; while :; do i=$((i+1)); echo $i > /d/first; echo $i > /d/second; done";
    h1.run(&["run", "-d", "--name", "one", "--network", "none", "-v", "busy:/d", IMAGE, "sh", "-c", count]).unwrap();
    eventually("it counts", || h1.run(&["exec", "one", "test", "-e", "/d/second"]));
    for round in 0..10 {
        let copy = format!("copy{round}");
        h1.run(&["volume", "clone", "--pause", "busy", &copy]).unwrap();
        let numbers =
            h1.run(&["run", "--rm", "--network", "none", "-v", &format!("{copy}:/d"), IMAGE, "cat", "/d/first", "/d/second"]).unwrap();
        let numbers: Vec<i64> = numbers.lines().map(|line| line.parse().unwrap_or(-1)).collect();
        // Between the two writes, or in the middle of one, is one moment, too.
        let fits = matches!(numbers[..], [first, second] if first == second || first == second + 1) || numbers.len() < 2;
        assert!(fits, "{numbers:?}");
    }
    h1.run(&["exec", "one", "true"]).unwrap();
    assert_eq!(h1.run(&["inspect", "--format", "{{.State.Status}}", "one"]).unwrap(), "running");
}
