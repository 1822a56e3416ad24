//! Data that is moved or replaced while containers keep running on it.

use std::path::Path;

use rcon_tests::{IMAGE, eventually};

use super::{DAEMON, Host, NO_RECORD};

/// Makes the running containers look as if an older release had started them.
const NO_SOURCES: &str = "rm -f /run/rcond/shim/*/mount-sources.json";

impl Host {
    fn with_fuse() -> Option<Self> {
        let host = Self::start()?;
        if !Path::new("/dev/fuse").exists() || host.shell("command -v rclone").is_err() {
            eprintln!("SKIPPED: this test needs FUSE and rclone");
            return None;
        }
        Some(host)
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
    let whole = "-v data:/data";
    for (mount, data_aside, is_migrated) in [(whole, "../old", false), (whole, "../old", true), (subpath, "data/_data.old", false)] {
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
        if is_migrated {
            host.run(NO_SOURCES);
            host.assert_db_is_adopted();
        }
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
fn a_subpath_that_has_left_its_volume_is_refused_unless_a_link_leads_to_it() {
    let Some(host) = Host::start() else { return };
    let run = |line: &str| host.run(&format!("cd 'var/my data/volumes/data/_data'; {line}"));
    host.leave_running("mkdir _data/part", &format!("--mount type=volume,src=data,dst=/data,volume-subpath=part {IMAGE} sleep 1000"));
    for change in ["mv part ../old", "cp -a ../old copy; ln -s copy part"] {
        run(change);
        let error = host.assert_fails("/volumes/data` was moved or replaced, but running containers (db) still write");
        assert!(!error.contains("data_dir"), "{error}");
    }
    // The last is a rename within the volume, which an application may make.
    for change in ["ln -sfn ../old part", "rm part; mv ../old part", "mv part renamed"] {
        run(change);
        host.assert_db_is_adopted();
    }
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
fn a_renamed_data_directory_opens_under_its_new_name() {
    let Some(host) = Host::start() else { return };
    host.leave_running("true", &format!("-v data:/data {IMAGE} sleep 1000"));
    host.run("mv 'var/my data' var/aside");
    host.assert_fails("put the original back or set data_dir to it");
    host.start_program("rcond --run-dir /run/rcond --data-dir $PWD/var/aside");
    host.run("echo saved > /proc/$(cat /run/rcond/shim/*/init.pid)/root/data/file");
    assert_eq!(host.run("rconctl restart -t 0 db > /dev/null; rconctl exec db cat /data/file"), "saved");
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
fn the_check_for_lost_mounts_does_not_wait_for_an_import() {
    let Some(host) = Host::start() else { return };
    host.start_daemon();
    host.0.import_image("h1");
    host.run(&format!(
        "rconctl volume create source; head -c 16M /dev/urandom > 'var/my data/volumes/source/_data/rows'
        rconctl volume export -o source.tar source; rconctl volume create -o type=tmpfs -o device=tmpfs memory
        rconctl run -d --name db --network none -v memory:/data:ro {IMAGE} sleep 1000
        {{ head -c 12M source.tar; exec sleep 1000; }} 2> /dev/null | rconctl volume import memory - > import.log 2>&1 &"
    ));
    eventually("the import has begun", || {
        host.shell("find 'var/my data/volumes/memory/_data' -name rows | grep . || { cat import.log >&2; false; }")
    });
    host.run("touch file; rconctl cp file db:/file; rconctl exec db cat /file");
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
    host.assert_fails("/volumes/memory` was moved or replaced");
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
        host.run(afterwards);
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
    host.run("kill -CONT $(cat rclone.pid)");
}

#[test]
fn a_hung_subpath_of_a_running_container_only_delays_the_start() {
    let Some(host) = Host::with_fuse() else { return };
    let share = "'var/my data/volumes/data/_data/share'";
    host.start_daemon();
    host.0.import_image("h1");
    host.run(&format!("rconctl volume create data; mkdir -p remote/part {share}"));
    host.run(&format!("HOME=$PWD rclone mount --attr-timeout 0 remote {share} > /dev/null 2>&1 & echo $! > rclone.pid"));
    eventually("the share is mounted", || host.shell(&format!("test -d {share}/part")));
    let mount = "type=volume,src=data,dst=/data,volume-subpath=share/part";
    host.run(&format!("rconctl run -d --name db --network none --mount {mount} {IMAGE} sleep 1000; kill $(cat rcond.pid)"));
    host.wait_for_exit();
    host.run("kill -STOP $(cat rclone.pid)");
    host.start_daemon();
    let log = host.run("kill -CONT $(cat rclone.pid); cat rcond.log");
    assert!(log.contains("not all containers were checked"), "{log}");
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
    // The first start records the sources, and the second compares them.
    for _ in 0..2 {
        assert_eq!(host.until_exit("rconctl ps -q | wc -l; kill $(cat rcond.pid)"), "7");
    }
}
