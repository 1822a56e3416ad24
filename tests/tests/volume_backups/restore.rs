//! `volume restore`: as a new volume, in place, and after the loss of a host.

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, Rconctl, Standby, eventually, machine_can};

use super::fixture::{Repository, find_restic, shell};

/// Runs a service with a volume at `/data`, on a node with the label `data`.
fn create(manager: Rconctl<'_>, name: &str, mount: &str, flags: &str) {
    let common = "--detach --stop-signal KILL --constraint node.labels.data==yes";
    manager.line(&format!("service create --name {name} {common} --mount dst=/data,{mount} {flags} {IMAGE} sleep 1000")).unwrap();
    manager.wait_for_tasks(name, 1);
}

fn write(manager: Rconctl<'_>, service: &str, text: &str) {
    manager.line(&format!("service exec {service}.1 sh -c 'echo {text} >/data/file'")).unwrap();
}

#[track_caller]
fn wait_for_text(manager: Rconctl<'_>, service: &str, text: &str) {
    eventually(&format!("{service} reads `{text}`"), || {
        let read = manager.line(&format!("service exec {service}.1 cat /data/file"))?;
        ensure!(read == text, "{read}");
        Ok(())
    });
}

/// h2 has the label, and only h1 the image.
fn cluster() -> (Cluster, Repository) {
    let cluster = Cluster::one_manager(2);
    cluster.import_image("h1");
    cluster.rconctl("h1").line("node update --label-add data=yes h2").unwrap();
    let repository = Repository::directory(&cluster);
    repository.set(&cluster);
    (cluster, repository)
}

#[test]
fn an_earlier_backup_becomes_a_new_volume_and_a_restore_in_place_is_undone() {
    if !machine_can() || !Standby::is_supported() {
        return;
    }
    let (cluster, _repository) = cluster();
    let h1 = cluster.rconctl("h1");
    create(h1, "db", "src=data,volume-label=rcon.size=256M", "");
    write(h1, "db", "first");
    h1.line("volume backup create data").unwrap();
    let between = std::time::UNIX_EPOCH.elapsed().unwrap();
    write(h1, "db", "second");
    h1.line("volume backup create data").unwrap();
    write(h1, "db", "third");

    h1.line(&format!("volume restore data --at {}.{:03} --as staging", between.as_secs(), between.subsec_millis())).unwrap();
    assert!(h1.fail(&["volume", "restore", "data", "--as", "staging"]).unwrap().contains("exists already"));
    create(h1, "staging", "src=staging", "");
    wait_for_text(h1, "staging", "first");
    wait_for_text(h1, "db", "third");

    h1.line("volume backup create data").unwrap();
    write(h1, "db", "fourth");
    let printed = h1.line("volume restore data").unwrap();
    assert_eq!(h1.line("service exec db.1 cat /data/file").unwrap(), "third");
    h1.line(printed.split('`').find_map(|command| command.strip_prefix("rconctl ")).unwrap()).unwrap();
    wait_for_text(h1, "db", "fourth");
}

#[test]
fn the_volumes_of_a_removed_host_return_and_one_without_backups_is_named() {
    if !machine_can() {
        return;
    }
    let (cluster, _repository) = cluster();
    let h1 = cluster.rconctl("h1");
    for (name, choice) in [("db", "pause"), ("cache", "off")] {
        create(h1, name, &format!("src={name}"), &format!("--label rcon.backup={choice}"));
        write(h1, name, "saved");
    }
    eventually("the volume is backed up", || {
        h1.line("volume backup create db")?;
        ensure!(!h1.line("volume backup ls -q db")?.is_empty(), "its node has not reported its files");
        Ok(())
    });
    cluster.lab.off("h2").unwrap();
    h1.wait_for_node("h2", "Down");
    assert!(h1.fail(&["volume", "restore", "db"]).unwrap().contains("which is down"));
    h1.line("node rm h2").unwrap();
    h1.line("node update --label-add data=yes h1").unwrap();

    let error = h1.fail(&["volume", "restore", "--lost"]).unwrap();
    assert!(error.contains("`cache` of node h2 has `backup: off`") && !error.contains("`db`"), "{error}");
    wait_for_text(h1, "db", "saved");
    h1.line("volume forget --force --from h2 cache").unwrap();
    assert_eq!(h1.line("volume restore --lost").unwrap(), "");
    h1.wait_for_tasks("cache", 1);
}

#[test]
#[ignore = "repairs the repository with restic; `./dev test --all` runs it"]
fn no_backup_succeeds_in_a_damaged_repository_until_it_is_repaired() {
    let Some(restic) = find_restic().filter(|_| machine_can() && Standby::is_supported()) else { return };
    let (cluster, repository) = cluster();
    let h1 = cluster.rconctl("h1");
    create(h1, "db", "src=data,volume-label=rcon.size=256M", "");
    let sum = h1.line("service exec db.1 sh -c 'head -c 12000000 /dev/urandom >/data/file; md5sum </data/file'").unwrap();
    h1.line("volume backup create data").unwrap();
    shell(&cluster, "h1", &format!("rm $(ls -S {}/data/*/* | head -1)", repository.directory.display())).unwrap();

    assert!(h1.fail(&["volume", "backup", "check", "--all"]).unwrap().contains("damaged"));
    assert!(h1.fail(&["volume", "backup", "create", "data"]).unwrap().contains("damaged"));
    let refusal = h1.fail(&["volume", "restore", "data"]).unwrap();
    assert!(refusal.contains("--at") && !refusal.contains("unwrap"), "{refusal}");

    let restic = format!("{} --no-cache", restic.display());
    let repair = format!("set -a; . {}; {restic} repair index && {restic} repair snapshots --forget", repository.env_file.display());
    shell(&cluster, "h1", &repair).unwrap();
    h1.line("volume backup check --all").unwrap();
    assert!(h1.fail(&["volume", "restore", "data"]).unwrap().contains("of its 12000000 bytes"));
    h1.line("volume backup create data").unwrap();
    write(h1, "db", "overwritten");
    h1.line("volume restore data").unwrap();
    assert_eq!(h1.line("service exec db.1 sh -c 'md5sum </data/file'").unwrap(), sum);
}
