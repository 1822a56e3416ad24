//! Volumes without a size are backed up during a pause, or as the output of a command.

use anyhow::ensure;
use rcon_tests::{Cluster, eventually, machine_can};

use super::fixture::{Repository, shell};

/// Adds each number to `first`, and then to `second`. So at any one moment `first` has the same lines, and at most one more.
const WRITER: &str = "n=0; while :; do n=$((n+1)); echo $n >>/data/first; echo $n >>/data/second; done";

/// Starts a service on h2 with a volume of its name, whose label chooses the backup.
fn create(cluster: &Cluster, name: &str, label: &str, script: &str) {
    let mount = format!("--mount 'src={name},dst=/data,volume-label={label}'");
    let flags = "--detach --no-resolve-image --init --constraint node.hostname==h2";
    shell(cluster, "h1", &format!("rconctl service create --name {name} {flags} {mount} busybox sh -c '{script}'")).unwrap();
    eventually(&format!("{name} has written"), || in_volume(cluster, name, "test -s second"));
}

/// Runs a line of shell in the directory of a volume of h2.
fn in_volume(cluster: &Cluster, volume: &str, line: &str) -> anyhow::Result<String> {
    let line = format!("data=$(rconctl volume inspect -f '{{{{.Mountpoint}}}}' {volume}) && cd $data && {line}");
    Ok(shell(cluster, "h2", &line)?.trim().to_owned())
}

fn lines(cluster: &Cluster, volume: &str, file: &str) -> u64 {
    in_volume(cluster, volume, &format!("wc -l <{file}")).unwrap().parse().unwrap()
}

#[test]
fn a_pause_and_a_dump_are_restored_and_a_failed_dump_is_not_stored() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(2)) else { return };
    cluster.import_image("h2");
    let h1 = cluster.rconctl("h1");
    let idle = "echo rows >/data/second; sleep 1000";
    create(&cluster, "busy", "rcon.backup=pause", WRITER);
    create(&cluster, "dumped", "rcon.backup.command=echo dump of; cat /data/second; echo notice >&2", idle);
    create(&cluster, "broken", "rcon.backup.command=echo half; echo no such table >&2; exit 3", idle);
    let repository = Repository::directory(&cluster);
    repository.set(&cluster);

    h1.line("volume backup create busy dumped").unwrap();
    h1.line("volume restore busy --as busy-copy --node h2").unwrap();
    let [first, second] = ["first", "second"].map(|file| lines(&cluster, "busy-copy", file));
    assert!(second > 0 && (second..=second + 1).contains(&first), "{first} and {second} lines");
    eventually("the writer runs again", || {
        ensure!(lines(&cluster, "busy", "second") > first);
        Ok(())
    });

    h1.line("volume restore dumped --as dumped-copy --node h2").unwrap();
    assert_eq!(in_volume(&cluster, "dumped-copy", "ls; cat dump").unwrap(), "dump\ndump of\nrows");
    h1.fail(&["volume", "restore", "busy", "--as", "dumped-copy", "--node", "h2"]).unwrap();
    assert_eq!(in_volume(&cluster, "dumped-copy", "ls").unwrap(), "dump");

    let refusal = h1.fail(&["volume", "backup", "create", "broken"]).unwrap();
    assert!(refusal.contains("exit code 3") && refusal.contains("no such table"), "{refusal}");
    h1.fail(&["volume", "restore", "broken", "--as", "broken-copy", "--node", "h2"]).unwrap();
    assert!(!cluster.rconctl("h2").line("volume ls -q").unwrap().contains("broken-copy"));
}
