//! Volumes whose files are elsewhere: what the kernel mounts, and what plugins bring.

use std::{
    io::{self, BufRead, BufReader, Write},
    os::unix::net::{UnixListener, UnixStream},
    path::Path,
    sync::mpsc::{self, Sender},
    thread,
};

use rcon_tests::{Cluster, IMAGE, Rconctl, eventually, machine_can};

fn host() -> Option<Cluster> {
    if !machine_can() {
        return None;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    Some(cluster)
}

fn on_host(cluster: &Cluster, line: &str) -> String {
    cluster.lab.run("h1", &["sh", "-ec", line]).unwrap().success().unwrap().trim_end().to_owned()
}

fn shell(h1: &Rconctl<'_>, volume: &str, line: &str) -> String {
    h1.run(&["run", "--rm", "--network", "none", "-v", volume, IMAGE, "sh", "-c", line]).unwrap()
}

#[test]
fn memory_as_a_volume_is_shared_while_somebody_uses_it_and_gone_afterwards() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    h1.run(&["volume", "create", "-o", "type=tmpfs", "-o", "device=tmpfs", "-o", "o=size=1m,uid=33", "mem"]).unwrap();
    assert!(h1.fail(&["volume", "create", "-o", "type=tmpfs", "-o", "device=x", "mem"]).unwrap().contains("already exists"));
    h1.run(&["run", "-d", "--name", "one", "--network", "none", "-v", "mem:/mem", IMAGE, "sleep", "1000"]).unwrap();
    assert_eq!(shell(&h1, "mem:/m", "echo text > /m/file; stat -c %u /m"), "33");
    assert_eq!(h1.run(&["exec", "one", "cat", "/mem/file"]).unwrap(), "text");
    let mounts = "grep -c '/volumes/mem/_data' /proc/mounts || true";
    assert_eq!(on_host(&cluster, mounts), "1");
    // A daemon that was killed finds it in use, and the next one that it is not any more.
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    assert_eq!(shell(&h1, "mem:/m", "cat /m/file"), "text");
    let pid = h1.run(&["inspect", "--format", "{{.State.Pid}}", "one"]).unwrap();
    cluster.lab.kill("h1", None).unwrap();
    on_host(&cluster, &format!("kill -9 {pid}"));
    cluster.lab.start("h1").unwrap();
    eventually("it is unmounted", || {
        anyhow::ensure!(on_host(&cluster, mounts) == "0");
        Ok(())
    });
    assert_eq!(shell(&h1, "mem:/m", "ls /m"), "");
}

#[test]
fn a_file_system_that_the_kernel_lacks_is_named() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let lacks = |kind: &str| {
        !std::fs::read_to_string("/proc/filesystems").unwrap().lines().any(|line| line.split_whitespace().last() == Some(kind))
    };
    let Some(kind) = ["nfs", "cifs", "jfs"].into_iter().find(|kind| lacks(kind)) else {
        return eprintln!("SKIPPED: this kernel has every file system that was thought of");
    };
    let kind = format!("type={kind}");
    h1.run(&["volume", "create", "-o", &kind, "-o", "device=:/exported", "-o", "o=addr=127.0.0.1,rw", "far"]).unwrap();
    let complaint = h1.fail(&["run", "--rm", "--network", "none", "-v", "far:/far", IMAGE, "true"]).unwrap();
    assert!(complaint.contains("does not support the file system") && complaint.contains("modprobe"), "{complaint}");
}

#[test]
fn a_directory_of_the_host_as_a_volume_keeps_its_files_when_the_volume_goes() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let dir = cluster.lab.directory().join("precious").display().to_string();
    on_host(&cluster, &format!("mkdir {dir} && echo text > {dir}/file"));
    let device = format!("device={dir}");
    h1.run(&["volume", "create", "-o", "type=none", "-o", "o=bind", "-o", &device, "bound"]).unwrap();
    assert_eq!(shell(&h1, "bound:/b", "cat /b/file; echo more > /b/more"), "text");
    h1.run(&["run", "-d", "--name", "one", "--network", "none", "-v", "bound:/b", IMAGE, "sleep", "1000"]).unwrap();
    h1.run(&["rm", "-f", "one"]).unwrap();
    h1.run(&["volume", "rm", "bound"]).unwrap();
    assert_eq!(on_host(&cluster, &format!("cat {dir}/file {dir}/more")), "text\nmore");
}

#[test]
fn an_unknown_driver_is_named() {
    let Some(cluster) = host() else { return };
    let complaint = cluster.rconctl("h1").fail(&["volume", "create", "-d", "nobody", "data"]).unwrap();
    assert!(complaint.contains("unknown volume driver `nobody`") && complaint.contains("hint:"), "{complaint}");
}

#[test]
fn rclone_keeps_volumes_plain_and_encrypted() {
    let Some(cluster) = host() else { return };
    if !Path::new("/usr/bin/rclone").exists() || !Path::new("/usr/bin/fusermount3").exists() || !Path::new("/dev/fuse").exists() {
        eprintln!("SKIPPED: this needs Debian's packages rclone and fuse3, and /dev/fuse");
        return;
    }
    let h1 = cluster.rconctl("h1");
    let dir = cluster.lab.directory().join("rclone").display().to_string();
    on_host(
        &cluster,
        &format!(
            "mkdir -p {dir}/plain {dir}/secret {dir}/cache {dir}/mounts && cd {dir} && export XDG_CONFIG_HOME={dir} && \
             printf '[plain]\\ntype = alias\\nremote = {dir}/plain\\n[secret]\\ntype = crypt\\nremote = {dir}/secret\\npassword = %s\\n' \
             \"$(rclone obscure hidden)\" > rclone.conf && \
             (setsid rclone serve docker --config rclone.conf --cache-dir cache --base-dir {dir}/mounts -vv > log 2>&1 < /dev/null &)"
        ),
    );
    eventually("the plugin listens", || Ok(cluster.lab.run("h1", &["test", "-S", "/run/docker/plugins/rclone.sock"])?.success()?));
    for (volume, remote) in [("open", "remote=plain:"), ("closed", "remote=secret:")] {
        h1.run(&["volume", "create", "-d", "rclone", "-o", remote, volume]).unwrap();
        assert_eq!(shell(&h1, &format!("{volume}:/data"), "echo 'a text' > /data/file; cat /data/file"), "a text");
    }
    eventually("what was written has come to the store", || {
        anyhow::ensure!(on_host(&cluster, &format!("cat {dir}/plain/file || true")) == "a text");
        anyhow::ensure!(on_host(&cluster, &format!("ls {dir}/secret | wc -l")) == "1");
        Ok(())
    });
    assert_eq!(
        on_host(&cluster, &format!("ls {dir}/secret | grep -c file || true; grep -rc 'a text' {dir}/secret | grep -v ':0' || true")),
        "0"
    );
    assert_eq!(shell(&h1, "closed:/data", "cat /data/file"), "a text", "who has the key reads it");
    assert_eq!(on_host(&cluster, "grep -c /_data /proc/mounts || true"), "0");
    for volume in ["open", "closed"] {
        h1.run(&["volume", "rm", volume]).unwrap();
    }
}

/// Serves one request as a plugin of shared storage does: it has the volume `old`, refuses to create that again, and mounts nothing.
fn serve_as_shared_storage(stream: UnixStream, methods: &Sender<String>) -> io::Result<()> {
    let mut request = Vec::new();
    BufReader::new(&stream).read_until(b'}', &mut request)?;
    let request = String::from_utf8_lossy(&request);
    let method = request.split(['.', ' ']).nth(2).unwrap_or_default();
    let answer = match (method, request.contains(r#""Name":"old""#)) {
        ("Activate", _) => r#"{"implements": ["VolumeDriver"]}"#,
        ("Get", true) => r#"{"Volume": {"Name": "old"}, "Err": null}"#,
        ("Get", false) | ("Create", true) | ("Mount", _) => r#"{"Err": "not possible"}"#,
        _ => r#"{"Err": null}"#,
    };
    methods.send(method.to_owned()).map_err(io::Error::other)?;
    write!(&stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{answer}", answer.len())?;
    io::copy(&mut &stream, &mut io::sink()).map(drop)
}

#[test]
fn a_volume_that_a_plugin_has_already_is_not_created_again() {
    let Some(cluster) = host() else { return };
    let (h1, dir) = (cluster.rconctl("h1"), tempfile::tempdir().unwrap());
    let socket = dir.path().join("shared.sock");
    let listener = UnixListener::bind(&socket).unwrap();
    let (sender, methods) = mpsc::channel();
    thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(serve_as_shared_storage(stream, &sender))));
    on_host(&cluster, &format!("mkdir -p /run/docker/plugins; ln -s {} /run/docker/plugins", socket.display()));
    let called = || methods.try_iter().filter(|method| method != "Activate").collect::<Vec<_>>();

    h1.run(&["volume", "create", "-d", "shared", "new"]).unwrap();
    assert_eq!(called(), ["Get", "Create"]);
    h1.run(&["volume", "create", "-d", "shared", "old"]).unwrap();
    assert_eq!(called(), ["Get"]);
    let pruned = h1.finish(&["volume", "prune", "-af"]).unwrap();
    assert!(pruned.stderr.contains("kept volume `old`: it belongs to the plugin `shared`") && called().is_empty(), "{pruned:?}");
    let complaint = h1.fail(&["run", "--rm", "--network", "none", "-v", "old:/data", IMAGE, "true"]).unwrap();
    assert!(complaint.contains("the volume plugin `shared` failed: not possible"), "{complaint}");
}
