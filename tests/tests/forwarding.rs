//! A manager forwards calls of `Containers` to the node that the request names; nobody else can.

use rcon_proto::v1::{self, stream_down::Down, stream_up::Up};
use rcon_rpc::{
    batches, status_to_failure,
    tonic::{Request, codegen::tokio_stream},
    v1::containers_client::ContainersClient,
};
use rcon_tests::{Cluster, IMAGE, machine_can};
use rcon_types::{Failure, FailureKind};

fn for_node<T>(node: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("rcon-node", node.parse().unwrap());
    request
}

fn running_on(cluster: &Cluster, asked: &str, node: &str) -> Result<Vec<String>, Failure> {
    let list = cluster.with_channel(asked, async |channel| {
        batches::collect(ContainersClient::new(channel).stream_list(for_node(node, v1::StreamContainersRequest::default()))).await
    });
    Ok(list.map_err(status_to_failure)?.containers.into_iter().map(|container| container.name).collect())
}

#[test]
fn a_manager_lists_and_enters_the_containers_of_another_node_and_a_worker_cannot() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    for host in ["h1", "h2"] {
        cluster.import_image(host);
        let name = format!("on-{host}");
        cluster.rconctl(host).run(&["run", "-d", "--network", "none", "--name", &name, IMAGE, "sleep", "1000"]).unwrap();
    }
    assert_eq!(running_on(&cluster, "h1", "h2").unwrap(), ["on-h2"]);
    assert_eq!(running_on(&cluster, "h1", "h1").unwrap(), ["on-h1"]);
    assert_eq!(running_on(&cluster, "h1", "h9").unwrap_err().kind, FailureKind::NotFound);
    let refused = running_on(&cluster, "h2", "h1").unwrap_err();
    assert!(refused.message.contains("only managers"), "{refused}");

    let received = cluster.with_channel("h1", async |channel| {
        let command = ["sh", "-c", "cat; exit 3"].map(String::from).into();
        let head = v1::ExecHead { container: "on-h2".into(), command, stdin: true, ..Default::default() };
        let input = [Up::Exec(head), Up::Stdin("hello".into())].map(|up| v1::StreamUp { up: Some(up) });
        let mut output = ContainersClient::new(channel).exec(for_node("h2", tokio_stream::iter(input))).await.unwrap().into_inner();
        let mut received = Vec::new();
        while let Some(message) = output.message().await.unwrap() {
            received.extend(message.down);
        }
        received
    });
    assert_eq!(received, [Down::Ready(true), Down::Stdout("hello".into()), Down::ExitCode(3)]);

    cluster.lab.kill("h2", None).unwrap();
    let unreachable = running_on(&cluster, "h1", "h2").unwrap_err();
    assert!(unreachable.message.contains("could not reach node `h2`"), "{unreachable}");
}
