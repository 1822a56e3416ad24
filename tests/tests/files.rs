//! Files in and out of containers: `cp`, `diff`, `export`, as a person uses them.

use rcon_tests::{Cluster, IMAGE, machine_can};

/// One host with [`IMAGE`], and a container `one` of it that has `data` at `/data`, running or never started.
fn host(running: bool) -> Option<Cluster> {
    if !machine_can() {
        return None;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let verb: &[&str] = if running { &["run", "-d"] } else { &["create"] };
    let flags = ["--name", "one", "--network", "none", "-v", "data:/data", IMAGE, "sleep", "1000"];
    cluster.rconctl("h1").run(&[verb, &flags].concat()).unwrap();
    Some(cluster)
}

/// Runs a line of shell on the host, in a directory of the test's own.
fn on_host(cluster: &Cluster, line: &str) -> String {
    let dir = cluster.lab.directory().join("work");
    std::fs::create_dir_all(&dir).unwrap();
    let line = format!("cd {} && {line}", dir.display());
    cluster.lab.run("h1", &["sh", "-ec", &line]).unwrap().success().unwrap().trim_end().to_owned()
}

#[test]
fn files_and_directories_go_both_ways_whether_the_container_runs_or_not() {
    for running in [true, false] {
        let Some(cluster) = host(running) else { return };
        on_host(&cluster, "mkdir -p tree/sub && echo text > tree/sub/file && ln -s sub/file tree/link && chmod 640 tree/sub/file");
        on_host(
            &cluster,
            "rconctl cp tree one:/new && rconctl cp tree one:/tmp && rconctl cp tree/. one:/data && rconctl cp tree/sub/file one:/data/renamed",
        );
        on_host(&cluster, "rconctl cp one:/new back && diff -r tree back && stat -c %a back/sub/file | grep 640 && readlink back/link");
        assert_eq!(on_host(&cluster, "rconctl cp one:/tmp/tree/sub . && ls sub"), "file");
        assert_eq!(on_host(&cluster, "rconctl cp one:/data/renamed there && cat there"), "text");
        assert_eq!(on_host(&cluster, "rconctl cp one:/new/link plain && readlink plain"), "sub/file");
        assert_eq!(on_host(&cluster, "rconctl cp -L one:/new/link followed && cat followed"), "text");
        // The volume has it, not the container's own layer.
        let data = cluster.rconctl("h1").run(&["volume", "inspect", "--format", "{{.Mountpoint}}", "data"]).unwrap();
        assert_eq!(on_host(&cluster, &format!("ls {data}")), "link\nrenamed\nsub");
    }
}

#[test]
fn owners_are_roots_unless_they_are_to_be_kept() {
    let Some(cluster) = host(true) else { return };
    on_host(&cluster, "echo text > file && chown 33:34 file && rconctl cp file one:/tmp/root && rconctl cp -a file one:/tmp/kept");
    let owners = cluster.rconctl("h1").run(&["exec", "one", "stat", "-c", "%u:%g", "/tmp/root", "/tmp/kept"]).unwrap();
    assert_eq!(owners, "0:0\n33:34");
    assert_eq!(on_host(&cluster, "rconctl cp one:/tmp/kept a && rconctl cp -a one:/tmp/kept b && stat -c %u:%g a b"), "0:0\n33:34");
}

#[test]
fn a_dash_is_a_tar_stream() {
    let Some(cluster) = host(true) else { return };
    on_host(&cluster, "mkdir t && echo text > t/file && tar -c t | rconctl cp - one:/tmp");
    assert_eq!(on_host(&cluster, "rconctl cp one:/tmp/t - | tar -t"), "t/\nt/file");
    assert_eq!(on_host(&cluster, "rconctl cp one:/tmp/t/file - | tar -xO"), "text");
    let broken = on_host(&cluster, "tar -c t | head -c 700 | rconctl cp - one:/tmp 2>&1 || echo failed");
    assert!(broken.ends_with("failed") && broken.contains("error:"), "{broken}");
}

#[test]
fn files_go_from_one_container_to_another() {
    let Some(cluster) = host(true) else { return };
    cluster.rconctl("h1").run(&["create", "--name", "two", IMAGE, "true"]).unwrap();
    on_host(&cluster, "rconctl cp one:/www two:/copied");
    assert_eq!(on_host(&cluster, "rconctl cp two:/copied/index.html - | tar -xO"), "a page");
}

#[test]
fn what_cannot_be_copied_says_why() {
    let Some(cluster) = host(true) else { return };
    on_host(&cluster, "mkdir dir && echo text > file");
    let h1 = cluster.rconctl("h1");
    let work = cluster.lab.directory().join("work").display().to_string();
    for (from, to, complaint) in [
        ("one:/missing", ".", "there is no `/missing`"),
        (&format!("{work}/missing"), "one:/tmp", "could not stat"),
        (&format!("{work}/file"), "one:/missing/", "must exist"),
        (&format!("{work}/file"), "one:/missing/file", "there is no `/missing/`"),
        (&format!("{work}/dir"), "one:/www/index.html", "cannot copy a directory to the file"),
        ("file", "other", "the source or the destination must be a container"),
        ("nobody:/x", ".", "no such container"),
    ] {
        let found = h1.fail(&["cp", from, to]).unwrap();
        assert!(found.contains(complaint), "{from} {to}: {found}");
    }
    h1.run(&["run", "-d", "--name", "ro", "--network", "none", "-v", "data:/data:ro", IMAGE, "sleep", "1000"]).unwrap();
    assert!(h1.fail(&["cp", &format!("{work}/file"), "ro:/data"]).unwrap().contains("Read-only file system"));
}

#[test]
fn links_that_a_container_lays_lead_nobody_out_of_it() {
    let Some(cluster) = host(true) else { return };
    on_host(&cluster, "echo secret > /tmp/secret-of-the-host && echo evil > evil");
    let h1 = cluster.rconctl("h1");
    let traps = "ln -s /tmp/secret-of-the-host /leak; ln -s ../../../../../../tmp /up; ln -s /proc/1/root/tmp /proc-root; mkdir /tmp/d; \
                 ln -s /up/secret-of-the-host /tmp/d/inner";
    h1.run(&["exec", "one", "sh", "-c", traps]).unwrap();
    assert!(h1.fail(&["cp", "-L", "one:/leak", "/dev/null"]).unwrap().contains("there is no"));
    assert!(h1.fail(&["cp", "one:/up/secret-of-the-host", "/dev/null"]).unwrap().contains("there is no"));
    on_host(&cluster, "rconctl cp one:/tmp/d copied && test -L copied/inner");
    on_host(&cluster, "rconctl cp evil one:/up/planted; rconctl cp evil one:/proc-root/planted2 2>/dev/null || true");
    assert_eq!(on_host(&cluster, "ls /tmp/planted /tmp/planted2 2>/dev/null || true"), "");
    assert_eq!(h1.run(&["exec", "one", "cat", "/tmp/planted"]).unwrap(), "evil", "its own /tmp is where the link leads");
    on_host(&cluster, "rm /tmp/secret-of-the-host");
}

#[test]
fn diff_tells_additions_changes_and_deletions_and_nothing_else() {
    let Some(cluster) = host(true) else { return };
    let h1 = cluster.rconctl("h1");
    assert_eq!(h1.run(&["diff", "one"]).unwrap(), "A /data", "as in Docker, the place of a volume is new");
    h1.run(&["exec", "one", "sh", "-c", "rm /etc/group; echo x >> /etc/passwd; mkdir -p /srv/new; echo x > /srv/new/file; touch /data/x"])
        .unwrap();
    let expected = "A /data\nC /etc\nD /etc/group\nC /etc/passwd\nA /srv\nA /srv/new\nA /srv/new/file";
    assert_eq!(h1.run(&["diff", "one"]).unwrap(), expected);
    h1.run(&["stop", "-t", "0", "one"]).unwrap();
    assert_eq!(h1.run(&["diff", "one"]).unwrap(), expected);
}

#[test]
fn an_export_is_the_root_file_system_without_volumes_and_makes_an_image_again() {
    let Some(cluster) = host(true) else { return };
    let h1 = cluster.rconctl("h1");
    h1.run(&["exec", "one", "sh", "-c", "echo kept > /kept; echo volume > /data/file"]).unwrap();
    on_host(&cluster, "rconctl export one > a.tar && rconctl export -o b.tar one && cmp a.tar b.tar && rconctl import a.tar again");
    assert_eq!(h1.run(&["run", "--rm", "--network", "none", "again", "sh", "-c", "cat /kept; ls /data"]).unwrap(), "kept");
    assert!(h1.fail(&["export", "nobody"]).unwrap().contains("no such container"));
}

#[test]
fn a_commit_is_an_image_with_all_that_the_container_changed() {
    let Some(cluster) = host(true) else { return };
    let h1 = cluster.rconctl("h1");
    h1.run(&[
        "exec",
        "one",
        "sh",
        "-c",
        "rm /etc/group; rm -r /www; mkdir /www; echo new > /www/new; chown 33 /www/new; echo v > /data/file",
    ])
    .unwrap();
    let change = "CMD [\"sh\", \"-c\", \"stat -c %u /www/new; ls /www /data; test -e /etc/group || echo no group\"]";
    let id = h1.run(&["commit", "-m", "a remark", "-a", "me", "--change", change, "one", "patched:2"]).unwrap();
    assert!(id.starts_with("sha256:"), "{id}");
    assert_eq!(h1.run(&["run", "--rm", "--network", "none", "patched:2"]).unwrap(), "33\n/data:\n\n/www:\nnew\nno group");
    assert_eq!(h1.run(&["inspect", "--format", "{{.State.Status}}", "one"]).unwrap(), "running");
    // On top of that, once more, from one that has ended.
    h1.run(&["run", "--name", "two", "--network", "none", "patched:2", "sh", "-c", "mv /www /moved"]).unwrap();
    h1.run(&["commit", "--change", "CMD [\"ls\", \"/moved\"]", "two", "patched:3"]).unwrap();
    assert_eq!(h1.run(&["run", "--rm", "--network", "none", "patched:3"]).unwrap(), "new");
}
