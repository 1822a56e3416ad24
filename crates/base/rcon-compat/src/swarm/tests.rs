use rcon_proto::v1::{self, mount::Source};
use rcon_types::{FailureKind, NetworkId, go_json};
use serde_json::{Value, json};

use super::*;

const BACK: NetworkId = NetworkId::from_bytes([7; 16]);

fn networks() -> [v1::Network; 1] {
    let spec = Some(v1::NetworkSpec { name: "back".to_owned(), ..Default::default() });
    [v1::Network { id: BACK.to_bytes().to_vec().into(), spec, ..Default::default() }]
}

fn request(body: Value) -> ServiceSpec {
    go_json::from_value(body).unwrap()
}

fn inspect(spec: &v1::ServiceSpec, insert_defaults: bool) -> Value {
    let service = Some(v1::Service { spec: Some(spec.clone()), ..Default::default() });
    service_document(&v1::ServiceView { service, ..Default::default() }, &[], insert_defaults)["Spec"].take()
}

/// Every field, in the form in which Docker returns it.
fn full() -> Value {
    let container = json!({
        "Image": "web:1", "Labels": {"empty": ""}, "Command": ["sh", "-c"], "Args": ["", "x"], "Hostname": "{{.Task.Slot}}",
        "Env": ["B=2", "A=1"], "Dir": "/srv", "User": "5", "Groups": ["6"], "Init": false, "StopSignal": "SIGHUP", "TTY": true,
        "OpenStdin": true, "ReadOnly": true, "StopGracePeriod": 1_500_000_000, "Isolation": "default",
        "Privileges": {"Seccomp": {"Mode": "custom", "Profile": "e30="}, "AppArmor": {"Mode": "disabled"}, "NoNewPrivileges": true},
        "Mounts": [{"Type": "volume", "Source": "data-{{.Task.Slot}}", "Target": "/data"}],
        "Healthcheck": {"Test": ["CMD-SHELL", "true"], "Retries": 2},
        "Hosts": ["10.0.0.9 db db.local"], "DNSConfig": {"Nameservers": ["10.0.0.53"]}, "Sysctls": {"net.core.somaxconn": "9"},
        "Secrets": [{"File": {"Name": "key", "UID": "1", "GID": "0", "Mode": 256}, "SecretID": BACK, "SecretName": "key"}],
        "CapabilityAdd": ["CAP_NET_ADMIN"], "CapabilityDrop": ["ALL"], "Ulimits": [{"Name": "core", "Soft": 0, "Hard": 0}], "OomScoreAdj": 5,
    });
    let task = json!({
        "ContainerSpec": container,
        "Resources": {"Limits": {"NanoCPUs": 5, "MemoryBytes": 8_388_608, "Pids": 9}, "Reservations": {"MemoryBytes": 7}},
        "RestartPolicy": {"Condition": "on-failure", "Delay": 5, "MaxAttempts": 0},
        "Placement": {"Constraints": ["node.role==worker"], "MaxReplicas": 2, "Platforms": [{"Architecture": "x86_64", "OS": "linux"}]},
        "Networks": [{"Target": BACK, "Aliases": ["z", "a"]}], "LogDriver": {"Name": "json-file", "Options": {"max-size": "1m"}},
        "ForceUpdate": 0, "Runtime": "container",
    });
    json!({
        "Name": "web", "Labels": {}, "TaskTemplate": task, "Mode": {"Replicated": {"Replicas": 0}},
        "UpdateConfig": {"Parallelism": 0, "Delay": 5, "FailureAction": "rollback", "MaxFailureRatio": 0.25, "Order": "start-first"},
        "EndpointSpec": {"Mode": "vip", "Ports": [{"Name": "http", "Protocol": "tcp", "TargetPort": 80, "PublishMode": "ingress"}]},
    })
}

#[test]
fn every_field_takes_effect_and_comes_back_as_it_was_sent() {
    let Converted { spec, warnings } = request(full()).create(&networks()).unwrap();
    assert_eq!((inspect(&spec, false), warnings), (full(), Vec::new()));
    let task = spec.task.unwrap();
    assert_eq!((task.entrypoint_args, task.restart.unwrap().delay_ms, task.secrets[0].uid), (vec!["-c".to_owned()], Some(1), 1));
    assert_eq!((spec.update.unwrap().max_failure_ppm, spec.update.unwrap().parallelism), (250_000, Some(0)));
    let container = task.container.unwrap();
    assert_eq!((container.stop_timeout_s, container.resources.unwrap().pids), (Some(2), Some(9)));
    assert_eq!(container.names.unwrap().extra_hosts, ["db:10.0.0.9", "db.local:10.0.0.9"]);
    assert!(matches!(&container.mounts[0].source, Some(Source::Volume(volume)) if volume.name == "data-{{.Task.Slot}}"));
    let security = container.security.unwrap();
    assert_eq!((security.seccomp.as_str(), security.apparmor.as_str(), security.no_new_privileges), ("{}", "unconfined", true));
}

/// A specification as `rconctl` makes it, with what Docker's format cannot express.
fn own() -> v1::ServiceSpec {
    let mut spec = v1::ServiceSpec { docker_spec: String::new(), ..request(full()).create(&networks()).unwrap().spec };
    spec.reschedule_after_ms = Some(1);
    spec.depends_on.push(v1::ServiceDependency { service: "db".to_owned(), ..Default::default() });
    let update = v1::UpdateConfig { monitor_ms: Some(5), deadline_ms: Some(2), ..spec.update.unwrap() };
    (spec.update, spec.rollback) = (Some(update), Some(update));
    spec.endpoint.as_mut().unwrap().ports[0].address = vec![127, 0, 0, 1].into();
    let task = spec.task.as_mut().unwrap();
    (task.stop_drain_ms, task.secrets[0].data_version, task.restart.as_mut().unwrap().delay_ms) = (3, 4, None);
    task.post_start.push(v1::Hook { command: vec!["true".to_owned()], ..Default::default() });
    task.seeds.push(v1::VolumeSeed { target: "/data".to_owned(), ..Default::default() });
    task.placement.as_mut().unwrap().platforms = vec!["linux/arm/v7".to_owned()];
    let container = task.container.as_mut().unwrap();
    container.stop_timeout_s = None;
    container.volumes_from.push("service:files:ro".to_owned());
    container.networks[0].ipv4 = vec![10, 0, 0, 9].into();
    let tmpfs = Source::Tmpfs(v1::TmpfsMount { options: vec!["exec".to_owned()] });
    container.mounts.push(v1::Mount { target: "/tmp".to_owned(), read_only: false, source: Some(tmpfs) });
    let security = container.security.as_mut().unwrap();
    (security.umask, security.pid) = (Some(0o27), "service:db".to_owned());
    (security.privileged, security.shm_size_bytes, security.apparmor) = (true, Some(1 << 20), "strict".to_owned());
    spec
}

#[test]
fn writing_back_what_was_read_changes_nothing_and_keeps_rcons_own_fields() {
    for insert_defaults in [false, true] {
        let updated = request(inspect(&own(), insert_defaults)).update(&own(), &networks(), 50).unwrap().spec;
        assert_eq!(v1::ServiceSpec { docker_spec: String::new(), ..updated }, own());
    }
    let mut changed = inspect(&own(), false);
    changed["EndpointSpec"]["Ports"][0]["PublishedPort"] = 8080.into();
    let port = request(changed).update(&own(), &networks(), 50).unwrap().spec.endpoint.unwrap().ports.remove(0);
    assert_eq!((port.published, &port.address[..]), (8080, &[127, 0, 0, 1][..]));
}

#[test]
fn an_image_that_the_managers_have_pinned_is_shown_with_its_platforms() {
    let mut stored = request(inspect(&own(), false)).update(&own(), &networks(), 50).unwrap().spec;
    let task = stored.task.as_mut().unwrap();
    task.container.as_mut().unwrap().image = "web:2@sha256:a".to_owned();
    task.placement.as_mut().unwrap().platforms = vec!["linux/arm64".to_owned()];
    let shown = inspect(&stored, false);
    assert_eq!(shown["TaskTemplate"]["ContainerSpec"]["Image"], "web:2@sha256:a");
    assert_eq!(shown["TaskTemplate"]["Placement"]["Platforms"][0]["Architecture"], "arm64");
}

#[test]
fn allow_lists_are_labels_that_a_client_keeps_changes_or_removes() {
    let list = |entries: &[&str]| Some(v1::AllowList { entries: entries.iter().map(|entry| (*entry).to_owned()).collect() });
    let policy = v1::NetworkPolicy { allow_from: list(&["web:5432"]), allow_to: list(&[]), ..Default::default() };
    let stored = v1::ServiceSpec { policy: Some(policy.clone()), ..own() };
    let update = |body: &Value| request(body.clone()).update(&stored, &networks(), 50).unwrap().spec;
    let mut body = inspect(&stored, false);
    assert_eq!((&body["Labels"]["rcon.allow-from"], &body["Labels"]["rcon.allow-to"]), (&json!("web:5432"), &json!("none")));
    assert_eq!(v1::ServiceSpec { docker_spec: String::new(), ..update(&body) }, stored);

    body["Labels"]["rcon.allow-from"] = "api".into();
    assert_eq!(update(&body).policy, Some(v1::NetworkPolicy { allow_from: list(&["api"]), ..policy.clone() }));
    body["Labels"].as_object_mut().unwrap().remove("rcon.allow-from");
    let kept = request(body.clone()).update(&stored, &networks(), 50).unwrap();
    assert_eq!((&kept.spec.policy, kept.warnings.len()), (&stored.policy, 1));
    body["Labels"]["rcon.unprotect"] = "web".into();
    assert_eq!(update(&body).policy, Some(v1::NetworkPolicy { allow_from: None, ..policy }));
}

#[test]
fn a_label_that_an_older_release_has_stored_becomes_a_list_with_the_next_update() {
    let mut stored = own();
    stored.labels.insert("rcon.allow-to".into(), "none".into());
    let updated = request(inspect(&stored, false)).update(&stored, &networks(), 50).unwrap().spec;
    assert_eq!(updated.policy.unwrap().allow_to, Some(v1::AllowList::default()));
}

#[test]
fn a_monitor_time_of_0_survives_updates_that_do_not_name_another() {
    let monitors = |spec: &v1::ServiceSpec| [spec.update, spec.rollback].map(|config| config.unwrap().monitor_ms);
    let mut spec = own();
    [&mut spec.update, &mut spec.rollback].into_iter().flatten().for_each(|config| config.monitor_ms = Some(0));
    for insert_defaults in [false, true, false] {
        spec = request(inspect(&spec, insert_defaults)).update(&spec, &networks(), 50).unwrap().spec;
        assert_eq!(monitors(&spec), [Some(0), Some(0)]);
    }
    let mut changed = inspect(&spec, false);
    changed["UpdateConfig"]["Monitor"] = 2_000_000.into();
    assert_eq!(monitors(&request(changed).update(&spec, &networks(), 50).unwrap().spec), [Some(2), Some(0)]);
}

#[test]
fn an_automatic_order_survives_a_round_trip_and_ends_when_a_client_names_one() {
    let is_automatic = |spec: &v1::ServiceSpec| spec.update.unwrap().automatic_order;
    let mut file = json!({"TaskTemplate": {"ContainerSpec": {"Image": "web:1"}}, "UpdateConfig": {"FailureAction": "rollback"}});
    let stored = request(file.clone()).create(&[]).unwrap().spec;
    let updated = |body: Value| request(body).update(&stored, &[], 50).unwrap().spec;
    assert!(is_automatic(&stored) && is_automatic(&updated(file.clone())));
    for insert_defaults in [false, true] {
        let mut shown = inspect(&stored, insert_defaults);
        assert!(shown["UpdateConfig"]["Order"] == "stop-first" && is_automatic(&updated(shown.clone())));
        shown["UpdateConfig"]["Order"] = "start-first".into();
        assert!(!is_automatic(&updated(shown)));
    }
    file["UpdateConfig"]["Order"] = "stop-first".into();
    assert!(!is_automatic(&updated(file)));
}

#[test]
fn a_jobs_limit_that_equals_its_completions_survives_an_update() {
    let mut job = v1::ServiceSpec { replicas: Some(3), max_concurrent: Some(3), update: None, rollback: None, ..own() };
    job.set_mode(v1::ServiceMode::ReplicatedJob);
    assert_eq!(request(inspect(&job, false)).update(&job, &networks(), 50).unwrap().spec.max_concurrent, Some(3));
}

#[test]
fn a_client_removes_only_the_restrictions_that_its_api_version_has() {
    let kept = |minor| {
        let bare = request(json!({"TaskTemplate": {"ContainerSpec": {"Image": "web:2"}}}));
        let security = bare.update(&own(), &[], minor).unwrap().spec.task.unwrap().container.unwrap().security.unwrap();
        (security.no_new_privileges, !security.cap_drop.is_empty(), security.read_only)
    };
    assert_eq!([40, 41, 44].map(kept), [(true, true, false), (true, false, false), (false, false, false)]);
}

#[test]
fn what_has_no_effect_is_named_and_what_has_no_meaning_is_refused() {
    let with = |pointer: &str, value: Value| {
        let mut body = full();
        *body.pointer_mut(pointer).unwrap() = value;
        request(body).create(&networks())
    };
    let container = "/TaskTemplate/ContainerSpec";
    for (pointer, value, word) in [
        (format!("{container}/Privileges"), json!({"SELinuxContext": {"Type": "t"}}), "SELinuxContext"),
        (format!("{container}/Privileges"), json!({"CredentialSpec": {"File": "f"}}), "CredentialSpec"),
        (format!("{container}/Isolation"), json!("hyperv"), "Isolation"),
        ("/TaskTemplate/Placement".to_owned(), json!({"Preferences": [{"Spread": {"SpreadDescriptor": "zone"}}]}), "SpreadDescriptor"),
        ("/TaskTemplate/Networks".to_owned(), json!([{"Target": "back", "DriverOpts": {"a": "b"}}]), "DriverOpts"),
    ] {
        assert!(with(&pointer, value).unwrap().warnings.concat().starts_with(word), "{word}");
    }
    for (pointer, value, word) in [
        (format!("{container}/Privileges/Seccomp/Profile"), json!("e3=="), "Profile"),
        (format!("{container}/Hosts"), json!(["db"]), "Hosts"),
        (format!("{container}/Secrets/0/File/UID"), json!("root"), "numbers"),
        ("/TaskTemplate/Runtime".to_owned(), json!("plugin"), "runtime"),
        ("/UpdateConfig/Order".to_owned(), json!("random"), "Order"),
        ("/UpdateConfig/MaxFailureRatio".to_owned(), json!(-1), "0 to 1"),
        ("/Mode".to_owned(), json!({"Global": {}, "GlobalJob": {}}), "only one"),
    ] {
        assert!(with(&pointer, value).unwrap_err().message.contains(word), "{word}");
    }
    assert_eq!(with("/TaskTemplate/Networks/0/Target", json!("front")).unwrap_err().kind, FailureKind::NotFound);
}

#[test]
fn a_swarm_stores_no_key_and_rotates_its_root_once_for_each_request() {
    let spec = |ca: Value| go_json::from_value::<SwarmSpec>(json!({"Raft": {"SnapshotInterval": 7}, "CAConfig": ca})).unwrap();
    let asked = spec(json!({"ForceRotate": 1, "SigningCAKey": "hunter2"}));
    let cluster = v1::Cluster { docker_spec: asked.to_wire().unwrap().docker_spec.unwrap(), ..Default::default() };
    assert!(!cluster.docker_spec.contains("hunter2"));
    let shown = cluster_document(&cluster, &v1::AuthorityView::default(), false)["Spec"].take();
    assert_eq!(shown["Raft"]["SnapshotInterval"], 7);
    assert!(spec(shown["CAConfig"].clone()).rotation(&cluster).is_none());
    assert!(spec(json!({"ForceRotate": 2})).rotation(&cluster).is_some());
    assert_eq!(spec(json!({"ExternalCAs": [{"URL": "https://ca"}]})).to_wire().unwrap_err().kind, FailureKind::Unimplemented);
}

#[test]
fn routes_are_shown_and_accepted_as_a_label() {
    let routes = ["a.org:80", "host=a.org,path=/api,port=9000,protocol=h2c"].map(|text| rcon_proto::routes::parse(text).unwrap());
    let stored = v1::ServiceSpec { routes: routes.to_vec(), ..own() };
    let mut shown = inspect(&stored, false);
    assert_eq!(shown["Labels"], json!({"rcon.routes": "a.org:80 host=a.org,path=/api,port=9000,protocol=h2c"}));
    let updated = |shown: &Value| request(shown.clone()).update(&stored, &networks(), 47).map(|converted| converted.spec);
    let kept = updated(&shown).unwrap();
    assert_eq!((&kept.routes[..], kept.labels.len(), &inspect(&kept, false)["Labels"]), (&routes[..], 0, &shown["Labels"]));
    shown["Labels"] = json!({"rcon.routes": "a.org"});
    assert_eq!(updated(&shown).unwrap_err().message, "label rcon.routes: `a.org` lacks the port of the tasks");
    shown["Labels"] = json!({});
    assert_eq!(updated(&shown).unwrap().routes, routes);
    shown["Labels"] = json!({"rcon.routes": ""});
    assert_eq!(updated(&shown).unwrap().routes, []);
}

#[test]
fn a_sidecar_keeps_the_network_of_its_primary_also_if_the_client_sends_none() {
    let mut stored = own();
    let attachment = v1::NetworkAttachment { network: "service:vpn".to_owned(), ..Default::default() };
    stored.task.as_mut().unwrap().container.as_mut().unwrap().networks = vec![attachment];
    let mut without = inspect(&stored, false);
    without["TaskTemplate"]["Networks"] = json!([]);
    for body in [inspect(&stored, false), without] {
        assert_eq!(request(body).update(&stored, &networks(), 50).unwrap().spec.networks(), stored.networks());
    }
}
