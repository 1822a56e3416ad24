use rcon_proto::v1;

use super::normalise;
use crate::fixture::{Fixture, service_spec};

fn container(spec: &mut v1::ServiceSpec) -> &mut v1::CreateContainerRequest {
    spec.task.as_mut().unwrap().container.as_mut().unwrap()
}

fn port(spec: &mut v1::ServiceSpec) -> &mut v1::ServicePort {
    &mut spec.endpoint.as_mut().unwrap().ports[0]
}

fn attachment(network: &str) -> v1::NetworkAttachment {
    v1::NetworkAttachment { network: network.to_owned(), ..Default::default() }
}

#[test]
fn specifications_that_mean_the_same_become_equal() {
    let mut fixture = Fixture::new();
    let network = fixture.add_network("backend", false);
    let mut plain = service_spec("web", &[network], Some(8080));
    container(&mut plain).env = ["A=1", "B=2"].map(str::to_owned).into();
    let mut other = service_spec("web", &[], Some(8080));
    container(&mut other).env = ["B=2", "A=1"].map(str::to_owned).into();
    container(&mut other).networks = vec![attachment("backend")];
    container(&mut other).security = Some(v1::Security::default());
    port(&mut other).protocol.clear();
    (other.replicas, other.update) = (None, Some(v1::UpdateConfig { parallelism: Some(1), ..Default::default() }));
    let normal = normalise(&fixture.state, plain).unwrap();
    assert_eq!(normalise(&fixture.state, other).unwrap(), normal);
    assert_eq!(normalise(&fixture.state, normal.clone()).unwrap(), normal);
}

#[test]
fn an_alias_may_be_longer_than_a_dns_label() {
    let mut fixture = Fixture::new();
    let mut spec = service_spec("web", &[fixture.add_network("backend", false)], None);
    container(&mut spec).networks[0].aliases = vec![format!("{0}.{0}", "n".repeat(60))];
    normalise(&fixture.state, spec).unwrap();
}

#[test]
fn a_refusal_names_the_flag() {
    type Damage = fn(&mut v1::ServiceSpec);
    let cases: [(&str, Damage); 14] = [
        ("--replicas", |spec| spec.set_mode(v1::ServiceMode::Global)),
        ("--replicas", |spec| spec.replicas = Some(u64::MAX)),
        ("--max-concurrent", |spec| spec.max_concurrent = Some(2)),
        ("--schedule", |spec| spec.schedule = "* * * * *".to_owned()),
        ("--update-*", |spec| {
            spec.set_mode(v1::ServiceMode::ReplicatedJob);
            spec.update.get_or_insert_default().delay_ms = 1;
        }),
        ("--update-delay", |spec| spec.update.get_or_insert_default().delay_ms = u64::MAX),
        ("--rollback-failure-action", |spec| spec.rollback.get_or_insert_default().set_failure_action(v1::FailureAction::Rollback)),
        ("--image", |spec| container(spec).image.clear()),
        ("--network", |spec| container(spec).networks = vec![attachment("no-such-network")]),
        ("--network", |spec| container(spec).networks = vec![attachment("host"), attachment("none")]),
        ("--publish", |spec| container(spec).networks = vec![attachment("host")]),
        ("--publish", |spec| port(spec).target = 70_000),
        ("--publish", |spec| spec.endpoint.as_mut().unwrap().set_mode(v1::EndpointMode::Dnsrr)),
        ("--constraint", |spec| spec.task.as_mut().unwrap().placement.get_or_insert_default().constraints = vec!["node.id".to_owned()]),
    ];
    let fixture = Fixture::new();
    for (flag, damage) in cases {
        let mut spec = service_spec("web", &[], Some(8080));
        damage(&mut spec);
        let failure = normalise(&fixture.state, spec).unwrap_err();
        assert!(failure.message.contains(flag), "{flag}: {failure}");
    }
}

#[test]
fn forwarding_log_drivers_and_log_options_are_accepted() {
    let state = Fixture::new().state;
    for (driver, options) in [("fluentd", vec![]), ("json-file", vec![("env-regex", "^APP_")])] {
        let mut spec = service_spec("web", &[], None);
        container(&mut spec).log = Some(rcon_rules::container::options::log_settings(driver, options).unwrap());
        assert!(normalise(&state, spec).is_ok());
    }
}

#[test]
fn a_task_on_the_hosts_network_may_have_ports_in_host_mode() {
    let mut spec = service_spec("exporter", &[], Some(9100));
    container(&mut spec).networks = vec![attachment("host")];
    port(&mut spec).set_mode(v1::PublishMode::Host);
    let state = Fixture::new().state;
    assert_eq!(normalise(&state, spec).unwrap().endpoint.unwrap().ports.len(), 1);
}

#[test]
fn a_container_is_checked_with_its_placeholders_expanded() {
    let fixture = Fixture::new();
    let refusal = |hostname: &str, source: &str| {
        let mut spec = service_spec("web", &[], None);
        spec.labels.insert("dir".to_owned(), "/srv".to_owned());
        let source = Some(v1::mount::Source::Bind(v1::BindMount { source: source.to_owned(), ..Default::default() }));
        container(&mut spec).mounts = vec![v1::Mount { target: "/data".to_owned(), read_only: false, source }];
        container(&mut spec).hostname = hostname.to_owned();
        normalise(&fixture.state, spec).err().map(|failure| failure.message)
    };
    assert_eq!(refusal("{{.Node.Hostname}}-{{.Task.Slot}}", "{{.Service.Labels.dir}}/{{.Task.Slot}}"), None);
    assert_eq!(refusal("", r#"{{if eq .Node.Hostname "h7"}}/srv{{end}}"#), None);
    for (hostname, source, flag) in [
        ("{{.Task.ID}}{{.Task.ID}}{{.Task.ID}}", "/srv", "--hostname"),
        ("", "{{.Service.Name}}/data", "--mount"),
        ("", "/{{.Service.Labels.absent}}", "--mount"),
    ] {
        assert!(refusal(hostname, source).is_some_and(|message| message.contains(flag)), "{hostname} {source}");
    }
}

#[test]
fn a_stored_container_that_nodes_reject_does_not_block_other_changes() {
    let mut fixture = Fixture::new();
    let mut stored = normalise(&fixture.state, service_spec("web", &[], None)).unwrap();
    container(&mut stored).hostname = "a b".to_owned();
    assert!(normalise(&fixture.state, stored.clone()).is_err());
    fixture.create_service(stored.clone());

    let mut scaled = v1::ServiceSpec { replicas: Some(0), ..stored };
    assert_eq!(normalise(&fixture.state, scaled.clone()), Ok(scaled.clone()));
    container(&mut scaled).image = "nginx:2".to_owned();
    assert!(normalise(&fixture.state, scaled.clone()).unwrap_err().message.starts_with("--hostname"));
    container(&mut scaled).hostname.clear();
    assert!(normalise(&fixture.state, scaled).is_ok());
}

#[test]
fn requests_for_devices_are_checked() {
    let state = Fixture::new().state;
    let reserving = |driver: &str| {
        let mut spec = service_spec("web", &[], None);
        let devices = vec![v1::DeviceRequest { driver: driver.to_owned(), count: 1, ..Default::default() }];
        spec.task.as_mut().unwrap().reservations = Some(v1::Resources { devices, ..Default::default() });
        spec
    };
    normalise(&state, reserving("nvidia")).unwrap();
    assert!(normalise(&state, reserving("cdi")).unwrap_err().message.starts_with("--gpus: "));
}

#[test]
fn a_stored_service_gets_the_restricted_socket_with_any_update_but_scaling() {
    let mut fixture = Fixture::new();
    let mut spec = service_spec("proxy", &[], None);
    assert!(!normalise(&fixture.state, spec.clone()).unwrap().task.unwrap().restricts_api_socket);
    let source = Some(v1::mount::Source::Bind(v1::BindMount { source: "/var/run/docker.sock".to_owned(), ..Default::default() }));
    container(&mut spec).mounts.push(v1::Mount { target: "/socket".to_owned(), read_only: true, source });
    let mut stored = normalise(&fixture.state, spec).unwrap();
    assert!(std::mem::take(&mut stored.task.as_mut().unwrap().restricts_api_socket));
    fixture.create_service(stored.clone());
    let is_restricted = |spec: &v1::ServiceSpec| normalise(&fixture.state, spec.clone()).unwrap().task.unwrap().restricts_api_socket;
    assert!(is_restricted(&stored));
    stored.replicas = Some(7);
    assert!(!is_restricted(&stored));
    assert!(is_restricted(&v1::ServiceSpec { labels: [("a".to_owned(), "b".to_owned())].into(), ..stored.clone() }));
    container(&mut stored).env.push("A=1".to_owned());
    assert!(is_restricted(&stored));

    let control = v1::BindMount { source: "/run/rcond/rcond.sock".to_owned(), ..Default::default() };
    container(&mut stored).mounts[0].source = Some(v1::mount::Source::Bind(control));
    assert!(normalise(&fixture.state, stored).unwrap_err().message.contains("no read-only mode"));
}

#[test]
fn a_sidecar_has_no_network_settings_of_its_own() {
    let state = Fixture::new().state;
    let mut sidecar = service_spec("client", &[], None);
    container(&mut sidecar).networks = vec![attachment("service:vpn")];
    container(&mut sidecar).volumes_from = vec!["service:files:ro".to_owned()];
    container(&mut sidecar).security.get_or_insert_default().pid = "service:vpn".to_owned();
    assert_eq!(normalise(&state, sidecar.clone()).unwrap().networks(), [attachment("service:vpn")]);

    type Damage = fn(&mut v1::ServiceSpec);
    let cases: [(&str, Damage); 10] = [
        ("--publish", |spec| spec.endpoint = service_spec("client", &[], Some(8080)).endpoint),
        ("--hostname", |spec| container(spec).hostname = "client".to_owned()),
        ("--dns", |spec| container(spec).names.get_or_insert_default().servers.push(vec![192, 0, 2, 1].into())),
        ("--allow-to", |spec| spec.policy.get_or_insert_default().allow_to = Some(v1::AllowList::default())),
        ("--network", |spec| container(spec).networks.push(attachment("bridge"))),
        ("--network", |spec| container(spec).networks[0].aliases.push("client".to_owned())),
        ("--network", |spec| container(spec).networks = vec![attachment("service:")]),
        ("--network", |spec| container(spec).networks = vec![attachment("service:client")]),
        ("volumes_from", |spec| container(spec).volumes_from = vec!["a-container".to_owned()]),
        ("volumes_from", |spec| container(spec).volumes_from = vec!["service:files:fast".to_owned()]),
    ];
    for (flag, damage) in cases {
        let mut spec = sidecar.clone();
        damage(&mut spec);
        let failure = normalise(&state, spec).unwrap_err();
        assert!(failure.message.starts_with(flag), "{flag}: {failure}");
    }
}

#[test]
fn a_fixed_address_needs_a_single_replica() {
    let mut fixture = Fixture::new();
    let mut spec = service_spec("dns", &[fixture.add_network("backend", false)], None);
    container(&mut spec).networks[0].mac = vec![2, 0, 0, 0, 0, 9].into();
    assert_eq!(normalise(&fixture.state, spec.clone()).unwrap().networks(), spec.networks());
    let refusal = normalise(&fixture.state, v1::ServiceSpec { replicas: Some(2), ..spec }).unwrap_err();
    assert!(refusal.message.contains("at most one replica"), "{refusal}");
}

#[test]
fn hooks_are_checked_and_a_seed_goes_with_its_mount() {
    let state = Fixture::new().state;
    let mut spec = service_spec("web", &[], None);
    let task = spec.task.as_mut().unwrap();
    task.seeds.push(v1::VolumeSeed { target: "/gone".to_owned(), ..Default::default() });
    task.pre_stop.push(v1::Hook { command: vec!["true".to_owned()], ..Default::default() });
    assert!(normalise(&state, spec.clone()).unwrap().task.unwrap().seeds.is_empty());
    spec.task.as_mut().unwrap().pre_stop[0].command.clear();
    assert!(normalise(&state, spec).unwrap_err().message.starts_with("pre_stop"));
}
