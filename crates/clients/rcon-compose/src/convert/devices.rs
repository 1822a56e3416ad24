//! The GPUs and other CDI devices that a service reserves: `gpus` and `deploy.resources.reservations.devices`.

use rcon_proto::v1;
use rcon_types::device::DeviceRequest;

use super::field::Field;

const ALL: i64 = -1;

pub fn reserved(gpus: Field<'_>, devices: Field<'_>) -> Vec<v1::DeviceRequest> {
    let gpus = gpus.items().filter_map(|item| request(item, Some("gpu")));
    gpus.chain(devices.items().filter_map(|item| request(item, None))).map(Into::into).collect()
}

/// Without a count and ids, a request means all devices.
fn request(item: Field<'_>, implied_capability: Option<&str>) -> Option<DeviceRequest> {
    let mut capabilities = item.get("capabilities").strings();
    if let Some(implied) = implied_capability.filter(|implied| !capabilities.iter().any(|given| given == implied)) {
        capabilities.push(implied.to_owned());
    }
    let device_ids = item.get("device_ids").strings();
    let count = item.get("count").count::<i64>();
    item.get("options").ignore("CDI devices have no options");
    let request = DeviceRequest {
        driver: item.get("driver").string(),
        count: count.unwrap_or(if device_ids.is_empty() { ALL } else { 0 }),
        device_ids,
        capabilities: if capabilities.is_empty() { Vec::new() } else { vec![capabilities] },
        ..DeviceRequest::default()
    };
    let checked = request.check().map_err(|reason| item.error(reason, "write `capabilities: [gpu]` with either `count` or `device_ids`"));
    checked.ok().map(|()| request)
}
