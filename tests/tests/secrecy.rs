//! Tests of the check for cleartext frames that ends every cluster test (`tests/src/secrecy.rs`).

use std::panic::{AssertUnwindSafe, catch_unwind};

use rcon_tests::{Cluster, eventually, machine_can};

const CREATE: &str = "network create --driver overlay --attachable --subnet 10.0.0.0/24";

/// Sends real cleartext between two containers, then gives their subnet to an encrypted network, so that the check must fail.
fn assert_cleartext_is_reported(run_flags: &str, mac_prefix: &str, create_encrypted: fn(&Cluster)) {
    let cluster = Cluster::one_manager(2);
    let h1 = cluster.rconctl("h1");
    h1.line(&format!("{CREATE} --opt encrypted=false plain")).unwrap();
    for host in ["h1", "h2"] {
        cluster.import_image(host);
        let rconctl = cluster.rconctl(host);
        rconctl.line(&format!("run -d --name on-{host} --network plain {run_flags} busybox sleep 600")).unwrap();
        let mac = rconctl.line(&format!("exec on-{host} cat /sys/class/net/eth0/address")).unwrap();
        assert!(mac.starts_with(mac_prefix), "{mac}");
    }
    eventually("the containers reach each other", || h1.line("exec on-h1 ping -c 1 -W 1 on-h2"));
    for host in ["h1", "h2"] {
        cluster.rconctl(host).line(&format!("rm -f on-{host}")).unwrap();
    }
    eventually("the network is unused", || h1.line("network rm plain"));
    create_encrypted(&cluster);

    let panic = catch_unwind(AssertUnwindSafe(|| drop(cluster))).expect_err("the check missed the cleartext");
    let message = panic.downcast_ref::<String>().unwrap();
    assert!(message.contains("was named in the clear"), "{message}");
}

fn create_network(cluster: &Cluster) {
    cluster.rconctl("h1").line(&format!("{CREATE} --opt encrypted private")).unwrap();
}

#[test]
fn cleartext_of_a_stack_that_a_script_deployed_fails_a_test() {
    const FILE: &str = "{services: {web: {image: busybox, deploy: {replicas: 0}}}, \
        networks: {default: {driver_opts: {encrypted: \"true\"}, ipam: {config: [{subnet: 10.0.0.0/24}]}}}}";
    if machine_can() {
        assert_cleartext_is_reported("", "02:42:", |cluster| {
            let script = format!("echo '{FILE}' | rconctl stack deploy --resolve-image never -c - app");
            cluster.lab.run("h1", &["sh", "-c", &script]).unwrap().success().unwrap();
        });
    }
}

#[test]
fn cleartext_fails_a_test() {
    if machine_can() {
        assert_cleartext_is_reported("", "02:42:", create_network);
    }
}

#[test]
fn cleartext_of_a_network_with_a_policy_fails_a_test() {
    if machine_can() {
        assert_cleartext_is_reported("--allow-from none --policy-mode audit", "0e:", create_network);
    }
}

#[test]
fn a_wireguard_header_that_spells_a_mac_address_does_not_fail_a_test() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.rconctl("h1").line(&format!("{CREATE} --opt encrypted private")).unwrap();
    // Type, receiver index and counter, sent as the payload of a ping. Both headers contain 02:42:0a:00:00:00.
    for header in ["04000000 03683202 420a000000000000", "04000000 03683207 02420a0000000000"] {
        cluster.lab.run("h2", &["ping", "-c", "1", "-p", &header.replace(' ', ""), "10.99.0.11"]).unwrap().success().unwrap();
    }
    assert!(catch_unwind(AssertUnwindSafe(|| drop(cluster))).is_ok());
}
