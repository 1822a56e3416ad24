//! The volumes of all nodes, and the disk space that one node uses.

use rcon_health::Message;
use rcon_proto::v1;
use rcon_types::Failure;
use serde::Serialize;

use crate::limits;

/// As `volume ls --cluster`.
#[derive(Debug, Default, Serialize)]
pub struct Volumes {
    /// Those with a condition come first, and anonymous ones last.
    volumes: Vec<Volume>,
    /// How many more there are.
    omitted: usize,
    /// Why the list is incomplete.
    warnings: Vec<String>,
}

/// The volume of one name on one node, without its driver options, which may hold passwords.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Volume {
    name: String,
    /// The host name of its node.
    node: String,
    driver: String,
    anonymous: bool,
    size_bytes: Option<u64>,
    /// The slots that use it, as SERVICE.SLOT, and the names of the containers that mount it.
    slots: Vec<String>,
    containers: Vec<String>,
    /// Why slots cannot mount it.
    condition: String,
    /// Set if this row is the standby of a volume.
    standby: Option<Standby>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Standby {
    recovery_point_ms: Option<u64>,
    healthy: bool,
    /// `lossless`, `auto` or `manual`.
    failover: &'static str,
    armed: bool,
}

impl Volumes {
    /// Those of the node with the host name `only`, or all.
    pub fn new(listed: Result<v1::ListVolumesResponse, Failure>, only: Option<&str>) -> Self {
        let v1::ListVolumesResponse { mut volumes, warnings } = match listed {
            Ok(listed) => listed,
            Err(failure) => return Self { warnings: vec![Message::from(failure).text], ..Self::default() },
        };
        volumes.retain(|view| only.is_none_or(|node| view.node == node));
        volumes.sort_by_key(|view| (view.condition.is_empty(), view.anonymous));
        let volume = |view: v1::VolumeView| Volume {
            name: view.name,
            node: view.node,
            driver: view.driver,
            anonymous: view.anonymous,
            size_bytes: view.size_bytes,
            slots: view.slots,
            containers: view.users,
            condition: view.condition,
            standby: view.replication.filter(|_| view.is_standby).map(|found| Standby {
                recovery_point_ms: found.recovery_point_ms,
                healthy: found.problem.is_empty(),
                failover: found.settings.unwrap_or_default().failover().word(),
                armed: found.armed,
            }),
        };
        let omitted = volumes.len().saturating_sub(limits::VOLUMES);
        Self { volumes: volumes.into_iter().take(limits::VOLUMES).map(volume).collect(), omitted, warnings }
    }
}

/// As `system df`, without the volumes.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Disk {
    images: usize,
    image_bytes: Option<u64>,
    containers: usize,
    container_bytes: Option<u64>,
    /// Why the sizes are unknown.
    error: String,
}

impl From<Result<v1::MeasureResponse, Failure>> for Disk {
    fn from(measured: Result<v1::MeasureResponse, Failure>) -> Self {
        match measured {
            Ok(usage) => Self {
                images: usage.images.len(),
                image_bytes: Some(usage.layers_bytes),
                containers: usage.containers.len(),
                container_bytes: Some(usage.containers.iter().map(|container| container.size_bytes).sum()),
                error: String::new(),
            },
            Err(failure) => Self { error: Message::from(failure).text, ..Self::default() },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_with_a_condition_is_kept_when_the_list_is_cut() {
        let mut volumes = vec![v1::VolumeView::default(); limits::VOLUMES];
        volumes.push(v1::VolumeView { node: "h3".to_owned(), condition: "node down".to_owned(), ..Default::default() });
        let listed = v1::ListVolumesResponse { volumes, warnings: Vec::new() };
        let all = Volumes::new(Ok(listed.clone()), None);
        assert_eq!((all.volumes[0].node.as_str(), all.volumes.len(), all.omitted), ("h3", limits::VOLUMES, 1));
        assert_eq!(Volumes::new(Ok(listed), Some("h3")).volumes.len(), 1);
    }
}
