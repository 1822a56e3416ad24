//! A data directory on a separate file system that is not mounted.

use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, eventually, machine_can};

const DAEMON: &str = "rcond --run-dir /run/rcond --data-dir \"$PWD/my data\"";

#[test]
fn a_missing_mount_is_refused_but_data_that_was_moved_off_it_opens() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon: Daemon::Nothing, ..HostOptions::default() }]);
    let shell = |line: &str| -> anyhow::Result<String> {
        let line = format!("cd {}\n{line}", cluster.lab.directory().display());
        Ok(cluster.lab.run("h1", &["sh", "-ec", &line])?.success()?.trim().to_owned())
    };
    let with_daemon = |line: &str| {
        let pid = shell(&format!("{DAEMON} > rcond.log 2>&1 < /dev/null & echo $!")).unwrap();
        eventually("the daemon answers", || shell("rconctl info || { cat rcond.log >&2; false; }"));
        let output = shell(&format!("{line}; kill {pid}")).unwrap();
        eventually("the daemon has ended", || shell(&format!("! grep -q rcond /proc/{pid}/cmdline")));
        output
    };
    let volumes = || with_daemon("rconctl volume ls -q");
    let mount = || shell("mount --bind disk 'my data'").unwrap();
    let unmount = || shell("umount --lazy 'my data'").unwrap();

    // The package starts rcond at once, so an older data directory usually lies below the mount.
    with_daemon("rconctl volume create old");
    shell("mkdir disk empty; mount -t tmpfs disk disk; cp -a 'my data/.' disk").unwrap();
    mount();
    with_daemon("rconctl volume create recent");
    unmount();
    let refusal = shell(&format!("! timeout 30 {DAEMON}/ 2>&1")).unwrap();
    assert!(refusal.contains("my data`, which is not mounted"), "{refusal}");
    let bound_to_nothing = shell(&format!("mount --bind empty 'my data'; ! timeout 30 {DAEMON} 2>&1")).unwrap();
    assert!(bound_to_nothing.contains("which is not mounted"), "{bound_to_nothing}");
    unmount();
    mount();
    assert_eq!(volumes(), "old\nrecent");

    unmount();
    shell(refusal.split('`').find(|quoted| quoted.starts_with("rm ")).unwrap()).unwrap();
    assert_eq!(volumes(), "old");

    mount();
    assert_eq!(volumes(), "old\nrecent");
    unmount();
    shell("rm -r 'my data'; cp -a disk 'my data'").unwrap();
    assert_eq!(volumes(), "old\nrecent");
    shell("rm -r 'my data'").unwrap();
    assert_eq!(volumes(), "");

    mount();
    assert_eq!(volumes(), "old\nrecent");
    shell("rm -r disk/*").unwrap();
    assert_eq!(volumes(), "");
    shell("grep 'was emptied or replaced' rcond.log").unwrap();
}
