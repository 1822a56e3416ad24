//! The bodies of the Docker Engine API's swarm requests. A service that is read and written back stays the same.

#![no_main]

use rcon_compat::swarm::{InitRequest, NodeSpec, SecretSpec, ServiceSpec, service_document};
use rcon_proto::v1;
use rcon_types::go_json;

libfuzzer_sys::fuzz_target!(|body: &[u8]| {
    let _ = go_json::from_slice::<InitRequest>(body).map(|request| request.to_wire().is_ok());
    let _ = go_json::from_slice::<NodeSpec>(body).map(|spec| spec.update(&v1::Node::default()).is_ok());
    let _ = go_json::from_slice::<SecretSpec>(body).map(|spec| spec.create(v1::SecretKind::Config).is_ok());

    let Ok(Ok(created)) = go_json::from_slice::<ServiceSpec>(body).map(|spec| spec.create(&[])) else { return };
    let write_back = |spec: &v1::ServiceSpec| {
        let service = Some(v1::Service { spec: Some(spec.clone()), ..Default::default() });
        let shown = service_document(&v1::ServiceView { service, ..Default::default() }, &[], false)["Spec"].take();
        go_json::from_value::<ServiceSpec>(shown).unwrap().update(spec, &[], 50).unwrap().spec
    };
    if !created.spec.docker_spec.is_empty() {
        assert_eq!(write_back(&created.spec).task, created.spec.task);
    }
});
