use rcon_oci::{Architecture, CgroupVersion, ContainerSpec, DeviceKind, HostFacts, KernelVersion, MountKind, MountSpec, runtime_spec};
use rcon_types::device::DeviceRequest;
use serde_json::{Value, json};

use crate::{Catalog, HostNode, SpecFile, Specification};

/// The shape of what `nvidia-ctk cdi generate` writes.
const TWO_GPUS: &str = r#"---
cdiVersion: 0.7.0
kind: vendor.com/gpu
annotations: {made-by: test}
devices:
- {name: all, containerEdits: {deviceNodes: [{path: /dev/gpu0}, {path: /dev/gpu1}]}}
- {name: GPU-a, containerEdits: {deviceNodes: [{path: /dev/gpu0}]}}
- {name: "0", containerEdits: {deviceNodes: [{path: /dev/gpu0}]}}
- {name: 1, containerEdits: {deviceNodes: [{path: /dev/gpu1}]}}
containerEdits:
  env: [MODE=cdi]
  additionalGids: [0, 44]
  deviceNodes:
  - {path: /dev/control, type: c, major: 195, minor: 255, fileMode: 0660, permissions: wr, gid: 44}
  mounts:
  - {hostPath: /opt/lib, containerPath: /usr/lib/vendor, options: [ro, rbind]}
  hooks:
  - {hookName: createContainer, path: /usr/bin/hook, args: [hook, update-ldcache]}
  - {hookName: poststop, path: /usr/bin/hook}
"#;

fn catalog(files: &[(usize, &str)]) -> Catalog {
    Catalog::new(files.iter().enumerate().map(|(number, (priority, text))| SpecFile {
        path: format!("/cdi/{number}.yaml").into(),
        priority: *priority,
        content: Specification::parse(text),
    }))
}

/// A specification of the device `a/b=c`.
fn with_edits(edits: &str) -> String {
    format!("{{cdiVersion: 1.0.0, kind: a/b, devices: [{{name: c, containerEdits: {{{edits}}}}}]}}")
}

fn injected(catalog: &Catalog, names: &[&str]) -> Result<Value, String> {
    let mut container = ContainerSpec::new("id", "/root", vec!["true".to_owned()]);
    (container.env, container.user.uid, container.user.gid) = (vec!["MODE=own".to_owned()], 1000, 100);
    let kind = MountKind::Tmpfs { options: Vec::new() };
    container.mounts.push(MountSpec { destination: "/usr/lib/vendor/cache".into(), kind, read_only: false });
    let host = HostFacts::capable(Architecture::X86_64, KernelVersion { major: 6, minor: 1 }, CgroupVersion::V2);
    let mut spec = runtime_spec(&container, &host).unwrap();
    let lookup = |path: &str| {
        let minor = path.strip_prefix("/dev/gpu").and_then(|minor| minor.parse().ok()).ok_or(format!("`{path}` does not exist"))?;
        Ok(HostNode { kind: Some(DeviceKind::Character), major: 195, minor })
    };
    catalog.inject(&mut spec, &[DeviceRequest::of_names(names.iter().map(|name| (*name).to_owned()).collect())], &lookup)?;
    Ok(serde_json::to_value(spec).unwrap())
}

fn last(list: &Value, count: usize) -> Value {
    let items = list.as_array().unwrap();
    items[items.len() - count..].into()
}

#[test]
fn devices_get_their_own_edits_and_the_common_ones_once() {
    let spec = injected(&catalog(&[(0, TWO_GPUS)]), &["vendor.com/gpu=1", "vendor.com/gpu=GPU-a"]).unwrap();
    assert_eq!(last(&spec["process"]["env"], 2), json!(["HOSTNAME=id", "MODE=cdi"]));
    assert_eq!(spec["process"]["user"]["additionalGids"], json!([44]));
    let node = |path: &str, minor: u32, mode: u32, gid: u32| json!({"path": path, "type": "c", "major": 195, "minor": minor, "fileMode": mode, "uid": 1000, "gid": gid});
    let nodes = [node("/dev/control", 255, 0o660, 44), node("/dev/gpu1", 1, 0o666, 100), node("/dev/gpu0", 0, 0o666, 100)];
    assert_eq!(spec["linux"]["devices"], json!(nodes));
    let rule = |minor: u32, access: &str| json!({"allow": true, "type": "c", "major": 195, "minor": minor, "access": access});
    assert_eq!(last(&spec["linux"]["resources"]["devices"], 3), json!([rule(255, "rw"), rule(1, "rwm"), rule(0, "rwm")]));
    let mounts = last(&spec["mounts"], 2);
    assert_eq!(mounts[0], json!({"destination": "/usr/lib/vendor", "source": "/opt/lib", "type": "bind", "options": ["ro", "rbind"]}));
    assert_eq!(mounts[1]["destination"], "/usr/lib/vendor/cache");
    let hooks = json!({
        "createContainer": [{"path": "/usr/bin/hook", "args": ["hook", "update-ldcache"]}],
        "poststop": [{"path": "/usr/bin/hook", "timeout": 10}],
    });
    assert_eq!(spec["hooks"], hooks);
}

#[test]
fn a_node_outside_dev_is_bound() {
    let spec = injected(&catalog(&[(0, &with_edits("deviceNodes: [{path: /gpu, hostPath: /dev/gpu7}]"))]), &["a/b=c"]).unwrap();
    assert_eq!(last(&spec["mounts"], 1), json!([{"destination": "/gpu", "source": "/dev/gpu7", "type": "bind", "options": ["bind"]}]));
    assert_eq!(last(&spec["linux"]["resources"]["devices"], 1)[0]["minor"], 7);
}

#[test]
fn edits_that_cannot_be_applied_fail_the_start() {
    for (edits, expected) in [
        ("deviceNodes: [{path: /dev/gone}]", "`/dev/gone` does not exist"),
        ("deviceNodes: [{path: /dev/gpu0, type: b}]", "not of the type `b`"),
        ("intelRdt: {closID: x}", "`intelRdt`"),
        ("netDevices: [{hostInterfaceName: eth1, name: net1}]", "`netDevices`"),
    ] {
        let message = injected(&catalog(&[(0, &with_edits(edits))]), &["a/b=c"]).unwrap_err();
        assert!(message.contains("`a/b=c`") && message.contains(expected), "{message}");
    }
}

#[test]
fn json_is_read_as_go_writes_it() {
    let text = "{\n\t\"cdiVersion\":\"0.6.0\",\"kind\":\"a\\/b\",\"annotations\":null,\n\t\"devices\":[{\"name\":\"c\",\"containerEdits\":{\"env\":[\"A=\\u003c\"],\"hooks\":null}}],\"containerEdits\":{}}";
    assert_eq!(last(&injected(&catalog(&[(0, text)]), &["a/b=c"]).unwrap()["process"]["env"], 1), json!(["A=<"]));
}

#[test]
fn an_invalid_specification_says_why() {
    let valid = with_edits("env: [A=1]");
    assert!(Specification::parse(&valid).is_ok());
    let bomb: String = (1..12).map(|level| format!("a{level}: &a{level} [{}]\n  ", format!("*a{}, ", level - 1).repeat(9))).collect();
    for (text, expected) in [
        (valid.replace("1.0.0", "2.0.0"), "cdiVersion"),
        (valid.replace("a/b", "gpu"), "VENDOR/CLASS"),
        (valid.replace("name: c", "name: c/d"), "its name"),
        ("{cdiVersion: 1.0.0, kind: a/b, devices: []}".to_owned(), "1 to"),
        (TWO_GPUS.replace("GPU-a", "all"), "twice"),
        (with_edits(""), "no container edits"),
        (with_edits("envs: [A=1]"), "envs"),
        (with_edits("env: [A]"), "NAME=VALUE"),
        (with_edits("deviceNodes: [{path: gpu}]"), "absolute"),
        (with_edits("deviceNodes: [{path: /dev/a, type: x}]"), "type"),
        (with_edits("deviceNodes: [{path: /dev/a, permissions: rx}]"), "permissions"),
        (with_edits("mounts: [{containerPath: /a}]"), "hostPath"),
        (with_edits("hooks: [{hookName: later, path: /a}]"), "later"),
        (with_edits("hooks: [{hookName: poststop, path: /a, timeout: 0}]"), "timeout"),
        (TWO_GPUS.replace("{made-by: test}", &format!("\n  a0: &a0 x\n  {bomb}")), "budget"),
    ] {
        let error = Specification::parse(&text).unwrap_err();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn a_broken_file_hides_no_other_and_is_named_when_a_device_is_missing() {
    let catalog = catalog(&[(0, "kind: ["), (0, TWO_GPUS)]);
    assert!(injected(&catalog, &["vendor.com/gpu=0"]).is_ok());
    let failure = injected(&catalog, &["a/b=c"]).unwrap_err();
    assert!(failure.contains("`/cdi/0.yaml` is ignored"), "{failure}");
}

#[test]
fn a_later_directory_wins_and_two_files_of_one_directory_conflict() {
    let (old, new) = (with_edits("env: [A=old]"), with_edits("env: [A=new]"));
    let spec = injected(&catalog(&[(0, &old), (0, &old), (1, &new)]), &["a/b=c"]).unwrap();
    assert_eq!(last(&spec["process"]["env"], 1), json!(["A=new"]));
    let conflict = catalog(&[(0, &old), (1, &old), (1, &new)]);
    assert_eq!(conflict.names().count(), 0);
    assert_eq!(conflict.problems(), ["device `a/b=c` is ignored: both `/cdi/1.yaml` and `/cdi/2.yaml` define it"]);
}

#[test]
fn second_names_and_groups_stand_for_the_devices_that_count() {
    let offered = |text: &str| -> Vec<String> {
        let devices = catalog(&[(0, text)]).offered().into_iter();
        devices.map(|device| format!("{}[{}]", device.name, device.parts.join(" ")).replace("vendor.com/gpu=", "")).collect()
    };
    assert_eq!(offered(TWO_GPUS), ["0[]", "1[]", "all[0 1]", "GPU-a[0]"]);
    assert_eq!(offered(&TWO_GPUS.replace("name: all", "name: pair")), ["0[]", "1[]", "pair[0 1]", "GPU-a[0]"]);
    assert_eq!(offered(&with_edits("env: [A=1]").replace("name: c", "name: all")), ["a/b=all[]"]);
}
