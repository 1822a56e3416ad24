//! Data on a separate file system that is missing, or that comes or goes while the daemon runs.

mod binds;
mod in_use;

use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, eventually, machine_can};

const DAEMON: &str = "rcond --run-dir /run/rcond --data-dir \"$PWD/var/my data\"";
const MOUNT: &str = "mount --bind disk 'var/my data'";
const UNMOUNT: &str = "umount --lazy 'var/my data'";
const NO_RECORD: &str = "rm /var/lib/rcond-mounts/*";
const RECORD_OF_OLD_DISK: &str = "cp old-records/* /var/lib/rcond-mounts";

/// Has the file systems `var` and `disk`.
struct Host(Cluster);

impl Host {
    fn start() -> Option<Self> {
        let host =
            Self(machine_can().then(|| Cluster::hosts_with(vec![HostOptions { daemon: Daemon::Nothing, ..HostOptions::default() }]))?);
        host.run("for name in var disk; do mkdir $name; mount -t tmpfs $name $name; done");
        Some(host)
    }

    /// `disk` has the volume `kept` but no marker, as after an older release, and is mounted over older data. `records` is a command.
    fn with_unmarked_disk(records: &str) -> Option<Self> {
        let host = Self::start()?;
        host.volume("create hidden");
        host.run(&format!("cp -r /var/lib/rcond-mounts old-records; {MOUNT}"));
        host.volume("create kept");
        host.run(&format!("rm disk/@mount-record*; {records}"));
        Some(host)
    }

    /// Runs in the lab's directory.
    fn shell(&self, line: &str) -> anyhow::Result<String> {
        let line = format!("cd {}\n{line}", self.0.lab.directory().display());
        Ok(self.0.lab.run("h1", &["sh", "-ec", &line])?.success()?.trim().to_owned())
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        self.shell(line).unwrap()
    }

    fn start_daemon(&self) {
        self.start_program(DAEMON);
    }

    fn start_program(&self, daemon: &str) {
        self.run(&format!("{daemon} > rcond.log 2>&1 < /dev/null & echo $! > rcond.pid"));
        eventually("the daemon answers", || self.shell("rconctl info || { cat rcond.log >&2; false; }"));
    }

    /// Starts the daemon, runs the line, and waits for the daemon's end.
    fn until_exit(&self, line: &str) -> String {
        self.start_daemon();
        let output = self.run(line);
        self.wait_for_exit();
        output
    }

    fn wait_for_exit(&self) {
        eventually("the daemon has ended", || self.shell("test ! -e /proc/$(cat rcond.pid)"));
    }

    fn volume(&self, arguments: &str) -> String {
        self.until_exit(&format!("rconctl volume {arguments}; kill $(cat rcond.pid)"))
    }

    #[track_caller]
    fn assert_fails(&self, reason: &str) -> String {
        let error = self.run(&format!("! timeout 30 {DAEMON}/ 2>&1"));
        assert!(error.contains(reason), "{error}");
        error
    }

    /// Returns the command that the error offers.
    #[track_caller]
    fn assert_refused(&self, reason: &str) -> String {
        self.assert_fails(reason).split('`').find(|quoted| quoted.starts_with("rm ")).unwrap().to_owned()
    }

    /// `disk` must have the volume `kept`, and be unmounted.
    #[track_caller]
    fn assert_only_the_original_opens(&self) {
        self.assert_refused("my data`, which is not mounted");
        self.run("mount -t tmpfs blank 'var/my data'; cp -a disk/. 'var/my data'");
        self.assert_refused("other or restored files");
        self.run(&format!("{UNMOUNT}; {MOUNT}"));
        assert_eq!(self.volume("ls -q"), "kept");
    }
}

#[test]
fn a_missing_mount_is_refused_but_data_that_was_moved_off_it_opens() {
    let Some(host) = Host::start() else { return };
    let volumes_after = |line: &str| {
        host.run(line);
        host.volume("ls -q")
    };
    // The package starts rcond at once, so an older data directory usually lies below the mount.
    host.volume("create old");
    host.run(&format!("cp -a 'var/my data/.' disk; {MOUNT}"));
    host.volume("create recent");
    host.run(UNMOUNT);
    let remedy = host.assert_refused("my data`, which is not mounted");
    host.run("mkdir empty; mount --bind empty 'var/my data'");
    host.assert_refused("my data`, which is not mounted");
    assert_eq!(volumes_after(&format!("{UNMOUNT}; {MOUNT}")), "old\nrecent");
    assert_eq!(volumes_after(&format!("{UNMOUNT}; {remedy}")), "old");

    host.run(MOUNT);
    assert_eq!(volumes_after(&host.assert_refused("other or restored files")), "old\nrecent");
    assert_eq!(volumes_after(&format!("{UNMOUNT}; rm -r 'var/my data'/*; cp -a disk/* 'var/my data'")), "old\nrecent");
    assert_eq!(volumes_after("rm -r 'var/my data'"), "");
    host.run("grep 'was emptied or replaced' rcond.log");
}

#[test]
fn a_lost_link_to_the_data_disk_is_refused() {
    let Some(host) = Host::start() else { return };
    let link = "ln -sT ../disk 'var/my data'";
    host.run(link);
    host.volume("create kept");
    host.run("rm 'var/my data'");
    host.assert_refused("restore the symbolic link");
    host.run(link);
    assert_eq!(host.volume("ls -q"), "kept");
}

#[test]
fn a_missing_disk_with_only_the_volumes_is_refused() {
    let Some(host) = Host::start() else { return };
    let mount = "mkdir -p 'var/my data/volumes'; mount --bind disk 'var/my data/volumes'";
    host.run(mount);
    host.volume("create kept");
    host.run("umount --lazy 'var/my data/volumes'");
    host.assert_refused("volumes`, which is not mounted");
    host.run(mount);
    assert_eq!(host.volume("ls -q"), "kept");
}

#[test]
fn the_daemon_exits_when_a_mount_or_an_unmount_replaces_its_data_directory() {
    let Some(host) = Host::start() else { return };
    for (change, reason) in [(MOUNT, "other or restored files"), (UNMOUNT, "which is not mounted")] {
        host.until_exit(change);
        host.run("grep 'was replaced while rcond ran' rcond.log");
        host.run(&host.assert_refused(reason));
    }
}

#[test]
fn the_daemon_exits_when_a_disk_with_only_the_volumes_is_mounted_late() {
    let Some(host) = Host::start() else { return };
    for change in ["mount --bind disk", "umount --lazy"] {
        host.until_exit(&format!("{change} 'var/my data/volumes'"));
        host.run("grep 'volumes` was replaced while rcond ran' rcond.log");
    }
}

#[test]
fn the_daemon_does_not_start_while_a_lost_disk_is_restored() {
    let Some(host) = Host::start() else { return };
    let begin_restore = "cp -a disk/@mount-record* 'var/my data'";
    host.run(&format!("mkdir 'var/my data'; {MOUNT}"));
    host.volume("create kept");
    for step in [UNMOUNT, begin_restore] {
        host.run(step);
        host.assert_refused("which is not mounted");
    }
    let [.., remedy] = ["mount -t tmpfs blank 'var/my data'", begin_restore, "cp -a disk/. 'var/my data'"].map(|step| {
        host.run(step);
        host.assert_refused("other or restored files")
    });
    host.run(&remedy);
    assert_eq!(host.volume("ls -q"), "kept");
}

#[test]
fn a_missing_disk_is_refused_even_if_its_record_is_damaged() {
    let Some(host) = Host::start() else { return };
    host.run(&format!("mkdir 'var/my data'; {MOUNT}"));
    host.volume("create kept");
    host.run(UNMOUNT);
    host.run(&host.assert_refused("which is not mounted").replacen("rm ", "truncate -s 9 ", 1));
    host.assert_refused("seems not to be mounted");
    host.run("cp -a disk/@mount-record* 'var/my data'");
    host.assert_refused("seems not to be mounted");
    host.run(MOUNT);
    assert_eq!(host.volume("ls -q"), "kept");
}

#[test]
fn an_unmount_at_any_step_of_the_start_is_noticed() {
    let Some(host) = Host::start() else { return };
    host.volume("create hidden");
    host.run(MOUNT);
    host.volume("create kept");
    let paths = "-P \"$PWD/var/my data\" -P /proc/self/mounts $(find /var/lib/rcond-mounts -printf '-P %p ')";
    for step in 1.. {
        // strace stops the main thread after it has opened one of the paths.
        let tracer = format!("strace -D -o trace{step} {paths} -e trace=openat -e inject=openat:signal=STOP:when={step}");
        host.run(&format!("{tracer} {DAEMON} > rcond.log 2>&1 < /dev/null & echo $! > rcond.pid"));
        let state = format!("grep -o 'stopped by' trace{step} || timeout 1 rconctl volume ls -q");
        if eventually("the daemon is stopped, or answers", || host.shell(&state)) == "kept" {
            assert!(step > 5, "the daemon was stopped only {} times", step - 1);
            break;
        }
        host.run(&format!("{UNMOUNT}; kill -CONT $(cat rcond.pid)"));
        host.wait_for_exit();
        host.run("for marker in 'var/my data'/@mount-record*; do test ! \"$marker\" -nt disk/volumes/kept; done");
        host.assert_refused("my data`, which is not mounted");
        host.run(MOUNT);
        assert_eq!(host.volume("ls -q"), "kept");
    }
}

#[test]
fn a_swapped_disk_is_recorded_without_a_sync() {
    let Some(host) = Host::start() else { return };
    host.run(&format!("mkdir 'var/my data'; {MOUNT}"));
    host.until_exit(
        "strace -f -y -e trace=fsync,fdatasync -e inject=fsync,fdatasync:error=EIO -p $(cat rcond.pid) > trace 2>&1 < /dev/null &
        timeout 30 sh -c 'until grep -qs attached trace; do sleep 0.05; done'
        mount -t tmpfs blank 'var/my data'",
    );
    host.assert_refused("other or restored files");
    host.run("! grep rcond-mounts trace");
}

#[test]
fn only_the_original_disk_opens_after_a_start_that_could_not_rewrite_the_record() {
    let Some(host) = Host::start() else { return };
    host.run(&format!("mkdir 'var/my data'; {MOUNT}"));
    host.volume("create kept");
    host.run("mount --bind -o ro /var/lib/rcond-mounts /var/lib/rcond-mounts");
    for _ in 0..2 {
        host.volume("ls");
        host.run("grep 'could not record' rcond.log");
    }
    host.run(&format!("umount /var/lib/rcond-mounts; {UNMOUNT}"));
    host.assert_only_the_original_opens();
}

#[test]
fn an_unmount_during_the_first_start_on_a_disk_is_detected() {
    for records in [NO_RECORD, RECORD_OF_OLD_DISK] {
        let Some(host) = Host::with_unmarked_disk(records) else { return };
        let tracer = "strace -D -f -o trace -P \"$PWD/var/my data/engine.redb\" -e trace=openat -e inject=openat:signal=STOP:when=1";
        host.run(&format!("{tracer} {DAEMON} > rcond.log 2>&1 < /dev/null & echo $! > rcond.pid"));
        eventually("the daemon is stopped", || host.shell("grep 'stopped by' trace"));
        host.run(&format!("{UNMOUNT}; kill -CONT $(cat rcond.pid)"));
        host.wait_for_exit();
        host.assert_only_the_original_opens();
    }
}

#[test]
fn a_missing_disk_is_refused_even_if_it_was_too_full_for_a_marker() {
    for records in [NO_RECORD, RECORD_OF_OLD_DISK] {
        let Some(host) = Host::with_unmarked_disk(records) else { return };
        host.run("mount -o remount,size=$(du -sk disk | cut -f1)k disk; ! head -c 10M /dev/zero > disk/filler");
        host.volume("ls");
        host.run(&format!("grep 'could not mark' rcond.log; {UNMOUNT}"));
        host.assert_only_the_original_opens();
    }
}

#[test]
fn the_original_opens_after_a_failed_start_on_a_copy() {
    let Some(host) = Host::start() else { return };
    for records in ["true", NO_RECORD] {
        host.volume("create kept");
        host.run(&format!("{records}; cp -a 'var/my data/.' disk; {MOUNT}"));
        host.run(&format!("{DAEMON} --storage-driver btrfs 2>&1 | grep 'needs a data directory on btrfs'; {UNMOUNT}"));
        assert_eq!(host.volume("ls -q"), "kept");
    }
}

#[test]
fn an_outdated_copy_is_refused_on_another_disk_but_not_when_it_is_restored_in_place() {
    let Some(host) = Host::start() else { return };
    host.run(&format!("mkdir 'var/my data' backup; mount -t tmpfs backup backup; {MOUNT}"));
    host.volume("create old");
    host.run("cp -a disk/. backup");
    host.volume("create recent");
    host.run(&format!("{UNMOUNT}; mount --bind backup 'var/my data'"));
    host.assert_refused("other or restored files");
    host.run(&format!("{UNMOUNT}; {MOUNT}"));
    assert_eq!(host.volume("ls -q"), "old\nrecent");
    host.run("rm -r disk/*; cp -a backup/. disk");
    assert_eq!(host.volume("ls -q"), "old");
}

#[test]
fn a_dangling_link_and_a_read_only_disk_are_explained() {
    let Some(host) = Host::start() else { return };
    host.run("ln -s ../disk/rcond 'var/my data'");
    host.assert_fails("symbolic link to `../disk/rcond`, which does not exist");
    host.run("mkdir disk/rcond");
    host.volume("create kept");
    host.run("mount -o remount,bind,ro disk");
    host.assert_fails("file system read-write");
    host.run("mount -o remount,bind,rw disk");
    assert_eq!(host.volume("ls -q"), "kept");
}

#[test]
fn a_full_disk_with_only_the_volumes_is_reported() {
    let Some(host) = Host::start() else { return };
    // The doctor judges the data directory first, and rejects one in memory.
    host.run("umount var; mkdir -p 'var/my data/volumes'; mount -t tmpfs -o size=4m small 'var/my data/volumes'");
    host.start_daemon();
    host.run("rconctl swarm init; ! head -c 5M /dev/zero > 'var/my data/volumes/@filler'");
    eventually("the status has the disk", || host.shell("rconctl status | grep 'disk of node h1 is almost full'"));
    host.run("rconctl doctor | grep 'volumes` has only 0.0 GiB left'");
}
