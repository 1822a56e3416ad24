//! Documents and rows. The expected names, units and layouts are those that Docker 20.10 prints for the same service.

use rcon_proto::{convert, v1};
use serde_json::json;

use super::*;

const NOW_MS: u64 = 1_800_000_000_000;

fn task_spec() -> v1::TaskSpec {
    let container = v1::CreateContainerRequest {
        image: "registry.lan:5000/web:1@sha256:abc".into(),
        entrypoint: Some("sh".into()),
        command: vec!["echo hi".into()],
        mounts: ["src=v,dst=/v,volume-opt=o=p", "type=tmpfs,dst=/m,tmpfs-size=1m,tmpfs-mode=1777"]
            .map(|text| mounts::parse(text).unwrap())
            .into(),
        networks: vec![v1::NetworkAttachment { network: "id-of-back".into(), ..Default::default() }],
        names: Some(v1::NameSettings { extra_hosts: vec!["a:1.2.3.4".into()], ..Default::default() }),
        resources: Some(v1::ResourceLimits { nano_cpus: Some(500_000_000), ..Default::default() }),
        health: Some(v1::HealthCheck { disabled: true, ..Default::default() }),
        ..Default::default()
    };
    let placement = v1::Placement { constraints: vec!["node.role==worker".into()], max_replicas_per_node: 1, ..Default::default() };
    v1::TaskSpec { container: Some(container), entrypoint_args: vec!["-c".into()], placement: Some(placement), ..Default::default() }
}

fn service(change: impl FnOnce(&mut v1::ServiceSpec)) -> v1::ServiceView {
    let mut spec = v1::ServiceSpec {
        name: "web".into(),
        replicas: Some(3),
        task: Some(task_spec()),
        update: Some(v1::UpdateConfig { delay_ms: 90_000, max_failure_ppm: 200_000, ..Default::default() }),
        ..Default::default()
    };
    change(&mut spec);
    let service = v1::Service {
        spec: Some(spec),
        ports: ["8080-8082:80-82", "mode=host,target=90"].iter().flat_map(|text| ports::parse(text).unwrap()).collect(),
        addresses: vec![v1::ServiceAddress { network_id: network().id, ipv4: vec![10, 0, 1, 2].into(), ..Default::default() }],
        ..Default::default()
    };
    let network_names = [("id-of-back".into(), "back".into())].into();
    v1::ServiceView {
        service: Some(service),
        running_tasks: 2,
        desired_tasks: 3,
        total_completions: 5,
        network_names,
        ..Default::default()
    }
}

fn network() -> v1::Network {
    let subnet = v1::Subnet { prefix: Some(convert::prefix_to_wire("10.0.1.0/24".parse().unwrap())), ..Default::default() };
    v1::Network { id: vec![7; 16].into(), spec: Some(v1::NetworkSpec::default()), subnets: vec![subnet], ..Default::default() }
}

fn failed_task(error: &str) -> v1::TaskView {
    let state = v1::TaskState::Failed.into();
    let status = v1::TaskStatus { state, time_ms: NOW_MS - 70_000, error: error.into(), exit_code: Some(3), ..Default::default() };
    let desired_state = v1::TaskState::Shutdown.into();
    let task = v1::Task { id: vec![1; 16].into(), slot: 2, desired_state, status: Some(status), assigned_ms: 1, ..Default::default() };
    v1::TaskView { task: Some(task), name: "web.2".into(), image: "web@sha256:abc".into(), ..Default::default() }
}

#[test]
fn the_row_of_a_service_counts_replicas_and_shows_mesh_ports() {
    let row = service_row(&service(|_| {}), false);
    assert_eq!((&row["Replicas"], &row["Image"]), (&json!("2/3 (max 1 per node)"), &json!("registry.lan:5000/web:1")));
    assert_eq!(row["Ports"], "*:8080-8082->80-82/tcp");
    let row = service_row(&service(|spec| spec.set_mode(v1::ServiceMode::ReplicatedJob)), false);
    assert_eq!((&row["Mode"], &row["Replicas"]), (&json!("replicated job"), &json!("2/3 (0/5 completed)")));
}

#[test]
fn the_row_of_a_task_quotes_and_shortens_its_error() {
    let task = failed_task("no suitable node (insufficient resources on 1 node)");
    let row = task_row(&task, false, false, NOW_MS);
    assert_eq!((&row["DesiredState"], &row["CurrentState"]), (&json!("Shutdown"), &json!("Failed about a minute ago")));
    assert_eq!((&row["Error"], &row["Image"]), (&json!("\"no suitable node (insufficien…\""), &json!("web@sha256:abc")));
    assert_eq!(task_row(&task, true, false, NOW_MS)["Error"], "\"no suitable node (insufficient resources on 1 node)\"");
}

#[test]
fn the_document_of_a_service_has_dockers_fields_and_defaults() {
    let object = service_object(&service(|_| {}), &[network()]);
    for (path, expected) in [
        ("/Spec/Mode", json!({"Replicated": {"Replicas": 3}})),
        ("/Spec/TaskTemplate/ContainerSpec/Command", json!(["sh", "-c"])),
        ("/Spec/TaskTemplate/ContainerSpec/Args", json!(["echo hi"])),
        ("/Spec/TaskTemplate/ContainerSpec/Hosts", json!(["1.2.3.4 a"])),
        ("/Spec/TaskTemplate/ContainerSpec/StopGracePeriod", json!(10_000_000_000_u64)),
        ("/Spec/TaskTemplate/ContainerSpec/Healthcheck/Test", json!(["NONE"])),
        ("/Spec/TaskTemplate/ContainerSpec/Mounts/0/VolumeOptions/DriverConfig/Options", json!({"o": "p"})),
        ("/Spec/TaskTemplate/ContainerSpec/Mounts/1/TmpfsOptions", json!({"SizeBytes": 1_048_576, "Mode": 1023})),
        ("/Spec/TaskTemplate/Resources/Limits/NanoCPUs", json!(500_000_000)),
        ("/Spec/TaskTemplate/RestartPolicy/Delay", json!(5_000_000_000_u64)),
        ("/Spec/UpdateConfig/MaxFailureRatio", json!(0.2)),
        ("/Spec/RollbackConfig/MaxFailureRatio", json!(0)),
        ("/Spec/RollbackConfig/Order", json!("stop-first")),
        ("/Endpoint/Ports/0", json!({"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress"})),
        ("/Endpoint/VirtualIPs/0/Addr", json!("10.0.1.2/24")),
    ] {
        assert_eq!(object.pointer(path), Some(&expected), "{path}");
    }
    assert!(object.get("UpdateStatus").is_none() && object.get("PreviousSpec").is_none());
}

#[test]
fn the_document_of_a_task_has_its_status_and_addresses() {
    let endpoint = v1::Endpoint { task_id: vec![1; 16].into(), ipv4: vec![10, 0, 1, 3].into(), ..Default::default() };
    let network = v1::NetworkView { network: Some(network()), endpoints: vec![v1::Endpoint::default(), endpoint], ..Default::default() };
    let object = task_object(&failed_task("exit 3"), None, &[network]);
    assert_eq!((&object["Status"]["State"], &object["Status"]["Err"]), (&json!("failed"), &json!("exit 3")));
    assert_eq!((&object["Status"]["ContainerStatus"]["ExitCode"], &object["Slot"]), (&json!(3), &json!(2)));
    assert_eq!(object["NetworksAttachments"][0]["Addresses"], json!(["10.0.1.3/24"]));
    assert_eq!(object["Spec"]["ContainerSpec"]["Image"], "web@sha256:abc");
}

#[test]
fn the_pretty_form_has_dockers_layout() {
    let text = pretty(&service(|_| {}), NOW_MS);
    for part in [
        "Name:\t\tweb\nService Mode:\tReplicated\n Replicas:\t3\nPlacement:\n Constraints:\t[node.role==worker]\n Max Replicas Per Node:   1\n",
        "UpdateConfig:\n Parallelism:\t1\n Delay:\t\t1m30s\n On failure:\tpause\n Monitoring Period: 5s\n Max failure ratio: 0.2\n",
        "Mounts:\n Target:\t/v\n  Source:\tv\n  ReadOnly:\tfalse\n  Type:\t\tvolume\n",
        "Resources:\n Limits:\n  CPU:\t\t0.5\nNetworks: back\nEndpoint Mode:\tvip\nPorts:\n PublishedPort = 8080\n  Protocol = tcp\n",
    ] {
        assert!(text.contains(part), "{part}\nis not in\n{text}");
    }
}

#[test]
fn control_characters_are_escaped_in_text_for_people() {
    let text = pretty(&service(|spec| spec.labels = [("a\x1b[2J".into(), "b\nc\u{9b}".into())].into()), NOW_MS);
    assert!(text.contains("Labels:\n a\\x1b[2J=b\\nc\\u009b\n"), "{text}");
    assert_eq!(task_row(&failed_task("a\tb\x07"), true, false, NOW_MS)["Error"], "\"a\\tb\\x07\"");
}

#[test]
fn the_row_of_an_unfinished_task_says_that_its_node_is_down() {
    let mut view = failed_task("");
    view.set_node_state(v1::NodeState::Down);
    assert_eq!(task_row(&view, false, false, NOW_MS)["Error"], "");
    view.task.as_mut().unwrap().status.as_mut().unwrap().set_state(v1::TaskState::Running);
    assert_eq!(task_row(&view, false, false, NOW_MS)["Error"], "\"its node is down\"");
}
