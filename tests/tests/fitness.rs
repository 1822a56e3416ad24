//! `rconctl doctor` on a real host: what is not right with it is found, each with its fix.

use std::process::Stdio;

use anyhow::{Context, ensure};
use rcon_lab::{DataDisk, HostOptions};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};
use serde_json::Value;

/// Waits until the doctor, as the line of shell calls it on h1, says all these words of a subject. What the line mounts is gone with it.
#[track_caller]
fn expect(cluster: &Cluster, line: &str, subject: &str, words: &[&str]) {
    eventually(&format!("`{line}` says {words:?}"), || {
        let finished = cluster.lab.run("h1", &["unshare", "--mount", "sh", "-ec", &format!("{line} --format json")])?;
        let findings = finished.stdout.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
        let is_fit = findings.iter().all(|finding| finding["Verdict"] != "error");
        ensure!(!findings.is_empty() && finished.status.success() == is_fit, "{}: {findings:#?} {}", finished.status, finished.stderr);
        let mut about = findings.iter().filter(|finding| finding["Subject"] == subject).map(Value::to_string);
        about.find(|finding| words.iter().all(|word| finding.contains(word))).with_context(|| format!("{findings:#?}"))?;
        Ok(())
    });
}

#[test]
fn the_doctor_finds_what_is_wrong_with_a_host() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts_with(vec![HostOptions { data: DataDisk::Small { mebibytes: 512 }, ..HostOptions::default() }]);
    for subject in ["kernel", "cgroups", "ports", "firewall"] {
        expect(&cluster, "rconctl doctor", subject, &[r#""ok""#]);
    }

    let no_device = "mount -t tmpfs none /dev/net; rconctl doctor";
    expect(&cluster, no_device, "kernel", &["error", "no usable tun", "modprobe tun"]);
    let no_program = "mount -t tmpfs none /usr/sbin; rconctl doctor";
    expect(&cluster, no_program, "kernel", &["error", "no usable nftables", "install the package `nftables`"]);
    let old_program = r"mount -t tmpfs none /usr/sbin; printf '#!/bin/sh\necho nftables v1.0.2\ntest $1 = --version\n' >/usr/sbin/nft
        chmod +x /usr/sbin/nft; rconctl doctor";
    expect(&cluster, old_program, "kernel", &["error", "no usable nftables", "`nft` 1.0.2 is too old", "1.0.6 or newer"]);

    let data = cluster.lab.status().unwrap().hosts[0].data_dir.display().to_string();
    let with_data_in = |name: &str, directory: &str| {
        let file = cluster.lab.directory().join(name);
        std::fs::write(&file, format!("data_dir = {directory:?}\n")).unwrap();
        format!("rconctl doctor --config {}", file.display())
    };
    let (on_disk, in_memory) = (with_data_in("disk.toml", &data), with_data_in("memory.toml", "/run/data"));
    expect(&cluster, &on_disk, "disk", &["warning", "GiB left", "free some space"]);
    expect(
        &cluster,
        &format!("mount -o remount,bind,ro {data}; {on_disk}"),
        "disk",
        &["error", "is not writable", "mount that file system read-write"],
    );
    expect(&cluster, &in_memory, "disk", &["error", "in memory", "set data_dir"]);

    let mut holder = cluster.lab.command("h1", "busybox").unwrap();
    let mut holder = holder.args(["nc", "-l", "-p", "2377"]).stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    expect(&cluster, "rconctl doctor", "ports", &["error", "port 2377/tcp is in use by `busybox`", "--listen-addr"]);
    holder.kill().unwrap();
    holder.wait().unwrap();
    expect(&cluster, "rconctl doctor", "ports", &[r#""ok""#]);

    let closed = "add table inet filter; add chain inet filter input { type filter hook input priority 0; policy drop; }";
    cluster.lab.run("h1", &["nft", closed]).unwrap().success().unwrap();
    expect(&cluster, "rconctl doctor", "firewall", &["warning", "inet filter", "accept"]);
}

#[test]
fn our_own_processes_have_their_names_and_are_in_nobodys_way() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "--driver", "overlay", "--attachable", "--opt", "encrypted", "sealed"]).unwrap();
    h1.run(&["run", "-d", "--network", "sealed", IMAGE, "sleep", "1000"]).unwrap();
    expect(&cluster, "rconctl doctor", "ports", &[r#""ok""#]);
    for name in ["rcond-dns", "rcon-shim"] {
        eventually(&format!("`{name}` runs"), || Ok(cluster.lab.run("h1", &["pgrep", "--exact", name])?.success()?));
    }
}

#[test]
fn output_that_nobody_reads_is_no_error() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    for line in ["rconctl doctor", "rconctl doctor --format json", "rcond manual", "rconctl info", "rconctl network ls", "rconctl --help"] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let output = cluster.lab.command("h1", "sh").unwrap().args(["-c", line]).stdout(writer).stderr(Stdio::piped()).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!stderr.contains("Broken pipe") && matches!(output.status.code(), Some(0 | 1)), "{line}: {}: {stderr}", output.status);
    }
}

#[test]
fn the_doctor_asks_the_daemon_for_its_data_directory_and_fails_without_it() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let data = cluster.lab.status().unwrap().hosts[0].data_dir.display().to_string();
    expect(&cluster, "rconctl doctor", "daemon", &[r#""ok""#]);
    expect(&cluster, "rconctl doctor", "disk", &[&data]);
    expect(&cluster, "rconctl -H /run/rcond/other.sock doctor", "daemon", &["error", "other.sock"]);
    expect(&cluster, "mount -t tmpfs none /usr/sbin; rconctl doctor", "firewall", &["unknown", "could not be read"]);
    cluster.lab.kill("h1", None).unwrap();
    expect(&cluster, "rconctl doctor", "daemon", &["error", "rcond does not answer"]);
    expect(&cluster, "rconctl doctor", "cluster", &["unknown"]);
}

#[test]
fn the_doctor_has_other_nodes_connect_to_the_clusters_port() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let nft = |host: &str, script: &str| cluster.lab.run(host, &["nft", script]).unwrap().success().unwrap();
    expect(&cluster, "rconctl doctor", "cluster", &[r#""ok""#, "node h2 and this node can connect to each other"]);
    // No rule of the host shows a firewall on the way.
    let rule = "iifname h2 tcp dport 2377 tcp flags == syn drop";
    nft("fabric", &format!("table bridge cut {{ chain c {{ type filter hook forward priority 0; {rule}; }}; }}"));
    expect(&cluster, "rconctl doctor", "cluster", &["error", "node h2 cannot connect to this node at 10.99.0.11:2377"]);
    nft("h1", "table inet filter { chain input { type filter hook input priority 0; tcp dport 2377 drop; }; }");
    expect(&cluster, "rconctl doctor", "firewall", &["warning", "2377/tcp"]);
}
