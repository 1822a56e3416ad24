//! From keys to the specifications of services, networks and secrets.

use rcon_compose::{Diagnostics, IMAGE_LABEL, STACK_LABEL};
use rcon_proto::v1::{self, DependencyCondition, RestartCondition, ServiceMode, mount::Source};

use crate::files::{compose, web};

#[test]
fn objects_get_the_stacks_name_and_label_unless_they_are_named_or_external() {
    let files = compose(
        "services:
  web:
    image: nginx
    labels: [on=container]
    deploy: {labels: [on=service]}
    networks: {back: {aliases: [www]}, edge: }
    volumes: ['data:/data', 'old:/old']
    secrets: [key, {source: token, target: t, uid: '7', mode: 0400}]
    configs: [site]
  worker: {image: busybox}
networks:
  back: {driver_opts: {encrypted: ''}, internal: true, ipam: {config: [{subnet: 10.9.0.0/24}]}}
  edge: {external: true}
volumes: {data: {driver_opts: {type: nfs}}, old: {external: true}}
secrets: {key: {environment: KEY, name: tls}, token: {external: true}}
configs: {site: {content: 'key is $KEY'}}",
    )
    .variable("KEY", "k");
    assert!(files.diagnostics().warnings.is_empty());
    let (stack, spec, container) = (files.stack(), files.spec("web"), files.container());
    assert_eq!([&spec.labels[STACK_LABEL], &spec.labels[IMAGE_LABEL], &spec.labels["on"]], ["shop", "nginx", "service"]);
    assert_eq!([&container.labels[STACK_LABEL], &container.labels["on"]], ["shop", "container"]);
    let attached: Vec<_> = container.networks.iter().map(|network| format!("{} {}", network.network, network.aliases.join(" "))).collect();
    assert_eq!(attached, ["shop_back www web", "edge web"]);
    let networks: Vec<_> =
        stack.networks.iter().map(|network| (&*network.spec.name, network.is_external, network.spec.encrypted)).collect();
    assert_eq!(networks, [("edge", true, false), ("shop_back", false, true), ("shop_default", false, false)]);
    let volume = |mount: &v1::Mount| match &mount.source {
        Some(Source::Volume(volume)) => (volume.name.clone(), volume.labels.len(), volume.options.len()),
        other => panic!("{other:?}"),
    };
    assert_eq!(container.mounts.iter().map(volume).collect::<Vec<_>>(), [("shop_data".into(), 1, 1), ("old".into(), 0, 0)]);
    let used: Vec<_> = spec.secrets().iter().map(|used| format!("{} {} {} {:?}", used.name, used.path(), used.uid, used.mode)).collect();
    assert_eq!(used, ["tls /run/secrets/key 0 None", "token /run/secrets/t 7 Some(256)", "shop_site /site 0 None"]);
    let requests = stack.secrets.iter().filter_map(|secret| secret.request(&files, &mut Diagnostics::default()));
    assert_eq!(requests.map(|request| request.data.unwrap()).collect::<Vec<_>>(), ["k", "key is k"]);
}

#[test]
fn a_stop_drain_of_zero_is_not_the_default() {
    for (keys, expected) in [("init: true", true), ("deploy: {x-rcon: {stop_drain: 0s}}", false)] {
        let task = web(keys).spec("web").task.unwrap();
        assert_eq!((task.stop_drain_ms, task.drains_requests), (0, expected), "{keys}");
    }
}

#[test]
fn deploy_sets_scheduling_updates_and_restarts() {
    let files = web(
        "platform: linux/arm64, ports: [{target: 53, published: 53-54, protocol: udp, mode: host}], deploy: {replicas: 2, x-rcon: {stop_drain: 2s}, \
         update_config: {parallelism: 0, order: start-first, failure_action: rollback, max_failure_ratio: 0.25}, \
         restart_policy: {condition: on-failure, delay: 1s, max_attempts: 3}, resources: {reservations: {cpus: '0.1', memory: 1M}}, \
         placement: {constraints: [node.role == worker], preferences: [{spread: node.labels.zone}], max_replicas_per_node: 1}}",
    );
    assert!(files.diagnostics().warnings.is_empty());
    let spec = files.spec("web");
    let (update, task) = (spec.update.unwrap(), spec.task.unwrap());
    assert_eq!((update.parallelism, update.order(), update.max_failure_ppm), (Some(0), v1::UpdateOrder::StartFirst, 250_000));
    let restart =
        v1::TaskRestartPolicy { condition: RestartCondition::OnFailure.into(), delay_ms: Some(1_000), max_attempts: 3, window_ms: 0 };
    assert_eq!((task.restart, task.stop_drain_ms), (Some(restart), 2_000));
    assert_eq!(task.reservations, Some(v1::Resources { nano_cpus: 100_000_000, memory_bytes: 1 << 20, ..Default::default() }));
    let placement = task.placement.unwrap();
    assert_eq!(
        [placement.constraints, placement.spread, placement.platforms].concat(),
        ["node.role == worker", "node.labels.zone", "linux/arm64"]
    );
    let ports: Vec<_> = spec.endpoint.unwrap().ports.iter().map(|port| (port.published, port.target, port.mode())).collect();
    assert_eq!(ports, [(53, 53, v1::PublishMode::Host), (54, 53, v1::PublishMode::Host)]);
}

#[test]
fn restart_is_used_where_there_is_no_restart_policy() {
    for (keys, condition, attempts) in [
        ("", RestartCondition::Any, 0),
        ("restart: no", RestartCondition::None, 0),
        ("restart: 'on-failure:4'", RestartCondition::OnFailure, 4),
        ("restart: no, deploy: {restart_policy: {max_attempts: 2}}", RestartCondition::Any, 2),
    ] {
        let policy = web(keys).spec("web").task.unwrap().restart.unwrap();
        assert_eq!((policy.condition(), policy.max_attempts), (condition, attempts), "{keys}");
    }
}

#[test]
fn gpus_and_reserved_devices_are_reserved_and_cdi_names_are_shared() {
    let requests = |keys: &str| {
        let files = web(keys);
        assert!(files.diagnostics().warnings.is_empty(), "{keys}");
        let task = files.spec("web").task.unwrap();
        let text = |request: &v1::DeviceRequest| {
            let capabilities: Vec<String> = request.capabilities.iter().map(|all| all.names.join("+")).collect();
            format!("{}|{}|{}|{}", request.driver, request.count, request.device_ids.join(","), capabilities.join(","))
        };
        [task.reserved_devices(), task.shared_devices()].map(|list| list.iter().map(text).collect::<Vec<_>>().join(" "))
    };
    let reserving = |item: &str| format!("deploy: {{resources: {{reservations: {{devices: [{item}]}}}}}}");
    for (keys, expected) in [
        ("gpus: all".to_owned(), ["|-1||gpu", ""]),
        ("gpus: [{driver: amd, count: 2}, {device_ids: [0]}]".to_owned(), ["amd|2||gpu |0|0|gpu", ""]),
        (reserving("{driver: nvidia, capabilities: [gpu, utility]}"), ["nvidia|-1||gpu+utility", ""]),
        (reserving("{driver: cdi, capabilities: [gpu], device_ids: [a.com/gpu=1]}"), ["cdi|0|a.com/gpu=1|gpu", ""]),
        (
            "devices: ['a.com/gpu=0:1', /dev/a, {source: a.com/gpu=2, target: a.com/gpu=2}]".to_owned(),
            ["", "cdi|0|a.com/gpu=0:1,a.com/gpu=2|"],
        ),
    ] {
        assert_eq!(requests(&keys), expected, "{keys}");
    }
    for keys in ["gpus: some".to_owned(), "gpus: [{count: 1, device_ids: [0]}]".to_owned(), reserving("{count: 1}")] {
        assert_eq!(web(&keys).diagnostics().errors.len(), 1, "{keys}");
    }
}

#[test]
fn containers_get_privileges_devices_and_health_checks() {
    let files = web(
        "entrypoint: sh -c, command: [ls], privileged: true, cap_add: [net_admin], devices: ['/dev/a:/dev/b:r'], shm_size: 1g, tmpfs: /run, \
         security_opt: ['no-new-privileges:true', 'seccomp=profile.json'], ulimits: {nofile: {soft: 1, hard: 2}}, stop_grace_period: 1500ms, \
         extra_hosts: {db: '::1'}, healthcheck: {test: 'true', interval: 1m}, logging: {options: {max-size: 1k}}",
    )
    .file("profile.json", "{}");
    assert!(files.diagnostics().warnings.is_empty());
    let container = files.container();
    assert_eq!((container.entrypoint.as_deref(), container.stop_timeout_s), (Some("sh"), Some(2)));
    assert_eq!([files.spec("web").task.unwrap().entrypoint_args, container.command].concat(), ["-c", "ls"]);
    let expected = v1::Security {
        privileged: true,
        cap_add: vec!["CAP_NET_ADMIN".into()],
        no_new_privileges: true,
        seccomp: "{}".into(),
        ulimits: vec![v1::Ulimit { name: "nofile".into(), soft: 1, hard: 2 }],
        shm_size_bytes: Some(1 << 30),
        devices: vec![v1::DeviceMapping { host: "/dev/a".into(), inside: "/dev/b".into(), access: "r".into() }],
        ..Default::default()
    };
    assert_eq!(container.security, Some(expected));
    assert!(matches!(&container.mounts[..], [v1::Mount { target, source: Some(Source::Tmpfs(_)), .. }] if target == "/run"));
    assert_eq!(container.names.unwrap().extra_hosts, ["db:::1"]);
    let health = container.health.unwrap();
    assert_eq!((health.command.join(" ").as_str(), health.interval_ms), ("/bin/sh -c true", Some(60_000)));
    assert_eq!(container.log.unwrap().max_bytes, Some(1_024));
    assert!(web("healthcheck: {test: [NONE]}").container().health.unwrap().disabled);
}

#[test]
fn a_service_whose_completion_is_awaited_is_a_job() {
    let files = compose(
        "services: {web: {image: a, depends_on: {db: {condition: service_healthy}, migrate: {condition: service_completed_successfully}}}, \
         db: {image: b}, migrate: {image: c, depends_on: [db]}}",
    );
    let conditions = |name: &str| files.spec(name).depends_on.iter().map(v1::ServiceDependency::condition).collect::<Vec<_>>();
    assert_eq!(conditions("web"), [DependencyCondition::Healthy, DependencyCondition::CompletedSuccessfully]);
    assert_eq!(conditions("migrate"), [DependencyCondition::Started]);
    assert_eq!([files.spec("db").mode(), files.spec("migrate").mode()], [ServiceMode::Replicated, ServiceMode::ReplicatedJob]);
}

#[test]
fn the_hosts_network_is_used_without_aliases_or_ports() {
    let external = compose("services: {web: {image: a, networks: [outside]}}\nnetworks: {outside: {external: true, name: host}}");
    for files in [web("network_mode: host, ports: [80]"), external] {
        assert_eq!(files.container().networks, [v1::NetworkAttachment { network: "host".into(), ..Default::default() }]);
        assert!(files.stack().networks.is_empty() && files.spec("web").endpoint.unwrap().ports.is_empty());
    }
}

#[test]
fn ports_in_host_mode_are_kept_on_the_hosts_network() {
    let files = web("network_mode: host, ports: [80, {target: 9100, published: 9100, mode: host}]");
    assert_eq!(files.spec("web").endpoint.unwrap().ports.iter().map(|port| port.published).collect::<Vec<_>>(), [9100]);
}

#[test]
fn the_device_of_a_local_bind_volume_is_relative_to_its_file() {
    for (definition, device) in [
        ("driver: local, driver_opts: {type: none, o: bind, device: ./data}", "/app/data"),
        ("driver_opts: {type: none, o: 'ro,rbind', device: data}", "/app/data"),
        ("driver_opts: {type: none, o: bind, device: ~/data}", "/home/ada/data"),
        ("driver_opts: {type: none, o: bind, device: '{{.Service.Labels.dir}}'}", "{{.Service.Labels.dir}}"),
        ("driver_opts: {type: tmpfs, device: tmpfs}", "tmpfs"),
        ("driver: plugin, driver_opts: {o: bind, device: data}", "data"),
    ] {
        let files =
            compose(format!("services: {{web: {{image: nginx, volumes: ['files:/files']}}}}\nvolumes: {{files: {{{definition}}}}}"));
        let Some(Source::Volume(volume)) = files.container().mounts.remove(0).source else { panic!("not a volume") };
        assert_eq!(volume.options["device"], device, "{definition}");
    }
}

#[test]
fn a_log_buffer_size_of_0_means_the_default() {
    for (size, expected) in [("0", 1 << 20), ("0m", 1 << 20), ("2k", 2 << 10)] {
        let files = web(&format!("logging: {{options: {{mode: non-blocking, max-buffer-size: {size}}}}}"));
        assert_eq!(files.container().log.unwrap().buffer_bytes, expected, "{size}");
    }
}

#[test]
fn routes_come_from_their_key_and_from_the_label_and_a_later_file_replaces_them_by_host_and_path() {
    let files = web("deploy: {labels: ['rcon.routes=c.org:82'], x-rcon: {routes: ['a.org:80', {host: b.lan, port: 81, tls: none}]}}")
        .overridden("services: {web: {deploy: {x-rcon: {routes: [{host: A.org, port: 90}, 'a.org/api:91']}}}}");
    let spec = files.spec("web");
    assert_eq!(rcon_proto::routes::label(&spec.routes), "c.org:82 a.org:90 host=b.lan,port=81,tls=none a.org/api:91");
    assert!(!spec.labels.contains_key("rcon.routes") && files.diagnostics().warnings.is_empty());
}

#[test]
fn a_no_break_space_in_a_command_is_kept_with_a_warning() {
    let files = web("command: celery\u{a0}worker, entrypoint: tini\u{a0}-g");
    assert_eq!(files.container().command, ["celery\u{a0}worker"]);
    assert_eq!(files.diagnostics().warnings.len(), 2);
}
