//! Volumes, binds and memory in containers, as a person uses them.

use rcon_tests::{Cluster, IMAGE, Rconctl, eventually, machine_can};

/// An image with a directory `/srv/data` of user 33, mode 2750, with a file of user 34; `/out` is a link to the host's `/tmp`.
const FULL: &str = "full";

/// One host with [`IMAGE`] and [`FULL`].
fn host() -> Option<Cluster> {
    if !machine_can() {
        return None;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let root = cluster.lab.directory().join("rootfs").display().to_string();
    let line = format!(
        "cp -a {root} {root}-full && cd {root}-full && mkdir -p srv/data && echo text > srv/data/file && chown 34:34 srv/data/file \
         && chown 33:33 srv/data && chmod 2750 srv/data && ln -s /../../../../tmp out \
         && tar -c . | rconctl image import --change 'VOLUME /srv/data' - {FULL}"
    );
    cluster.lab.run("h1", &["sh", "-c", &line]).unwrap().success().unwrap();
    Some(cluster)
}

/// Runs a line of shell in a container that is gone afterwards.
fn shell(h1: &Rconctl<'_>, flags: &[&str], image: &str, line: &str) -> anyhow::Result<String> {
    h1.run(&[&["run", "--rm", "--network", "none"], flags, &[image, "sh", "-c", line]].concat())
}

fn volumes(h1: &Rconctl<'_>) -> Vec<String> {
    h1.run(&["volume", "ls", "-q"]).unwrap().lines().map(str::to_owned).collect()
}

#[test]
fn a_volume_is_shared_outlives_its_containers_and_is_not_removed_while_in_use() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    assert_eq!(h1.run(&["volume", "create", "--label", "tier=db", "data"]).unwrap(), "data");
    assert_eq!(h1.run(&["volume", "create", "data"]).unwrap(), "data", "making it again is no error");
    h1.run(&["run", "-d", "--name", "one", "--network", "none", "-v", "data:/data", IMAGE, "sleep", "1000"]).unwrap();
    assert_eq!(
        shell(&h1, &["--mount", "source=data,target=/d,readonly"], IMAGE, "touch /d/x 2>&1 || echo refused").unwrap(),
        "touch: /d/x: Read-only file system\nrefused"
    );
    shell(&h1, &["-v", "data:/d"], IMAGE, "mkdir /d/sub; echo shared > /d/sub/file").unwrap();
    assert_eq!(h1.run(&["exec", "one", "cat", "/data/sub/file"]).unwrap(), "shared");
    assert_eq!(shell(&h1, &["--mount", "source=data,target=/d,volume-subpath=sub"], IMAGE, "ls /d").unwrap(), "file");

    let complaint = h1.fail(&["volume", "rm", "data"]).unwrap();
    assert!(complaint.contains("in use by one") && complaint.contains("hint:"), "{complaint}");
    let volume = h1.object(&["volume", "inspect", "data"]).unwrap();
    assert_eq!((&volume["Labels"]["tier"], &volume["UsedBy"][0]), (&"db".into(), &"one".into()));
    let mounts = h1.object(&["inspect", "one"]).unwrap()["Mounts"].clone();
    assert_eq!((&mounts[0]["Type"], &mounts[0]["Name"], &mounts[0]["RW"]), (&"volume".into(), &"data".into(), &true.into()));
    assert_eq!(mounts[0]["Source"], volume["Mountpoint"]);

    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    assert!(h1.fail(&["volume", "rm", "data"]).unwrap().contains("in use by one"), "also after a restart of the daemon");
    h1.run(&["rm", "-f", "-v", "one"]).unwrap();
    assert_eq!(shell(&h1, &["-v", "data:/d"], IMAGE, "cat /d/sub/file").unwrap(), "shared", "a volume with a name stays");
    h1.run(&["volume", "rm", "data"]).unwrap();
    assert!(volumes(&h1).is_empty());
    assert!(h1.fail(&["volume", "rm", "data"]).unwrap().contains("no such volume"));
    h1.run(&["volume", "rm", "--force", "data"]).unwrap();
}

#[test]
fn a_new_volume_takes_the_images_content_with_owner_and_mode_unless_told_not_to() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let look = "stat -c '%u:%g %a' /srv/data; ls /srv/data; stat -c %u /srv/data/file 2>/dev/null || true";
    assert_eq!(shell(&h1, &["-v", "new:/srv/data"], FULL, look).unwrap(), "33:33 2750\nfile\n34");
    assert_eq!(shell(&h1, &["-v", "new:/srv/data"], FULL, "rm /srv/data/file; touch /srv/data/own").unwrap(), "");
    assert_eq!(shell(&h1, &["-v", "new:/srv/data"], FULL, "ls /srv/data").unwrap(), "own", "only a volume that is empty is filled");
    assert_eq!(shell(&h1, &["-v", "bare:/srv/data:nocopy"], FULL, look).unwrap(), "0:0 755");
}

#[test]
fn anonymous_volumes_go_with_their_container_where_that_is_asked_for() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    assert_eq!(shell(&h1, &["-v", "/more"], FULL, "cat /srv/data/file; grep -c ' /srv/data \\| /more ' /proc/mounts").unwrap(), "text\n2");
    eventually("the volumes are gone with --rm", || {
        anyhow::ensure!(volumes(&h1).is_empty());
        Ok(())
    });
    for name in ["kept", "removed"] {
        h1.run(&["create", "--name", name, FULL, "true"]).unwrap();
    }
    assert_eq!(volumes(&h1).len(), 2, "the image's VOLUME is one");
    h1.run(&["rm", "-v", "removed"]).unwrap();
    h1.run(&["rm", "kept"]).unwrap();
    h1.run(&["volume", "create", "named"]).unwrap();
    assert_eq!(volumes(&h1).len(), 2);
    let pruned = h1.run(&["volume", "prune", "--force"]).unwrap();
    assert!(pruned.starts_with("Deleted Volumes:\n") && pruned.contains("Total reclaimed space:"), "{pruned}");
    assert_eq!(volumes(&h1), ["named"]);
    h1.run(&["volume", "prune", "--force", "--all", "--filter", "label=x"]).unwrap();
    assert_eq!(volumes(&h1), ["named"]);
    h1.run(&["volume", "prune", "--force", "--all"]).unwrap();
    assert!(volumes(&h1).is_empty());
}

#[test]
fn binds_show_files_and_directories_of_the_host_and_read_only_goes_all_the_way_down() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let dir = cluster.lab.directory().join("bound").display().to_string();
    let on_host = |line: &str| cluster.lab.run("h1", &["sh", "-c", line]).unwrap().success().unwrap();
    let missing = format!("{dir}/made/here");
    assert!(
        h1.fail(&["create", "--mount", &format!("type=bind,source={missing},target=/a"), IMAGE, "true"])
            .unwrap()
            .contains("does not exist")
    );
    shell(&h1, &["-v", &format!("{missing}:/a")], IMAGE, "echo text > /a/file").unwrap();
    on_host(&format!("grep -q text {missing}/file && mkdir {dir}/made/below && mount -t tmpfs none {dir}/made/below"));
    assert_eq!(shell(&h1, &["-v", &format!("{missing}/file:/etc/motd")], IMAGE, "cat /etc/motd").unwrap(), "text");

    let write = "touch /a/here/x 2>/dev/null && echo here; touch /a/below/x 2>/dev/null && echo below; true";
    let read_only = |option: &str| format!("type=bind,source={dir}/made,target=/a,readonly{option}");
    assert_eq!(shell(&h1, &["--mount", &read_only("")], IMAGE, write).unwrap(), "");
    assert_eq!(shell(&h1, &["--mount", &read_only(",bind-recursive=writable")], IMAGE, write).unwrap(), "below");
    let count = "grep -c ' /a' /proc/mounts";
    assert_eq!(shell(&h1, &["--mount", &read_only(",bind-recursive=disabled")], IMAGE, count).unwrap(), "1");
}

#[test]
fn later_mounts_of_the_host_reach_a_container_only_where_that_is_asked_for() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let dir = cluster.lab.directory().join("tree").display().to_string();
    let on_host = |line: &str| cluster.lab.run("h1", &["sh", "-c", line]).unwrap().success().unwrap();
    // As systemd has it on real hosts.
    on_host(&format!("mkdir -p {dir}/later && mount --bind {dir} {dir} && mount --make-shared {dir}"));
    for (name, propagation) in [("private", "rprivate"), ("slave", "rslave"), ("shared", "rshared")] {
        let mount = format!("type=bind,source={dir},target=/a,bind-propagation={propagation}");
        h1.run(&["run", "-d", "--name", name, "--network", "none", "--user", "nobody", "--mount", &mount, IMAGE, "sleep", "1000"]).unwrap();
    }
    on_host(&format!("mount -t tmpfs none {dir}/later && touch {dir}/later/mark"));
    assert_eq!(h1.run(&["exec", "slave", "ls", "/a/later"]).unwrap(), "mark");
    assert_eq!(h1.run(&["exec", "shared", "ls", "/a/later"]).unwrap(), "mark");
    assert_eq!(h1.run(&["exec", "private", "ls", "/a/later"]).unwrap(), "");
    // And back: what is mounted inside appears outside where it is shared, and only there.
    for (name, expected) in [("slave", "0"), ("shared", "1")] {
        let pid = h1.run(&["inspect", "--format", "{{.State.Pid}}", name]).unwrap();
        let inside = format!("nsenter --target {pid} --mount busybox mount -t tmpfs from-{name} /a/later");
        let found = on_host(&format!("{inside} && grep -c '^from-{name} {dir}/later ' /proc/mounts || true"));
        assert_eq!(found.trim(), expected, "{name}");
    }
}

#[test]
fn a_read_only_bind_stays_read_only_when_the_host_mounts_something_below_it() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let dir = cluster.lab.directory().join("tree").display().to_string();
    let on_host = |line: &str| cluster.lab.run("h1", &["sh", "-ec", line]).unwrap().success().unwrap();
    on_host(&format!(
        "mkdir -p {dir}; mount -t tmpfs none {dir}; mount --make-shared {dir}; cd {dir}; mkdir early later; mount -t tmpfs none early
         mkdir early/later"
    ));
    let start = |name: &str, flags: &str| on_host(&format!("rconctl run -d --name {name} --network none {flags} {IMAGE} sleep 1000 2>&1"));
    let bind = |options: &str| format!("--mount type=bind,src={dir},dst={dir},{options}");
    let writable = |name: &str, root: &str| {
        let write = format!("cd {root}{dir} && for at in . early later early/later; do ! touch $at/x 2>/dev/null || echo $at; done");
        h1.run(&["exec", name, "sh", "-c", &write]).unwrap()
    };
    assert!(start("root", "-v /:/host:ro").contains("add bind-recursive=writable"));
    assert!(!start("plain", &bind("readonly")).contains("bind-recursive"));
    assert!(start("slave", &format!("-v {dir}:{dir}:ro,rslave")).contains("add bind-recursive=writable"));
    start("follower", &bind("readonly,bind-propagation=rslave,bind-recursive=writable"));
    start("shared", &bind("readonly,bind-propagation=rshared"));
    start("top", &bind("readonly,bind-propagation=private"));
    start("flat", &bind("readonly,bind-propagation=rslave,bind-recursive=disabled"));
    start("writer", &bind("bind-propagation=rslave"));
    start("heir", "--volumes-from writer:ro");
    on_host(&format!("cd {dir}; mount -t tmpfs none later; mount -t tmpfs none early/later"));

    assert_eq!(writable("root", "/host"), "");
    for name in ["slave", "shared", "top", "flat", "heir"] {
        assert_eq!(writable(name, ""), "", "{name}");
    }
    assert_eq!(writable("follower", ""), "early\nlater\nearly/later");
    assert_eq!(h1.run(&["inspect", "--format", "{{(index .Mounts 0).Propagation}}", "slave"]).unwrap(), "rprivate");
    assert!(h1.fail(&["cp", "/bin/busybox", &format!("slave:{dir}/later")]).unwrap().to_lowercase().contains("read-only"));
    h1.run(&["restart", "-t", "0", "slave"]).unwrap();
    assert_eq!(h1.run(&["exec", "slave", "ls", &format!("{dir}/later")]).unwrap(), "x");
    assert_eq!(writable("slave", ""), "");
}

#[test]
fn a_read_only_bind_of_the_host_keeps_no_volume_or_earlier_root_of_another_container_mounted() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    h1.run(&["volume", "create", "--opt", "type=tmpfs", "--opt", "device=tmpfs", "scratch"]).unwrap();
    let id = h1.run(&["run", "-d", "--network", "none", "-v", "scratch:/data", IMAGE, "sleep", "1000"]).unwrap();
    h1.run(&["run", "-d", "--name", "monitor", "--network", "none", "-v", "/:/host:ro", IMAGE, "sleep", "1000"]).unwrap();
    let held = || {
        let mounts = h1.run(&["exec", "monitor", "cat", "/proc/self/mountinfo"]).unwrap();
        ["/scratch/_data ".to_owned(), format!("{id}/merged ")].map(|place| mounts.contains(&place))
    };
    assert_eq!(held(), [true, true]);
    h1.run(&["restart", "-t", "0", &id]).unwrap();
    assert_eq!(held(), [false, false]);
}

#[test]
fn memory_is_mounted_with_size_mode_and_owner() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let look = "stat -c '%a %u' /t; grep ' /t ' /proc/mounts";
    let found = shell(&h1, &["--tmpfs", "/t:size=1m,mode=1770,uid=33"], IMAGE, look).unwrap();
    assert!(found.starts_with("1770 33\n") && found.contains("size=1024k") && found.contains("noexec"), "{found}");
    let found = shell(&h1, &["--mount", "type=tmpfs,dst=/t,tmpfs-size=2m,tmpfs-mode=700"], IMAGE, look).unwrap();
    assert!(found.starts_with("700 0\n") && found.contains("size=2048k"), "{found}");
    let full = "dd if=/dev/zero of=/t/x bs=1M count=2 2>&1 | grep -o 'No space left'";
    assert_eq!(shell(&h1, &["--tmpfs", "/t:size=1m"], IMAGE, full).unwrap(), "No space left");
}

#[test]
fn volumes_from_brings_all_mounts_of_another_container() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    h1.run(&["create", "--name", "source", "-v", "data:/data", FULL, "true"]).unwrap();
    let write = "cat /srv/data/file; touch /data/x 2>/dev/null || echo read-only";
    assert_eq!(shell(&h1, &["--volumes-from", "source"], IMAGE, write).unwrap(), "text");
    assert_eq!(shell(&h1, &["--volumes-from", "source:ro"], IMAGE, write).unwrap(), "text\nread-only");
    assert_eq!(shell(&h1, &["--volumes-from", "source", "-v", "own:/data"], IMAGE, "ls /data").unwrap(), "", "one's own go over them");
}

#[test]
fn no_link_in_an_image_leads_a_mount_or_a_volumes_content_out_of_its_root() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let on_host = |line: &str| cluster.lab.run("h1", &["sh", "-c", line]).unwrap().success().unwrap();
    on_host("mkdir -p /tmp/trap && touch /tmp/trap/of-the-host");
    // `/out` is `/../../../../tmp`: in the container that is its own /tmp.
    let look = "ls /tmp/trap; grep -c ' /tmp/trap ' /proc/mounts";
    assert_eq!(shell(&h1, &["-v", "data:/out/trap"], FULL, look).unwrap(), "1");
    assert_eq!(on_host("grep -c ' /tmp/trap ' /proc/mounts || true").trim(), "0");
    assert_eq!(on_host("ls /tmp/trap").trim(), "of-the-host");
    on_host("rm -r /tmp/trap");
    // A link that another container has put into the shared volume.
    shell(&h1, &["-v", "data:/d"], IMAGE, "ln -s /etc /d/link; ln -s ../../../../../etc /d/other").unwrap();
    for link in ["link", "other"] {
        let mount = format!("source=data,target=/d,volume-subpath={link}");
        let complaint = shell(&h1, &["--mount", &mount], IMAGE, "ls /d").unwrap_err().to_string();
        assert!(complaint.contains("has no directory"), "{complaint}");
    }
}

#[test]
fn a_subpath_may_be_a_file_and_an_empty_directory_is_populated() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    shell(&h1, &["-v", "data:/d"], IMAGE, "echo setting > /d/app.conf; mkdir /d/empty").unwrap();
    let mounts = ["--mount", "src=data,dst=/app.conf,volume-subpath=app.conf", "--mount", "src=data,dst=/bin,volume-subpath=empty"];
    h1.run(&[&["run", "-d", "--name", "one", "--network", "none"], &mounts[..], &[IMAGE, "sleep", "1000"]].concat()).unwrap();
    assert_eq!(h1.run(&["exec", "one", "cat", "/app.conf"]).unwrap(), "setting");
    assert!(h1.run(&["cp", "one:/app.conf", "-"]).unwrap().contains("setting"));
    h1.run(&["rm", "-f", "one"]).unwrap();
    assert_eq!(shell(&h1, &["-v", "data:/d"], IMAGE, "cat /d/app.conf; ls /d/empty/sh").unwrap(), "setting\n/d/empty/sh");

    h1.run(&["create", "--network", "none", "--mount", "src=new,dst=/bin,volume-subpath=later", IMAGE, "true"]).unwrap();
    assert_eq!(shell(&h1, &["-v", "new:/d"], IMAGE, "ls -A /d").unwrap(), "", "the root of a new volume gets nothing");
}

#[test]
fn a_volume_moves_to_another_node_with_all_its_files() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(3);
    cluster.init();
    for host in ["h2", "h3"] {
        cluster.join(host, "worker");
        cluster.import_image(host);
    }
    let [h1, h2, h3] = ["h1", "h2", "h3"].map(|host| cluster.rconctl(host));
    let write = "echo kept > /d/file; ln /d/file /d/link; chown 12:34 /d/file; chmod 640 /d/file";
    h2.run(&["volume", "create", "--label", "tier=back", "data"]).unwrap();
    shell(&h2, &["-v", "data:/d", "--name", "user"], IMAGE, write).unwrap();
    let places = || h1.run(&["volume", "ls", "--cluster", "--format", "{{.Name}} {{.Node}} {{.Labels}}"]).unwrap();
    assert_eq!(places(), "data h2 tier=back");

    // Nobody loses the files under their feet, and a worker moves nothing.
    h2.run(&["create", "--name", "user", "-v", "data:/d", IMAGE, "true"]).unwrap();
    let used = h1.fail(&["volume", "move", "data", "h3"]).unwrap();
    assert!(used.contains("in use") && used.contains("user"), "{used}");
    h2.run(&["rm", "user"]).unwrap();
    let refused = h3.fail(&["volume", "move", "data", "h3"]).unwrap();
    assert!(refused.contains("only managers"), "{refused}");

    assert_eq!(h1.run(&["volume", "move", "data", "h3"]).unwrap(), "data");
    assert_eq!(places(), "data h2 tier=back\ndata h3 tier=back");
    assert_eq!(shell(&h3, &["-v", "data:/d"], IMAGE, "cat /d/link; stat -c '%u:%g %a %h' /d/file").unwrap(), "kept\n12:34 640 2");
    // Where it is, one of its name is nobody's to overwrite.
    shell(&h2, &["-v", "data:/d"], IMAGE, "echo other > /d/file").unwrap();
    let taken = h1.fail(&["volume", "move", "--from", "h2", "data", "h3"]).unwrap();
    assert!(taken.contains("already has a volume"), "{taken}");
    assert_eq!(shell(&h3, &["-v", "data:/d"], IMAGE, "cat /d/file").unwrap(), "kept");
}

#[test]
fn a_volume_stays_where_moving_it_would_lose_something() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.import_image("h1");
    let [h1, h2] = ["h1", "h2"].map(|host| cluster.rconctl(host));
    shell(&h1, &["-v", "data:/d"], IMAGE, "head -c 16000000 /dev/urandom > /d/large").unwrap();
    h2.run(&["volume", "create", "-o", "type=tmpfs", "-o", "device=tmpfs", "data"]).unwrap();
    let taken = h1.fail(&["volume", "move", "--from", "h1", "data", "h2"]).unwrap();
    assert!(taken.contains("already has a volume"), "{taken}");
    h2.run(&["volume", "rm", "data"]).unwrap();

    // A container comes, writes and goes while the files are on a slow way.
    let on_h1 = |line: &str| cluster.lab.run("h1", &["sh", "-c", line]).unwrap().success().unwrap();
    let refusal_after = |change: &str, why: &str| {
        on_h1("tc qdisc add dev eth0 root tbf rate 2mbit burst 70k latency 100ms");
        let refused = std::thread::scope(|scope| {
            let moving = scope.spawn(|| h1.fail(&["volume", "move", "data", "h2"]));
            eventually("the copy has begun", || h2.run(&["volume", "inspect", "data"]));
            shell(&h1, &["-v", "data:/d"], IMAGE, change).unwrap();
            on_h1("tc qdisc del dev eth0 root");
            moving.join().unwrap().unwrap()
        });
        assert!(refused.contains("stays on node `h1`") && refused.contains(why), "{refused}");
        assert_eq!(shell(&h1, &["-v", "data:/d"], IMAGE, "cat /d/file").unwrap(), "late");
        assert_eq!(h1.run(&["volume", "ls", "--format", "{{.Name}} {{.Node}}"]).unwrap(), "data h1");
        assert!(volumes(&h2).is_empty());
    };
    refusal_after("echo late > /d/file", "changed while it was read");
    // Only the volume's generation shows a container that has changed nothing.
    refusal_after("true", "has been used in the meantime");
}

#[test]
fn other_users_of_the_host_cannot_enter_volumes() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    shell(&h1, &["-v", "data:/d"], IMAGE, "echo secret > /d/file; chmod 777 /d /d/file").unwrap();
    let path = h1.run(&["volume", "inspect", "--format", "{{.Mountpoint}}", "data"]).unwrap();
    let as_nobody = format!("setpriv --reuid 65534 --regid 65534 --clear-groups cat {path}/file");
    assert!(!cluster.lab.run("h1", &["sh", "-c", &as_nobody]).unwrap().status.success());
    assert!(cluster.lab.run("h1", &["cat", &format!("{path}/file")]).unwrap().stdout.contains("secret"));
}

#[test]
fn a_daemon_killed_at_any_moment_leaves_no_half_volume_and_no_mount() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let volumes_dir = {
        h1.run(&["volume", "create", "probe"]).unwrap();
        let path = h1.run(&["volume", "inspect", "--format", "{{.Mountpoint}}", "probe"]).unwrap();
        path.trim_end_matches("/probe/_data").to_owned()
    };
    for round in 1..=6 {
        let busy = format!(
            "for i in 1 2 3 4 5 6 7; do rconctl create --name c{round}-$i -v named{round}-$i:/srv/data -v /other {FULL} true; \
             rconctl rm -v c{round}-$i; done"
        );
        std::thread::scope(|scope| {
            scope.spawn(|| cluster.lab.run("h1", &["sh", "-c", &busy]).unwrap());
            // Its volume is there, the container perhaps not yet; a moment earlier or later in each round.
            eventually("it is at work", || h1.run(&["volume", "inspect", &format!("named{round}-{round}")]));
            cluster.lab.kill("h1", None).unwrap();
        });
        cluster.lab.start("h1").unwrap();
        let listed = volumes(&h1);
        let on_disk = cluster.lab.run("h1", &["ls", "-A", &volumes_dir]).unwrap().stdout;
        assert_eq!(on_disk.lines().collect::<Vec<_>>(), listed, "directories and records agree");
        for name in listed.iter().filter(|name| name.starts_with("named")) {
            // Whole, or never filled because its container never was.
            let files =
                cluster.lab.run("h1", &["sh", "-c", &format!("ls -A {volumes_dir}/{name} {volumes_dir}/{name}/_data")]).unwrap().stdout;
            assert!(!files.contains("filling"), "{files}");
        }
        let mounts = cluster.lab.run("h1", &["sh", "-c", "grep -c /merged /proc/mounts || true"]).unwrap().stdout;
        assert_eq!(mounts.trim(), "0");
    }
}
