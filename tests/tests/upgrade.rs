//! A cluster whose managers are of two versions while it is upgraded, one host after the other.

use std::{collections::BTreeSet, time::Duration};

use anyhow::ensure;
use rcon_lab::Workload;
use rcon_tests::{Cluster, IMAGE, Programs, eventually, eventually_within, machine_can, older_build};

/// The last commit whose managers know feature level 1 alone.
pub const LEVEL_1: &str = "618c8de";
/// The first release, which every later build must be able to replace (`docs/compatibility.md`).
pub const RELEASE: &str = "4c19c85";
/// The first release with services.
const RELEASE_WITH_SERVICES: &str = "cfc7348";

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];

fn level(cluster: &Cluster, host: &str) -> anyhow::Result<u32> {
    Ok(cluster.rconctl(host).run(&["info", "--format", "{{.Swarm.Cluster.FeatureLevel}}"])?.parse()?)
}

fn rises(cluster: &Cluster, expected: u32) {
    for host in HOSTS {
        eventually("the cluster has the next level", || {
            let level = level(cluster, host)?;
            ensure!(level == expected, "{host}: {level}");
            Ok(())
        });
    }
}

/// Makes a network on one manager, and waits until all know it: so they agree, of whatever version each is.
fn agree(cluster: &Cluster, on: &str, name: &str) {
    eventually("a network is made", || {
        cluster.rconctl(on).run(&["network", "create", "-d", "overlay", "-o", "encrypted", "--attachable", name])
    });
    for host in HOSTS {
        eventually("all know it", || {
            let names = cluster.rconctl(host).run(&["network", "ls", "--format", "{{.Name}}"])?;
            ensure!(names.lines().any(|known| known == name), "{host}: {names}");
            Ok(())
        });
    }
}

/// Three managers, each with programs of its own.
fn cluster(programs: &[Programs; 3]) -> Cluster {
    let cluster = Cluster::hosts_with(programs.iter().map(Programs::host).collect());
    cluster.init();
    cluster.join("h2", "manager");
    cluster.join("h3", "manager");
    cluster.wait_until_whole(3);
    cluster
}

#[test]
fn the_last_manager_that_is_upgraded_raises_the_level_and_one_that_is_too_old_stops_until_it_is() {
    if !machine_can() {
        return;
    }
    let programs = [(); 3].map(|()| Programs::tested());
    let cluster = cluster(&programs);
    let today = level(&cluster, "h1").unwrap();
    for number in [2, 1, 0] {
        assert_eq!(level(&cluster, HOSTS[number]).unwrap(), today, "one of them does not know the next level");
        programs[number].upgrade_to_next_level(&cluster, HOSTS[number]);
        cluster.wait_until_whole(3);
        agree(&cluster, HOSTS[number], &format!("from-{}", HOSTS[number]));
    }
    rises(&cluster, today + 1);

    programs[2].upgrade(&cluster, "h3");
    eventually("h3 says that it is too old", || {
        let warnings = cluster.rconctl("h3").run(&["info", "--format", "{{json .Warnings}}"])?;
        ensure!(warnings.contains("too old") && warnings.contains("upgrade rcond on this node"), "{warnings}");
        Ok(())
    });
    let create = ["network", "create", "--driver", "overlay", "without-h3"];
    eventually("the others go on", || cluster.rconctl("h1").run(&create));
    programs[2].upgrade_to_next_level(&cluster, "h3");
    cluster.wait_until_whole(3);
    agree(&cluster, "h3", "whole-again");
}

#[test]
fn a_cluster_of_an_earlier_version_is_upgraded_one_node_at_a_time_and_loses_nothing() {
    if !machine_can() {
        return;
    }
    let Some(older) = older_build(LEVEL_1) else { return };
    let programs = [(); 3].map(|()| Programs::of(&older));
    let cluster = cluster(&programs);
    for host in HOSTS {
        cluster.import_image(host);
    }
    agree(&cluster, "h1", "before");
    cluster.rconctl("h1").run(&["run", "-d", "--name", "web", "--network", "before", IMAGE, "httpd", "-f", "-h", "/www"]).unwrap();
    for number in [2, 1, 0] {
        programs[number].upgrade(&cluster, HOSTS[number]);
        cluster.wait_until_whole(3);
        for (on, host) in HOSTS.into_iter().enumerate() {
            agree(&cluster, host, &format!("step-{number}-{on}"));
        }
        let page = ["run", "--rm", "--network", "before", IMAGE, "wget", "-qO-", "http://web"];
        let read = eventually("the page is read", || cluster.rconctl(HOSTS[(number + 1) % 3]).run(&page));
        assert_eq!(read, "a page");
        if number > 0 {
            let reserving = ["network", "create", "-d", "overlay", "--subnet", "10.77.0.0/24", "--aux-address", "a=10.77.0.9", "early"];
            assert!(cluster.rconctl(HOSTS[number]).fail(&reserving).unwrap().contains("cannot store auxiliary addresses"));
            let refusal = cluster.rconctl(HOSTS[number]).fail(&["swarm", "update", "--autolock"]).unwrap();
            assert!(refusal.contains("feature level") && refusal.contains("upgrade rcond"), "{refusal}");
        }
    }
    rises(&cluster, 2);
    cluster.rconctl("h2").run(&["swarm", "update", "--autolock"]).unwrap();
}

#[test]
fn a_cluster_of_the_release_is_upgraded_under_traffic_and_no_connection_breaks() {
    if !machine_can() {
        return;
    }
    let Some(release) = older_build(RELEASE) else { return };
    let programs = [(); 4].map(|()| Programs::of(&release));
    let cluster = Cluster::hosts_with(programs.iter().map(Programs::host).collect());
    // The release's own client is a program written against it: it drives the daemons before and after their upgrade.
    let client = release.join("rconctl").display().to_string();
    let released = |host: &str, arguments: &[&str]| -> anyhow::Result<String> {
        Ok(cluster.lab.run(host, &[&[client.as_str()], arguments].concat())?.success()?)
    };
    cluster.init();
    cluster.join("h2", "manager");
    cluster.join("h3", "manager");
    cluster.wait_until_whole(3);
    cluster.join("h4", "worker");
    ["h1", "h4"].into_iter().for_each(|host| cluster.import_image(host));
    let run = |host, name, network, command: &[&str]| -> anyhow::Result<String> {
        released(host, &[&["run", "-d", "--name", name, "--network", network], command].concat())
    };
    released("h1", &["network", "create", "-d", "overlay", "--attachable", "-o", "encrypted", "encrypted"]).unwrap();
    released("h1", &["network", "create", "-d", "overlay", "--attachable", "plain"]).unwrap();
    run("h4", "web", "encrypted", &["-p", "8080:80", IMAGE, "httpd", "-f", "-h", "/www"]).unwrap();
    released("h4", &["network", "connect", "plain", "web"]).unwrap();
    // Each reader holds one TCP connection, and exits when that breaks.
    let readers = [("via-encrypted", "encrypted", "web"), ("via-plain", "plain", "web"), ("via-port", "bridge", "10.99.0.14:8080")];
    for (name, network, server) in readers {
        let page = format!("http://{server}");
        eventually("the server answers", || released("h1", &["run", "--rm", "--network", network, IMAGE, "wget", "-qO-", &page]));
        run("h1", name, network, &[IMAGE, "wget", "-qO-", &format!("{page}/cgi-bin/ticks")]).unwrap();
    }
    let pids = || readers.map(|(name, ..)| released("h1", &["inspect", "--format", "{{.State.Pid}}", name]).unwrap());
    let before = pids();

    for (step, (number, host)) in [(2, "h3"), (3, "h4"), (0, "h1"), (1, "h2")].into_iter().enumerate() {
        programs[number].upgrade(&cluster, host);
        eventually("all nodes are ready", || {
            let states = released("h1", &["node", "ls", "--format", "{{.Status}}"])?;
            ensure!(states.lines().eq(["Ready"; 4]), "{states}");
            Ok(())
        });
        for manager in HOSTS {
            agree(&cluster, manager, &format!("step-{step}-{manager}"));
        }
        for (name, network, server) in readers {
            let ticks = || released("h1", &["logs", name]).map(|log| log.lines().count());
            let seen = ticks().unwrap();
            eventually(&format!("{name} goes on reading after the upgrade of {host}"), || {
                ensure!(ticks()? > seen + 2, "it stays at {seen} lines");
                Ok(())
            });
            let page = ["run", "--rm", "--network", network, IMAGE, "wget", "-qO-", &format!("http://{server}")];
            assert_eq!(eventually("a new container reaches the server", || released("h1", &page)), "a page");
        }
        assert_eq!(pids(), before, "a reader has ended");
    }
}

/// Nothing but its volume keeps it on a node.
const CREATE_DATABASE: &str = "service create --detach --name db --no-resolve-image --network back --env POSTGRES_PASSWORD=secret \
    --mount src=data,dst=/var/lib/postgresql/data --health-cmd 'pg_isready -q -h 127.0.0.1' --health-interval 1s --health-start-period 2m";

/// Prints the number of each commit that the server has acknowledged.
const WRITER: &str = r#"for number in $(seq 5000); do
    psql -q -h db -U postgres -c "INSERT INTO commits VALUES ($number)" && echo $number; sleep 0.1
done"#;

/// PostgreSQL may have to be copied to a node and initialised, also on a starved machine.
const DATABASE_DEADLINE: Duration = Duration::from_secs(90);

fn query(cluster: &Cluster, sql: &str) -> anyhow::Result<String> {
    cluster.rconctl("h1").run(&["service", "exec", "db.1", "psql", "-U", "postgres", "-Atc", sql])
}

/// Waits for a running task of the database other than `previous`, and returns its id.
fn wait_for_database(cluster: &Cluster, previous: &str) -> String {
    eventually_within(DATABASE_DEADLINE, "a new task of the database runs", || match &cluster.rconctl("h1").running_tasks("db")?[..] {
        [task] if task.id != previous => Ok(task.id.clone()),
        _ => anyhow::bail!("{:#?}", cluster.rconctl("h1").tasks("db")?),
    })
}

/// Waits until the writer has made further commits. The database must then have all that it ever acknowledged.
fn assert_no_commit_is_lost(cluster: &Cluster, when: &str) {
    let numbers = |text: String| text.lines().map(|line| line.parse().unwrap()).collect::<BTreeSet<u32>>();
    let acknowledged = || cluster.rconctl("h2").run(&["logs", "writer"]).map(numbers);
    let before = acknowledged().unwrap().len();
    let acknowledged = eventually(&format!("the writer commits {when}"), || {
        let now = acknowledged()?;
        ensure!(now.len() >= before + 5, "{} commits; {:?}", now.len(), query(cluster, "SELECT count(*) FROM commits"));
        Ok(now)
    });
    let stored = numbers(eventually("the database answers", || query(cluster, "SELECT number FROM commits")));
    let lost: Vec<_> = acknowledged.difference(&stored).collect();
    assert!(lost.is_empty(), "commits are lost {when}: {lost:?}");
    eprintln!("{when}, the database has all {} acknowledged commits", acknowledged.len());
}

#[test]
fn a_database_on_a_local_volume_keeps_running_and_keeps_its_commits_through_an_upgrade() {
    if !machine_can() {
        return;
    }
    let Some(postgres) = Workload::Postgres.find_or_skip() else { return };
    let Some(release) = older_build(RELEASE_WITH_SERVICES) else { return };
    let programs = [(); 3].map(|()| Programs::of(&release));
    let cluster = cluster(&programs);
    let released = |line: &str| {
        let script = format!("\"$0\" {line}");
        cluster.lab.run("h1", &["sh", "-c", &script, release.join("rconctl").to_str().unwrap()]).unwrap().success().unwrap()
    };
    HOSTS.iter().for_each(|host| postgres.import(&cluster.lab, host).unwrap());
    agree(&cluster, "h1", "back");
    // h3 gets the volume and the most tasks, so a scheduler that forgets the volume chooses another node.
    released("service create --detach --name filler --no-resolve-image --init --constraint node.hostname==h3 postgres sleep 1d");
    released(&format!("{CREATE_DATABASE} --constraint node.hostname==h3 postgres"));
    wait_for_database(&cluster, "");
    released("service update --quiet --update-monitor 1s --constraint-rm node.hostname==h3 db");
    let task = wait_for_database(&cluster, "");
    query(&cluster, "CREATE TABLE commits (number integer PRIMARY KEY)").unwrap();
    let start_time = || eventually("the database answers", || query(&cluster, "SELECT pg_postmaster_start_time()"));
    let started = start_time();
    let writer = ["run", "-d", "--name", "writer", "--network", "back", "-e", "PGPASSWORD=secret", "postgres", "sh", "-c", WRITER];
    cluster.rconctl("h2").run(&writer).unwrap();
    assert_no_commit_is_lost(&cluster, "before the upgrade");

    for number in [2, 0, 1] {
        programs[number].upgrade(&cluster, HOSTS[number]);
        cluster.wait_until_whole(3);
        agree(&cluster, HOSTS[number], &format!("from-{}", HOSTS[number]));
        assert_no_commit_is_lost(&cluster, &format!("after the upgrade of {}", HOSTS[number]));
    }
    rises(&cluster, rcon_proto::levels::feature_level());
    assert_no_commit_is_lost(&cluster, "at the new feature level");
    assert_eq!((wait_for_database(&cluster, ""), start_time()), (task.clone(), started), "the upgrade restarted the database");

    let h1 = cluster.rconctl("h1");
    h1.line("service update --detach --force db").unwrap();
    let task = wait_for_database(&cluster, &task);
    assert_no_commit_is_lost(&cluster, "after a forced update");

    h1.line("service rm db").unwrap();
    h1.line(&format!("{CREATE_DATABASE} postgres")).unwrap();
    wait_for_database(&cluster, &task);
    assert_no_commit_is_lost(&cluster, "after the service was removed and created again");
}
