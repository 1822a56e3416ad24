//! What a container may use, do and see, as people ask for it.

use rcon_tests::{Cluster, IMAGE, Rconctl, eventually, machine_can};

const WITHOUT_NETWORK: [&str; 3] = ["run", "--network", "none"];

/// What a line of shell prints in a container with these flags.
fn shell(host: Rconctl<'_>, flags: &[&str], line: &str) -> String {
    host.run(&[&WITHOUT_NETWORK[..], &["--rm"], flags, &[IMAGE, "sh", "-c", line]].concat()).unwrap()
}

#[test]
fn limits_and_rights_are_those_of_the_flags() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    for (flags, line, expected) in [
        (&["--ulimit", "nofile=77:99"][..], "ulimit -n; ulimit -Hn", "77\n99"),
        (&["--shm-size", "1m"], "grep ' /dev/shm ' /proc/mounts | grep -o 'size=[0-9]*k'", "size=1024k"),
        (&["--sysctl", "kernel.msgmax=9000"], "cat /proc/sys/kernel/msgmax", "9000"),
        (&["--sysctl", "net.ipv4.ip_default_ttl=9"], "cat /proc/sys/net/ipv4/ip_default_ttl", "9"),
        (&[], "cat /proc/sys/net/ipv4/ip_unprivileged_port_start", "0"),
        (&[], "ls /sys/class/net; ping -c 1 127.0.0.1 >/dev/null && echo up", "lo\nup"),
        (&["--read-only"], "touch /x 2>/dev/null || echo refused; touch /dev/shm/x && echo allowed", "refused\nallowed"),
        (&["--group-add", "4242"], "id -G", "0 4242"),
        (&["--cap-drop", "ALL", "--cap-add", "chown"], "grep CapEff /proc/self/status", "CapEff:\t0000000000000001"),
        (&["--security-opt", "no-new-privileges"], "grep NoNewPrivs /proc/self/status", "NoNewPrivs:\t1"),
        (&["--security-opt", "seccomp=unconfined"], "grep Seccomp: /proc/self/status", "Seccomp:\t0"),
        (&["--security-opt", "systempaths=unconfined"], "grep -o CPU0 /proc/interrupts", "CPU0"),
        (&["--privileged"], "grep Seccomp: /proc/self/status; mount -t tmpfs x /tmp && echo mounted", "Seccomp:\t0\nmounted"),
        (&["--cap-add", "SYS_ADMIN"], "mount -t tmpfs x /tmp && echo mounted", "mounted"),
        (&["--device", "/dev/null:/dev/nothing:w"], "echo x > /dev/nothing && stat -c %t:%T /dev/nothing", "1:3"),
        (&["--oom-score-adj", "500"], "cat /proc/self/oom_score_adj", "500"),
        (&["--uts", "host"], "test $(cat /etc/hostname) = $(cat /proc/sys/kernel/hostname) && echo same", "same"),
        (&["--pid", "host"], "test $$ -gt 1 && echo others", "others"),
        (&["--ipc", "none"], "test -e /dev/shm || echo none", "none"),
        (&["--cpuset-cpus", "0"], "grep Cpus_allowed_list /proc/self/status", "Cpus_allowed_list:\t0"),
        (&["--pids-limit", "50"], "cd /sys/fs/cgroup; cat pids/pids.max 2>/dev/null || cat pids.max", "50"),
        (&["--device-cgroup-rule", "c 10:237 r"], "mknod /loops c 10 237 && : < /loops && echo open", "open"),
        (&[], "mknod /loops c 10 237 && { true < /loops || echo closed; } 2>/dev/null", "closed"),
        (&["--workdir", "/made/for/it"], "pwd", "/made/for/it"),
        (&["--user", "4242:4343"], "id -u; id -g", "4242\n4343"),
        (&["--domainname", "example.org"], "cat /proc/sys/kernel/domainname", "example.org"),
        (&["--stop-signal", "USR1", "--entrypoint", ""], "echo no entrypoint", "no entrypoint"),
    ] {
        assert_eq!(shell(h1, flags, line), expected, "{flags:?}");
    }
}

#[test]
fn what_no_process_can_see_of_its_flags_is_kept_and_shown() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    for (flags, field, expected) in [
        (&[][..], "json .HostConfig.LogConfig.Config", r#"{"max-file":"3","max-size":"10485760"}"#),
        (&["--stop-timeout", "3"], ".Config.StopTimeout", "3"),
        (&["--memory", "64m", "--oom-kill-disable"], ".HostConfig.OomKillDisable", "true"),
        (&["--blkio-weight", "300"], ".HostConfig.BlkioWeight", "300"),
    ] {
        let created = h1.finish(&[&["create"], flags, &[IMAGE, "true"]].concat()).unwrap();
        assert!(created.status.success(), "{created:?}");
        if !created.stderr.is_empty() {
            eprintln!("SKIPPED: {flags:?}: {}", created.stderr.trim());
            continue;
        }
        assert_eq!(h1.run(&["inspect", "--format", &format!("{{{{{field}}}}}"), created.stdout.trim()]).unwrap(), expected, "{flags:?}");
    }
}

#[test]
fn one_kill_for_lack_of_memory_is_one_event_and_is_shown() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let hungry =
        ["--name", "hungry", "-m", "32m", "--memory-swap", "32m", IMAGE, "dd", "if=/dev/zero", "of=/dev/null", "bs=99M", "count=1"];
    assert_eq!(h1.finish(&[&WITHOUT_NETWORK[..], &hungry].concat()).unwrap().status.code(), Some(137));
    eventually("its end is told", || {
        let history = ["system", "events", "--since", "1h", "--until", "0s", "--filter", "container=hungry", "--format", "{{.Action}}"];
        let told = h1.run(&history)?;
        anyhow::ensure!(told.lines().filter(|action| ["oom", "die"].contains(action)).eq(["oom", "die"]), "{told}");
        Ok(())
    });
    assert_eq!(h1.run(&["inspect", "--format", "{{.State.OOMKilled}}", "hungry"]).unwrap(), "true");
}

#[test]
fn shares_and_reservations_reach_the_kernel_and_parents_are_kept() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let parent = format!("/{}", cluster.lab.name().id);
    let flags = ["--cpu-shares", "512", "--memory", "64m", "--memory-reservation", "32m", "--cgroup-parent", &parent];
    // The files of version 1, or else of version 2, where 512 shares are a weight of 59.
    let own = "cd /sys/fs/cgroup; if test -e memory; then cat cpu/cpu.shares memory/memory.soft_limit_in_bytes; \
        else sed 's/^59$/512/' cpu.weight; cat memory.low; fi";
    let warned = h1.finish(&[&WITHOUT_NETWORK[..], &["-d", "--name", "one"], &flags, &[IMAGE, "sleep", "1000"]].concat()).unwrap().stderr;
    let seen = h1.run(&["exec", "one", "sh", "-c", own]).unwrap();
    if warned.contains("the memory reservation") {
        eprintln!("SKIPPED: a reservation in the kernel: {}", warned.trim());
        assert_eq!(seen.lines().next(), Some("512"));
    } else {
        assert_eq!(seen, "512\n33554432");
    }
    let pid = h1.run(&["inspect", "--format", "{{.State.Pid}}", "one"]).unwrap();
    let place = cluster.lab.run("h1", &["cat", &format!("/proc/{pid}/cgroup")]).unwrap().success().unwrap();
    assert!(place.contains(&format!("{parent}/")), "{place}");
    h1.run(&["rm", "-f", "one"]).unwrap();
    // It is whoever named it who removes it, as with Docker.
    let remove = format!("find /sys/fs/cgroup -depth -type d -path '*{parent}*' -exec rmdir {{}} +");
    cluster.lab.run("h1", &["sh", "-c", &remove]).unwrap().success().unwrap();
}

#[test]
fn what_cannot_be_is_refused_with_the_reason_before_anything_is_made() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    for (flags, reason) in [
        (&["--memory", "1m"][..], "at least 6MiB"),
        (&["--memory", "64m", "--memory-swap", "32m"], "swap limit"),
        (&["--cpus", "1000"], "this host has"),
        (&["--ulimit", "nofile=1:99999999999"], "hard limit"),
        (&["--ulimit", "files=5"], "nofile"),
        (&["--sysctl", "vm.swappiness=1"], "is not namespaced"),
        (&["--storage-opt", "size=much"], "size: `much`"),
        (&["--storage-opt", "colour=red"], "the only option is size=SIZE"),
        (&["--cap-add", "FLY"], "FLY"),
        (&["--device", "/dev/no-such-device"], "/dev/no-such-device"),
        (&["--pid", "container:nobody"], "nobody"),
        (&["--security-opt", "apparmor=mine"], "AppArmor"),
    ] {
        let complaint = h1.fail(&[&WITHOUT_NETWORK[..], &["--rm"], flags, &[IMAGE, "true"]].concat()).unwrap();
        assert!(complaint.contains(reason), "{flags:?}: {complaint}");
    }
    assert_eq!(h1.rows(&["ps", "--all"]).unwrap().len(), 0);
}

#[test]
fn limits_are_changed_and_usage_is_shown_while_a_container_runs() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let flags = ["-d", "--name", "busy", "--memory", "64m", "--pids-limit", "50", IMAGE, "sh", "-c", "while :; do :; done"];
    h1.run(&[&WITHOUT_NETWORK[..], &flags].concat()).unwrap();
    h1.run(&["update", "--memory", "32m", "--memory-swap", "-1", "--cpus", "0.2", "busy"]).unwrap();
    let config = h1.object(&["inspect", "busy"]).unwrap()["HostConfig"].clone();
    assert_eq!((&config["Memory"], &config["MemorySwap"], &config["NanoCpus"]), (&(32 << 20).into(), &(-1).into(), &200_000_000.into()));
    assert_eq!(config["PidsLimit"], 50);
    eventually("it has no more than a fifth of a processor", || {
        let row = h1.rows(&["stats", "--no-stream", "busy"])?.remove(0);
        let percent: f64 = row["CPUPerc"].as_str().unwrap_or_default().trim_end_matches('%').parse()?;
        anyhow::ensure!(percent > 1.0 && percent < 40.0, "{row}");
        anyhow::ensure!(row["MemUsage"].as_str().is_some_and(|usage| usage.ends_with(" / 32MiB")) && row["PIDs"] == "1", "{row}");
        Ok(())
    });
    let processes = h1.run(&["top", "busy", "-o", "pid,comm"]).unwrap();
    assert!(processes.lines().count() == 2 && processes.ends_with("sh"), "{processes}");
    assert!(h1.run(&["top", "busy"]).unwrap().contains("while :; do :; done"));
    let told = h1.run(&["events", "--since", "1h", "--until", "0s", "--filter", "event=update", "--format", "{{.Action}}"]).unwrap();
    assert_eq!(told, "update");
    let refused = h1.fail(&["update", "--memory", "1m", "busy"]).unwrap();
    assert!(refused.contains("at least 6MiB"), "{refused}");
}
