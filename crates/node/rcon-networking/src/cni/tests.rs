//! Plugins as they may be: programs that answer, refuse, hang, babble and fail.

use std::{
    fs,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use rcon_types::{ContainerId, EndpointId, Failure, NetworkId};
use serde_json::json;
use tempfile::TempDir;

use super::{
    Conflist, Plug, Plugs, Wishes,
    call::{CallError, Order, Verb, call},
};

const ID: EndpointId = EndpointId::from_bytes([1; 16]);
/// Writes down how it was called, and says that it has made an interface.
const GOOD: &str = r#"
echo "${0##*/} $CNI_COMMAND $CNI_IFNAME ${CNI_NETNS:-gone} $(cat)" >> "${0%/*}/calls"
[ "$CNI_COMMAND" = DEL ] || echo '{"interfaces": [{"name": "eth0", "sandbox": "x", "mac": "02:00:00:00:00:01"}], "ips": [{"address": "10.0.0.2/24"}]}'
"#;

/// A host with these plugins.
fn host(plugins: &[(&str, &str)]) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (name, script) in plugins {
        install(directory.path(), name, script);
    }
    directory
}

fn install(directory: &Path, name: &str, script: &str) {
    // By another process: a child of another test would inherit our descriptor, and what is open for writing cannot be run.
    let line = r#"rm -f "$0" && printf '#!/bin/sh\n%s' "$1" > "$0" && chmod 755 "$0""#;
    assert!(Command::new("sh").args(["-c", line]).arg(directory.join(name)).arg(script).status().unwrap().success());
}

fn plugs(host: &TempDir) -> Plugs {
    Plugs::with_plugins(host.path().join("kept"), vec![host.path().to_owned()]).unwrap()
}

fn plug(host: &TempDir, plugins: &[&str]) -> Plug {
    let plugins: Vec<_> = plugins.iter().map(|name| json!({"type": name})).collect();
    let conflist = Conflist::parse(&json!({"cniVersion": "1.0.0", "name": "front", "plugins": plugins}).to_string()).unwrap();
    let namespace = host.path().join("namespace");
    fs::write(&namespace, "").unwrap();
    Plug {
        network: NetworkId::from_bytes([2; 16]),
        container: ContainerId::from_bytes([3; 32]),
        interface: "eth0".into(),
        namespace: Some(namespace),
        conflist,
        wishes: Wishes::new(),
        result: None,
    }
}

/// Who was called for what, in order.
fn calls(host: &TempDir) -> Vec<String> {
    let text = fs::read_to_string(host.path().join("calls")).unwrap_or_default();
    let _ = fs::remove_file(host.path().join("calls"));
    text.lines().map(|line| line.split(' ').take(2).collect::<Vec<_>>().join(" ")).collect()
}

fn order(deadline: Duration) -> Order<'static> {
    Order { verb: Verb::Add, deadline, container: "c".into(), interface: "eth0", namespace: None }
}

async fn answer(script: &str, deadline: Duration) -> Result<Option<serde_json::Value>, CallError> {
    let host = host(&[("plugin", script)]);
    call(&[host.path().to_owned()], "plugin", &order(deadline), &json!({})).await
}

#[tokio::test]
async fn plugins_make_a_place_one_after_the_other_and_take_it_down_backwards() {
    let host = host(&[("one", GOOD), ("two", GOOD)]);
    let plugs = plugs(&host);
    let lease = plugs.add(ID, plug(&host, &["one", "two"])).await.unwrap();
    assert_eq!((lease.addresses[0].to_string(), lease.mac.to_string()), ("10.0.0.2".into(), "02:00:00:00:00:01".into()));
    let told = fs::read_to_string(host.path().join("calls")).unwrap();
    let second = told.lines().nth(1).unwrap();
    assert!(second.contains(r#""prevResult":{"interfaces""#) && second.contains("/namespace"), "{second}");
    plugs.check(&plugs.of_network(NetworkId::from_bytes([2; 16]))[0].1).await.unwrap();
    plugs.remove(ID).await.unwrap();
    assert_eq!(calls(&host), ["one ADD", "two ADD", "one CHECK", "two CHECK", "two DEL", "one DEL"]);
    plugs.remove(ID).await.unwrap();
    assert!(calls(&host).is_empty(), "it is gone");
}

#[tokio::test]
async fn what_a_killed_agent_has_asked_for_is_found_by_the_next_and_taken_down() {
    let host = host(&[("one", GOOD)]);
    plugs(&host).add(ID, plug(&host, &["one"])).await.unwrap();
    // The machine lost its power, too: the namespace is gone.
    fs::remove_file(host.path().join("namespace")).unwrap();
    let next = plugs(&host);
    let orphans = next.orphans(&Default::default());
    assert_eq!(orphans, [(ID, ContainerId::from_bytes([3; 32]))]);
    // The path is that of another run by now.
    fs::write(host.path().join("namespace"), "").unwrap();
    next.remove(ID).await.unwrap();
    let told = fs::read_to_string(host.path().join("calls")).unwrap();
    assert!(told.lines().last().unwrap().starts_with("one DEL eth0 gone "), "{told}");
    assert!(plugs(&host).orphans(&Default::default()).is_empty());
}

#[tokio::test]
async fn a_plugin_that_refuses_leaves_nothing_of_the_others_and_what_cannot_be_taken_down_is_tried_again() {
    let refusal = r#"[ "$CNI_COMMAND" = DEL ] || { echo '{"code": 7, "msg": "no room", "details": "here"}'; exit 1; }"#;
    let host = host(&[("one", GOOD), ("two", refusal)]);
    let plugs = plugs(&host);
    let failure: Failure = plugs.add(ID, plug(&host, &["one", "two"])).await.unwrap_err();
    assert!(failure.to_string().contains("the CNI plugin `two` refused ADD: no room (here)"), "{failure}");
    assert_eq!(calls(&host), ["one ADD", "one DEL"]);
    assert!(plugs.orphans(&Default::default()).is_empty());

    install(host.path(), "two", "cat > /dev/null; exit 1");
    plugs.add(ID, plug(&host, &["one", "two"])).await.unwrap_err();
    assert_eq!(plugs.orphans(&Default::default()).len(), 1, "it is not taken down yet");
    install(host.path(), "two", GOOD);
    plugs.remove(ID).await.unwrap();
    assert!(plugs.orphans(&Default::default()).is_empty());
}

#[tokio::test]
async fn no_plugin_holds_the_agent_up_or_fills_its_memory() {
    let soon = Duration::from_secs(60);
    let begin = Instant::now();
    let slow = answer("sleep 1000 & sleep 1000", Duration::from_millis(200)).await;
    assert!(matches!(slow, Err(CallError::Slow { .. })), "{slow:?}");
    let endless = answer("exec yes", soon).await;
    assert!(matches!(endless, Err(CallError::Long { .. })), "{endless:?}");
    let loud = answer("head -c 9000000 /dev/zero >&2; exit 3", soon).await.unwrap_err();
    assert!(loud.to_string().contains("refused ADD") && loud.to_string().len() < 5000);
    let nonsense = answer("echo '{'", soon).await;
    assert!(matches!(nonsense, Err(CallError::Nonsense { .. })), "{nonsense:?}");
    let escape = answer("printf 'a\\033[2Jb' >&2; exit 1", soon).await.unwrap_err();
    assert!(escape.to_string().ends_with("a [2Jb"), "{escape}");
    assert_eq!(answer("true", soon).await.unwrap(), None);
    let missing = call(&["/nonexistent".into()], "plugin", &order(soon), &json!({})).await.unwrap_err().failure();
    assert!(missing.to_string().contains("no CNI plugin `plugin`") && missing.to_string().contains("/nonexistent"), "{missing}");
    assert!(begin.elapsed() < soon, "nobody waited for a deadline that was not theirs");
}
