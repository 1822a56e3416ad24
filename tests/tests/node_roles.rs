//! The table of RPC × role for what a node serves on its control port, by calling every method of the protobuf files.

use std::{future::poll_fn, sync::Arc};

use rcon_identity::Identity;
use rcon_rpc::tonic::{
    Code, Status,
    body::Body,
    codegen::{Service, http::Request},
};
use rcon_tests::{Cluster, machine_can};

use crate::intruders::{identity_of, on_h2};

const PROTOS: [&str; 9] = [
    include_str!("../../proto/rcon/v1/repository.proto"),
    include_str!("../../proto/rcon/v1/backups.proto"),
    include_str!("../../proto/rcon/v1/builds.proto"),
    include_str!("../../proto/rcon/v1/forward.proto"),
    include_str!("../../proto/rcon/v1/local.proto"),
    include_str!("../../proto/rcon/v1/files.proto"),
    include_str!("../../proto/rcon/v1/images.proto"),
    include_str!("../../proto/rcon/v1/usage.proto"),
    include_str!("../../proto/rcon/v1/volumes.proto"),
];

/// What a manager may call. A worker may call none of these files' methods.
const FOR_MANAGERS: [&str; 14] = [
    "NodeData/",
    "Backups/Store",
    "Builds/",
    "Containers/",
    "PortForward/",
    "Files/",
    "DiskUsage/",
    "NodeVolumes/",
    "Images/Inspect",
    "Images/Pull",
    "Images/KeepCopy",
    "Images/StreamList",
    "Images/StreamPrune",
    "NodePrune/",
];

/// Each as `Service/Method`.
fn methods() -> Vec<String> {
    let (mut service, mut methods) = ("", Vec::new());
    for line in PROTOS.iter().flat_map(|text| text.lines()) {
        match line.split([' ', '(']).filter(|word| !word.is_empty()).collect::<Vec<_>>()[..] {
            ["service", name, ..] => service = name,
            ["rpc", name, ..] => methods.push(format!("{service}/{name}")),
            _ => {}
        }
    }
    // The manager serves that one, and has a table of its own.
    methods.retain(|method| !method.starts_with("Repository/"));
    methods
}

/// The methods of h1 that get as far as missing their request message.
fn admitted(cluster: &Cluster, identity: &Arc<Identity>) -> Vec<String> {
    on_h2(cluster, async {
        let mut channel = rcon_rpc::connect(&"10.99.0.11:2377".parse().unwrap(), identity, None).unwrap();
        let mut admitted = Vec::new();
        for method in methods() {
            let request = Request::post(format!("/rcon.v1.{method}")).header("content-type", "application/grpc").body(Body::empty());
            poll_fn(|context| channel.poll_ready(context)).await.unwrap();
            let response = channel.call(request.unwrap()).await.unwrap();
            let code = Status::from_header_map(response.headers()).map(|status| status.code());
            if !matches!(code, Some(Code::PermissionDenied | Code::Unimplemented)) {
                admitted.push(method);
            }
        }
        admitted
    })
}

#[test]
fn managers_reach_the_containers_of_a_node_and_workers_nothing() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    // The volumes' handlers check the caller after the message is decoded; `intruders` has them.
    let beside_volumes =
        |methods: Vec<String>| methods.into_iter().filter(|method| !method.starts_with("NodeVolumes/")).collect::<Vec<_>>();
    let expected: Vec<String> = methods().into_iter().filter(|method| FOR_MANAGERS.iter().any(|start| method.starts_with(start))).collect();
    assert!(expected.contains(&"Containers/Exec".to_owned()) && expected.len() < methods().len());
    assert_eq!(admitted(&cluster, &identity_of(&cluster, "h1")), expected);
    assert_eq!(beside_volumes(admitted(&cluster, &identity_of(&cluster, "h2"))), [""; 0]);
}
