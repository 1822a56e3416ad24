//! `x-rcon` of a volume.

use rcon_proto::v1;

use crate::files::{Files, assert_has, compose, lines, web};

fn volume(keys: &str) -> Files {
    compose(format!("services:\n  web: {{image: nginx, volumes: ['data:/data']}}\nvolumes:\n  data: {{{keys}}}\n"))
}

fn settings(files: &Files) -> Option<v1::ReplicationSettings> {
    let task = files.spec("web").task.unwrap();
    task.named_volumes().find_map(|(_, volume)| volume.replication().unwrap())
}

#[test]
fn a_standby_reaches_the_mounts_of_its_volume() {
    for (keys, interval_ms) in [
        ("x-rcon: {standby: 1, size: 20G}", Some(10_000)),
        ("x-rcon: {standby: 1, size: 20G, interval: 90s}", Some(90_000)),
        ("external: true, x-rcon: {standby: 1, size: 20G, interval: 1.5s}", Some(1500)),
        ("labels: {rcon.standby: 1, rcon.standby.size: 20G}", Some(10_000)),
        ("labels: {rcon.standby: 0, rcon.standby.size: 20G}", None),
    ] {
        let expected = interval_ms.map(|interval_ms| v1::ReplicationSettings { size_bytes: 20 << 30, interval_ms, ..Default::default() });
        assert_eq!(settings(&volume(keys)), expected, "{keys}");
        assert_eq!(settings(&compose(volume(keys).yaml())), expected, "`stack config` keeps the meaning of {keys}");
        assert_eq!(lines(&volume(keys).diagnostics().warnings), [""; 0]);
    }
    assert_eq!(volume("external: true, x-rcon: {standby: 1, size: 1G}").spec("web").required_volumes, ["data"]);
}

#[test]
fn a_size_without_a_standby_asks_for_an_image_with_snapshots() {
    for (keys, expected) in [
        ("x-rcon: {size: 1G}", (true, 24)),
        ("x-rcon: {size: 1G, standby: 0, snapshots: 0}", (true, 0)),
        ("external: true, x-rcon: {size: 1G, standby: 1, snapshots: 48}", (false, 48)),
    ] {
        let found = settings(&volume(keys)).unwrap();
        assert_eq!((found.without_standby, found.hourly_limit()), expected, "{keys}");
        assert_eq!(settings(&compose(volume(keys).yaml())), Some(found), "`stack config` keeps the meaning of {keys}");
    }
}

#[test]
fn the_backup_of_a_volume_or_a_service_becomes_a_label() {
    for (value, label, expected) in [
        ("pause", "rcon.backup", "pause"),
        ("off", "rcon.backup", "off"),
        ("{command: 'pg_dumpall | gzip'}", "rcon.backup.command", "pg_dumpall | gzip"),
        ("{command: [cat, 'a b']}", "rcon.backup.command", r#"["cat","a b"]"#),
    ] {
        let keys = format!("x-rcon: {{backup: {value}}}");
        for files in [volume(&keys), compose(volume(&keys).yaml())] {
            assert_eq!(files.spec("web").task.unwrap().named_volumes().next().unwrap().1.labels[label], expected);
            assert_eq!(lines(&files.diagnostics().warnings), [""; 0]);
        }
        assert_eq!(web(&format!("deploy: {{{keys}}}")).spec("web").labels[label], expected);
    }
    let files =
        web("deploy: {x-rcon: {backup: {command: [a]}}}").overridden("services: {web: {deploy: {x-rcon: {backup: {command: [b]}}}}}");
    assert_eq!(files.spec("web").labels["rcon.backup.command"], r#"["b"]"#);
    for (value, part) in [("always", "pause, off"), ("{}", "`command` is missing"), ("{command: [[a]]}", "a list of words")] {
        assert_has(&volume(&format!("x-rcon: {{backup: {value}}}")).error(), &[part]);
    }
}

#[test]
fn the_failover_of_a_volume_reaches_its_mounts() {
    for (keys, expected) in [
        ("failover: manual", (v1::Failover::Manual, 0, 0)),
        ("failover: auto", (v1::Failover::Auto, 0, 0)),
        ("failover: auto, failover_after: 10s, max_loss: 1m30s", (v1::Failover::Auto, 10_000, 90_000)),
    ] {
        let files = volume(&format!("external: true, x-rcon: {{standby: 1, size: 1G, {keys}}}"));
        let found = settings(&files).unwrap();
        assert_eq!((found.failover(), found.failover_after_ms, found.max_loss_ms), expected, "{keys}");
        assert_eq!(settings(&compose(files.yaml())), Some(found), "`stack config` keeps the meaning of {keys}");
    }
}

#[test]
fn a_wrong_failover_is_an_error_at_its_key() {
    for (keys, parts) in [
        ("failover: true", ["x-rcon.failover", "lossless, auto, manual"]),
        ("max_loss: 1m", ["x-rcon.max_loss", "need `failover: auto`"]),
        ("failover: auto, failover_after: 1s", ["x-rcon.failover_after", "between 5s"]),
        ("failover: auto, max_loss: 0s", ["x-rcon.max_loss", "a duration"]),
        ("failover: auto, interval: 30s", ["x-rcon.interval", "max_loss must be between 80s"]),
    ] {
        assert_has(&volume(&format!("x-rcon: {{standby: 1, size: 1G, {keys}}}")).error(), &parts);
    }
}

#[test]
fn a_wrong_or_misplaced_standby_is_never_ignored_in_silence() {
    for (files, part) in [
        (volume("x-rcon: {standby: 1}"), "needs a size"),
        (volume("x-rcon: {size: 1G, interval: 5s}"), "standby: 1"),
        (volume("x-rcon: {snapshots: 3}"), "needs a size"),
        (volume("x-rcon: {size: 1G, snapshots: 721}"), "0 to 720"),
        (volume("x-rcon: {standby: 1, size: 1G}, labels: {rcon.standby.size: 2G}"), "remove one"),
        (web("labels: {rcon.size: 1G}"), "top-level `volumes`"),
        (volume("x-rcon: {standby: 2, size: 1G}"), "0 or 1"),
        (volume("x-rcon: {standby: null}"), "missing"),
        (volume("x-rcon: {standby: 1, size: 20}"), "256M"),
        (volume("x-rcon: {standby: 1, size: 1G, interval: 2h}"), "1h"),
        (volume("x-rcon: {stanby: 1}"), "`standby`"),
        (volume("x-rcon: {standby: 1, size: 1G}, labels: {rcon.standby: 0}"), "remove the label"),
        (volume("standby: 1"), "volumes.data.x-rcon"),
        (volume("failover: auto"), "volumes.data.x-rcon"),
        (volume("x-rcon: {failover: auto}"), "standby: 1"),
        (web("deploy: {x-rcon: {failover: auto}}"), "top-level `volumes`"),
        (web("labels: {rcon.standby.failover: auto}"), "top-level `volumes`"),
        (web("labels: {rcon.standby: 1}"), "top-level `volumes`"),
        (web("deploy: {x-rcon: {standby: 1}}"), "top-level `volumes`"),
    ] {
        assert_has(&files.error(), &[part]);
    }
    for files in [
        volume("x-standby: 1"),
        volume("x-failover: auto"),
        web("x-rcon: {failover: auto}"),
        volume("x-rcom: {standby: 1}"),
        web("x-rcon: {standby: 1}"),
        web("volumes: [{type: volume, target: /data, x-rcon: {standby: 1}}]"),
    ] {
        assert_has(&lines(&files.diagnostics().warnings).concat(), &["ignored", "top-level `volumes`"]);
    }
    let anchor = compose("x-safe: {standby: 1}\nservices: {web: {image: nginx}}");
    assert_eq!(lines(&anchor.diagnostics().warnings), [""; 0]);
}
