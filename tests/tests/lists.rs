//! Lists that are larger than one message, and filters that the daemon evaluates.

use rcon_proto::{Message, batches::BATCH_BYTES, v1};
use rcon_rpc::{limits::MAX_MESSAGE_BYTES, v1::containers_client::ContainersClient};
use rcon_tests::{Cluster, IMAGE, machine_can};

/// Objects with one label of this size each; an argument of a command may have 128 KiB.
const LABEL_BYTES: usize = 120_000;
const OBJECTS: usize = MAX_MESSAGE_BYTES / LABEL_BYTES + 2;

#[test]
fn containers_volumes_and_images_beyond_one_message_are_listed_and_pruned() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let label = format!("large={}", "x".repeat(LABEL_BYTES));
    let empty = cluster.lab.directory().join("empty.tar").display().to_string();
    std::fs::write(&empty, [0; 1024]).unwrap();
    for number in 0..OBJECTS {
        let name = format!("object{number}");
        h1.run(&["create", "--name", &name, "--network", "none", "--label", &label, IMAGE, "true"]).unwrap();
        h1.run(&["volume", "create", "--label", &label, &name]).unwrap();
        h1.run(&["image", "import", "--change", &format!("LABEL {label}{number}"), &empty, &name]).unwrap();
    }
    let count = |arguments: &[&str]| h1.run(arguments).unwrap().lines().count();
    assert_eq!(count(&["ps", "-aq", "--size"]), OBJECTS);
    assert_eq!(count(&["volume", "ls", "-q"]), OBJECTS);
    assert_eq!(count(&["image", "ls", "-q", "--filter", "label=large"]), OBJECTS);
    let totals = h1.run(&["system", "df", "--format", "{{.TotalCount}}"]).unwrap();
    assert_eq!(totals, format!("{}\n{OBJECTS}\n{OBJECTS}", OBJECTS + 1));

    // A client of the API receives bounded batches, and only what its filter selects.
    let batches = |filters: &[&str]| {
        let request = v1::StreamContainersRequest { all: true, filters: filters.iter().map(|&text| text.into()).collect(), limit: None };
        cluster.with_channel("h1", async |channel| {
            let mut stream = ContainersClient::new(channel).stream_list(request).await.unwrap().into_inner();
            let mut batches = Vec::new();
            while let Some(batch) = stream.message().await.unwrap() {
                assert!(batch.encoded_len() <= BATCH_BYTES);
                batches.push(batch.containers.into_iter().map(|container| container.name).collect::<Vec<_>>());
            }
            batches
        })
    };
    assert_eq!(batches(&[]).concat(), (0..OBJECTS).rev().map(|number| format!("object{number}")).collect::<Vec<_>>());
    assert_eq!(batches(&["name=^object7$"]), [["object7"]]);

    h1.run(&["container", "prune", "-f", "--filter", "since=object0"]).unwrap();
    assert_eq!(h1.run(&["ps", "-a", "--format", "{{.Names}}"]).unwrap(), "object0");
    h1.run(&["volume", "prune", "-af"]).unwrap();
    h1.run(&["image", "prune", "-af"]).unwrap();
    assert_eq!((count(&["volume", "ls", "-q"]), count(&["image", "ls", "-q"])), (0, 1));
}

#[test]
fn networks_and_the_volumes_of_another_node_beyond_one_message_are_listed() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    let label = format!("large={}", "x".repeat(LABEL_BYTES));
    // The cluster limits a label to 4 KiB.
    let labels: Vec<String> = (0..LABEL_BYTES / 4_000).map(|number| format!("--label=part{number}={}", "x".repeat(4_000))).collect();
    let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
    for number in 0..OBJECTS {
        let name = format!("object{number}");
        h2.run(&["volume", "create", "--label", &label, &name]).unwrap();
        h1.run(&[&["network", "create", "--driver", "overlay"], &labels[..], &[&name]].concat()).unwrap();
    }
    assert_eq!(h1.run(&["volume", "ls", "--cluster", "--format", "{{.Node}}"]).unwrap(), ["h2"; OBJECTS].join("\n"));
    assert_eq!(h1.run(&["network", "ls", "-q", "--filter", "scope=swarm"]).unwrap().lines().count(), OBJECTS);
    assert_eq!(h1.run(&["node", "ps", "-q"]).unwrap(), "");
}
