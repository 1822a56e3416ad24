//! Containers whose root is nobody on the host (`userns_remap`).

use std::fs;

use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, IMAGE, Rconctl, eventually, machine_can};

/// What a line of shell prints in a container that is gone afterwards.
fn shell(h1: Rconctl<'_>, flags: &[&str], line: &str) -> String {
    h1.run(&[&["run", "--rm", "--network", "none"], flags, &[IMAGE, "sh", "-c", line]].concat()).unwrap()
}

/// Containers that have what only the host's users may have.
const OF_THE_HOST: [(&str, &[&str]); 4] = [
    ("network", &["--network", "host"]),
    ("processes", &["--network", "none", "--pid", "host"]),
    ("memory", &["--network", "none", "--ipc", "host"]),
    ("rights", &["--network", "none", "--privileged"]),
];

/// A host whose daemon has just begun to give containers other users. Before that, root made the volume `data` with a file of 33:34, and the
/// container `old` with one of 44:44; those of [`OF_THE_HOST`] have never run.
fn host(directory: &std::path::Path) -> Cluster {
    let config = directory.join("rcond.toml");
    fs::write(&config, "").unwrap();
    let daemon = Daemon::Rcond { arguments: vec!["--config".to_owned(), config.display().to_string()] };
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }]);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    shell(h1, &["-v", "data:/data"], "echo text > /data/file; chown 33:34 /data/file");
    let script = "test -e /own || { echo text > /own; chown 44:44 /own; }; stat -c %u:%g /own; exec sleep 1000";
    h1.run(&["run", "-d", "--network", "none", "--name", "old", IMAGE, "sh", "-c", script]).unwrap();
    eventually("its file is made", || h1.run(&["exec", "old", "sh", "-c", "test $(stat -c %u /own) = 44"]));
    h1.run(&["stop", "-t", "0", "old"]).unwrap();
    for (name, flags) in OF_THE_HOST {
        h1.run(&[&["create", "--name", name], flags, &[IMAGE, "cat", "/proc/self/uid_map"]].concat()).unwrap();
    }
    // The daemon takes ids in /etc: this host gets one of its own.
    let own = directory.join("etc").display().to_string();
    let line = format!("cp -a /etc {own} && : > {own}/subuid && : > {own}/subgid && mount --bind {own} /etc");
    cluster.lab.run("h1", &["sh", "-c", &line]).unwrap().success().unwrap();
    fs::write(&config, "userns_remap = \"default\"\n").unwrap();
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    assert_eq!(fs::read_to_string(directory.join("etc/subuid")).unwrap(), "rconremap:100000:65536\n");
    cluster
}

#[test]
fn a_built_image_has_the_owners_that_its_steps_gave() {
    if !machine_can() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let cluster = host(directory.path());
    let (h1, context) = (cluster.rconctl("h1"), directory.path().join("context"));
    fs::create_dir(&context).unwrap();
    fs::write(context.join("Dockerfile"), format!("FROM {IMAGE}\nRUN touch /a /b && chown 33:34 /b")).unwrap();
    h1.run(&["build", "-t", "app", context.to_str().unwrap()]).unwrap();
    assert_eq!(h1.run(&["run", "--rm", "--network", "none", "app", "stat", "-c", "%u:%g", "/a", "/b"]).unwrap(), "0:0\n33:34");
}

#[test]
fn a_containers_root_is_nobody_on_the_host_and_owners_are_those_it_knows() {
    if !machine_can() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let cluster = host(directory.path());
    let h1 = cluster.rconctl("h1");
    let on_host = |line: &str| cluster.lab.run("h1", &["sh", "-c", line]).unwrap().success().unwrap().trim().to_owned();

    let look = "stat -c %u:%g /bin/busybox /etc/hosts /data /data/file; id -u; echo line > /dev/stdout; mkdir -p /a/b; touch /data/new";
    assert_eq!(shell(h1, &["-v", "data:/data"], look), "0:0\n0:0\n0:0\n33:34\n0\nline");
    h1.run(&["run", "-d", "--network", "none", "--name", "terminal", IMAGE, "sleep", "1000"]).unwrap();
    assert_eq!(h1.run(&["exec", "-t", "-u", "33", "terminal", "sh", "-c", "echo own > /dev/stdout"]).unwrap(), "own");
    h1.run(&["rm", "--force", "terminal"]).unwrap();
    assert_eq!(shell(h1, &["-v", "data:/data", "-u", "33:34"], "echo more >> /data/file; cat /data/file > /dev/stdout"), "text\nmore");
    assert_eq!(shell(h1, &["-w", "/made/here", "--tmpfs", "/t"], "stat -c %u . /t; pwd"), "0\n0\n/made/here");
    // The network is its root's, too.
    assert_eq!(shell(h1, &["--cap-add", "NET_ADMIN"], "ip link set lo mtu 1400 && cat /sys/class/net/lo/mtu"), "1400");
    let mountpoint = h1.object(&["volume", "inspect", "data"]).unwrap()["Mountpoint"].as_str().unwrap().to_owned();
    assert_eq!(on_host(&format!("cd {mountpoint} && stat -c %u:%g new file")), "0:0\n33:34", "the same on disk as ever");

    // A directory of the host that a volume shows keeps its owners: a container's root is a stranger there.
    let own = directory.path().display().to_string();
    on_host(&format!("mkdir {own}/shown && rconctl volume create -o type=none -o o=bind -o device={own}/shown shown"));
    assert_eq!(shell(h1, &["-v", "shown:/shown"], "touch /shown/x 2>/dev/null || echo refused; stat -c %u /shown"), "refused\n65534");

    // One that `-v` makes is its root's own.
    let line = "touch /new/x && stat -c %u /new /new/x";
    assert_eq!(shell(h1, &["-v", &format!("{own}/made/for/it:/new")], line), "0\n0");
    assert_eq!(on_host(&format!("cd {own} && stat -c %u:%g . made made/for/it/x")), "0:0\n100000:100000\n100000:100000");

    // What was made before goes on.
    h1.run(&["start", "old"]).unwrap();
    assert_eq!(h1.run(&["exec", "old", "stat", "-c", "%u:%g", "/own"]).unwrap(), "44:44");
    let pid = h1.object(&["inspect", "old"]).unwrap()["State"]["Pid"].to_string();
    assert_eq!(on_host(&format!("stat -c %u:%g /proc/{pid}")), "100000:100000");
    assert_eq!(h1.run(&["exec", "-u", "33", "old", "id", "-u"]).unwrap(), "33");

    // So does what could not be made now, with the users that it was made for.
    for (name, _) in OF_THE_HOST {
        let map = h1.run(&["start", "-a", name]).unwrap();
        assert!(map.ends_with(" 4294967295"), "{name}: {map}");
    }

    // Files go out and in while it runs, and its changes are an image's.
    on_host(&format!("rconctl cp -a old:/own {own}/out && echo new > {own}/in && rconctl cp {own}/in old:/in"));
    assert_eq!(on_host(&format!("stat -c %u:%g {own}/out")), "44:44");
    assert_eq!(h1.run(&["exec", "old", "stat", "-c", "%u:%g", "/in"]).unwrap(), "0:0");
    assert_eq!(h1.run(&["diff", "old"]).unwrap(), "A /in\nA /own");
    h1.run(&["commit", "old", "changed"]).unwrap();
    let line = ["run", "--rm", "--network", "none", "changed", "stat", "-c", "%u:%g", "/own", "/in"];
    assert_eq!(h1.run(&line).unwrap(), "44:44\n0:0");
}

#[test]
fn what_only_the_hosts_users_may_have_is_refused_and_userns_host_gives_it() {
    if !machine_can() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let cluster = host(directory.path());
    let h1 = cluster.rconctl("h1");
    for (flags, reason) in [
        (&["--privileged"][..], "privileged mode is incompatible with user namespaces"),
        (&["--pid", "host"], "cannot share the host PID namespace when user namespaces are enabled"),
        (&["--ipc", "host"], "cannot share the host's IPC namespace"),
    ] {
        let complaint = h1.fail(&[&["run", "--rm", "--network", "none"], flags, &[IMAGE, "true"]].concat()).unwrap();
        assert!(complaint.contains(reason) && complaint.contains("--userns host"), "{complaint}");
        let free = [flags, &["--userns", "host"]].concat();
        assert!(shell(h1, &free, "cat /proc/self/uid_map").ends_with(" 4294967295"), "{flags:?}");
    }
    h1.run(&["run", "-d", "--network", "none", "--name", "free", "--userns", "host", IMAGE, "sleep", "1000"]).unwrap();
    let complaint = h1.fail(&["run", "--rm", "--network", "none", "--pid", "container:free", IMAGE, "true"]).unwrap();
    assert!(complaint.contains("in a different user namespace"), "{complaint}");
    h1.run(&["run", "-d", "--network", "none", "--name", "own", IMAGE, "sleep", "1000"]).unwrap();
    assert_eq!(shell(h1, &["--pid", "container:own"], "cat /proc/1/comm"), "sleep");
}

#[test]
fn a_daemon_that_cannot_give_containers_other_users_does_not_start_and_says_why() {
    if !machine_can() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::hosts(1);
    let own = directory.path().display().to_string();
    // Files on an overlay keep their owners, whatever the kernel.
    let script = format!(
        "cd {own} && mkdir lower upper work data run etc && cp -a /etc/. etc && : > etc/subuid && : > etc/subgid && mount --bind etc /etc && \
         mount -t overlay overlay -o lowerdir=lower,upperdir=upper,workdir=work data && echo 'userns_remap = \"default\"' > rcond.toml"
    );
    cluster.lab.run("h1", &["sh", "-c", &script]).unwrap().success().unwrap();
    let refusal = |more: &str, data: &str| {
        let daemon = format!("timeout 20 rcond --config rcond.toml --run-dir {own}/run --data-dir");
        let line = format!("cd {own} && echo '{more}' >> rcond.toml && {daemon} {data} 2>&1 || true");
        cluster.lab.run("h1", &["sh", "-c", &line]).unwrap().success().unwrap()
    };
    let said = refusal("", &format!("{own}/data"));
    assert!(said.contains("does not support idmapped mounts") && said.contains("Linux 5.19"), "{said}");
    let said = refusal("runtime = \"/usr/sbin/runc\"", &format!("{own}/other"));
    assert!(said.contains("`/usr/sbin/runc` does not support user namespaces"), "{said}");
    assert!(!directory.path().join("other/users-trial").exists());
}
