//! The keys that published files use beyond those of Swarm: relative binds, sidecars, names, namespaces and hooks.

use rcon_proto::v1::{self, ImageResolution, mount::Source};

use crate::files::{Files, assert_has, compose, lines, web};

fn container(files: &Files, key: &str) -> v1::CreateContainerRequest {
    files.spec(key).task.unwrap().container.unwrap()
}

fn attachments(files: &Files, key: &str) -> Vec<String> {
    container(files, key).networks.iter().map(|network| format!("{}: {}", network.network, network.aliases.join(" "))).collect()
}

/// `TARGET=PATH` for each of the service that starts last.
fn relative_binds(files: &Files) -> Vec<String> {
    files.request().services.pop().unwrap().relative_binds.iter().map(|bind| format!("{}={}", bind.target, bind.path)).collect()
}

#[test]
fn a_relative_bind_is_named_by_its_path_from_the_project_also_after_stack_config() {
    let files = compose("include: [parts/web.yaml]\nservices: {web: {volumes: ['.:/a', '../up/./x:/b/', '~/h:/h', '/app/own:/o']}}")
        .file("parts/web.yaml", "services: {web: {extends: {file: lib/base.yaml, service: base}, volumes: ['./c:/c', './gone:/o']}}")
        .file("parts/lib/base.yaml", "services: {base: {image: a, volumes: [{type: bind, source: d, target: /d}]}}");
    let expected = ["/a=", "/b=../up/x", "/c=parts/c", "/d=parts/lib/d"];
    assert_eq!(relative_binds(&files), expected);
    assert_eq!(relative_binds(&compose(files.yaml())), expected);
    let task = files.spec("web").task.unwrap();
    let kept: Vec<_> = task.binds().filter(|(_, bind)| !bind.make_missing).map(|(_, bind)| bind.source.as_str()).collect();
    assert_eq!(kept, ["/app/parts/lib/d"], "only the short syntax creates a directory");
}

#[test]
fn volumes_from_brings_the_named_volumes_and_binds_of_a_chain_of_services() {
    let files = compose(
        "services:
  store: {image: a, container_name: files, volumes: ['old:/old', './site:/site', './x:/x', /anonymous, '/srv/{{.Service.Name}}:/own']}
  app: {image: a, volumes_from: ['container:files'], tmpfs: /cache}
  web: {image: a, volumes_from: ['app:ro'], volumes: ['/mine:/x']}
volumes: {old: {external: true}}",
    );
    let (spec, container) = (files.spec("web"), files.container());
    let mounts: Vec<_> = container.mounts.iter().map(|mount| (mount.target.as_str(), mount.read_only)).collect();
    assert_eq!(mounts, [("/old", true), ("/site", true), ("/x", false)]);
    assert_eq!(container.volumes_from, ["service:shop_app:ro"]);
    assert_eq!([&spec.required_volumes[0], &spec.depends_on[0].service], ["old", "shop_app"]);
    assert_eq!(relative_binds(&files), ["/site=site"]);
}

#[test]
fn a_sidecar_has_only_the_network_of_its_primary() {
    let files = web("network_mode: 'container:gate', pid: 'service:vpn', ipc: host, container_name: mine")
        .overridden("services: {vpn: {image: a, container_name: gate}}");
    assert_eq!(attachments(&files, "web"), ["service:shop_vpn: "]);
    let security = files.container().security.unwrap();
    assert_eq!([security.pid, security.ipc, files.spec("web").depends_on.remove(0).service], ["service:shop_vpn", "host", "shop_vpn"]);
}

#[test]
fn container_names_and_links_are_aliases_and_one_alias_names_one_service() {
    let text = "services:
  db: {image: a, container_name: shop.db, networks: {default: , edge: {use_service_name_alias: false}}}
  legacy: {image: a, network_mode: bridge}
  cache: {image: a}
  web: {image: a, links: ['db:mysql', cache]}
networks: {edge: }";
    let files = compose(text);
    assert_eq!(attachments(&files, "db"), ["shop_default: db shop.db mysql", "shop_edge: shop.db"]);
    assert_eq!(attachments(&files, "legacy"), ["shop_bridge: legacy"]);
    assert_eq!(files.spec("web").depends_on.len(), 2);
    for link in ["'cache:mysql'", "'cache:db'"] {
        assert_has(&compose(text.replace("cache]", &format!("{link}]"))).error(), &["links[1]", "also names another service"]);
    }
    assert_has(&compose(text.replace("network_mode: bridge", "container_name: shop.db")).error(), &["same `container_name`"]);
}

#[test]
fn fixed_addresses_reach_their_attachments_and_a_mac_address_the_one_of_the_highest_priority() {
    let files = web("mac_address: '02:00:00:00:00:07', networks: {a: {ipv4_address: 10.1.0.5}, b: {priority: 9}}")
        .overridden("networks: {a: {}, b: {}}");
    let addresses: Vec<_> = files.container().networks.iter().map(|network| (network.ipv4.to_vec(), network.mac.to_vec())).collect();
    assert_eq!(addresses, [(vec![10, 1, 0, 5], vec![]), (vec![], vec![2, 0, 0, 0, 0, 7])]);
}

#[test]
fn the_options_of_a_bridge_are_applied_or_refused() {
    let with = |option: &str| {
        let network = format!("networks: {{default: {{driver: bridge, driver_opts: {{com.docker.network.bridge.{option}}}}}}}");
        web("ports: ['80:80']").overridden(&network)
    };
    for option in ["name: br-mail", "enable_icc: 'true'"] {
        let found = with(option).diagnostics();
        assert!(found.errors.is_empty() && found.warnings.is_empty(), "{found:?}");
    }
    assert_eq!(with("host_binding_ipv4: 127.0.0.1").spec("web").endpoint.unwrap().ports[0].address.to_vec(), [127, 0, 0, 1]);
    for option in ["enable_icc: 'false'", "enable_ip_masquerade: 'false'"] {
        assert_has(&with(option).error(), &["cannot have this setting"]);
    }
}

#[test]
fn settings_of_containers_reach_the_task_and_harmless_keys_print_nothing() {
    let files = web(
        "umask: 027, uts: host, userns_mode: host, cgroup: host, cgroup_parent: /apps, domainname: lan, runtime: runc, mem_swappiness: 0, \
         blkio_config: {device_read_bps: [{path: /dev/sda, rate: 1k}]}, storage_opt: {size: 1g}, use_api_socket: true, \
         post_start: [{command: touch /a, environment: [WHO]}], pre_stop: [{command: [sync], user: root}], \
         expose: [80], attach: false, develop: {watch: []}, external_links: [db], security_opt: ['label:disable'], \
         ports: [{target: 80, name: web, app_protocol: http}], volumes: ['/a:/a:z,cached'], logging: {options: {compress: 'true'}}",
    )
    .variable("WHO", "ada");
    assert_eq!(lines(&files.diagnostics().warnings), [""; 0]);
    let (task, container) = (files.spec("web").task.unwrap(), files.container());
    assert_eq!([&task.post_start[0].command[1], &task.post_start[0].env[0], &task.pre_stop[0].user], ["/a", "WHO=ada", "root"]);
    let (security, limits) = (container.security.unwrap(), container.resources.unwrap());
    assert_eq!([security.uts, security.userns, security.cgroupns], ["host"; 3]);
    assert_eq!([security.cgroup_parent, security.runtime, container.domainname], ["/apps", "runc", "lan"]);
    assert_eq!((security.umask, limits.memory_swappiness, limits.block_io[0].value), (Some(0o27), Some(0), 1024));
    assert_eq!(container.storage_bytes, Some(1 << 30));
    assert!(matches!(&container.mounts[1].source, Some(Source::Bind(bind)) if bind.source == "/var/run/docker.sock"));
}

#[test]
fn nvidias_runtime_becomes_cdi_devices() {
    for (keys, expected) in [("", "nvidia.com/gpu=all"), ("environment: [NVIDIA_VISIBLE_DEVICES=1]", "nvidia.com/gpu=1"), ("gpus: all", "")]
    {
        let security = web(&format!("runtime: nvidia, {keys}")).container().security.unwrap();
        let ids: Vec<String> = security.device_requests.into_iter().flat_map(|request| request.device_ids).collect();
        assert_eq!([security.runtime, ids.concat()], ["", expected], "{keys}");
    }
}

#[test]
fn the_pull_policy_says_when_an_image_is_looked_up() {
    use ImageResolution::{Always, Changed, Never};
    for (policy, expected) in [("always", Always), ("daily", Always), ("missing", Changed), ("never", Never)] {
        let files = web(&format!("pull_policy: {policy}"));
        let resolution = |flag| files.stack().request(&files, flag, &mut Default::default()).services.remove(0).image.unwrap().resolution();
        assert_eq!([resolution(Always), resolution(Never)], [expected, Never], "{policy}");
    }
}

#[test]
fn a_data_container_may_complete_unless_it_has_a_restart_key() {
    let files = compose("services: {data: {image: a}, db: {image: a, restart: always}, app: {image: a, volumes_from: ['data:ro', db]}}");
    let conditions = ["data", "db", "app"].map(|key| files.spec(key).task.unwrap().restart.unwrap().condition());
    assert_eq!(conditions, [v1::RestartCondition::OnFailure, v1::RestartCondition::Any, v1::RestartCondition::OnFailure]);
}

#[test]
fn a_service_without_a_restart_key_may_finish_only_in_a_file_for_compose() {
    let condition = |init: &str, db: &str| {
        let files = compose(format!("services: {{init: {{image: a{init}}}, db: {{image: a{db}}}}}"));
        files.spec("init").task.unwrap().restart.unwrap().condition()
    };
    assert_eq!(condition("", ", restart: always"), v1::RestartCondition::OnFailure);
    assert_eq!([condition("", ""), condition(", deploy: {replicas: 1}", ", restart: always")], [v1::RestartCondition::Any; 2]);
}
