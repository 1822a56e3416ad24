//! Devices, privileges and security options of services, seen from inside their tasks.

use rcon_proto::v1::TaskState;
use rcon_tests::{IMAGE, machine_can};

use super::{SERVER, cluster, create, exec, task_in};

/// Prints a device's numbers and one byte of it, whether a mount works, the process's restrictions, and the size of `/dev/shm` in KiB.
const PROBE: &str = "stat -c %t:%T /dev/own 2>/dev/null && head -c 1 /dev/own | wc -c; \
                     mkdir /point; mount -t tmpfs none /point 2>/dev/null && echo mounts; \
                     awk '/^(NoNewPrivs|Seccomp):/ { print $1 $2 }' /proc/1/status; df -k /dev/shm | awk 'NR == 2 { print $2 }'";

#[test]
fn a_task_has_the_devices_privileges_security_options_and_shared_memory_of_its_service() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    // The lab may run under a filter of its own, which every task inherits.
    let inherited = cluster.lab.run("h1", &["awk", "/^Seccomp:/ { print $2 }", "/proc/self/status"]).unwrap().success().unwrap();
    let cases = [
        ("plain", "", "NoNewPrivs:0 Seccomp:2 65536".to_owned()),
        ("device", "--device /dev/zero:/dev/own:r --shm-size 8m", "1:5 1 NoNewPrivs:0 Seccomp:2 8192".to_owned()),
        ("privileged", "--privileged", format!("mounts NoNewPrivs:0 Seccomp:{inherited} 65536")),
        (
            "options",
            "--security-opt no-new-privileges --security-opt seccomp=unconfined",
            format!("NoNewPrivs:1 Seccomp:{inherited} 65536"),
        ),
    ];
    cases.iter().for_each(|(name, flags, _)| create(&cluster, name, flags, SERVER));
    for (name, _, expected) in cases {
        let task = task_in(&cluster, name, 1, TaskState::Running);
        assert_eq!(exec(&cluster, &task, PROBE).unwrap().replace('\n', " "), expected, "{name}");
    }

    let h1 = cluster.rconctl("h1");
    h1.line("service update -d --device-rm /dev/own --shm-size 16m device").unwrap();
    let task = task_in(&cluster, "device", 2, TaskState::Running);
    assert_eq!(exec(&cluster, &task, PROBE).unwrap().replace('\n', " "), "NoNewPrivs:0 Seccomp:2 16384");
    let refusal = h1.fail(&["service", "create", "-d", "--no-resolve-image", "--cap-add", "nonsense", IMAGE]).unwrap();
    assert!(refusal.contains("--cap-add: unknown capability `CAP_NONSENSE`"), "{refusal}");
    let refusal = h1.fail(&["service", "update", "-d", "--limit-memory", "512", "device"]).unwrap();
    assert!(refusal.contains("--limit-memory: invalid memory limit: it must be at least 6"), "{refusal}");
}
