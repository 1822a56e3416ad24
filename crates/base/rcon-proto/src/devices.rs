//! CDI devices on the wire, and which of a node's devices a task gets. The scheduler and the replicated state both ask [`assign`].

use std::collections::BTreeSet;

use rcon_types::device::{ALL, CdiDevice, DeviceRequest, Unavailable, select, split_name};

use crate::v1;

/// The most names in a node's list of CDI devices, those in `parts` included.
pub const MAX_NODE_DEVICE_NAMES: usize = 1024;

/// The devices that a task of `spec` reserves on `node`, where other tasks have `taken`.
///
/// # Errors
/// When the node lacks a device that the task reserves or shares, or a device to reserve is taken.
pub fn assign<'a>(
    spec: &v1::TaskSpec,
    node: &v1::NodeDescription,
    taken: impl IntoIterator<Item = &'a v1::CdiDevice>,
) -> Result<Vec<v1::CdiDevice>, Unavailable> {
    let reserved = reserved_requests(spec, node);
    if reserved.is_empty() && spec.shared_devices().is_empty() {
        return Ok(Vec::new());
    }
    let offered: Vec<CdiDevice> = node.cdi_devices.iter().cloned().map(Into::into).collect();
    select(&requests(spec.shared_devices()), &offered, &BTreeSet::new())?;
    let taken = taken.into_iter().flat_map(v1::CdiDevice::held).map(String::as_str).collect();
    let mut assigned: Vec<v1::CdiDevice> = Vec::new();
    for device in select(&reserved, &offered, &taken)? {
        // By the time that the task starts, `all` may stand for more devices than it has reserved.
        let is_all = split_name(&device.name).is_some_and(|(_, name)| name == ALL);
        let singles = device.held().iter().map(|name| v1::CdiDevice { name: name.clone(), parts: Vec::new() });
        let devices: Vec<v1::CdiDevice> = if is_all { singles.collect() } else { vec![device.into()] };
        for device in devices {
            if !assigned.contains(&device) {
                assigned.push(device);
            }
        }
    }
    Ok(assigned)
}

/// Requests from the wire.
#[must_use]
pub fn requests(wire: &[v1::DeviceRequest]) -> Vec<DeviceRequest> {
    wire.iter().cloned().map(Into::into).collect()
}

/// The task's reserved devices, and its generic resources that are kinds of CDI devices on this node.
fn reserved_requests(spec: &v1::TaskSpec, node: &v1::NodeDescription) -> Vec<DeviceRequest> {
    let generic = spec.reservations.iter().flat_map(|reservations| &reservations.generic);
    let counted = generic.filter(|(kind, _)| node.has_device_kind(kind)).map(|(kind, count)| DeviceRequest {
        driver: kind.clone(),
        count: i64::try_from(*count).unwrap_or(i64::MAX),
        ..DeviceRequest::default()
    });
    requests(spec.reserved_devices()).into_iter().chain(counted).collect()
}

impl v1::TaskSpec {
    /// The requests for devices that no other task may reserve.
    #[must_use]
    pub fn reserved_devices(&self) -> &[v1::DeviceRequest] {
        self.reservations.as_ref().map_or(&[], |reservations| &reservations.devices)
    }

    /// The requests for devices that its node must have, and that it uses without a reservation.
    #[must_use]
    pub fn shared_devices(&self) -> &[v1::DeviceRequest] {
        self.container.as_ref().and_then(|container| container.security.as_ref()).map_or(&[], |security| &security.device_requests)
    }
}

impl v1::NodeDescription {
    /// Whether a generic resource means CDI devices on this node. One that the node's settings declare stays a mere count.
    #[must_use]
    pub fn has_device_kind(&self, kind: &str) -> bool {
        self.cdi_devices.iter().any(|device| device.name.split_once('=').is_some_and(|(own, _)| own == kind))
            && !self.resources.as_ref().is_some_and(|resources| resources.generic.contains_key(kind))
    }
}

impl v1::CdiDevice {
    /// As [`CdiDevice::held`].
    #[must_use]
    pub fn held(&self) -> &[String] {
        if self.parts.is_empty() { std::slice::from_ref(&self.name) } else { &self.parts }
    }
}

impl From<v1::CdiDevice> for CdiDevice {
    fn from(v1::CdiDevice { name, parts }: v1::CdiDevice) -> Self {
        Self { name, parts }
    }
}

impl From<CdiDevice> for v1::CdiDevice {
    fn from(CdiDevice { name, parts }: CdiDevice) -> Self {
        Self { name, parts }
    }
}

impl From<v1::DeviceRequest> for DeviceRequest {
    fn from(v1::DeviceRequest { driver, count, device_ids, capabilities, options }: v1::DeviceRequest) -> Self {
        Self { driver, count, device_ids, capabilities: capabilities.into_iter().map(|all| all.names).collect(), options }
    }
}

impl From<DeviceRequest> for v1::DeviceRequest {
    fn from(DeviceRequest { driver, count, device_ids, capabilities, options }: DeviceRequest) -> Self {
        let capabilities = capabilities.into_iter().map(|names| v1::DeviceCapabilities { names }).collect();
        Self { driver, count, device_ids, capabilities, options }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIND: &str = "vendor.com/gpu";

    fn device(name: &str, parts: &[&str]) -> v1::CdiDevice {
        v1::CdiDevice { name: format!("{KIND}={name}"), parts: parts.iter().map(|part| format!("{KIND}={part}")).collect() }
    }

    fn node() -> v1::NodeDescription {
        v1::NodeDescription { cdi_devices: vec![device("0", &[]), device("1", &[]), device("all", &["0", "1"])], ..Default::default() }
    }

    fn reserving(reservations: v1::Resources) -> v1::TaskSpec {
        v1::TaskSpec { reservations: Some(reservations), ..Default::default() }
    }

    #[test]
    fn a_task_that_reserves_all_devices_gets_each_by_its_own_name() {
        let all = v1::DeviceRequest { driver: KIND.into(), count: -1, ..Default::default() };
        let spec = reserving(v1::Resources { devices: vec![all], ..Default::default() });
        assert_eq!(assign(&spec, &node(), &[]), Ok(vec![device("0", &[]), device("1", &[])]));
    }

    #[test]
    fn a_generic_resource_means_devices_unless_the_nodes_settings_declare_it() {
        let counted = v1::Resources { generic: [(KIND.to_owned(), 1)].into(), ..Default::default() };
        let spec = reserving(counted.clone());
        assert_eq!(assign(&spec, &node(), &[device("0", &[])]), Ok(vec![device("1", &[])]));
        assert_eq!(assign(&spec, &v1::NodeDescription { resources: Some(counted), ..node() }, &[]), Ok(Vec::new()));
    }

    #[test]
    fn a_shared_device_must_exist_but_need_not_be_free() {
        let sharing = |name: &str| {
            let device_requests = vec![DeviceRequest::of_names(vec![device(name, &[]).name]).into()];
            let security = Some(v1::Security { device_requests, ..Default::default() });
            let container = Some(v1::CreateContainerRequest { security, ..Default::default() });
            assign(&v1::TaskSpec { container, ..Default::default() }, &node(), &[device("0", &[])])
        };
        assert_eq!(sharing("0"), Ok(Vec::new()));
        assert!(matches!(sharing("2"), Err(Unavailable::Unknown(_))));
    }
}
