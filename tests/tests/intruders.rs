//! What a node's port gives to those who have a good certificate and no right, called directly, as no `rconctl` would; and to containers.

use std::{
    net::{TcpListener, TcpStream},
    sync::Arc,
    time::{Duration, SystemTime},
};

use anyhow::ensure;
use rcon_identity::{CertificateAuthority, Identity, IdentityStore, Membership, NodeKey, RequestedKey, Subject};
use rcon_proto::v1;
use rcon_rpc::{
    tonic::{Code, Status},
    v1::{
        blobs_client::BlobsClient, containers_client::ContainersClient, monitoring_client::MonitoringClient,
        node_volumes_client::NodeVolumesClient, raft_client::RaftClient, recall_client::RecallClient,
        reverse_dial_client::ReverseDialClient, standby_client::StandbyClient,
    },
};
use rcon_tests::{Cluster, IMAGE, eventually, inside, machine_can};

pub fn identity_of(cluster: &Cluster, host: &str) -> Arc<Identity> {
    let store = IdentityStore::open(&cluster.lab.directory().join(host).join("data")).unwrap();
    Arc::new(Identity::new(store.load().unwrap().unwrap()).unwrap())
}

/// The services of h1 that answer to this identity.
fn admitted_to(cluster: &Cluster, identity: &Arc<Identity>) -> Vec<&'static str> {
    let ask = async || {
        let channel = rcon_rpc::connect(&"10.99.0.11:2377".parse().unwrap(), identity, None).unwrap();
        [
            ("blobs", BlobsClient::new(channel.clone()).has(v1::BlobReference { digest: vec![0; 32].into() }).await.err()),
            ("volumes", NodeVolumesClient::new(channel.clone()).stream_list(v1::ListVolumesRequest::default()).await.err()),
            ("standby", StandbyClient::new(channel.clone()).list_snapshots(v1::ListStandbySnapshotsRequest::default()).await.err()),
            ("containers", ContainersClient::new(channel.clone()).stream_list(v1::StreamContainersRequest::default()).await.err()),
            ("monitoring", MonitoringClient::new(channel.clone()).sample(v1::SampleRequest::default()).await.err()),
            ("raft", RaftClient::new(channel).read_index(v1::ReadIndexRequest::default()).await.err()),
        ]
    };
    let refusals = on_h2(cluster, ask());
    assert!(refusals.iter().flat_map(|(_, refusal)| refusal).all(|refusal| refusal.code() == Code::PermissionDenied), "{refusals:?}");
    refusals.into_iter().filter(|(_, refusal)| refusal.is_none()).map(|(service, _)| service).collect()
}

/// Tells h2 that this identity is a manager at another address.
fn recall(cluster: &Cluster, identity: &Arc<Identity>) -> Result<(), Status> {
    on_h2(cluster, async {
        let channel = rcon_rpc::connect(&"10.99.0.12:2377".parse().unwrap(), identity, None).unwrap();
        RecallClient::new(channel).recall(v1::RecallRequest { address: "10.99.0.1:1".into(), ..Default::default() }).await.map(drop)
    })
}

/// Whether h1 lets this identity wait for its requests of reverse connections.
fn may_watch(cluster: &Cluster, identity: &Arc<Identity>) -> bool {
    let watch = async || {
        let channel = rcon_rpc::connect(&"10.99.0.11:2377".parse().unwrap(), identity, None).unwrap();
        ReverseDialClient::new(channel).watch_requests(v1::WatchOfferRequests {}).await.map(drop)
    };
    eventually("the manager decides", || match on_h2(cluster, watch()) {
        Err(status) if status.code() != Code::PermissionDenied => Err(status.into()),
        decided => Ok(decided.is_ok()),
    })
}

pub fn on_h2<T: Send>(cluster: &Cluster, ask: impl Future<Output = T> + Send) -> T {
    let h2 = cluster.lab.status().unwrap().hosts.remove(1).netns.unwrap();
    inside(&h2, || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(ask))
}

#[test]
fn workers_get_blobs_alone_and_removed_nodes_and_forged_managers_nothing() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(2);
    cluster.init();
    let h1 = cluster.rconctl("h1");
    let own = identity_of(&cluster, "h1").own();
    // A root whose key is known here, as one that has leaked.
    let root = CertificateAuthority::generate(own.cluster_id, SystemTime::now()).unwrap();
    let [certificate, key] = ["root.pem", "key.pem"].map(|name| cluster.lab.directory().join(name).display().to_string());
    std::fs::write(&certificate, root.roots().unwrap().to_pem()).unwrap();
    std::fs::write(&key, NodeKey::from_pkcs8(&root.key_pkcs8()).unwrap().to_pem().as_bytes()).unwrap();
    h1.run(&["swarm", "ca", "--rotate", "--ca-cert", &certificate, "--ca-key", &key]).unwrap();
    cluster.join("h2", "worker");
    let worker = identity_of(&cluster, "h2");
    assert_eq!(admitted_to(&cluster, &identity_of(&cluster, "h1")), ["blobs", "volumes", "containers", "monitoring", "raft"]);
    assert_eq!(admitted_to(&cluster, &worker), ["blobs"]);
    eventually("the worker listens to its manager", || Ok(recall(&cluster, &identity_of(&cluster, "h1"))?));
    assert_eq!(recall(&cluster, &worker).unwrap_err().code(), Code::PermissionDenied);

    let key = NodeKey::generate().unwrap();
    let requested = RequestedKey::from_request(&key.certificate_request().unwrap()).unwrap();
    let subject = Subject { node_id: own.node_id, role: own.role, cluster_id: own.cluster_id };
    let certificate = root.issue(&requested, subject, Duration::from_secs(7200), SystemTime::now()).unwrap();
    let forged = Arc::new(Identity::new(Membership { key, certificate, roots: root.roots().unwrap() }).unwrap());
    assert_eq!(admitted_to(&cluster, &forged), [""; 0]);
    assert!(may_watch(&cluster, &worker) && !may_watch(&cluster, &forged));

    h1.run(&["node", "rm", "--force", "h2"]).unwrap();
    eventually("a removed node is given nothing", || {
        ensure!(admitted_to(&cluster, &worker).is_empty() && !may_watch(&cluster, &worker));
        Ok(())
    });
}

#[test]
fn no_container_gets_a_connection_to_a_manager_or_to_its_own_node() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.import_image("h2");
    cluster.rconctl("h1").run(&["network", "create", "--driver", "overlay", "--attachable", "wide"]).unwrap();
    let hosts = cluster.lab.status().unwrap().hosts;
    let _other_service = inside(hosts[0].netns.as_ref().unwrap(), || TcpListener::bind("10.99.0.11:2378").unwrap());
    for network in ["bridge", "wide"] {
        let id = cluster.rconctl("h2").run(&["run", "-d", "--network", network, IMAGE, "sleep", "1000"]).unwrap();
        inside(&cluster.network_of("h2", &id), || {
            let connect = |to: &str| TcpStream::connect_timeout(&to.parse().unwrap(), Duration::from_millis(200));
            eventually("other ports of the manager's host are reached", || Ok(connect("10.99.0.11:2378")?));
            for door in ["10.99.0.11:2377", "10.99.0.12:2377", "172.17.0.1:2377"] {
                assert!(connect(door).is_err(), "{door} is open to a container on `{network}`");
            }
        });
    }
    let counted = cluster.lab.run("h2", &["nft", "list", "counter", "inet", "rcon", "intruders"]).unwrap().success().unwrap();
    assert!(!counted.contains("packets 0 "), "{counted}");
}

/// Waits until a container on `host` can connect to exactly the `open` ones of these addresses, at all of which something listens.
fn wait_for_ports(cluster: &Cluster, host: &str, open: &[&str], closed: &[&str]) {
    let id = cluster.rconctl(host).run(&["run", "-d", IMAGE, "sleep", "1000"]).unwrap();
    let own = cluster.lab.status().unwrap().hosts.into_iter().find(|it| it.name == host).unwrap().netns.unwrap();
    let connect = |to: &str| TcpStream::connect_timeout(&to.parse().unwrap(), Duration::from_millis(200));
    for to in open.iter().chain(closed) {
        inside(&own, || eventually(&format!("{host} reaches {to}"), || Ok(connect(to)?)));
        eventually(&format!("{to} is open to a container on {host}: {}", open.contains(to)), || {
            ensure!(inside(&cluster.network_of(host, &id), || connect(to)).is_ok() == open.contains(to));
            Ok(())
        });
    }
}

#[test]
fn the_relay_port_of_a_manager_is_open_to_containers_only_while_it_serves_routes() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let (h1, port) = (cluster.rconctl("h1"), ["10.99.0.11:443"]);
    cluster.import_image("h1");
    cluster.import_image("h2");
    h1.line("swarm update --relay-port 443").unwrap();
    wait_for_ports(&cluster, "h1", &[], &[port[0], "172.17.0.1:443"]);
    wait_for_ports(&cluster, "h2", &[], &port);

    h1.line(&format!("service create -d --no-resolve-image --name web --replicas 0 --route shop.example.test:80 {IMAGE} true")).unwrap();
    wait_for_ports(&cluster, "h1", &port, &[]);
    wait_for_ports(&cluster, "h2", &port, &["10.99.0.11:2377"]);

    h1.line("swarm update --ingress-constraint node.role==worker").unwrap();
    wait_for_ports(&cluster, "h2", &[], &port);
}
