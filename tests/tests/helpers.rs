//! The rights of the helper processes, and their supervision.

use std::{fs, os::unix::fs::PermissionsExt, path::PathBuf, time::Duration};

use anyhow::ensure;
use rcon_lab::{Binaries, HostOptions, Nat, Site};
use rcon_tests::{Cluster, IMAGE, Programs, eventually, eventually_within, machine_can};

use crate::nat::{cluster_of, start_container, wait_until_reachable};

const ROLES: [&str; 6] = ["tunnel", "dns", "relay", "ingress", "peer-relay", "peer-paths"];

// From `include/uapi/linux/capability.h`.
const DAC_OVERRIDE: u64 = 1 << 1;
const NET_BIND_SERVICE: u64 = 1 << 10;
const NET_ADMIN: u64 = 1 << 12;
const SYS_ADMIN: u64 = 1 << 21;
const SYS_NICE: u64 = 1 << 23;

/// A cluster whose h1 runs all helpers.
fn cluster(h1: HostOptions) -> Cluster {
    let cluster = cluster_of(vec![h1, Site::new(1, Nat::FullyRandom).host()]);
    let flags = "--constraint node.hostname==h1 -p 81:80 --route host=app.test,port=80,tls=none --no-resolve-image";
    cluster.rconctl("h1").line(&format!("service create -d --name app {flags} {IMAGE} httpd -f -h /www")).unwrap();
    for host in ["h1", "h2"] {
        start_container(&cluster, host);
    }
    expect_service(&cluster);
    cluster
}

#[track_caller]
fn expect_service(cluster: &Cluster) {
    wait_until_reachable(cluster, "h1", "h2");
    for target in ["'http://[::1]:81/'", "-H 'Host: app.test' http://127.0.0.1/"] {
        eventually(target, || shell(cluster, &format!("curl -fsS --noproxy '*' --max-time 5 {target}")));
    }
}

fn shell(cluster: &Cluster, script: &str) -> anyhow::Result<String> {
    let finished = cluster.lab.run("h1", &["sh", "-ec", script])?;
    ensure!(finished.status.success(), "{script}: {}", finished.stderr);
    Ok(finished.stdout)
}

/// Waits until h1 has one process of this role, other than `old`.
fn process(cluster: &Cluster, role: &str, old: Option<u32>) -> u32 {
    eventually(&format!("one `rcond {role}` runs, other than {old:?}"), || {
        let pid = shell(cluster, &format!("pgrep --full '^rcond {role}'"))?.trim().parse()?;
        ensure!(Some(pid) != old);
        Ok(pid)
    })
}

/// The directory of the path that `rcond dns` has for a flag.
fn directory_of(cluster: &Cluster, flag: &str) -> String {
    let line = shell(cluster, "pgrep --list-full --full '^rcond dns'").unwrap();
    let path = PathBuf::from(line.split_whitespace().find_map(|word| word.strip_prefix(flag)).unwrap());
    path.parent().unwrap().display().to_string()
}

#[test]
fn every_thread_of_every_helper_has_only_the_rights_that_it_needs() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(HostOptions::default());
    for (role, user, capabilities) in [
        ("peer-paths", 65534, 0),
        ("peer-relay", 65534, 0),
        ("ingress", 65534, 0),
        ("relay", 65534, NET_BIND_SERVICE),
        ("dns", 0, SYS_ADMIN | NET_ADMIN | NET_BIND_SERVICE | DAC_OVERRIDE),
        ("tunnel", 0, SYS_ADMIN | NET_ADMIN | NET_BIND_SERVICE | SYS_NICE | DAC_OVERRIDE),
        ("paths-broker", 0, NET_ADMIN | DAC_OVERRIDE),
    ] {
        let pid = process(&cluster, role, None);
        let script = format!("grep -hE '^(Cap...|Gid|NoNewPrivs|Uid):' /proc/{pid}/task/*/status | sort -u");
        let (ids, kept, none) = (format!("\t{user}").repeat(4), format!("\t{capabilities:016x}"), "\t0000000000000000");
        let sets = format!("CapAmb:{none}\nCapBnd:{kept}\nCapEff:{kept}\nCapInh:{none}\nCapPrm:{kept}");
        assert_eq!(shell(&cluster, &script).unwrap().trim(), format!("{sets}\nGid:{ids}\nNoNewPrivs:\t1\nUid:{ids}"), "{role}");
    }
    // These need a right too, and would fail silently. The kernel doubles the size of a buffer.
    let sockets = shell(&cluster, "ss -HOuanmp | grep rcond-peer-path").unwrap();
    assert!(sockets.contains("rb8388608,") && sockets.contains("rb16777216,"), "{sockets}");
    let state = format!("test -s {}/../tunnel/tables.json", directory_of(&cluster, "--snapshot="));
    eventually("the tunnel has saved its tables", || shell(&cluster, &state));
    shell(&cluster, "test -S /var/run/wireguard/*.sock").unwrap();
    cluster.rconctl("h1").line("swarm update --encrypted-port 4500").unwrap();
    eventually("the tunnel has moved", || shell(&cluster, "ss -Hulnp 'sport = 4500' | grep rcond-tunnel"));
    expect_service(&cluster);
}

#[test]
fn a_failed_handover_is_shown_by_the_doctor_and_retried_until_it_succeeds() {
    if !machine_can() {
        return;
    }
    let programs = Programs::tested();
    let cluster = cluster(programs.host());
    let before = ROLES.map(|role| process(&cluster, role, None));
    // A successor exits if it cannot open its lock, and is not even started without its log.
    let (run_dir, files) =
        (directory_of(&cluster, "--socket="), "tunnel.log dns.lock relay.lock ingress.lock peer-relay.lock peer-paths.lock");
    shell(&cluster, &format!("cd {run_dir}; rm {files}; mkdir {files}")).unwrap();
    programs.upgrade(&cluster, "h1");

    let doctor = || anyhow::Ok(cluster.rconctl("h1").finish(&["doctor"])?.stdout);
    eventually("the doctor shows a repeated attempt for each helper", || {
        let report = doctor()?;
        for role in ROLES {
            let line = report.lines().find(|line| line.contains(&format!("the outdated `rcond {role}` keeps running")));
            ensure!(line.is_some_and(|line| line.starts_with("warning") && !line.contains("attempt 1 ")), "{role}: {report}");
            ensure!(report.contains(&format!("fix: its log is `{run_dir}/{role}.log`")), "{role}: {report}");
        }
        Ok(())
    });
    expect_service(&cluster);
    assert_eq!(ROLES.map(|role| process(&cluster, role, None)), before);
    let attempts: u32 = shell(&cluster, &format!("grep -c 'could not listen on' {run_dir}/dns.log")).unwrap().trim().parse().unwrap();
    assert!((2..=8).contains(&attempts), "{attempts} attempts are no backoff");

    shell(&cluster, &format!("cd {run_dir}; rmdir {files}")).unwrap();
    for (role, old) in ROLES.into_iter().zip(before) {
        process(&cluster, role, Some(old));
    }
    let report = doctor().unwrap();
    assert!(report.contains("answers") && !report.contains("keeps running"), "{report}");
    expect_service(&cluster);
}

#[test]
fn helpers_recover_from_a_killed_broker_and_from_replaced_directories() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(HostOptions::default());
    for (killed, other) in [("paths-broker", "peer-paths"), ("peer-paths", "paths-broker")] {
        let old = process(&cluster, other, None);
        cluster.lab.kill("h1", Some(&format!("rcond {killed}"))).unwrap();
        process(&cluster, other, Some(old));
        expect_service(&cluster);
    }

    let before = ["dns", "tunnel"].map(|role| (role, process(&cluster, role, None)));
    cluster.lab.kill("h1", None).unwrap();
    let dns = directory_of(&cluster, "--snapshot=");
    shell(&cluster, &format!("cd {dns}/..; for one in dns identity; do mv $one $one.old; cp -a $one.old $one; done")).unwrap();
    cluster.lab.start("h1").unwrap();
    for (role, old) in before {
        process(&cluster, role, Some(old));
    }
    expect_service(&cluster);
}

#[test]
fn a_daemon_without_cap_sys_ptrace_replaces_outdated_helpers() {
    if !machine_can() {
        return;
    }
    let programs = Programs::tested();
    let cluster = cluster(programs.host());
    let before = ROLES.map(|role| (role, process(&cluster, role, None)));
    cluster.lab.kill("h1", None).unwrap();
    let (wrapper, other) = (programs.host().programs.unwrap().join("rcond"), Binaries::find().unwrap().program("rcond"));
    fs::remove_file(&wrapper).unwrap();
    fs::write(&wrapper, format!("#!/bin/sh\nexec setpriv --bounding-set -sys_ptrace --inh-caps -all '{}' \"$@\"\n", other.display()))
        .unwrap();
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755)).unwrap();
    cluster.lab.start("h1").unwrap();
    for (role, old) in before {
        process(&cluster, role, Some(old));
    }
    expect_service(&cluster);
}

#[test]
fn a_successor_that_hangs_is_ended_before_the_next_attempt() {
    if !machine_can() {
        return;
    }
    let programs = Programs::tested();
    let cluster = cluster(programs.host());
    let old = process(&cluster, "peer-relay", None);
    // Opening a FIFO blocks for ever.
    let lock = format!("{}/peer-relay.lock", directory_of(&cluster, "--socket="));
    shell(&cluster, &format!("rm {lock}; mkfifo {lock}")).unwrap();
    programs.upgrade(&cluster, "h1");
    let hanging = eventually("a successor starts", || shell(&cluster, &format!("pgrep --full '^rcond peer-relay' | grep -vx {old}")));
    let gone = format!("timeout 10 tail --pid={} -s 0.1 -f /dev/null", hanging.trim());
    eventually_within(Duration::from_secs(60), "it is ended", || shell(&cluster, &gone));
    shell(&cluster, &format!("test -d /proc/{old}; rm {lock}")).unwrap();
    process(&cluster, "peer-relay", Some(old));
}

#[test]
#[ignore = "waits a minute; `./dev test --all` runs it"]
fn stopped_helpers_are_shown_by_the_doctor_and_replaced_and_the_others_are_kept() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(HostOptions::default());
    let on_h2 = || cluster.lab.run("h2", &["pgrep", "--full", "^rcond (dns|tunnel|peer-paths)"]).unwrap().stdout;
    let (before, others) = (ROLES.map(|role| (role, process(&cluster, role, None))), on_h2());
    for (_, pid) in before {
        shell(&cluster, &format!("kill -STOP {pid}")).unwrap();
    }
    let doctor = || anyhow::Ok(cluster.rconctl("h1").finish(&["doctor"])?.stdout);
    eventually_within(Duration::from_secs(60), "the doctor names each process", || {
        let report = doctor()?;
        ensure!(before.iter().all(|(role, pid)| report.contains(&format!("`rcond {role}` (process {pid}) runs, but"))), "{report}");
        Ok(())
    });
    for (role, old) in before {
        eventually_within(Duration::from_secs(60), role, || shell(&cluster, &format!("test ! -d /proc/{old}")));
        process(&cluster, role, Some(old));
    }
    expect_service(&cluster);
    let report = doctor().unwrap();
    assert!(report.contains("answers") && !report.contains("does not respond"), "{report}");
    assert_eq!(on_h2(), others);
}
