//! Flags and files that describe a container.

use super::Host;

#[test]
fn env_label_and_seccomp_files_are_read_as_other_tools_save_them() {
    let Some(host) = Host::new() else { return };
    let write = |name: &str, bytes: &[u8]| std::fs::write(host.0.lab.directory().join(name), bytes).unwrap();
    write("windows", b"\xef\xbb\xbfA=1\r\n# g\xe9n\xe9r\xe9\r\nB=2\r\n");
    write("profile", b"\xef\xbb\xbf{\"DefaultAction\": \"SCMP_ACT_ALLOW\", \"Syscalls\": [{\"Names\": [\"mkdir\", \"mkdirat\"], \"Action\": \"SCMP_ACT_ERRNO\"}]}");
    host.check(&[
        ("run --env-file windows busybox sh -c 'echo $A,$B'", "1,2"),
        ("start labelled --label-file windows busybox true; rconctl ps -a -f label=A=1 --format '{{.Names}}'", "labelled"),
        ("run --security-opt seccomp=profile busybox sh -c 'mkdir /a 2>/dev/null || echo refused'", "refused"),
    ]);
    host.shell("touch empty; seq -f 'A%.0f=1' 100000 > large; echo 'export A=1' > exported");
    host.check_refused(&[
        ("run --security-opt seccomp=empty busybox true", "is empty"),
        ("run --env-file large busybox true", "at most 524288"),
        ("run --env-file exported busybox true", "line 1"),
    ]);
}

#[test]
fn each_further_flag_of_docker_works_or_is_refused_by_name() {
    let Some(host) = Host::new() else { return };
    let inspect = "rconctl inspect -f '{{.HostConfig.Annotations.a}} {{.HostConfig.Runtime}} {{.HostConfig.CgroupnsMode}}' flagged";
    host.shell("rconctl create --name flagged -a stdout --annotation a=b --runtime runc --cgroupns host --cpu-rt-runtime 0 busybox true");
    host.check(&[
        (inspect, "b runc host"),
        ("run --cgroupns private busybox cut -d: -f3 /proc/self/cgroup | sort -u", "/"),
        ("run --cgroupns host busybox cat /proc/self/cgroup | grep -qE '/[0-9a-f]{64}$' && echo seen", "seen"),
    ]);
    host.check_refused(&[
        ("run --runtime kata busybox true", "`kata` is not available"),
        ("run --cpu-rt-runtime 950000 busybox true", "real-time"),
        ("run --device-read-bps /dev/null:1m busybox true", "is not a block device"),
        ("rconctl start --checkpoint one flagged", "--checkpoint"),
        ("rconctl rm --link flagged", "--link is not supported"),
    ]);
}

#[test]
fn limits_of_a_disk_and_the_swappiness_are_set_in_the_cgroup() {
    let Some(host) = Host::new() else { return };
    let numbers = host.shell("cat /sys/block/[nsvx]*/dev 2>/dev/null | head -n 1");
    if numbers.is_empty() {
        eprintln!("SKIPPED: this machine has no disk to name in a limit");
        return;
    }
    host.shell(&format!("mknod disk b {}", numbers.replace(':', " ")));
    let files = "cd /sys/fs/cgroup; cat io.max blkio/blkio.throttle.*_device memory/memory.swappiness 2>/dev/null || true";
    let flags = "--device-read-bps $PWD/disk:1m --device-write-iops $PWD/disk:300 --memory-swappiness 7";
    let found = host.shell(&format!("run {flags} busybox sh -c '{files}'"));
    let expected = [format!("{numbers} 1048576\n{numbers} 300\n7"), format!("{numbers} rbps=1048576 wbps=max riops=max wiops=300")];
    assert!(expected.contains(&found), "{found}");
}
