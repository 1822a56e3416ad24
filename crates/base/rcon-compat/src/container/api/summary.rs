//! A container in the list. It borrows from the view and is serialised directly, as lists can be long.

use std::{borrow::Cow, collections::BTreeMap, net::IpAddr};

use rcon_proto::v1;
use rcon_types::{Mount, Protocol, mount::clean_target};
use serde::Serialize;

use super::{
    endpoints::{Endpoint, endpoints},
    is_zero,
    submitted::Submitted,
};
use crate::container::{
    declared, is_up, ports,
    view::{is_anonymous, state_text, status_text},
};

/// The size of a container's files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Size {
    /// What the container has written.
    pub written_bytes: u64,
    /// Its image.
    pub image_bytes: u64,
}

/// An entry of `GET /containers/json`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Summary<'a> {
    id: &'a str,
    names: [String; 1],
    image: &'a str,
    #[serde(rename = "ImageID")]
    image_id: &'a str,
    command: String,
    created: u64,
    ports: Vec<Port>,
    #[serde(skip_serializing_if = "is_zero")]
    size_rw: Option<u64>,
    #[serde(skip_serializing_if = "is_zero")]
    size_root_fs: Option<u64>,
    labels: Cow<'a, BTreeMap<String, String>>,
    state: &'static str,
    status: String,
    host_config: HostConfig<'a>,
    network_settings: NetworkSettings<'a>,
    mounts: Vec<MountPoint<'a>>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Port {
    #[serde(rename = "IP", skip_serializing_if = "is_zero")]
    ip: Option<IpAddr>,
    private_port: u16,
    #[serde(skip_serializing_if = "is_zero")]
    public_port: u16,
    r#type: Protocol,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct HostConfig<'a> {
    network_mode: &'a str,
    #[serde(skip_serializing_if = "is_zero")]
    annotations: Option<&'a BTreeMap<String, String>>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct NetworkSettings<'a> {
    networks: BTreeMap<&'a str, Endpoint<'a>>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct MountPoint<'a> {
    r#type: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    name: &'a str,
    source: &'a str,
    destination: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    driver: &'a str,
    mode: &'a str,
    #[serde(rename = "RW")]
    rw: bool,
    propagation: &'a str,
}

/// A container's entry in the list.
#[must_use]
pub fn summary(container: &v1::ContainerView, size: Option<Size>, version: u32, now_ms: u64) -> Summary<'_> {
    let annotations = container.security.as_ref().map(|security| &security.annotations).filter(|all| version >= 46 && !all.is_empty());
    Summary {
        id: &container.id,
        names: [format!("/{}", container.name)],
        image: &container.image,
        image_id: &container.image_id,
        command: command_line(&container.command),
        created: container.created_ms / 1000,
        ports: if is_up(container) { listed_ports(container) } else { Vec::new() },
        size_rw: size.map(|size| size.written_bytes),
        size_root_fs: size.map(|size| size.written_bytes + size.image_bytes),
        labels: crate::policy::container_labels(container),
        state: state_text(container.state),
        status: status_text(container, now_ms),
        host_config: HostConfig { network_mode: network_mode(container), annotations },
        network_settings: NetworkSettings { networks: endpoints(container, version) },
        mounts: mount_points(container),
    }
}

/// The mode that the container was created with; another container is named by its id.
pub(super) fn network_mode(container: &v1::ContainerView) -> &str {
    let declared = declared::values(container, "network").last().filter(|_| !container.network_mode.starts_with("container:"));
    declared.unwrap_or(&container.network_mode)
}

/// Arguments with a space are in single quotes.
fn command_line(words: &[String]) -> String {
    let quoted = words.iter().enumerate().map(|(index, word)| match index {
        1.. if word.contains(' ') => Cow::Owned(format!("'{word}'")),
        _ => Cow::Borrowed(word.as_str()),
    });
    quoted.collect::<Vec<_>>().join(" ")
}

fn listed_ports(container: &v1::ContainerView) -> Vec<Port> {
    let mut listed = Vec::new();
    for (port, addresses) in ports::reached(container) {
        let entry = |ip, public_port| Port { ip, private_port: port.port, public_port, r#type: port.protocol };
        listed.extend(addresses.is_empty().then(|| entry(None, 0)));
        listed.extend(addresses.iter().map(|address| entry(Some(address.ip()), address.port())));
    }
    listed
}

/// As in Docker, those of `HostConfig.Tmpfs` are not among them.
pub(super) fn mount_points(container: &v1::ContainerView) -> Vec<MountPoint<'_>> {
    let tmpfs = declared::values(container, "tmpfs").filter_map(|text| Mount::from_tmpfs_flag(text).ok());
    let hidden: Vec<String> = tmpfs.map(|mount| mount.target).collect();
    let modes = requested_modes(container);
    let has_inherited = declared::values(container, "volumes-from").next().is_some();
    let mounts = container.mounts.iter().filter(|mount| !hidden.contains(&mount.destination));
    let points = mounts.map(|mount| {
        let v1::MountView { r#type, name, source, destination, driver, read_only, propagation } = mount;
        // Docker gives `z` to the local volumes of `Binds` and `Mounts`, but not to those of `Volumes`, `VolumesFrom` or the image.
        let mode = match modes.get(destination).copied() {
            Some(mode) if !mode.is_empty() => mode,
            None if has_inherited || is_anonymous(mount) => "",
            _ if driver == "local" => "z",
            _ => "",
        };
        let source = Some(source.trim_end_matches('/')).filter(|trimmed| !trimmed.is_empty()).unwrap_or(source.as_str());
        MountPoint { r#type, name, source, destination, driver, mode, rw: !read_only, propagation }
    });
    points.collect()
}

/// The targets of `Binds` and `Mounts`, with the modes that the client gave.
fn requested_modes(container: &v1::ContainerView) -> BTreeMap<String, &str> {
    let has_volumes = container.mounts.iter().any(|mount| !mount.name.is_empty());
    let submitted = has_volumes.then(|| Submitted::of(container)).flatten();
    // For `rconctl`, a `-v` with only a path is an entry of `Volumes`.
    let binds = declared::values(container, "volume").filter(|text| submitted.is_some() || text.contains(':'));
    let binds = binds.filter_map(|text| Some((Mount::from_volume_flag(text).ok()?.target, text.splitn(3, ':').nth(2).unwrap_or_default())));
    let flags = declared::values(container, "mount").filter_map(|text| Some(Mount::from_mount_flag(text).ok()?.target));
    let entries = submitted.iter().filter_map(|submitted| submitted.host_config.get("Mounts")?.as_array()).flatten();
    let entries = entries.filter_map(|entry| clean_target(entry["Target"].as_str()?).ok());
    flags.chain(entries).map(|target| (target, "")).chain(binds).collect()
}
