//! Data on a separate file system that is missing, or that comes or goes while the daemon runs.

use std::path::Path;

use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can, older_build};

use crate::upgrade::{RELEASE, RELEASE_WITH_ROUTES};

const DAEMON: &str = "rcond --run-dir /run/rcond --data-dir \"$PWD/var/my data\"";
const MOUNT: &str = "mount --bind disk 'var/my data'";
const UNMOUNT: &str = "umount --lazy 'var/my data'";
const NO_RECORD: &str = "rm /var/lib/rcond-mounts/*";
const RECORD_OF_OLD_DISK: &str = "cp old-records/* /var/lib/rcond-mounts";
/// Makes the running containers look as if an older release had started them.
const NO_SOURCES: &str = "rm -f /run/rcond/shim/*/mount-sources.json";

/// Has the file systems `var` and `disk`.
struct Host(Cluster);

impl Host {
    fn start() -> Option<Self> {
        let host =
            Self(machine_can().then(|| Cluster::hosts_with(vec![HostOptions { daemon: Daemon::Nothing, ..HostOptions::default() }]))?);
        host.run("for name in var disk; do mkdir $name; mount -t tmpfs $name $name; done");
        Some(host)
    }

    fn with_fuse() -> Option<Self> {
        let host = Self::start()?;
        if !Path::new("/dev/fuse").exists() || host.shell("command -v rclone").is_err() {
            eprintln!("SKIPPED: this test needs FUSE and rclone");
            return None;
        }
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

    /// Runs the container `db` without its daemon. `prepare` runs first, in the directory of the volume `data`.
    fn leave_running(&self, prepare: &str, arguments: &str) {
        self.start_daemon();
        self.0.import_image("h1");
        self.run(&format!("rconctl volume create data; cd 'var/my data/volumes/data'; {prepare}"));
        self.run(&format!("rconctl run -d --name db --network none {arguments}; kill $(cat rcond.pid)"));
        self.wait_for_exit();
    }

    #[track_caller]
    fn assert_db_is_adopted(&self) {
        assert_eq!(self.until_exit("rconctl ps --format '{{.Names}}'; kill $(cat rcond.pid)"), "db");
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
fn a_copy_is_refused_while_containers_write_to_the_original() {
    for (directory, users) in [("'var/my data'", vec!["db", "web"]), ("'var/my data/volumes'", vec!["db"])] {
        let Some(host) = Host::start() else { return };
        let copy = format!("cp -ax {directory}/. disk; mount --bind disk {directory}");
        host.start_daemon();
        host.0.import_image("h1");
        host.run(&format!("rconctl run -d --name db --network none -v data:/data {IMAGE} sleep 1000"));
        host.run(&format!("rconctl run -d --name web --network none {IMAGE} sleep 1000; kill $(cat rcond.pid)"));
        host.wait_for_exit();
        host.run(&copy);
        host.assert_fails(&format!("running containers ({}) still write to the original", users.join(", ")));

        host.run(&format!("umount {directory}"));
        let users = users.join(" ");
        host.until_exit(&format!("rconctl exec db sh -c 'echo latest > /data/file'; rconctl stop -t 0 {users}; kill $(cat rcond.pid)"));
        // As for data on the root file system.
        host.run(&format!("{NO_RECORD}; mount --bind disk {directory}"));
        let remedy = host.assert_refused("lacks what containers wrote to the original");
        host.run(&format!("umount {directory}; find disk -mindepth 1 ! -name @outdated-copy -delete; {copy}; {remedy}"));
        host.until_exit("rconctl start db; kill $(cat rcond.pid)");
        assert_eq!(host.until_exit("rconctl exec db cat /data/file; kill $(cat rcond.pid)"), "latest");
    }
}

#[test]
fn a_restore_in_place_is_refused_until_the_containers_have_ended() {
    for (directory, named) in [("'var/my data'", "/my data/`"), ("'var/my data/volumes'", "/volumes/data`")] {
        let Some(host) = Host::start() else { return };
        host.start_daemon();
        host.0.import_image("h1");
        host.run(&format!("rconctl run -d --name db --network none -v 'data:/my files' {IMAGE} sleep 1000"));
        host.run("rconctl exec db sh -c 'cd /my*; echo saved > file'; kill $(cat rcond.pid)");
        host.wait_for_exit();
        // The container's root file system is mounted there, and stays.
        host.run(&format!("cp -ax {directory}/. disk; find {directory} -xdev ! -type d -delete"));
        host.run(&format!("find {directory} -xdev -name _data -delete; cp -a disk/. {directory}"));
        host.assert_fails(&format!("{named} was moved or replaced, but running containers (db) still write"));

        host.run("kill -KILL $(cat /run/rcond/shim/*/init.pid)");
        eventually("the container has ended", || host.shell("test -e /run/rcond/shim/*/exit.json"));
        assert_eq!(host.until_exit("rconctl start db > /dev/null; rconctl exec db cat '/my files/file'; kill $(cat rcond.pid)"), "saved");
    }
}

#[test]
fn one_replaced_volume_is_refused_until_the_original_is_back() {
    let subpath = "-v other:/a --mount 'type=volume,src=data,dst=/data,volume-subpath=my part'";
    let cases = [("-v data:/data", "../old"), (subpath, "data/_data.old")];
    for ((mount, data_aside), sources) in cases.into_iter().flat_map(|case| [(case, "true"), (case, NO_SOURCES)]) {
        let Some(host) = Host::start() else { return };
        let run = |line: &str| host.run(&format!("cd 'var/my data/volumes'; {line}"));
        let assert_refused = || host.assert_fails("/volumes/data` was moved or replaced, but running containers (db) still write");
        // The data directory's own path may have the name of a volume's directory.
        host.run("mkdir -p var/_data/rcon 'var/my data'; mount --bind var/_data/rcon 'var/my data'");
        host.start_daemon();
        host.0.import_image("h1");
        run("rconctl volume create data; mkdir 'data/_data/my part'");
        host.run(&format!("rconctl run -d --name db --network none {mount} {IMAGE} sleep 1000; kill $(cat rcond.pid)"));
        host.wait_for_exit();
        host.run(sources);
        for (directory, aside) in [("data", "../old"), ("data/_data", data_aside)] {
            run(&format!("mv {directory} {aside}; cp -a {aside} {directory}"));
            assert_refused();
            run(&format!("rm -r {directory}; mv {aside} {directory}"));
        }
        host.run("cp -a 'var/my data/volumes/data/_data/.' disk; mount --bind disk 'var/my data/volumes/data/_data'");
        assert_refused();
        run("umount data/_data; mv data/_data data/old; mkdir data/_data");
        host.run("mount --bind disk 'var/my data/volumes/data/_data'");
        assert_refused();
        run("umount data/_data; rmdir data/_data; mv data/old data/_data");
        host.assert_db_is_adopted();
    }
}

#[test]
fn a_subpath_is_checked_wherever_its_original_was_moved() {
    let Some(host) = Host::start() else { return };
    let run = |line: &str| host.run(&format!("cd 'var/my data/volumes'; {line}"));
    let assert_refused = || host.assert_fails("/volumes/data` was moved or replaced, but running containers (db) still write");
    host.leave_running("mkdir _data/part", &format!("--mount type=volume,src=data,dst=/data,volume-subpath=part {IMAGE} sleep 1000"));
    for directory in ["data/_data", "data/_data/part", "data"] {
        run(&format!("mv {directory} ../old; cp -a ../old {directory}"));
        assert_refused();
        run(&format!("rm -r {directory}; mv ../old {directory}"));
    }
    run("mount --bind ../../../disk data/_data/part");
    assert_refused();
    run("umount data/_data/part");
    host.assert_db_is_adopted();
    // As an application may, under any name.
    run("cd data/_data; mv part \"$(printf 'old\\377')\"; mkdir part");
    host.assert_db_is_adopted();
}

#[test]
fn a_subpath_through_a_symbolic_link_is_checked() {
    let Some(host) = Host::start() else { return };
    let mount = "type=volume,src=data,dst=/data,volume-subpath=current";
    host.leave_running("mkdir _data/v1; ln -s v1 _data/current", &format!("--mount {mount} {IMAGE} sleep 1000"));
    host.assert_db_is_adopted();
    host.run("cd 'var/my data/volumes/data'; mv _data/v1 old; cp -a old _data/v1");
    host.assert_fails("/volumes/data` was moved or replaced");
}

#[test]
fn data_that_is_older_than_a_running_container_is_refused() {
    let Some(host) = Host::start() else { return };
    host.leave_running("cp -ax ../../. ../../../../disk", &format!("-v data:/data {IMAGE} sleep 1000"));
    host.run("mv 'var/my data' var/aside");
    host.assert_fails("my data/` was moved or replaced");
    host.run("cp -a disk 'var/my data'");
    host.assert_fails("my data/` was moved or replaced");
    host.run("rm -r 'var/my data'; mv var/aside 'var/my data'");
    host.assert_db_is_adopted();
}

#[test]
fn a_snapshot_in_the_place_of_a_deleted_subvolume_is_refused() {
    let Some(host) = Host::start() else { return };
    if host.shell("command -v mkfs.btrfs && grep -w btrfs /proc/filesystems").is_err() {
        return eprintln!("SKIPPED: this test needs btrfs and mkfs.btrfs");
    }
    host.run(
        "truncate -s 128M btrfs.img; mkfs.btrfs btrfs.img; mkdir -p 'var/my data/volumes'; mount -o loop btrfs.img 'var/my data/volumes'",
    );
    host.leave_running("rmdir _data; btrfs subvolume create _data; touch _data/file", &format!("-v data:/data {IMAGE} sleep 1000"));
    host.assert_db_is_adopted();
    // Each snapshot gets the lowest free device number, so one gets that of the deleted subvolume, unless another test is quicker.
    host.run(
        "cd 'var/my data/volumes/data'; device=$(stat -c %d _data)
        btrfs subvolume snapshot -r _data saved; btrfs subvolume delete _data
        for try in $(seq 200); do
            btrfs subvolume snapshot saved $try
            if test $(stat -c %d $try) -ge $device; then break; fi
        done
        mv $try _data",
    );
    host.assert_fails("/volumes/data` was moved or replaced");
}

#[test]
fn a_daemon_in_a_new_mount_namespace_does_not_write_below_the_mounts_that_it_has_lost() {
    let Some(host) = Host::start() else { return };
    let daemon = format!("unshare --mount --propagation slave {DAEMON}");
    let copy = "rconctl cp file db:/file";
    let share = format!("rconctl run --rm --network none -v memory:/data {IMAGE} touch /data/file");
    host.start_program(&daemon);
    host.0.import_image("h1");
    host.run("rconctl volume create -o type=tmpfs -o device=tmpfs memory; touch file");
    host.run(&format!("for name in db web; do rconctl run -d --name $name --network none -v memory:/data {IMAGE} sleep 1000; done"));
    host.run("rconctl exec db touch /own; kill $(cat rcond.pid)");
    host.wait_for_exit();
    host.start_program(&daemon);
    for (command, users) in [(copy, "db, web"), ("rconctl export -o db.tar db", "db"), (&share, "db, web")] {
        let error = host.run(&format!("! {command} 2>&1")).replace("web, db", "db, web");
        assert!(error.contains(&format!("that running containers ({users}) use")) && error.contains("start them again"), "{error}");
    }
    host.run("rconctl diff db | grep /own; rconctl commit db saved; rconctl run --rm --network none saved cat /own");
    host.run(&format!("rconctl stop -t 0 db web; rconctl start db web; {copy}; {share}; rconctl exec db cat /file /data/file"));
}

#[test]
fn a_container_that_has_changed_its_root_is_checked() {
    let Some(host) = Host::start() else { return };
    host.leave_running("true", &format!("-v data:/data {IMAGE} sh -c 'cp -aL /bin/sleep /data; exec chroot /data /sleep 1000'"));
    eventually("the root is changed", || host.shell("test -e /proc/$(cat /run/rcond/shim/*/init.pid)/root/sleep"));
    for directory in ["'var/my data'", "'var/my data/volumes'"] {
        host.run(&format!("cp -ax {directory}/. disk; mount --bind disk {directory}"));
        host.assert_fails("running containers (db) still write");
        host.run(&format!("umount {directory}; find disk -mindepth 1 -delete"));
    }
    host.assert_db_is_adopted();
    // A deleted volume is not a moved one.
    for sources in ["true", NO_SOURCES] {
        host.run(&format!("{sources}; rm -r 'var/my data/volumes/data/_data'"));
        host.assert_db_is_adopted();
    }
}

#[test]
fn a_plain_copy_of_a_mounted_volume_is_refused() {
    let Some(host) = Host::start() else { return };
    let create = "rconctl volume create -o type=tmpfs -o device=tmpfs memory";
    host.leave_running(create, &format!("-v memory:/data {IMAGE} sh -c 'touch /data/file; exec sleep 1000'"));
    eventually("the volume has a file", || host.shell("test -e 'var/my data/volumes/memory/_data/file'"));
    host.run("cp -a 'var/my data/volumes/.' disk; mount --bind disk 'var/my data/volumes'");
    for sources in ["true", NO_SOURCES] {
        host.run(sources);
        host.assert_fails("/volumes/memory` was moved or replaced");
    }
    host.run("umount 'var/my data/volumes'");
    host.assert_db_is_adopted();
}

#[test]
fn an_application_may_rearrange_a_volume_with_an_inner_mount() {
    for (subpath, change) in [("kept", "mv kept old; ln -s up/inner kept"), ("up/inner", "mv up old; mkdir -p up/inner")] {
        let Some(host) = Host::start() else { return };
        let prepare = "mkdir -p _data/kept _data/up/inner; mount -t tmpfs inner _data/up/inner";
        host.leave_running(prepare, &format!("--mount type=volume,src=data,dst=/data,volume-subpath={subpath} {IMAGE} sleep 1000"));
        host.run(&format!("cd 'var/my data/volumes/data/_data'; {change}"));
        host.assert_db_is_adopted();
    }
}

#[test]
fn the_own_disk_of_a_volume_must_stay_while_a_container_uses_it() {
    let Some(host) = Host::start() else { return };
    let data = "'var/my data/volumes/data/_data'";
    host.leave_running("mount --bind ../../../../disk _data", &format!("-v data:/data {IMAGE} sleep 1000"));
    for change in ["umount", "mount -t tmpfs larger"] {
        host.run(&format!("{change} {data}"));
        host.assert_fails("/volumes/data` was moved or replaced");
    }
    host.run(&format!("umount {data}; mount --bind disk {data}"));
    host.assert_db_is_adopted();
}

#[test]
fn a_share_that_was_mounted_again_after_its_server_ended_is_not_taken_for_a_move() {
    let Some(host) = Host::with_fuse() else { return };
    let data = "'var/my data/volumes/data/_data'";
    let mount = || {
        host.run(&format!("HOME=$PWD rclone mount remote {data} > /dev/null 2>&1 & echo $! > rclone.pid"));
        eventually("the share is mounted", || host.shell(&format!("test -d {data}/files")));
    };
    host.run("mkdir -p remote/files");
    host.volume("create data");
    mount();
    host.leave_running("true", &format!("-v data:/data {IMAGE} sleep 1000"));
    host.run("kill -KILL $(cat rclone.pid)");
    eventually("the server has ended", || host.shell("test ! -e /proc/$(cat rclone.pid)"));
    host.run(&format!("umount {data}"));
    mount();
    host.assert_db_is_adopted();
}

#[test]
fn a_subpath_is_checked_even_if_the_summary_does_not_tell_its_volume() {
    let bind_of_own_volume = "-v other:/a -v \"$PWD/var/my data/volumes/other/_data:/b\"";
    for (mounts, afterwards) in [(bind_of_own_volume, "true"), ("", "rm var/*/containers/*/summary.json")] {
        let Some(host) = Host::start() else { return };
        host.start_daemon();
        host.0.import_image("h1");
        host.run("rconctl volume create other; rconctl volume create data; mkdir 'var/my data/volumes/data/_data/part'");
        let mounts = format!("{mounts} --mount type=volume,src=data,dst=/data,volume-subpath=part");
        host.run(&format!("rconctl run -d --name db --network none {mounts} {IMAGE} sleep 1000; kill $(cat rcond.pid)"));
        host.wait_for_exit();
        host.run(&format!("{NO_SOURCES}; {afterwards}"));
        host.run("cp -a 'var/my data/volumes/data/.' disk; mount --bind disk 'var/my data/volumes/data'");
        host.assert_fails("/volumes/data` was moved or replaced");
        host.run("umount 'var/my data/volumes/data'");
        host.assert_db_is_adopted();
    }
}

#[test]
fn a_subpath_without_a_summary_is_not_compared_with_another_volume() {
    let Some(host) = Host::start() else { return };
    host.start_daemon();
    host.0.import_image("h1");
    host.run("rconctl volume create db; mkdir -p docker/db/_data/part 'var/my data/volumes/db/_data/part'");
    host.run("rconctl volume create -o type=none -o o=bind -o device=$PWD/docker/db/_data legacy");
    let mount = "type=volume,src=legacy,dst=/data,volume-subpath=part";
    host.run(&format!("rconctl run -d --name db --network none --mount {mount} {IMAGE} sleep 1000; kill $(cat rcond.pid)"));
    host.wait_for_exit();
    host.assert_db_is_adopted();
    host.run(&format!("{NO_SOURCES}; rm var/*/containers/*/summary.json"));
    host.assert_db_is_adopted();
}

#[test]
fn an_outdated_copy_on_xfs_stays_refused_under_another_device_number() {
    let Some(host) = Host::start() else { return };
    if host.shell("command -v mkfs.xfs && grep -w xfs /proc/filesystems").is_err() {
        return eprintln!("SKIPPED: this test needs XFS and mkfs.xfs");
    }
    host.run("truncate -s 300M xfs.img; mkfs.xfs xfs.img; mount -o loop xfs.img disk");
    host.run("mkdir -p 'var/my data/volumes'; mount --bind disk 'var/my data/volumes'");
    host.start_daemon();
    host.0.import_image("h1");
    host.run(&format!("rconctl run -d --name db --network none -v data:/data {IMAGE} sleep 1000; kill $(cat rcond.pid)"));
    host.wait_for_exit();
    host.run("mv disk/data disk/.old; cp -a disk/.old disk/data");
    host.assert_fails("running containers (db) still write");

    host.run("kill -KILL $(cat /run/rcond/shim/*/init.pid)");
    eventually("the container has ended", || host.shell("test -e /run/rcond/shim/*/exit.json"));
    // As after a reboot that finds the disks in another order.
    host.run("mount -o remount,ro disk; cp --sparse=always xfs.img same.img; umount 'var/my data/volumes'");
    host.run("mount -o loop,nouuid same.img 'var/my data/volumes'");
    host.assert_refused("lacks what containers wrote to the original");
}

#[test]
fn a_hung_mount_of_a_running_container_does_not_block_the_start() {
    let Some(host) = Host::with_fuse() else { return };
    host.start_daemon();
    host.0.import_image("h1");
    host.run("mkdir -p remote/cache share; HOME=$PWD rclone mount --attr-timeout 0 remote share > /dev/null 2>&1 & echo $! > rclone.pid");
    eventually("the share is mounted", || host.shell("test -d share/cache"));
    host.run(&format!("rconctl run -d --name db --network none -v $PWD/share:/app -v cache:/app/cache {IMAGE} sleep 1000"));
    host.run("kill $(cat rcond.pid)");
    host.wait_for_exit();
    host.run("kill -STOP $(cat rclone.pid)");
    host.until_exit("! grep 'not all containers were checked' rcond.log && kill $(cat rcond.pid)");
    host.run(NO_SOURCES);
    host.start_daemon();
    let log = host.run("kill -CONT $(cat rclone.pid); cat rcond.log");
    assert!(log.contains("not all containers were checked"), "{log}");
}

#[test]
fn a_move_together_with_an_upgrade_is_refused_while_containers_run() {
    for release in [RELEASE, RELEASE_WITH_ROUTES].into_iter().filter_map(older_build) {
        for directory in ["'var/my data'", "'var/my data/volumes'"] {
            let Some(host) = Host::start() else { return };
            host.start_program(&format!("{}/{DAEMON}", release.display()));
            host.0.import_image("h1");
            host.run(&format!("rconctl run -d --name db --network none -v data:/data {IMAGE} sleep 1000; kill $(cat rcond.pid)"));
            host.wait_for_exit();
            host.run(&format!("cp -ax {directory}/. disk; mount --bind disk {directory}"));
            host.assert_fails("still write to the original");
            host.run(&format!("umount {directory}"));
            host.assert_db_is_adopted();
        }
    }
}

#[test]
fn unusual_mounts_of_a_running_container_are_not_taken_for_a_move() {
    let Some(host) = Host::start() else { return };
    host.start_daemon();
    host.0.import_image("h1");
    host.run(&format!(
        "mkdir -p docker/same/_data docker/bound/_data docker/part/_data/sub docker/memory/_data site/_data
        rconctl volume create -o type=none -o o=bind -o device=$PWD/docker/bound/_data bound
        rconctl volume create -o type=none -o o=bind -o device=$PWD/docker/part/_data/sub part
        rconctl volume create -o type=tmpfs -o device=tmpfs memory
        rconctl volume create -o type=none -o o=bind -o device=$PWD/site site
        run() {{ name=$1; shift; rconctl run -d --name $name --network none \"$@\" {IMAGE} sleep 1000; }}
        run from-docker -v same:/new -v $PWD/docker/same/_data:/old -v bound:/bound -v part:/part \\
            -v memory:/memory -v $PWD/docker/memory/_data:/old-memory
        run hiding --privileged -v hidden:/data
        rconctl exec hiding sh -c 'mount -t tmpfs own /data && touch /data/name && mount --bind /data/name /etc/hostname'
        run first -v filled:/empty -v shared:/shared -v deleted:/deleted
        run second -v filled:/etc -v read:/read:ro --mount type=volume,src=site,dst=/site,volume-subpath=_data
        rconctl exec first mkdir /shared/kept /shared/_data /shared/mounted
        mount --bind docker/same/_data 'var/my data/volumes/shared/_data/mounted'
        run mounted --mount type=volume,src=shared,dst=/part,volume-subpath=mounted
        run kept --mount type=volume,src=shared,dst=/part,volume-subpath=kept
        run renewed --mount type=volume,src=shared,dst=/part,volume-subpath=_data
        rconctl exec first sh -c 'rmdir /shared/_data && mkdir /shared/_data'
        kill $(cat rcond.pid)"
    ));
    host.wait_for_exit();
    host.run("cd 'var/my data/volumes'; rmdir deleted/_data; mv read ../old; cp -a ../old read");
    assert_eq!(host.until_exit("rconctl ps -q | wc -l; kill $(cat rcond.pid)"), "7");
    // The engine has made an empty directory for the deleted volume.
    assert_eq!(host.until_exit("rconctl ps -q | wc -l; kill $(cat rcond.pid)"), "7");
    host.run(NO_SOURCES);
    assert_eq!(host.until_exit("rconctl ps -q | wc -l; kill $(cat rcond.pid)"), "7");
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
