//! Floating addresses of both families in the kernel: added, announced, heard, probed for and removed.

use std::{cell::RefCell, path::Path};

use rcon_net::{FloatingAddresses, FloatingOrder, FloatingStatus, own_addresses};

use crate::support::{DEADLINE, eventually, inside, lab, run};

const ADDRESSES: [&str; 2] = ["10.77.0.100", "fd77::100"];

fn order(addresses: &[&str], generation: Option<u64>) -> FloatingOrder {
    FloatingOrder { addresses: addresses.iter().map(|address| address.parse().unwrap()).collect(), generation, ..FloatingOrder::default() }
}

fn step(host: &Path, floating: &mut FloatingAddresses, order: &FloatingOrder) -> FloatingStatus {
    let status = inside(host, || floating.reconcile(order));
    assert_eq!(status.error, None);
    status
}

/// Makes the host the confirmed holder.
fn take(host: &Path, addresses: &[&str]) -> (FloatingAddresses, FloatingOrder) {
    let (mut floating, mut order) = (FloatingAddresses::default(), order(addresses, Some(1)));
    let unconfirmed = step(host, &mut floating, &order);
    assert!(!unconfirmed.is_holding);
    order.stored_token = unconfirmed.token;
    assert!(step(host, &mut floating, &order).is_holding);
    (floating, order)
}

fn has(host: &Path, address: &str) -> bool {
    run(host, "ip -o addr show dev eth0").contains(&format!(" {address}/"))
}

#[test]
fn a_new_holder_announces_the_address_and_the_former_one_yields() {
    let Some(lab) = lab(2) else { return };
    let client = lab.outsider("client", &["10.77.0.50/24", "fd77::50/64"]);
    let (first, second) = (&lab.hosts[0].namespace, &lab.hosts[1].namespace);
    let mac = run(second, "ip -br link show eth0").split_whitespace().nth(2).unwrap().to_owned();
    for address in ADDRESSES {
        run(&client, &format!("ip neigh replace {address} lladdr 02:00:00:00:00:01 dev eth0 nud stale"));
        let (former, stale) = take(first, &[address]);
        assert!(has(first, address));
        assert!(!inside(first, own_addresses).unwrap().contains(&stale.addresses[0]));
        let neighbour = address.replace("100", "101");
        assert!(!run(first, &format!("ip route get {neighbour}")).contains(&format!("src {address} ")));

        let (mut holder, confirmed) = take(second, &[address]);
        let former = RefCell::new(former);
        // Before the former holder's next step, which might announce the address again.
        eventually("the announcement", || run(&client, &format!("ip neigh show to {address}")).contains(&mac));
        eventually("the release", || !step(first, &mut former.borrow_mut(), &stale).is_holding);
        assert!(!has(first, address));
        assert!(step(second, &mut holder, &confirmed).is_on_link);

        // After a restart, and with the setting removed.
        step(second, &mut FloatingAddresses::default(), &FloatingOrder::default());
        assert!(!has(second, address));
    }
}

#[test]
fn an_unconfirmed_holder_takes_only_an_address_that_nobody_has() {
    let Some(lab) = lab(1) else { return };
    lab.outsider("owner", &["10.77.0.100/24", "fd77::100/64"]);
    let host = &lab.hosts[0].namespace;
    // Unanswered, a node needs at most 4 s.
    let takes = |address: &str| {
        let (mut floating, order) = (FloatingAddresses::default(), order(&[address], Some(1)));
        let taken = async {
            while !step(host, &mut floating, &order).is_holding {
                floating.until_due().await;
            }
        };
        lab.wait(async { tokio::time::timeout(DEADLINE, taken).await.is_ok() })
    };
    for address in ADDRESSES {
        assert!(!takes(address), "{address} is in use");
    }
    assert!(takes("10.77.0.101") && has(host, "10.77.0.101"));
}

#[test]
fn the_operators_addresses_stay_and_a_routed_one_follows_the_default_route() {
    let Some(lab) = lab(1) else { return };
    let host = &lab.hosts[0].namespace;
    run(host, "ip addr add fd77::100/128 dev eth0 nodad && ip route add default via 10.77.0.254");
    let (mut floating, confirmed) = take(host, &["192.0.2.10", "fd77::100"]);
    assert!(has(host, "192.0.2.10") && !step(host, &mut floating, &confirmed).is_on_link);
    lab.wait(lab.net(0).destroy()).unwrap();
    assert!(!has(host, "192.0.2.10"));
    step(host, &mut floating, &order(&["192.0.2.10", "fd77::100"], None));
    assert!(has(host, "fd77::100") && has(host, "10.77.0.1"));
}
