//! CDI specification files and `--gpus`, up to the edited OCI specification.

#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_cdi::{Catalog, HostNode, SpecFile, Specification};
use rcon_compat::container::device_requests::gpus;
use rcon_oci::{DeviceKind, runtime::Spec};
use rcon_types::device::DeviceRequest;

fuzz_target!(|text: &str| {
    let (flag, file) = text.split_once('\n').unwrap_or(("all", text));
    let catalog = Catalog::new([SpecFile { path: "fuzz.yaml".into(), priority: 0, content: Specification::parse(file) }]);
    let offered = catalog.offered();
    for part in offered.iter().flat_map(|device| &device.parts) {
        assert!(offered.iter().any(|device| device.name == *part && device.parts.is_empty()), "{part} does not count by itself");
    }
    let lookup = |_: &str| Ok(HostNode { kind: Some(DeviceKind::Character), major: 1, minor: 3 });
    for request in gpus(flag).map(DeviceRequest::from).into_iter().chain([DeviceRequest::of_names(catalog.names().cloned().collect())]) {
        let _ = catalog.inject(&mut Spec::default(), &[request], &lookup);
    }
});
