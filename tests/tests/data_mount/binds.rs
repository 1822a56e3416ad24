//! Bound paths and volumes that are moved or replaced while containers have them mounted.

use rcon_tests::{IMAGE, eventually};

use super::{DAEMON, Host};

impl Host {
    /// Has the directory `disk/site`, which the volume `site` binds.
    fn with_site() -> Option<Self> {
        let host = Self::start()?;
        host.start_daemon();
        host.0.import_image("h1");
        host.run("mkdir disk/site; rconctl volume create -o type=none -o o=bind -o device=$PWD/disk/site site");
        Some(host)
    }

    fn run_container(&self, name: &str, arguments: &str) {
        self.run(&format!("rconctl run -d --name {name} --network none {arguments} {IMAGE} sleep 1000"));
    }

    /// The warnings of `rconctl info`, as `PATH (CONTAINERS)`.
    fn replaced_binds(&self) -> Vec<String> {
        let info = self.run("rconctl info 2>&1");
        let directory = format!("{}/", self.0.lab.directory().display());
        let shorten = |line: &str| {
            let (path, users) = line.split_once("` was moved, replaced or deleted, but running containers")?;
            Some(format!("{}{}", path.split_once(&directory)?.1, users.split_once(" still use")?.0))
        };
        info.lines().filter(|line| line.contains("was moved, replaced")).map(|line| shorten(line).expect(line)).collect()
    }
}

#[test]
fn a_replaced_bind_is_reported_until_its_containers_have_the_new_one() {
    let Some(host) = Host::with_site() else { return };
    host.run_container("db", "-v site:/data");
    host.run_container("web", "-v $PWD/disk/site:/data");
    host.run_container("worker", "-v site:/data");
    assert_eq!(host.replaced_binds(), [""; 0]);

    host.run("mv disk/site disk/old; cp -a disk/old disk/site; rconctl exec db sh -c 'echo latest > /data/file'");
    assert_eq!(host.replaced_binds(), ["disk/site (db, web, worker)"]);
    host.run("rconctl doctor | grep 'still use the original'");
    // `worker` keeps the volume mounted, so `db` gets the original again.
    host.run("rconctl restart -t 0 db web");
    assert_eq!(host.replaced_binds(), ["disk/site (db, worker)"]);

    host.run("rconctl exec db cat /data/file > disk/site/file; rconctl stop -t 0 db worker; rconctl start db worker; rm -r disk/old");
    assert_eq!(host.replaced_binds(), [""; 0]);
    assert_eq!(host.run("rconctl exec db cat /data/file"), "latest");
}

#[test]
fn each_way_to_replace_a_bound_path_is_reported_and_changes_within_it_are_not() {
    let Some(host) = Host::with_site() else { return };
    host.run("cd disk; mkdir covered deleted edited followed v1 v2; ln -s v1 current; echo old | tee appended > saved");
    let binds = ["appended", "covered", "current", "deleted", "edited", "saved"].map(|name| format!("-v $PWD/disk/{name}:/{name}:ro"));
    host.run("mount --make-shared disk");
    host.run_container("web", &format!("{} -v $PWD/disk/followed:/followed:rslave", binds.join(" ")));
    host.run("cd disk; echo new >> appended; touch edited/file; mount -t tmpfs followed followed");
    assert_eq!(host.replaced_binds(), [""; 0]);
    host.run("cd disk; mount -t tmpfs covered covered; ln -sfT v2 current; rmdir deleted; sed -i s/old/new/ saved");
    assert_eq!(host.replaced_binds(), ["disk/covered (web)", "disk/current (web)", "disk/deleted (web)", "disk/saved (web)"]);
}

#[test]
fn a_replaced_volume_or_subpath_is_reported_while_the_daemon_runs() {
    let Some(host) = Host::with_site() else { return };
    host.run("rconctl volume create data; mkdir 'var/my data/volumes/data/_data/part' disk/site/part");
    host.run_container("db", "-v data:/data");
    host.run_container("web", "--mount src=data,dst=/data,volume-subpath=part --mount src=site,dst=/site,volume-subpath=part");
    assert_eq!(host.replaced_binds(), [""; 0]);
    host.run("rconctl exec db sh -c 'mv /data/part /data/old; mkdir /data/part'; rmdir disk/site/part");
    assert_eq!(host.replaced_binds(), ["disk/site/part (web)", "var/my data/volumes/data/_data/part (web)"]);
    host.run("rconctl stop -t 0 web; cd 'var/my data/volumes/data'; mv _data old; cp -a old _data");
    assert_eq!(host.replaced_binds(), ["var/my data/volumes/data/_data (db)"]);
}

#[test]
fn a_bind_that_was_replaced_while_the_daemon_was_stopped_is_logged_unasked() {
    let Some(host) = Host::with_site() else { return };
    host.run("ln -s /run/rcond disk/run");
    host.run_container("db", "-v site:/data -v $PWD/disk/run/rcond.sock:/rcond.sock");
    host.run("kill $(cat rcond.pid)");
    host.wait_for_exit();
    host.run(&format!("mv disk/site disk/old; mkdir disk/site; {DAEMON} > rcond.log 2>&1 < /dev/null &"));
    eventually("the daemon warns", || host.shell("grep -F 'running containers (db) still use the original' rcond.log"));
    eventually("the daemon answers", || host.shell("rconctl info"));
    assert_eq!(host.replaced_binds(), ["disk/site (db)"], "the daemon renews the mount of its socket");
}
