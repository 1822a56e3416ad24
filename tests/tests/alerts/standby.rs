//! A standby volume in alerts and in `rconctl status`.

use rcon_tests::{Cluster, IMAGE, Standby, machine_can};

use super::{Receiver, expect_status};

#[test]
fn a_missing_standby_is_an_alert_and_a_lost_primary_is_part_of_that_of_its_host() {
    let Some(cluster) = (machine_can() && Standby::is_supported()).then(|| Cluster::one_manager_with(Cluster::own_disks(2))) else {
        return;
    };
    cluster.import_image("h2");
    let (h1, receiver) = (cluster.rconctl("h1"), Receiver::start(&cluster, 1));
    h1.line("node update --availability drain h1").unwrap();
    let mount = "src=rows,dst=/rows,volume-label=rcon.standby=1,volume-label=rcon.standby.size=256M";
    h1.line(&format!("service create -d --name db --mount {mount} --no-resolve-image --init {IMAGE} sleep 1000")).unwrap();
    h1.wait_for_tasks("db", 1);
    h1.line(&format!("swarm update --alert-url {} --alert-after 2s", receiver.url)).unwrap();
    let title = "Volume rows on h2 has no standby";
    expect_status(&cluster, title);
    assert_eq!(receiver.request(0).json()["title"], title);

    h1.line("node update --availability active h1").unwrap();
    h1.wait_for_standby("rows", 0);
    assert_eq!(receiver.request(1).json()["title"], format!("Resolved: {title}"));
    cluster.lab.off("h2").unwrap();
    let lost = receiver.request(2).json();
    assert!(lost["title"] == "Node h2 is down" && lost["effects"].to_string().contains("rconctl volume promote"), "{lost}");
}
