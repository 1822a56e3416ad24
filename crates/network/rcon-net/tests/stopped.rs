//! The port of a stopped container, whose namespace the kernel may remove at once or much later.

use std::net::UdpSocket;

use crate::support::{
    DEADLINE, SILENCE,
    bridges::{bridge, settle, v4},
    container, ear, eventually, hears, lab,
};

#[test]
fn a_socket_that_outlives_its_container_neither_sends_nor_receives() {
    let Some(lab) = lab(1) else { return };
    settle(&lab, &[bridge(1, &[11, 12])]);
    let [kept, neighbour] = [11, 12].map(|number| ear(&lab.container(0, number), (v4(1, number), 7000)));
    let delivered = |wait| {
        let deliver =
            |(from, to): (&UdpSocket, &UdpSocket)| from.send_to(b"x", to.local_addr().unwrap()).is_ok() && hears(to, wait).is_some();
        [(&kept, &neighbour), (&neighbour, &kept)].map(deliver)
    };
    assert_eq!(delivered(DEADLINE), [true, true]);
    // A full pass would delete the port.
    eventually("no pass is due", || lab.is_quiet(0));

    lab.wait(lab.net(0).delete_container_namespace(container(11), false)).unwrap();
    settle(&lab, &[bridge(1, &[12])]);
    assert_eq!(delivered(SILENCE), [false, false]);
}
