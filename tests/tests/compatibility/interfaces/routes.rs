//! The gRPC routes that a daemon serves on its local socket: a method may be in the proto files and still not be served.

use std::future::poll_fn;

use protox::prost_reflect::DescriptorPool;
use rcon_rpc::{
    Channel,
    tonic::{
        Code, Status,
        body::Body,
        codegen::{Service, http::Request},
    },
};
use rcon_tests::Cluster;

use super::facts::Facts;

/// Calls each method of `pool` on h1.
pub fn observe(cluster: &Cluster, pool: &DescriptorPool) -> Facts {
    let socket = cluster.lab.status().unwrap().hosts.remove(0).socket.unwrap();
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let mut channel = rcon_rpc::connect_unix(&socket);
        for unknown in ["/rcon.v1.System/NoSuchMethod", "/rcon.v1.NoSuchService/Info"] {
            assert!(!is_served(&mut channel, unknown).await, "{unknown} counts as served, so a lost route would not be detected");
        }
        let mut facts = Facts::default();
        for service in pool.services() {
            for method in service.methods() {
                let route = format!("/{}/{}", service.full_name(), method.name());
                if is_served(&mut channel, &route).await {
                    facts.add(route, "served on the local socket");
                }
            }
        }
        facts
    })
}

/// Sends a request without a message, which a route that exists refuses without doing anything.
async fn is_served(channel: &mut Channel, route: &str) -> bool {
    let request = Request::post(route).header("content-type", "application/grpc").body(Body::empty()).unwrap();
    poll_fn(|context| channel.poll_ready(context)).await.unwrap();
    let response = channel.call(request).await.unwrap();
    Status::from_header_map(response.headers()).is_none_or(|status| status.code() != Code::Unimplemented)
}
