//! A container's network namespace outlives it while another process has one of its sockets.

use std::{
    io::ErrorKind,
    net::{Ipv6Addr, UdpSocket},
};

use anyhow::ensure;
use rcon_tests::{Cluster, eventually, inside};

use super::{probe::any_address, setup::Setup};

const PORT: u16 = 7100;

#[test]
fn a_socket_of_a_stopped_container_receives_nothing_once_its_lists_are_gone() {
    let Some(setup) = Setup::start(|| Cluster::one_manager(1)) else { return };
    let [other, open] = ["other", "open"].map(|name| setup.standalone(name, "h1", "--network plain"));
    let db = setup.standalone("db", "h1", "--network plain --allow-from none");
    let kept = inside(&db.namespace, || UdpSocket::bind((Ipv6Addr::UNSPECIFIED, PORT))).unwrap();
    kept.set_nonblocking(true).unwrap();
    let receives_nothing = |step: &str| {
        for to in db.addresses("plain") {
            inside(&other.namespace, || UdpSocket::bind((any_address(to), 0))?.send_to(b"denied", (to, PORT))).unwrap();
        }
        // These probes follow the datagrams through the same bridge.
        setup.wait_until_reached(&other, &open.addresses("plain"));
        assert_eq!(kept.recv(&mut [0; 8]).map_err(|error| error.kind()), Err(ErrorKind::WouldBlock), "{step}");
    };
    receives_nothing("while it runs");

    setup.h1().line("stop db").unwrap();
    eventually("its lists are gone", || {
        ensure!(!setup.shell("h1", "rcon-overlay", "nft list tables").contains("rcon_policy"));
        Ok(())
    });
    receives_nothing("after its stop");

    setup.h1().line("start db").unwrap();
    setup.wait_until_reached(&setup.container("h1", "db"), &open.addresses("plain"));
    receives_nothing("after its next start");
}
