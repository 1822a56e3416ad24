//! Containers do not notice what becomes of their daemon: it is killed again and again while people work with it.

use std::{
    fs,
    path::Path,
    sync::atomic::{AtomicBool, AtomicU32, Ordering},
    time::Duration,
};

use anyhow::ensure;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rcon_lab::Binaries;
use rcon_tests::{Cluster, IMAGE, Programs, Rconctl, eventually, eventually_within, history::seed, machine_can, older_build};

/// Containers that run all the time.
const STEADY: usize = 4;
/// People who work at once.
const WORKERS: u64 = 3;
const NETWORK: &str = "backend";

/// Kills of the daemon.
fn kills() -> u32 {
    if std::env::var_os("RCON_TEST_LONG").is_some() { 200 } else { 12 }
}

/// A container that counts, ten times a second and faster.
const COUNTING: &str = "i=0; while :; do echo $i; i=$((i + 1)); sleep 0.01; done";

/// Its log has every number from 0 on, and more than `least`.
fn assert_no_gap(h1: Rconctl<'_>, container: &str, least: usize) {
    let log = h1.run(&["logs", container]).unwrap();
    let gap = log.lines().enumerate().find(|(number, line)| number.to_string() != *line);
    assert!(gap.is_none() && log.lines().count() > least, "{container}: {gap:?} of {}", log.lines().count());
}

fn steady(number: usize) -> String {
    format!("lasting{number}")
}

/// Everything that containers have on a host, by the beginning of their ids: nothing may be there of one that is gone.
fn inventory(cluster: &Cluster) -> anyhow::Result<Vec<(String, Vec<String>)>> {
    let data = cluster.lab.status()?.hosts[0].data_dir.clone();
    let containers = data.join("containers");
    let containers = containers.display();
    let places = [
        ("shims' directories", "ls /run/rcond/shim".to_owned()),
        ("shims", "for d in /proc/[0-9]*; do tr '\\0' ' ' < $d/cmdline 2>/dev/null | grep '^rcon-shim run' | sed 's/.*--id \\([0-9a-f]*\\).*/\\1/'; done".to_owned()),
        ("mounts", format!("grep -o '{containers}/[0-9a-f]*/merged' /proc/self/mountinfo | sed 's/.*containers.//'")),
        ("files", format!("ls {containers}")),
        ("network namespaces", "ls /run/rcond/netns | grep -v overlay".to_owned()),
        ("control groups", "ls -d /sys/fs/cgroup/*/rcon/*/ /sys/fs/cgroup/rcon/*/ 2>/dev/null | sed 's/.*rcon.\\(.*\\)./\\1/' | sort -u".to_owned()),
    ];
    let list = |(what, script): (&str, String)| {
        let listed = cluster.lab.run("h1", &["sh", "-c", &format!("{{ {script}; }} || true")])?.success()?;
        let mut ids: Vec<String> = listed.lines().map(|line| line.chars().take(12).collect()).collect();
        ids.sort();
        Ok((what.to_owned(), ids))
    };
    places.into_iter().map(list).collect()
}

fn expect_only(cluster: &Cluster, ids: &[String]) {
    eventually("nothing of other containers is left", || {
        for (what, found) in inventory(cluster)? {
            ensure!(found == ids, "{what}: {found:?} instead of {ids:?}");
        }
        let links = "nsenter --net=/run/rcond/netns/rcon-overlay ip -o link show type veth 2>/dev/null | grep -c netns || true";
        let links = cluster.lab.run("h1", &["sh", "-c", links])?.success()?;
        let on_network = ids.len().div_ceil(2);
        ensure!(links.trim().parse::<usize>()? <= on_network + 1, "{} interfaces", links.trim());
        Ok(())
    });
}

/// One of the things that people do, whatever comes of it while the daemon is away.
fn work(h1: Rconctl<'_>, random: &mut StdRng, worker: u64) {
    let name = format!("worker{worker}-{}", random.random_range(0..3));
    let network = if random.random_bool(0.3) { NETWORK } else { "none" };
    let line: &[&str] = match random.random_range(0..9) {
        0..3 => &["run", "-d", "--name", &name, "--network", network, IMAGE, "sleep", "1000"],
        3 => &["run", "--rm", "--network", network, IMAGE, "true"],
        4 => &["create", "--name", &name, "--network", network, IMAGE, "sleep", "1000"],
        5 => &["start", &name],
        6 => &["exec", &name, "true"],
        7 => &["stop", "-t", "0", &name],
        _ => &["rm", "--force", &name],
    };
    let _ = h1.finish(line);
}

/// The moment of a kill is drawn, not waited for.
#[allow(clippy::disallowed_methods)]
fn pause(time: Duration) {
    std::thread::sleep(time);
}

#[test]
fn a_daemon_that_is_killed_at_any_moment_loses_no_container_and_leaks_nothing() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "--driver", "overlay", "--attachable", NETWORK]).unwrap();
    for number in 0..STEADY {
        let network = if number % 2 == 0 { NETWORK } else { "none" };
        h1.run(&["run", "-d", "--name", &steady(number), "--network", network, IMAGE, "sh", "-c", COUNTING]).unwrap();
    }
    let pids = || {
        let pid = |number| Ok(h1.object(&["container", "inspect", &steady(number)])?["State"]["Pid"].clone());
        (0..STEADY).map(pid).collect::<anyhow::Result<Vec<_>>>()
    };
    let before = pids().unwrap();

    let seed = seed();
    println!("seed {seed} (RCON_SEED)");
    let (over, done) = (AtomicBool::new(false), AtomicU32::new(0));
    std::thread::scope(|scope| {
        for worker in 0..WORKERS {
            let (cluster, over, done) = (&cluster, &over, &done);
            scope.spawn(move || {
                let mut random = StdRng::seed_from_u64(seed ^ worker);
                while !over.load(Ordering::Relaxed) {
                    work(cluster.rconctl("h1"), &mut random, worker);
                    done.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        let mut random = StdRng::seed_from_u64(seed);
        for _ in 0..kills() {
            pause(Duration::from_millis(random.random_range(0..400)));
            cluster.lab.kill("h1", None).unwrap();
            cluster.lab.start("h1").unwrap();
        }
        over.store(true, Ordering::Relaxed);
    });
    println!("{} kills while {} commands were given", kills(), done.load(Ordering::Relaxed));

    eventually("the steady ones are alone", || {
        let all = h1.run(&["ps", "-a", "--format", "{{.Names}}"])?;
        for other in all.lines().filter(|name| !name.starts_with("lasting")) {
            h1.run(&["rm", "--force", other])?;
        }
        ensure!(all.lines().count() == STEADY, "{all}");
        Ok(())
    });
    assert_eq!(pids().unwrap(), before, "none has been started anew");
    for number in 0..STEADY {
        assert_no_gap(h1, &steady(number), 100);
    }
    let mut ids: Vec<String> = h1.run(&["ps", "-q"]).unwrap().lines().map(str::to_owned).collect();
    ids.sort();
    expect_only(&cluster, &ids);
    for number in 0..STEADY {
        h1.run(&["rm", "--force", &steady(number)]).unwrap();
    }
    expect_only(&cluster, &[]);
    eventually_within(Duration::from_secs(60), "no address is leased any more", || h1.run(&["network", "rm", NETWORK]).map(drop));
}

#[test]
fn an_upgrade_to_another_build_loses_no_container_and_no_line_of_a_log() {
    if !machine_can() {
        return;
    }
    // Other files with the same programs are another build, too, to whoever looks at files.
    upgrade_from(Binaries::find().unwrap().directory());
}

/// A container keeps the shim that started it through every upgrade.
#[test]
#[ignore = "builds a release; `./dev test --all` runs it"]
fn an_upgrade_from_release_4c19c85_loses_no_container_and_no_line_of_a_log() {
    if machine_can() {
        upgrade_from(&older_build("4c19c85"));
    }
}

#[test]
#[ignore = "builds a release; `./dev test --all` runs it"]
fn an_upgrade_from_release_ed94cfbd_loses_no_container_and_no_line_of_a_log() {
    if machine_can() {
        upgrade_from(&older_build("ed94cfbd"));
    }
}

fn upgrade_from(old: &Path) {
    let directory = tempfile::tempdir().unwrap();
    let new = Binaries::find().unwrap().directory().to_owned();
    let programs = Programs::of(old);
    let cluster = Cluster::hosts_with(vec![programs.host()]);
    cluster.init();
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "--driver", "overlay", "--attachable", "--opt", "encrypted", NETWORK]).unwrap();
    let run = |name: &str, flags: &[&str], command: &[&str]| {
        h1.run(&[&["run", "-d", "--name", name], flags, &[IMAGE], command].concat()).unwrap();
    };
    let shared = directory.path().display().to_string();
    run("counting", &["--network", "none", "--restart", "always"], &["sh", "-c", COUNTING]);
    run("web", &["--network", NETWORK, "-v", "pages:/pages"], &["httpd", "-f", "-h", "/www"]);
    run("typing", &["-t", "-i", "--init", "-p", "8080:80"], &["sh"]);
    let waits = "while ! test -e /shared/end; do sleep 0.02; done; exit 7";
    run("ending", &["--network", "none", "-v", &format!("{shared}:/shared")], &["sh", "-c", waits]);
    let names = ["counting", "web", "typing"];
    let pids = || names.map(|name| h1.object(&["container", "inspect", name]).unwrap()["State"]["Pid"].clone());
    let before = pids();

    programs.install(&new);
    // The old daemon goes on beside the new files.
    let old_rconctl =
        |line: &str| cluster.lab.run("h1", &["sh", "-c", &format!("{}/rconctl {line}", old.display())]).unwrap().success().unwrap();
    old_rconctl(&format!("run --rm --init {IMAGE} true"));
    let lines = old_rconctl("logs counting").lines().count();
    cluster.lab.kill("h1", None).unwrap();
    fs::write(directory.path().join("end"), "").unwrap();
    cluster.lab.start("h1").unwrap();

    assert_eq!(pids(), before, "none has been started anew");
    assert_eq!(h1.run(&["wait", "ending"]).unwrap(), "7");
    eventually("the log goes on", || {
        ensure!(h1.run(&["logs", "counting"])?.lines().count() > lines + 50);
        Ok(())
    });
    assert_no_gap(h1, "counting", lines);
    let page = ["run", "--rm", "--network", NETWORK, IMAGE, "wget", "-qO-", "http://web"];
    eventually("its network goes on", || {
        ensure!(h1.run(&page)? == "a page");
        Ok(())
    });
    for name in names {
        assert_eq!(h1.run(&["exec", name, "echo", "heard"]).unwrap(), "heard");
        h1.run(&["restart", "-t", "0", name]).unwrap();
        h1.run(&["rm", "--force", name]).unwrap();
    }
    h1.run(&["rm", "ending"]).unwrap();
    h1.run(&["volume", "rm", "pages"]).unwrap();
    expect_only(&cluster, &[]);
}
