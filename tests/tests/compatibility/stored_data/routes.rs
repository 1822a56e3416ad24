//! Routes, certificates, ACME orders, allow lists and relays that a release stored (`tests/fixtures/data-routes.sh`).

use std::net::Ipv4Addr;

use rcon_lab::{HostOptions, Nat, Pebble, Site};
use rcon_tests::Cluster;

use super::{boot_from, data_of, eventually_prints, expected::assert_as_recorded, quoted, restore_with_key};
use crate::compatibility::releases::releases_since_level_6;

#[test]
fn released_routes_certificates_allow_lists_and_relays_open_and_carry_traffic() {
    for data in data_of(releases_since_level_6) {
        let cluster = Cluster::hosts_with(vec![HostOptions::default(), HostOptions::default(), Site::new(1, Nat::UdpBlocked).host()]);
        let Some(pebble) = start_ca(&cluster) else { return };
        for (host, role) in [("h1", "manager"), ("h2", "relay"), ("h3", "worker")] {
            boot_from(&cluster, host, &data.join(format!("routes-{role}.tar.gz")));
            pebble.use_resolver(host).unwrap();
        }
        assert_as_recorded(&cluster, &data.join("routes.json"));
        assert_as_recorded(&cluster, &data.join("traffic.json"));
        assert_orders_end(&cluster, &pebble);
    }
}

#[test]
fn a_released_backup_restores_routes_certificates_allow_lists_and_relays() {
    for data in data_of(releases_since_level_6) {
        let cluster = Cluster::hosts(1);
        let Some(_pebble) = start_ca(&cluster) else { return };
        restore_with_key(&cluster, &data, "routes.backup");
        assert_as_recorded(&cluster, &data.join("routes.json"));
    }
}

/// Its DNS server has no names yet, so the self-check fails and the stored orders stay as they are.
fn start_ca(cluster: &Cluster) -> Option<Pebble> {
    Pebble::find().inspect_err(|error| eprintln!("SKIPPED: {error}")).ok()?;
    Some(Pebble::start(&cluster.lab, Pebble::NINETY_DAYS).unwrap())
}

/// The CA has the recorded URL, but knows neither the account nor the open order, which has expired.
fn assert_orders_end(cluster: &Cluster, pebble: &Pebble) {
    let names = ["open.example.org", "failed.example.org"];
    for name in names.into_iter().chain(["issued.example.org"]) {
        pebble.set_addresses(name, &[Ipv4Addr::new(10, 99, 0, 11)]).unwrap();
    }
    cluster.rconctl("h1").line(&format!("swarm update {}", pebble.flags())).unwrap();
    for name in names {
        let curl = format!("curl -fsS --noproxy '*' --max-time 3 --cacert {} https://{name}/", quoted(&pebble.root_file()));
        eventually_prints(cluster, "h2", &curl, "page of the image");
    }
    assert_eq!(pebble.orders(), names.len(), "the stored certificate needs no order");
}
