//! The parts of a delta (`AssignmentsDelta.parts`): lists that a manager encodes once and sends to many nodes.
//!
//! Concatenated encodings of a message decode as one message with the lists of all. So a part can be put together from fragments that
//! are already encoded.

use std::{collections::BTreeMap, mem::take};

use prost::{
    Message as _,
    encoding::{WireType, encode_key, encode_varint},
};
use rcon_types::{ContainerId, NodeId, TaskId};

use crate::{
    convert::{self, Malformed},
    v1,
};

/// The number of the field `MeshService.entries`.
const ENTRIES: u32 = 6;

/// A list of `AssignmentsDelta`, with its field number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum List {
    /// Of encoded `Peer`s.
    Peers = 10,
    /// Of node ids.
    RemovedPeers = 11,
    /// Of encoded `MeshService`s.
    MeshServices = 20,
    /// Of service ids.
    RemovedMeshServices = 21,
    /// Of encoded `Peer`s.
    MeshPeers = 22,
    /// Of node ids.
    RemovedMeshPeers = 23,
}

impl List {
    /// Appends an element of this list to a part.
    pub fn push(self, part: &mut Vec<u8>, element: &[u8]) {
        push_field(part, self as u32, element);
    }
}

/// Appends an entry to an encoded `MeshService`.
pub fn push_entry(service: &mut Vec<u8>, entry: NodeId) {
    push_field(service, ENTRIES, &entry.to_bytes());
}

/// Adds endpoints to a part. Those of tasks go into groups, where they take a third of the bytes.
pub fn add_endpoints<'a>(part: &mut v1::AssignmentsDelta, endpoints: impl IntoIterator<Item = &'a v1::Endpoint>) {
    let mut groups: BTreeMap<_, Vec<v1::Endpoint>> = BTreeMap::new();
    for endpoint in endpoints {
        let Some((prefix, middle)) = split_name(endpoint) else {
            part.endpoints.push(endpoint.clone());
            continue;
        };
        let mut member = v1::Endpoint { container_id: String::new(), name: middle.to_owned(), ..endpoint.clone() };
        let common = (take(&mut member.created_ms), take(&mut member.network_id), take(&mut member.service_id), prefix);
        groups.entry(common).or_default().push(member);
    }
    for ((created_ms, network_id, service_id, prefix), members) in groups {
        part.endpoint_groups.push(v1::EndpointGroup { created_ms, network_id, service_id, name_prefix: prefix.to_owned(), members });
    }
}

/// The same delta without parts and groups, as [`super::apply_delta`] needs it.
///
/// # Errors
/// When a part cannot be decoded or has parts itself, or a member of a group names no task.
pub fn expand(mut delta: v1::AssignmentsDelta) -> Result<v1::AssignmentsDelta, Malformed> {
    for part in take(&mut delta.parts) {
        delta.merge(part).map_err(|error| Malformed { field: "parts", why: error.to_string() })?;
    }
    if !delta.parts.is_empty() {
        return Err(Malformed { field: "parts", why: "a part contains further parts".to_owned() });
    }
    for group in take(&mut delta.endpoint_groups) {
        for member in group.members {
            let task: TaskId = convert::id("endpoint.task_id", &member.task_id)?;
            delta.endpoints.push(v1::Endpoint {
                created_ms: group.created_ms,
                network_id: group.network_id.clone(),
                service_id: group.service_id.clone(),
                container_id: ContainerId::of_task(task).to_string(),
                name: format!("{}.{}.{task}", group.name_prefix, member.name),
                ..member
            });
        }
    }
    Ok(delta)
}

/// The first two components of the name, if the rest of it and the container's id follow from the task's id.
fn split_name(endpoint: &v1::Endpoint) -> Option<(&str, &str)> {
    let task = TaskId::from_slice(&endpoint.task_id).ok()?;
    let (rest, suffix) = endpoint.name.rsplit_once('.')?;
    rest.rsplit_once('.').filter(|_| suffix == task.to_string() && endpoint.container_id == ContainerId::of_task(task).to_string())
}

#[inline]
fn push_field(message: &mut Vec<u8>, number: u32, value: &[u8]) {
    encode_key(number, WireType::LengthDelimited, message);
    encode_varint(value.len() as u64, message);
    message.extend_from_slice(value);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_task(number: u8) -> v1::Endpoint {
        let task = TaskId::from_bytes([number; 16]);
        v1::Endpoint {
            id: vec![number; 16].into(),
            created_ms: 7,
            network_id: vec![1; 16].into(),
            service_id: vec![2; 16].into(),
            task_id: convert::id_bytes(task),
            container_id: ContainerId::of_task(task).to_string(),
            name: format!("web.{number}.{task}"),
            serving: number > 3,
            ..Default::default()
        }
    }

    fn with_part(part: Vec<u8>) -> v1::AssignmentsDelta {
        v1::AssignmentsDelta { parts: vec![part.into()], ..Default::default() }
    }

    #[test]
    fn endpoints_arrive_unchanged_whether_or_not_they_fit_a_group() {
        let renamed = v1::Endpoint { name: "web.1.other".to_owned(), ..of_task(1) };
        let endpoints = vec![renamed, v1::Endpoint { container_id: "a".repeat(64), ..of_task(2) }, of_task(3), of_task(4)];
        let mut part = v1::AssignmentsDelta::default();
        add_endpoints(&mut part, &endpoints);
        assert_eq!((part.endpoints.len(), part.endpoint_groups.len()), (2, 1));
        assert_eq!(expand(with_part(part.encode_to_vec())).unwrap(), v1::AssignmentsDelta { endpoints, ..Default::default() });
    }

    #[test]
    fn malformed_parts_are_refused() {
        let group = v1::EndpointGroup { members: vec![v1::Endpoint::default()], ..Default::default() };
        let without_task = v1::AssignmentsDelta { endpoint_groups: vec![group], ..Default::default() };
        for part in [vec![0xff; 9], with_part(Vec::new()).encode_to_vec(), without_task.encode_to_vec()] {
            assert!(expand(with_part(part)).is_err());
        }
    }
}
