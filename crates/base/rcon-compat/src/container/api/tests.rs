use base64::{Engine, engine::general_purpose::STANDARD};
use rcon_proto::v1;
use serde_json::{Value, json};

use super::*;

fn create(mut body: Value) -> Result<Creation, Failure> {
    body["Image"] = "busybox".into();
    creation(body, 50)
}

fn networks(body: Value) -> String {
    create(body).unwrap().request.networks.iter().map(|network| network.network.as_str()).collect::<Vec<_>>().join(" ")
}

#[test]
fn an_entrypoint_replaces_the_images_as_in_docker() {
    for (body, entrypoint, command, arguments, needs_image_command) in [
        (json!({"Cmd": "ls", "Entrypoint": null}), None, "ls", 0, false),
        (json!({"cmd": ["x"], "entrypoint": ["sh", "-c"]}), Some("sh"), "-c x", 1, false),
        (json!({"Entrypoint": [""]}), Some(""), "", 0, false),
        (json!({"Entrypoint": []}), Some(""), "", 0, true),
    ] {
        let made = create(body.clone()).unwrap();
        let got = (made.request.entrypoint.as_deref(), made.request.command.join(" "), made.options.entrypoint_arguments);
        assert_eq!((got, made.needs_image_command), ((entrypoint, command.to_owned(), arguments), needs_image_command), "{body}");
    }
}

#[test]
fn endpoints_decide_the_networks_and_the_mode_their_order() {
    let body =
        |mode: &str, endpoints: Value| json!({"HostConfig": {"NetworkMode": mode}, "NetworkingConfig": {"EndpointsConfig": endpoints}});
    assert_eq!(networks(json!({})), "bridge");
    assert_eq!(networks(body("default", json!({"default": {"Links": ["db"]}}))), "bridge");
    assert_eq!(networks(body("front", json!({"back": null, "front": {}}))), "front back");
    assert_eq!(networks(body("", json!({"back": {}}))), "back");
    assert_eq!(networks(body("host", json!({"host": {"Aliases": ["old"]}}))), "host");
    assert_eq!(networks(json!({"NetworkDisabled": true})), "none");
}

#[test]
fn what_cannot_be_honoured_is_refused_or_named() {
    for (host, word) in [
        (json!({"DeviceRequests": [{"Count": "all"}]}), "invalid JSON"),
        (json!({"CpuRealtimeRuntime": 1}), "CpuRealtime"),
        (json!({"MaskedPaths": ["/secret"]}), "/secret"),
        (json!({"SecurityOpt": ["label=type:x"]}), "SELinux"),
        (json!({"LogConfig": {"Type": "splunk"}}), "splunk"),
        (json!({"LogConfig": {"Type": "gelf"}}), "gelf-address"),
        (json!({"Mounts": [{"Type": "image", "Target": "/a"}]}), "mount type unknown"),
        (json!({"Mounts": [{"Type": "volume", "Source": "v", "Target": "/a", "VolumeOptions": {"Subpath": "../b"}}]}), "subpath"),
        (json!({"PortBindings": {"80/tcp": [{"HostPort": "http"}]}}), "hostPort"),
        (json!({"RestartPolicy": {"Name": "always", "MaximumRetryCount": 1}}), "retry count"),
        (json!({"Memory": "much"}), "invalid JSON"),
    ] {
        let message = create(json!({"HostConfig": host})).unwrap_err().message;
        assert!(message.contains(word), "{message}");
    }
    assert_eq!(create(json!({"HostConfig": {"KernelMemory": 1, "ReadonlyPaths": ["/proc/sys"]}})).unwrap().warnings.len(), 2);
    let unconfined = create(json!({"HostConfig": {"MaskedPaths": [], "ReadonlyPaths": []}})).unwrap();
    assert!(unconfined.request.security.unwrap().system_paths_unconfined);
}

#[test]
fn an_update_names_the_limits_that_it_cannot_change() {
    let body = json!({"Ulimits": [{"Name": "nofile", "Soft": 1, "Hard": 1}], "Devices": [], "CgroupParent": ""});
    let (_, warnings) = update("web".into(), body).unwrap();
    assert_eq!(warnings, ["Ulimits is unchanged: it is set when a container is created"]);
}

#[test]
fn zero_values_set_no_limit() {
    let zeros = json!({"Memory": 0, "PidsLimit": 0, "MemorySwappiness": -1, "CpusetCpus": "", "OomKillDisable": null, "Devices": null});
    assert_eq!(create(json!({"HostConfig": zeros})).unwrap().request.resources, Some(v1::ResourceLimits::default()));
    let (request, _) = update("web".into(), zeros).unwrap();
    assert_eq!((request.resources.unwrap().pids, request.restart), (Some(-1), None));
}

#[test]
fn inspect_returns_what_was_sent_and_can_be_sent_again() {
    let host = json!({
        "Binds": ["data:/v:rw"], "Dns": [], "CapAdd": ["net_admin"], "Init": false, "Runtime": "runc", "Tmpfs": {"/t": "size=1m"},
        "Mounts": [{"Type": "tmpfs", "Target": "/m", "TmpfsOptions": {"SizeBytes": 4096}}],
        "LogConfig": {"Type": "local", "Config": {"max-size": "1m"}}, "PortBindings": {"80/tcp": [{"HostIp": "", "HostPort": "0"}]},
    });
    let check = json!({"Test": ["CMD", "true"], "Retries": 3});
    let body = json!({"Env": ["B=2", "UNSET"], "StopSignal": "15", "Healthcheck": check, "Volumes": {"/v": {}}, "ExposedPorts": {"81": {}}, "HostConfig": host});
    let request = create(body.clone()).unwrap().request;
    let view = v1::ContainerView {
        image: request.image,
        env: vec!["A=1".into(), "B=2".into()],
        exposed_ports: request.exposed_ports,
        declared_options: request.declared_options,
        ..Default::default()
    };
    let document = inspect(&view, &[], None, 50);
    for (name, sent) in host.as_object().unwrap() {
        assert_eq!(&document["HostConfig"][name], sent, "{name}");
    }
    for name in ["StopSignal", "Healthcheck", "Volumes", "ExposedPorts"] {
        assert_eq!(document["Config"][name], body[name], "{name}");
    }
    assert_eq!((&document["Config"]["Env"], &document["HostConfig"]["DnsSearch"]), (&json!(["B=2", "UNSET", "A=1"]), &Value::Null));
    let mut again = document["Config"].clone();
    again["HostConfig"] = document["HostConfig"].clone();
    let again = creation(again, 50).unwrap();
    assert_eq!((again.request.mounts, again.request.security, again.warnings), (request.mounts, request.security, Vec::new()));
}

#[test]
fn stats_are_read_from_either_version_of_cgroups() {
    let host = [("stat", "cpu 1 2 3 4 5 6 7 8\ncpu0 1\ncpu1 1\nintr 9\n"), ("meminfo", "MemTotal: 4 kB\n")];
    let v1 = [
        ("cpuacct.usage", "7000\n"),
        ("memory.usage_in_bytes", "10\n"),
        ("memory.limit_in_bytes", "9223372036854771712\n"),
        ("blkio.throttle.io_service_bytes_recursive", "8:0 read 512\nTotal 512\n"),
    ];
    let v2 = [("cpu.stat", "usage_usec 7\n"), ("memory.current", "10\n"), ("memory.max", "max\n"), ("io.stat", "8:0 rbytes=512 rios=1\n")];
    for cgroup in [v1, v2] {
        let files = cgroup.iter().chain(&host).map(|(name, text)| (*name, (*text).to_owned())).collect();
        let first = stats(&files, 1, None);
        let second = stats(&files, 2, Some(&first));
        for (field, expected) in [
            ("/precpu_stats/cpu_usage/total_usage", json!(7000)),
            ("/cpu_stats/system_cpu_usage", json!(280_000_000)),
            ("/cpu_stats/online_cpus", json!(2)),
            ("/memory_stats", json!({"usage": 10, "limit": 4096, "stats": {}})),
            ("/blkio_stats/io_service_bytes_recursive", json!([{"major": 8, "minor": 0, "op": "read", "value": 512}])),
        ] {
            assert_eq!(second.pointer(field), Some(&expected), "{field}");
        }
    }
}

#[test]
fn paths_have_dockers_names_and_gos_modes() {
    let names = ["/", "/a/b", "a/b/", "/a/.", "/a/b/..", "."].map(archive_name);
    assert_eq!(names, ["/", "b", "b", ".", "a", "."]);
    let header = path_stat("/tmp", &v1::FileView { mode: 0o041_777, modified_ns: 1_500_000_000, ..Default::default() });
    let stat: Value = serde_json::from_slice(&STANDARD.decode(header).unwrap()).unwrap();
    assert_eq!((&stat["mode"], &stat["mtime"]), (&json!(2_148_532_735_u32), &json!("1970-01-01T00:00:01.5Z")));
}

#[test]
fn log_times_have_nanoseconds() {
    let times = ["", "0", "-62135596800.000000000", "2", "2.5", "2.0000000019"].map(|text| log_time_ns(text).unwrap());
    assert_eq!(times, [None, None, None, Some(2_000_000_000), Some(2_500_000_000), Some(2_000_000_001)]);
    assert!(log_time_ns("10m").is_err());
    let chunk = v1::LogChunk { data: "x\n".into(), time_ns: 5, ..Default::default() };
    assert_eq!(log_line(&chunk, true, Some("a=b")), b"1970-01-01T00:00:00.000000005Z a=b x\n");
}

#[test]
fn the_config_of_a_commit_becomes_instructions() {
    let changes = commit_changes(json!({"Cmd": ["a b"], "Env": ["A=it's $B"], "User": ""})).unwrap();
    assert_eq!(changes, [r#"CMD ["a b"]"#, r#"ENV 'A=it'"'"'s $B'"#]);
    assert!(commit_changes(Value::Null).unwrap().is_empty() && commit_changes(json!({"User": "a\nCMD b"})).is_err());
}

#[test]
fn security_options_take_gos_booleans() {
    let has_no_new_privileges = |option: &str| {
        create(json!({"HostConfig": {"SecurityOpt": [option]}})).map(|made| made.request.security.unwrap().no_new_privileges).ok()
    };
    for option in ["no-new-privileges", "no-new-privileges=True", "no-new-privileges:1", "no-new-privileges=t"] {
        assert_eq!(has_no_new_privileges(option), Some(true), "{option}");
    }
    for option in ["no-new-privileges=FALSE", "no-new-privileges=0", "writable-cgroups=false", "disable"] {
        assert_eq!(has_no_new_privileges(option), Some(false), "{option}");
    }
    assert_eq!(["no-new-privileges=yes", "writable-cgroups"].map(has_no_new_privileges), [None, None]);
}

#[test]
fn inspect_has_dockers_working_directory_process_limit_and_modes_of_volumes() {
    let host = json!({"Binds": ["data:/bound"], "Mounts": [{"Type": "volume", "Target": "/mounted/"}], "VolumesFrom": ["other"]});
    let request = create(json!({"WorkingDir": "/tmp/../etc/", "Volumes": {"/declared": {}}, "HostConfig": host})).unwrap().request;
    let anonymous = "a".repeat(64);
    let volumes = [("data", "/bound"), (anonymous.as_str(), "/mounted"), (anonymous.as_str(), "/declared"), ("shared", "/inherited")];
    let volume = |(name, target): (&str, &str)| v1::MountView {
        name: name.into(),
        destination: target.into(),
        driver: "local".into(),
        ..Default::default()
    };
    let view = v1::ContainerView {
        workdir: "/etc".into(),
        mounts: volumes.map(volume).into(),
        resources: Some(v1::ResourceLimits { pids: Some(-1), ..Default::default() }),
        declared_options: request.declared_options,
        ..Default::default()
    };
    let document = inspect(&view, &[], None, 50);
    assert_eq!((&document["Config"]["WorkingDir"], &document["HostConfig"]["PidsLimit"]), (&json!("/etc"), &json!(0)));
    assert_eq!([0, 1, 2, 3].map(|index| document["Mounts"][index]["Mode"].as_str().unwrap()), ["z", "z", "", ""]);
}

#[test]
fn a_derived_mac_address_that_is_sent_back_is_not_kept() {
    for (mac, address, is_kept) in
        [("02:42:0a:00:00:02", "10.0.0.2", false), ("02:42:0a:00:00:02", "", true), ("02:00:00:00:00:01", "10.0.0.2", true)]
    {
        let body = json!({"NetworkingConfig": {"EndpointsConfig": {"back": {"MacAddress": mac, "IPAddress": address}}}});
        assert_eq!(!create(body).unwrap().request.networks[0].mac.is_empty(), is_kept, "{mac} {address}");
    }
}

#[test]
fn spellings_that_docker_passes_on_are_accepted() {
    let host = json!({
        "CpuQuota": -2, "UsernsMode": "private", "Sysctls": {"net/core/somaxconn": "9"}, "Ulimits": [{"Name": "NOFILE"}],
        "ExtraHosts": ["one two:::1"], "DnsOptions": ["ndots:2 rotate"],
    });
    let made = create(json!({"Healthcheck": {"Test": ["true"]}, "ExposedPorts": {"0/tcp": {}}, "HostConfig": host})).unwrap();
    let (security, names) = (made.request.security.unwrap(), made.request.names.unwrap());
    assert_eq!((security.userns.as_str(), security.ulimits[0].name.as_str()), ("", "nofile"));
    assert!(security.sysctls.contains_key("net.core.somaxconn") && made.request.exposed_ports.is_empty());
    assert_eq!([names.extra_hosts, names.options].concat(), ["one:::1", "two:::1", "ndots:2", "rotate"]);
    assert_eq!((made.request.resources.unwrap().cpu_quota_us, made.request.health.unwrap().disabled), (Some(-1), true));
    assert_eq!(made.warnings.len(), 1, "{:?}", made.warnings);
}

#[test]
fn inspect_has_the_declared_volumes_the_requested_mac_address_and_ports_as_they_were_spelled() {
    let ports = json!({"0/tcp": {}, "96/TCP": {}});
    let endpoints = json!({"EndpointsConfig": {"back": {"MacAddress": "02:00:00:00:00:01"}}});
    let request = create(json!({"Volumes": {"/data/": {}}, "ExposedPorts": ports, "NetworkingConfig": endpoints})).unwrap().request;
    let view = v1::ContainerView {
        mounts: vec![v1::MountView { name: "a".repeat(64), destination: "/inherited".into(), ..Default::default() }],
        networks: request.networks,
        exposed_ports: request.exposed_ports,
        declared_options: request.declared_options,
        ..Default::default()
    };
    let mut document = inspect(&view, &[], None, 50);
    set_declared_volumes(&mut document, &view, &["/image".to_owned()]);
    let config = &document["Config"];
    assert_eq!((&config["Volumes"], &config["ExposedPorts"]), (&json!({"/data/": {}, "/image": {}}), &ports));
    assert_eq!(config["MacAddress"], "02:00:00:00:00:01");
}
