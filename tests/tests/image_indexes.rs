//! The index that joins an image's builds for several architectures. `arm64` has the tests with real builds.

use rcon_proto::v1;
use rcon_rpc::v1::images_client::ImagesClient;
use rcon_tests::{Cluster, eventually, machine_can};

#[test]
fn all_images_of_an_index_have_two_copies_and_a_task_gets_that_of_its_node() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    cluster.import_image("h1");
    let import = "tar -c -T /dev/null | rconctl image import --platform linux/riscv64 - foreign";
    cluster.lab.run("h2", &["sh", "-c", import]).unwrap().success().unwrap();
    let create_index = |names: &[&str]| {
        cluster.with_channel("h1", async |channel| {
            let (mut client, mut images) = (ImagesClient::new(channel), Vec::new());
            for name in names {
                let request = v1::ResolveImageRequest { image: (*name).to_owned(), ..Default::default() };
                images.push(v1::PinnedImage { image: client.resolve(request).await.unwrap().into_inner().reference });
            }
            anyhow::Ok(client.create_index(v1::CreateIndexRequest { images }).await?.into_inner().digest)
        })
    };
    let index = eventually("h1 knows h2", || create_index(&["busybox", "foreign"]));
    assert_eq!(create_index(&["foreign", "busybox"]).unwrap(), index);
    assert!(create_index(&[]).is_err() && create_index(&["busybox", "busybox"]).is_err());

    let image = format!("busybox:latest@{index}");
    h1.line(&format!("service create -d --name web --init --replicas 0 {image} sleep 1000")).unwrap();
    let foreign = format!("image inspect --format {{{{.Id}}}} {}", h2.line("image inspect --format {{.Id}} foreign").unwrap());
    assert_eq!(h1.run(&["rmi", "--force", "--platform", "linux/riscv64", &image]).unwrap(), "", "it has removed the native image");
    for host in [&h1, &h2] {
        host.line("image prune --all --force").unwrap();
        assert_ne!(host.line(&foreign).unwrap(), host.line(&format!("image inspect --format {{{{.Id}}}} {image}")).unwrap());
    }

    // The manager repairs its set, and the worker does not mistake the image that it has left for its own.
    h2.line(&format!("rmi --force {image}")).unwrap();
    h1.line(&format!("rmi --force {}", h1.line(&foreign).unwrap())).unwrap();
    h1.line("service scale -d web=2").unwrap();
    h1.wait_for_tasks("web", 2);
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    eventually("h1 has the foreign image again", || h1.line(&foreign));

    h1.line("service update -d --image busybox web").unwrap();
    assert_eq!(h1.line("service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Image}} web").unwrap(), image);
}
