//! Updates of the tables, and sessions on demand.

use rcon_packet::control::{Command, Reply, Station, Tables, TablesUpdate};
use rcon_types::{MacAddr, Revision};

use crate::lab::{Host, Lab, MTU, eventually, node, possible};

fn update(host: &Host, old: &Tables, new: &Tables) -> Reply {
    host.ask(Command::UpdateTables(Box::new(TablesUpdate::between(old, new).unwrap())))
}

fn idle(host: &Host) -> Vec<bool> {
    host.status().unwrap().peers.iter().map(|peer| peer.idle).collect()
}

/// Starts tunnels that make sessions on demand. The containers send no multicast, which would be traffic for every peer.
fn on_demand(count: u8) -> Lab {
    let mut lab = Lab::new(count);
    for at in 0..lab.hosts.len() {
        lab.hosts[at].start();
        let host = &lab.hosts[at];
        host.container.sysctl("ipv6/conf/eth0/disable_ipv6", "1");
        host.overlay.sysctl("ipv6/conf/all/disable_ipv6", "1");
        for other in 1..=count {
            host.container.ip(&format!("neigh add 10.0.0.{other} lladdr {} dev eth0", crate::lab::station(other)));
        }
        assert_eq!(host.ask(Command::SetOnDemand(true)), Reply::OnDemandSet);
        host.apply(lab.tables(at));
        host.plug("tap0", MTU);
    }
    lab
}

#[test]
fn packets_follow_an_update_also_after_the_tunnel_was_killed() {
    if !possible(&[]) {
        return;
    }
    let mut lab = Lab::with_tunnels(2);
    let mut with = Tables { revision: Revision(3), ..lab.tables(0) };
    with.networks[0].stations.extend((0..200).map(|last| Station { mac: MacAddr([4, 0, 0, 0, 0, last]), node: node(2) }));
    let mut without = Tables { revision: Revision(2), ..with.clone() };
    without.networks[0].stations.remove(0);
    assert_eq!(update(&lab.hosts[0], &lab.tables(0), &without), Reply::Applied { revision: Revision(2) });
    let host = &mut lab.hosts[0];
    assert!(!host.container.pings("10.0.0.2"));
    let stored = host.directory.path().join("tables.json");
    let is_stored = || std::fs::read(&stored).is_ok_and(|bytes| serde_json::from_slice::<Tables>(&bytes).unwrap() == without);
    eventually("the large change is stored as whole tables", || is_stored().then_some(()));

    assert_eq!(update(host, &without, &with), Reply::Applied { revision: Revision(3) });
    assert!(host.container.is_answered_by("10.0.0.2"));
    assert!(matches!(update(host, &without, &without), Reply::Failed(_)), "its base is no longer in force");
    eventually("the small change is stored as an update", || stored.with_extension("update").exists().then_some(()));
    host.kill();
    host.start();
    assert_eq!(host.status().unwrap().revision, Revision(3));
    eventually("the containers reach each other again", || host.container.pings("10.0.0.2").then_some(()));
}

#[test]
fn a_peer_on_demand_gets_nothing_until_there_is_traffic_and_loses_no_packet() {
    if !possible(&[]) {
        return;
    }
    let lab = on_demand(3);
    let (a, b) = (&lab.hosts[0], &lab.hosts[1]);
    assert_eq!(idle(a), [true, true]);
    assert!(a.container.is_answered_by("10.0.0.2"));
    assert_eq!((idle(a), a.status().unwrap().peers[1].tx_bytes), (vec![false, true], 0));
    assert!(matches!(a.ask(Command::ActiveStatus), Reply::Status(status) if status.peers.len() == 1));

    // Only one side forgets the session. A single packet of the other makes it start a handshake.
    let mut alone = Tables { peers: Vec::new(), ..lab.tables(0) };
    (alone.networks[0].stations, alone.networks[0].replicate_to) = Default::default();
    a.apply(alone);
    a.apply(lab.tables(0));
    b.container.pings("10.0.0.1");
    assert!(b.container.is_answered_by("10.0.0.1"));

    assert_eq!(a.ask(Command::SetOnDemand(false)), Reply::OnDemandSet);
    eventually("all peers have a session", || a.status().unwrap().peers.iter().all(|peer| peer.connected).then_some(()));
}

#[test]
#[ignore = "waits for sessions to expire"]
fn a_peer_on_demand_is_idle_again_after_its_traffic_and_comes_back() {
    if !possible(&[]) {
        return;
    }
    let lab = on_demand(2);
    let a = &lab.hosts[0];
    assert!(a.container.is_answered_by("10.0.0.2"));
    let begin = std::time::Instant::now();
    while lab.hosts.iter().any(|host| idle(host) == [false]) {
        assert!(begin.elapsed().as_secs() < 360, "the session is kept without traffic");
        std::thread::park_timeout(std::time::Duration::from_secs(1));
    }
    assert!(a.container.is_answered_by("10.0.0.2"));
}
