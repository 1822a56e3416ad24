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
        ("x-rcon: {standby: 0, size: 20G}", None),
    ] {
        let expected = interval_ms.map(|interval_ms| v1::ReplicationSettings { size_bytes: 20 << 30, interval_ms, ..Default::default() });
        assert_eq!(settings(&volume(keys)), expected, "{keys}");
        assert_eq!(settings(&compose(volume(keys).yaml())), expected, "`stack config` keeps the meaning of {keys}");
        assert_eq!(lines(&volume(keys).diagnostics().warnings), [""; 0]);
    }
    assert_eq!(volume("external: true, x-rcon: {standby: 1, size: 1G}").spec("web").required_volumes, ["data"]);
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
        (volume("x-rcon: {size: 1G}"), "standby: 1"),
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
