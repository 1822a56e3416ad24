//! The storage driver zfs, on a real pool: zfs-fuse serves one from a file, inside a lab host.

use std::path::Path;

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

/// The host's own /run has the socket of zfs-fuse, and its list of pools is hidden from it. The many mounts use up the
/// minor device numbers below 256, as containers do on a busy host.
const START_POOL: &str = "
    mkdir -p /run/lock /run/many
    for n in $(seq 256); do mount -n -t tmpfs many /run/many; done
    mount -t tmpfs pools $(test -d /var/lib/zfs && echo /var/lib/zfs || echo /var/lib)
    truncate -s 512M disk
    setsid zfs-fuse --no-daemon --no-kstat-mount --enable-xattr --max-arc-size 64 \
        --fuse-mount-options default_permissions,allow_other,dev,suid > zfs.log 2>&1 < /dev/null &";
/// The name of a directory in the pool follows.
const DAEMON: &str = "rcond --storage-driver zfs --run-dir /run/rcond --data-dir $PWD/pool/";

struct Host(Cluster);

impl Host {
    fn start() -> Option<Self> {
        if !machine_can() {
            return None;
        }
        let host = Self(Cluster::hosts_with(vec![HostOptions { daemon: Daemon::Nothing, ..HostOptions::default() }]));
        if !Path::new("/dev/fuse").exists() || host.shell("command -v zfs-fuse").is_err() {
            eprintln!("SKIPPED: this needs Debian's package zfs-fuse, and /dev/fuse");
            return None;
        }
        host.shell(START_POOL).unwrap();
        eventually("zfs-fuse answers", || host.shell("zpool list"));
        host.shell("zpool create -o cachefile=none -m $PWD/pool tank $PWD/disk").unwrap();
        host.start_daemon("data");
        host.0.import_image("h1");
        Some(host)
    }

    /// Runs in the lab's directory.
    fn shell(&self, line: &str) -> anyhow::Result<String> {
        let line = format!("cd {}\n{line}", self.0.lab.directory().display());
        Ok(self.0.lab.run("h1", &["sh", "-ec", &line])?.success()?.trim().to_owned())
    }

    fn start_daemon(&self, directory: &str) {
        self.shell(&format!("{DAEMON}{directory} >> rcond.log 2>&1 < /dev/null & echo $! > rcond.pid")).unwrap();
        eventually("the daemon answers", || self.shell("rconctl info || { cat rcond.log >&2; false; }"));
    }

    fn stop_daemon(&self) {
        self.shell("kill $(cat rcond.pid)").unwrap();
        eventually("the daemon has ended", || self.shell("! grep -q rcond /proc/$(cat rcond.pid)/cmdline"));
    }

    /// The error of a daemon that does not start.
    fn refusal(&self, directory: &str) -> String {
        self.shell(&format!("! timeout 30 {DAEMON}{directory} 2>&1")).unwrap()
    }

    /// Those of the layers and containers of every data directory.
    fn unmount_datasets(&self) {
        eventually("the datasets are unmounted", || {
            self.shell("for point in pool/*/zfs/*-*; do if mountpoint -q $point; then umount -n $point; fi; done")
        });
    }

    fn count(&self, kind: &str) -> usize {
        self.shell("zfs list -H -o name").unwrap().lines().filter(|name| name.contains(kind)).count()
    }
}

#[test]
fn a_container_on_zfs_is_a_clone_of_its_image_and_outlives_an_export_of_the_pool() {
    let Some(host) = Host::start() else { return };
    let h1 = host.0.rconctl("h1");
    assert!(h1.run(&["info"]).unwrap().contains("Storage Driver: zfs"));
    h1.run(&["run", "--name", "one", "--network", "none", IMAGE, "sh", "-c", "echo run >> /runs; rm -f /www/index.html"]).unwrap();
    let changes = || h1.run(&["diff", "one"]).unwrap();
    assert_eq!(changes(), "A /runs\nC /www\nD /www/index.html");
    h1.run(&["commit", "one", "two"]).unwrap();
    let look = "cat /runs; test -e /www/index.html || echo gone";
    assert_eq!(h1.run(&["run", "--name", "two", "--network", "none", "two", "sh", "-c", look]).unwrap(), "run\ngone");
    assert_eq!((host.count("/layer-"), host.count("/container-")), (2, 2));

    host.stop_daemon();
    eventually("the pool is exported", || host.shell("zpool export tank"));
    host.shell("zpool import -o cachefile=none -d $PWD tank renamed").unwrap();
    host.start_daemon("data");
    assert_eq!(changes(), "A /runs\nC /www\nD /www/index.html");
    h1.run(&["start", "--attach", "one"]).unwrap();
    assert_eq!(host.shell("rconctl cp one:/runs - | tar -xO").unwrap(), "run\nrun");

    h1.run(&["rm", "one", "two"]).unwrap();
    eventually("the containers' datasets are destroyed", || {
        ensure!(host.count("/container-") == 0);
        Ok(())
    });
    h1.run(&["rmi", "two", IMAGE]).unwrap();
    eventually("the layers' datasets are destroyed", || {
        ensure!(host.count("/layer-") == 0);
        Ok(())
    });
}

/// These share a pool, which takes longer to set up than they do to run.
#[test]
fn builds_and_quotas_work_on_zfs_and_an_exported_pool_is_refused() {
    let Some(host) = Host::start() else { return };
    an_image_is_built_although_zfs_cannot_be_an_upper_directory_of_overlayfs(&host);
    a_container_writes_no_more_than_its_quota(&host);
    a_data_directory_is_refused_until_its_pool_is_imported(&host);
}

fn an_image_is_built_although_zfs_cannot_be_an_upper_directory_of_overlayfs(host: &Host) {
    let steps = "RUN rm -r /www /bin/vi && mkdir /www\nCOPY page /www/\nRUN ls /www /bin/vi > /seen || true";
    host.shell(&format!("mkdir app; touch app/page; echo 'FROM {IMAGE}\n{steps}' > app/Dockerfile; rconctl build -t app app")).unwrap();
    assert_eq!(host.shell("rconctl run --rm --network none app sh -c 'cat /seen; ls /www'").unwrap(), "/www:\npage\npage");
}

fn a_container_writes_no_more_than_its_quota(host: &Host) {
    let h1 = host.0.rconctl("h1");
    let write = ["--rm", "--network", "none", IMAGE, "dd", "if=/dev/urandom", "of=/big", "bs=1M", "count=24"];
    let complaint = h1.fail(&[&["run", "--storage-opt", "size=8m"], &write[..]].concat()).unwrap();
    assert!(complaint.contains("quota exceeded"), "{complaint}");
    h1.run(&[&["run"], &write[..]].concat()).unwrap();
}

#[test]
fn a_copy_of_a_data_directory_and_an_unmounted_dataset_are_refused_and_the_remedies_work() {
    let Some(host) = Host::start() else { return };
    let h1 = host.0.rconctl("h1");
    h1.run(&["run", "--name", "one", "--network", "none", IMAGE, "touch", "/file"]).unwrap();
    host.stop_daemon();
    host.shell("cp -a pool/data pool/copy").unwrap();
    let refusal = host.refusal("copy");
    assert!(refusal.contains("are copies with the same ZFS datasets") && refusal.contains("unmount the datasets in both"), "{refusal}");
    assert!(refusal.contains(&format!("rename `{}/pool/data/zfs`", host.shell("pwd -P").unwrap())), "{refusal}");
    let with_overlayfs = host.shell(&format!("! timeout 30 {}copy 2>&1", DAEMON.replace("zfs", "overlayfs"))).unwrap();
    assert!(with_overlayfs.contains("are copies with the same ZFS datasets"), "{with_overlayfs}");
    host.unmount_datasets();
    host.shell("mv pool/data/zfs pool/data/old; for point in pool/copy/zfs/*-*; do mv $point pool/; mkdir $point; done").unwrap();
    host.start_daemon("copy");
    assert_eq!(h1.run(&["diff", "one"]).unwrap(), "A /file");
    h1.run(&["start", "--attach", "one"]).unwrap();
    host.stop_daemon();

    host.shell("mv pool/data pool/old; zfs create tank/data").unwrap();
    eventually("the dataset is unmounted", || host.shell("zfs umount tank/data"));
    let refusal = host.refusal("data");
    assert!(refusal.contains("run `zfs mount tank/data`"), "{refusal}");
    assert_eq!(host.shell("ls -A pool/data").unwrap(), "");
    host.shell("zfs mount tank/data").unwrap();
    host.start_daemon("data");
    assert_eq!(host.count("tank/data/rcon-"), 1);
    host.stop_daemon();

    host.shell("zfs create tank/backup").unwrap();
    eventually("the dataset is unmounted", || host.shell("zfs umount tank/backup"));
    let refusal = host.refusal("backup");
    assert!(refusal.contains("run `zfs set canmount=noauto tank/backup`"), "{refusal}");
    host.shell("zfs set canmount=noauto tank/backup").unwrap();
    host.start_daemon("backup");
}

#[test]
fn an_unmounted_data_directory_is_refused_even_if_zfs_does_not_mount_it_automatically() {
    let Some(host) = Host::start() else { return };
    let volumes = || host.shell("rconctl volume ls -q").unwrap();
    host.stop_daemon();
    for (name, property) in [("manual", "canmount=noauto"), ("legacy", "mountpoint=legacy")] {
        let unmount = || {
            eventually("the dataset is unmounted", || host.shell(&format!("zfs umount tank/{name}")));
            host.shell(&format!("zfs set {property} tank/{name}")).unwrap();
        };
        host.shell(&format!("zfs create tank/{name}")).unwrap();
        host.start_daemon(name);
        host.shell("rconctl volume create kept").unwrap();
        host.stop_daemon();
        // A backup has the same properties, and must not be taken for the data directory.
        host.shell(&format!("zfs snapshot -r tank/{name}@b; zfs send -R tank/{name}@b > stream; zfs recv -u tank/backup-{name} < stream"))
            .unwrap();
        unmount();
        let refusal = host.refusal(name);
        assert!(refusal.contains(&format!("/pool/{name}`, which is not mounted")), "{refusal}");

        host.shell(&format!("zfs inherit mountpoint tank/{name}; mountpoint -q pool/{name} || zfs mount tank/{name}")).unwrap();
        host.start_daemon(name);
        assert_eq!(volumes(), "kept");
        host.stop_daemon();

        unmount();
        let remedy = refusal.split('`').find(|quoted| quoted.starts_with("rm ")).unwrap();
        host.shell(remedy).unwrap();
        host.start_daemon(name);
        assert_eq!(volumes(), "");
        host.stop_daemon();
    }
}

fn a_data_directory_is_refused_until_its_pool_is_imported(host: &Host) {
    host.stop_daemon();
    host.shell("truncate -s 256M second; zpool create -o cachefile=none -m $PWD/pool/second second $PWD/second").unwrap();
    host.start_daemon("second/data");
    host.shell("rconctl volume create kept").unwrap();
    host.stop_daemon();
    eventually("the pool is exported", || host.shell("zpool export second"));
    let refusal = host.refusal("second/data");
    assert!(refusal.contains("/pool/second`, which is not mounted") && refusal.contains("import its ZFS pool"), "{refusal}");
    host.shell("zpool import -o cachefile=none -d $PWD second").unwrap();
    host.start_daemon("second/data");
    assert_eq!(host.shell("rconctl volume ls -q").unwrap(), "kept");
}

#[test]
fn a_data_directory_that_was_copied_without_its_datasets_is_refused_and_the_remedy_keeps_its_volumes() {
    let Some(host) = Host::start() else { return };
    let h1 = host.0.rconctl("h1");
    let run =
        ["run", "--name", "one", "--network", "none", "-v", "kept:/data", IMAGE, "sh", "-c", "echo run >> /data/runs; cat /data/runs"];
    h1.run(&run).unwrap();
    host.stop_daemon();
    host.shell("zfs create tank/copy; cp -a pool/data/. pool/copy").unwrap();
    let refusal = host.refusal("copy");
    assert!(refusal.contains(&format!("move the directory `{}/pool/copy/zfs` aside", host.shell("pwd -P").unwrap())), "{refusal}");
    host.shell("mv pool/copy/zfs pool/copy/old").unwrap();
    host.start_daemon("copy");
    assert_eq!(h1.run(&["start", "--attach", "one"]).unwrap(), "run\nrun");
    host.stop_daemon();
    host.start_daemon("data");
    assert_eq!(h1.run(&["start", "--attach", "one"]).unwrap(), "run\nrun");
}

#[test]
fn a_data_directory_that_was_moved_within_its_pool_opens_after_a_rename_of_its_datasets() {
    let Some(host) = Host::start() else { return };
    let h1 = host.0.rconctl("h1");
    h1.run(&["run", "--name", "one", "--network", "none", IMAGE, "sh", "-c", "echo run >> /runs; cat /runs"]).unwrap();
    host.stop_daemon();
    host.unmount_datasets();
    host.shell("zfs create tank/moved; mv pool/data/* pool/moved").unwrap();
    assert!(host.refusal("moved").contains("`zfs rename`"));
    host.shell("root=$(cat pool/moved/zfs/root); zfs rename tank/$root tank/moved/$root").unwrap();
    host.start_daemon("moved");
    assert_eq!(h1.run(&["start", "--attach", "one"]).unwrap(), "run\nrun");
}

#[test]
fn a_data_directory_that_was_sent_with_its_datasets_opens_beside_its_original() {
    let Some(host) = Host::start() else { return };
    let h1 = host.0.rconctl("h1");
    host.stop_daemon();
    host.shell("zfs create tank/old").unwrap();
    host.start_daemon("old");
    host.0.import_image("h1");
    h1.run(&["run", "--name", "one", "--network", "none", IMAGE, "sh", "-c", "echo run >> /runs; cat /runs"]).unwrap();
    host.stop_daemon();
    host.unmount_datasets();
    host.shell("zfs snapshot -r tank/old@move; zfs send -R tank/old@move > stream; zfs recv -u tank/new < stream; zfs mount tank/new")
        .unwrap();
    for directory in ["new", "old"] {
        host.start_daemon(directory);
        assert_eq!(h1.run(&["start", "--attach", "one"]).unwrap(), "run\nrun", "{directory}");
        host.stop_daemon();
    }
}

#[test]
fn a_container_whose_dataset_is_missing_is_not_reset_to_its_image() {
    let Some(host) = Host::start() else { return };
    let h1 = host.0.rconctl("h1");
    h1.run(&["run", "--name", "one", "--network", "none", IMAGE, "sh", "-c", "echo run >> /runs; cat /runs"]).unwrap();
    let dataset = host.shell("zfs list -H -o name | grep /container-").unwrap();
    // The rename also removes the mount point.
    let lose_dataset = || {
        eventually("the container's root is unmounted", || host.shell("! grep /pool/data/containers/ /proc/mounts"));
        host.stop_daemon();
        host.unmount_datasets();
        eventually("zfs-fuse has released the dataset", || host.shell(&format!("zfs rename {dataset} tank/elsewhere")));
        host.start_daemon("data");
    };
    lose_dataset();
    for line in ["start one", "diff one", "export -o one.tar one", "commit one two", "cp one:/runs runs"] {
        let error = host.shell(&format!("! rconctl {line} 2>&1")).unwrap();
        assert!(error.contains(&dataset) && error.contains("does not exist; restore it with `zfs rename`"), "{line}: {error}");
    }
    host.shell(&format!("zfs rename tank/elsewhere {dataset}")).unwrap();
    assert_eq!(h1.run(&["diff", "one"]).unwrap(), "A /runs");
    assert_eq!(h1.run(&["start", "--attach", "one"]).unwrap(), "run\nrun");

    lose_dataset();
    h1.run(&["rm", "one"]).unwrap();
    eventually("its record is removed", || host.shell("rmdir pool/data/zfs/created"));
}

#[test]
fn zfs_is_refused_for_a_data_directory_on_another_file_system_and_overlay2_means_overlayfs() {
    if !machine_can() {
        return;
    }
    let daemon = Daemon::Rcond { arguments: vec!["--storage-driver".to_owned(), "overlay2".to_owned()] };
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }]);
    assert!(cluster.rconctl("h1").run(&["info"]).unwrap().contains("Storage Driver: overlayfs"));
    cluster.lab.kill("h1", None).unwrap();
    let arguments = ["rcond", "--storage-driver", "zfs", "--data-dir", "/run/on-tmpfs", "--run-dir", "/run/other"];
    let refused = cluster.lab.run("h1", &arguments).unwrap();
    assert!(!refused.status.success() && refused.stderr.contains("needs a data directory on ZFS"), "{refused:?}");
}
