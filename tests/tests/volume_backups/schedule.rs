//! The leader makes backups on its own, and says what it cannot back up.

use std::time::Duration;

use anyhow::ensure;
use rcon_lab::Minio;
use rcon_tests::{Cluster, eventually, eventually_within, machine_can};

use super::fixture::{Repository, has_s3, shell};

/// Starts a service with a volume of its name.
fn create(cluster: &Cluster, name: &str, flags: &str) {
    let flags = format!("--name {name} --no-resolve-image --init --mount src={name},dst=/data {flags}");
    shell(cluster, "h1", &format!("rconctl service create {flags} busybox sh -c 'echo rows >/data/file; sleep 1000'")).unwrap();
}

fn status(cluster: &Cluster, host: &str) -> anyhow::Result<String> {
    Ok(cluster.rconctl(host).finish(&["status"])?.stdout)
}

fn wait_for_backups(cluster: &Cluster, volume: &str, count: usize) {
    eventually_within(Duration::from_secs(60), &format!("{volume} has {count} backups"), || {
        ensure!(cluster.rconctl("h1").run(&["volume", "backup", "ls", "-q", volume])?.lines().count() >= count);
        Ok(())
    });
}

#[test]
fn backups_are_made_on_a_schedule_and_data_without_a_choice_is_a_problem() {
    let Some(cluster) = machine_can().then(|| Cluster::up(3)) else { return };
    let h2 = cluster.rconctl("h2");
    cluster.import_image("h1");
    assert!(h2.fail(&["volume", "backup", "create"]).unwrap().contains("no backup repository is set"));
    create(&cluster, "orders", "--constraint node.hostname==h1 --label rcon.backup=pause");
    create(&cluster, "uploads", "--constraint node.hostname==h1");
    let repository = Repository::directory(&cluster);
    let set = |flags: &str| shell(&cluster, "h2", &format!("rconctl swarm update {} {flags} 2>&1", repository.flag()));
    assert!(set("--backup-interval 9s").is_err());
    assert_eq!(repository.directory.read_dir().unwrap().count(), 0, "a refused request has created the repository");
    let told = set("--backup-interval 10s").unwrap();
    assert!(told.contains("uploads on h1 is not backed up"), "{told}");
    assert!(h2.rows(&["volume", "backup", "ls"]).unwrap().iter().any(|row| row["Kind"] == "state"));

    let problems = status(&cluster, "h2").unwrap();
    assert!(problems.contains("uploads on h1") && problems.contains("backup: pause") && !problems.contains("orders on h1"), "{problems}");
    assert!(h2.fail(&["volume", "backup", "create", "uploads"]).unwrap().contains("uploads on h1 has no new backup"));
    h2.line("service update --detach --label-add rcon.backup=off uploads").unwrap();
    eventually("the choice ends the problem", || {
        ensure!(!status(&cluster, "h2")?.contains("not backed up"));
        Ok(())
    });
    wait_for_backups(&cluster, "orders", 2);
    assert_eq!(h2.line("volume backup ls -q uploads").unwrap().trim(), "");
    h2.line("volume backup check --all").unwrap();
}

#[test]
#[ignore = "waits for the deadline of a backup; `./dev test --all` runs it"]
fn a_stopped_repository_is_a_problem_until_it_is_back_and_no_output_has_its_secrets() {
    let Some(cluster) = has_s3().then(|| Cluster::up(1)) else { return };
    cluster.import_image("h1");
    create(&cluster, "orders", "--label rcon.backup=pause");
    let repository = Repository::s3(&cluster);
    let mut shown = shell(&cluster, "h1", &format!("rconctl swarm update {} --backup-interval 10s 2>&1", repository.flag())).unwrap();
    wait_for_backups(&cluster, "orders", 1);
    let wait_until_failing_is = |expected: bool| {
        eventually_within(Duration::from_secs(120), &format!("it is {expected} that backups fail"), || {
            let problems = status(&cluster, "h1")?;
            ensure!(problems.matches("Off-site backups are failing").count() == usize::from(expected), "{problems}");
            Ok(problems)
        })
    };
    drop(repository);
    shown += &wait_until_failing_is(true);
    let _repository = Repository::s3(&cluster);
    wait_until_failing_is(false);

    for command in ["info", "volume backup ls --format json", "swarm backup --status"] {
        shown += &cluster.rconctl("h1").line(command).unwrap();
    }
    let stored = cluster.with_channel("h1", async |channel| {
        let mut control = rcon_rpc::v1::control_client::ControlClient::new(channel);
        control.get_cluster(rcon_proto::v1::GetClusterRequest::default()).await.unwrap().into_inner()
    });
    shown += &String::from_utf8_lossy(&rcon_proto::Message::encode_to_vec(&stored));
    for secret in [Minio::ACCESS_KEY, Minio::SECRET_KEY, "choose-a-long-password"] {
        assert!(!shown.contains(secret), "{shown}");
    }
    let repository = stored.cluster.unwrap().repository.unwrap();
    assert!(repository.state_key.is_empty() && repository.access.unwrap().master_key.is_empty());
}
