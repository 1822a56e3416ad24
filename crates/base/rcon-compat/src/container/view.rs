//! A container as it is printed.

use rcon_proto::v1;
use rcon_rules::{
    labels::labels_text,
    text::{age_text, id_text, ip_text, mac_text, map_json, quoted, shorten, time_text},
};
use rcon_types::id::{EndpointKind, NetworkKind};
use serde_json::{Value, json};

use super::{
    declared,
    health::{self, health_text},
    host_config, ports,
};

/// The word for a state, as Docker has it.
pub fn state_text(state: i32) -> &'static str {
    match v1::ContainerState::try_from(state) {
        Ok(v1::ContainerState::Created) => "created",
        Ok(v1::ContainerState::Running) => "running",
        Ok(v1::ContainerState::Exited) => "exited",
        Ok(v1::ContainerState::Removing) => "removing",
        Ok(v1::ContainerState::Dead) => "dead",
        Ok(v1::ContainerState::Restarting) => "restarting",
        Ok(v1::ContainerState::Paused) => "paused",
        _ => "unknown",
    }
}

/// Whether it runs, or will in a moment: what `ps` shows without being asked for more.
pub fn is_up(container: &v1::ContainerView) -> bool {
    matches!(container.state(), v1::ContainerState::Running | v1::ContainerState::Paused | v1::ContainerState::Restarting)
}

/// Docker's words.
pub(super) fn status_text(container: &v1::ContainerView, now_ms: u64) -> String {
    let up = || format!("Up {}", age_text(container.started_ms, now_ms).trim_end_matches(" ago"));
    match container.state() {
        v1::ContainerState::Running => match health_text(container) {
            "none" => up(),
            "starting" => format!("{} (health: starting)", up()),
            health => format!("{} ({health})", up()),
        },
        v1::ContainerState::Paused => format!("{} (Paused)", up()),
        v1::ContainerState::Restarting => format!("Restarting ({}) {}", container.exit_code, age_text(container.finished_ms, now_ms)),
        v1::ContainerState::Exited => format!("Exited ({}) {}", container.exit_code, age_text(container.finished_ms, now_ms)),
        v1::ContainerState::Created => "Created".to_owned(),
        v1::ContainerState::Removing => "Removal In Progress".to_owned(),
        v1::ContainerState::Dead => "Dead".to_owned(),
        v1::ContainerState::Unspecified => String::new(),
    }
}

/// The row of a container in `ps`, with Docker's field names.
pub fn row(container: &v1::ContainerView, no_trunc: bool, now_ms: u64) -> Value {
    let command = container.command.join(" ");
    let command = if no_trunc || command.chars().count() <= 30 { command } else { command.chars().take(29).chain(['…']).collect() };
    json!({
        "ID": shorten(container.id.clone(), no_trunc),
        "Image": container.image,
        "Command": quoted(&command),
        "CreatedAt": time_text(container.created_ms),
        "RunningFor": age_text(container.created_ms, now_ms),
        "State": state_text(container.state),
        "Status": status_text(container, now_ms),
        "Ports": if is_up(container) { ports::text(&ports::reached(container)) } else { String::new() },
        "Networks": networks(container).keys().cloned().collect::<Vec<_>>().join(","),
        "Names": container.name,
        "Platform": null,
        "Labels": labels_text(&container.labels),
        "Mounts": container.mounts.iter().map(|mount| if mount.name.is_empty() { &mount.source } else { &mount.name }.as_str())
            .filter(|source| !source.is_empty()).collect::<Vec<_>>().join(","),
        "LocalVolumes": container.mounts.iter().filter(|mount| mount.driver == "local").count().to_string(),
    })
}

/// All of a container, for `inspect`, with Docker's field names.
pub fn object(container: &v1::ContainerView) -> Value {
    let (entrypoint, command) = container.command.split_at(container.command.len().min(container.entrypoint_length as usize));
    let words = |words: &[String]| if words.is_empty() { Value::Null } else { json!(words) };
    let (life, files) = (container.life.clone().unwrap_or_default(), container.files.clone().unwrap_or_default());
    let mut host_config = json!({
        "AutoRemove": container.auto_remove,
        "RestartPolicy": host_config::restart_policy_object(life.restart),
        "LogConfig": host_config::log_config(&life.log.clone().unwrap_or_default()),
        "Init": life.init,
        "ConsoleSize": [0, 0],
        "PortBindings": ports::bindings(container),
        "PublishAllPorts": container.publish_all,
        "NetworkMode": container.network_mode,
        "Binds": container.mounts.iter().filter_map(bind_text).collect::<Vec<_>>(),
    });
    host_config::add_names(&mut host_config, &container.names.clone().unwrap_or_default());
    if let Some(bytes) = container.storage_bytes {
        host_config["StorageOpt"] = json!({"size": bytes.to_string()});
    }
    host_config::add_resources(&mut host_config, &container.resources.clone().unwrap_or_default());
    host_config::add_security(&mut host_config, &container.security.clone().unwrap_or_default());
    let mut object = json!({
        "Id": container.id,
        // As Docker has it: scripts cut the first character off.
        "Name": format!("/{}", container.name),
        "Created": time_text(container.created_ms),
        "Path": container.command.first(),
        "AppArmorProfile": container.security.as_ref().map_or("", |security| security.applied_apparmor.as_str()),
        "Args": container.command.get(1..).unwrap_or_default(),
        "State": {
            "Status": state_text(container.state),
            "Running": is_up(container),
            "Paused": container.state() == v1::ContainerState::Paused,
            "Restarting": container.state() == v1::ContainerState::Restarting,
            "OOMKilled": container.oom_killed,
            "Dead": false,
            "Pid": container.pid,
            "ExitCode": container.exit_code,
            "Error": container.error,
            "StartedAt": time_text(container.started_ms),
            "FinishedAt": time_text(container.finished_ms),
        },
        "Image": container.image_id,
        "LogPath": container.log_path,
        "HostsPath": files.hosts,
        "HostnamePath": files.hostname,
        "ResolvConfPath": files.resolv_conf,
        "Platform": "linux",
        "Driver": container.storage_driver,
        "GraphDriver": {
            "Name": container.storage_driver,
            "Data": {"MergedDir": files.merged, "UpperDir": files.upper, "WorkDir": files.work},
        },
        "RestartCount": life.restarts,
        "HostConfig": host_config,
        "Config": {
            "Image": container.image,
            "Cmd": words(command),
            "Entrypoint": words(entrypoint),
            "User": container.user,
            "WorkingDir": container.workdir,
            "Env": container.env,
            "Hostname": container.hostname,
            "Domainname": container.domainname,
            "Tty": container.tty,
            "OpenStdin": life.open_stdin,
            "StopSignal": life.stop_signal,
            "StopTimeout": life.stop_timeout_s,
            "Labels": map_json(&container.labels),
            "ExposedPorts": container.exposed_ports.iter().map(|port| (port.clone(), json!({}))).collect::<serde_json::Map<_, _>>(),
        },
        "Mounts": container.mounts.iter().map(mount_object).collect::<Vec<_>>(),
        "NetworkSettings": network_settings(container),
    });
    if let Some(check) = &life.health_check {
        object["Config"]["Healthcheck"] = health::check_object(check);
    }
    if let Some(health) = &life.health {
        object["State"]["Health"] = health::object(health);
    }
    for mount in container.mounts.iter().filter(|mount| is_anonymous(mount)) {
        object["Config"]["Volumes"][&mount.destination] = json!({});
    }
    if let Some(policy) = &container.policy {
        object["NetworkPolicy"] = crate::policy::object(policy);
    }
    declared::add(&mut object, container);
    object
}

pub(super) fn is_anonymous(mount: &v1::MountView) -> bool {
    mount.name.len() == 64 && mount.name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// What `-v` would be for it, where that names something.
fn bind_text(mount: &v1::MountView) -> Option<String> {
    let source = match mount.r#type.as_str() {
        "bind" => &mount.source,
        "volume" if !is_anonymous(mount) => &mount.name,
        _ => return None,
    };
    Some(format!("{source}:{}{}", mount.destination, if mount.read_only { ":ro" } else { "" }))
}

/// The networks that it is on, and of one that does not run those that it will join, without addresses.
fn networks(container: &v1::ContainerView) -> serde_json::Map<String, Value> {
    // A wish may name a network by the beginning of its id.
    let is_of = |endpoint: &v1::EndpointView, wish: &v1::NetworkAttachment| {
        endpoint.network == wish.network || id_text::<NetworkKind>(&endpoint.network_id).starts_with(&wish.network)
    };
    let mut networks = serde_json::Map::new();
    for endpoint in &container.endpoints {
        let aliases = container.networks.iter().find(|wish| is_of(endpoint, wish)).map_or(&[][..], |wish| &wish.aliases);
        networks.insert(endpoint.network.clone(), endpoint_object(endpoint, aliases));
    }
    for wish in container.networks.iter().filter(|wish| !container.endpoints.iter().any(|endpoint| is_of(endpoint, wish))) {
        networks.insert(wish.network.clone(), endpoint_object(&v1::EndpointView::default(), &wish.aliases));
    }
    for request in &container.networks {
        let name = container.endpoints.iter().find(|endpoint| is_of(endpoint, request)).map_or(&request.network, |found| &found.network);
        let Some(network) = networks.get_mut(name) else { continue };
        if !(request.ipv4.is_empty() && request.ipv6.is_empty() && request.link_local_ips.is_empty()) {
            network["IPAMConfig"] = json!({"IPv4Address": ip_text(&request.ipv4), "IPv6Address": ip_text(&request.ipv6)});
        }
        if !request.link_local_ips.is_empty() {
            network["IPAMConfig"]["LinkLocalIPs"] = request.link_local_ips.iter().map(|address| ip_text(address)).collect();
        }
        network["GwPriority"] = request.gateway_priority.into();
        network["DriverOpts"] = json!(Some(&request.driver_options).filter(|options| !options.is_empty()));
        network["Links"] = json!(Some(&request.links).filter(|links| !links.is_empty()));
    }
    networks
}

/// With the addresses on the default network at the top, too, where Docker had them before there were others.
fn network_settings(container: &v1::ContainerView) -> Value {
    let networks = networks(container);
    let none = endpoint_object(&v1::EndpointView::default(), &[]);
    let default = networks.get("bridge").unwrap_or(&none);
    let mut settings = json!({"Ports": if is_up(container) { ports::object(&ports::reached(container)) } else { json!({}) }});
    for key in
        ["IPAddress", "IPPrefixLen", "Gateway", "GlobalIPv6Address", "GlobalIPv6PrefixLen", "IPv6Gateway", "MacAddress", "EndpointID"]
    {
        settings[key] = default[key].clone();
    }
    settings["SandboxKey"] = container.files.as_ref().map_or("", |files| &files.network_namespace).into();
    settings["Networks"] = networks.into();
    settings
}

fn mount_object(mount: &v1::MountView) -> Value {
    json!({
        "Type": mount.r#type,
        "Name": mount.name,
        "Source": mount.source,
        "Destination": mount.destination,
        "Driver": mount.driver,
        "Mode": if mount.read_only { "ro" } else { "" },
        "RW": !mount.read_only,
        "Propagation": mount.propagation,
    })
}

fn endpoint_object(endpoint: &v1::EndpointView, aliases: &[String]) -> Value {
    json!({
        "NetworkID": id_text::<NetworkKind>(&endpoint.network_id),
        "EndpointID": id_text::<EndpointKind>(&endpoint.endpoint_id),
        "IPAddress": ip_text(&endpoint.ipv4),
        "IPPrefixLen": endpoint.ipv4_length,
        "Gateway": ip_text(&endpoint.ipv4_gateway),
        "GlobalIPv6Address": ip_text(&endpoint.ipv6),
        "GlobalIPv6PrefixLen": endpoint.ipv6_length,
        "IPv6Gateway": ip_text(&endpoint.ipv6_gateway),
        "MacAddress": mac_text(&endpoint.mac),
        "Aliases": aliases,
        "DNSNames": endpoint.names,
        "Interface": endpoint.interface,
    })
}

#[cfg(test)]
mod tests {
    use rcon_rules::template::Template;

    use super::*;

    #[test]
    fn inspect_answers_the_templates_that_scripts_have() {
        let running = v1::ContainerView {
            name: "web".into(),
            command: ["sh", "-c", "serve"].map(str::to_owned).into(),
            entrypoint_length: 1,
            user: "www".into(),
            workdir: "/srv".into(),
            network_mode: "bridge".into(),
            state: v1::ContainerState::Running.into(),
            endpoints: vec![v1::EndpointView { network: "bridge".into(), ipv4: vec![172, 17, 0, 2].into(), ..Default::default() }],
            networks: ["bridge", "back"]
                .map(|network| v1::NetworkAttachment { network: network.into(), aliases: vec!["db".into()], ..Default::default() })
                .into(),
            names: Some(v1::NameSettings {
                servers: vec![vec![192, 0, 2, 53].into()],
                extra_hosts: vec!["db:192.0.2.1".into()],
                ..Default::default()
            }),
            files: Some(v1::ContainerFiles {
                resolv_conf: "/c/resolv.conf".into(),
                merged: "/c/merged".into(),
                network_namespace: "/run/n".into(),
                ..Default::default()
            }),
            mounts: vec![v1::MountView {
                r#type: "bind".into(),
                source: "/a".into(),
                destination: "/b".into(),
                read_only: true,
                ..Default::default()
            }],
            ..Default::default()
        };
        let object = object(&running);
        for (template, expected) in [
            ("{{.NetworkSettings.IPAddress}}", "172.17.0.2"),
            ("{{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}", " 172.17.0.2 "),
            ("{{.NetworkSettings.Networks.back.Aliases}}", "[db]"),
            ("{{.Config.User}} {{.Config.WorkingDir}}", "www /srv"),
            ("{{json .Config.Entrypoint}} {{json .Config.Cmd}}", r#"["sh"] ["-c","serve"]"#),
            ("{{.Path}} {{.Args}}", "sh [-c serve]"),
            ("{{.Name}} {{.Platform}} {{.State.Dead}}", "/web linux false"),
            ("{{.ResolvConfPath}} {{.GraphDriver.Data.MergedDir}} {{.NetworkSettings.SandboxKey}}", "/c/resolv.conf /c/merged /run/n"),
            ("{{.HostConfig.Dns}} {{.HostConfig.ExtraHosts}}", "[192.0.2.53] [db:192.0.2.1]"),
            ("{{.HostConfig.NetworkMode}} {{json .HostConfig.Binds}}", r#"bridge ["/a:/b:ro"]"#),
        ] {
            assert_eq!(Template::parse(template).unwrap().render(&object).unwrap(), expected, "{template}");
        }
        assert_eq!(row(&running, false, 0)["Networks"], "back,bridge");
    }
}
