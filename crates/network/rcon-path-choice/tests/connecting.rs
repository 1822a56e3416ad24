//! The first path, and the upgrade to a direct one.

use rcon_path_choice::{Endpoint, Route};

use crate::{
    router::Mode::{self, Blocked, Filtering, Masquerade, Random},
    world::{World, seeds},
};

const SITES: [&[Mode]; 8] =
    [&[], &[Masquerade], &[Filtering], &[Masquerade, Masquerade], &[Masquerade, Filtering], &[Random], &[Masquerade, Random], &[Blocked]];

#[test]
fn every_pair_of_sites_connects_within_a_second_and_is_direct_within_two_where_the_routers_allow_it() {
    for (seed, a, b) in seeds().flat_map(|seed| SITES.into_iter().flat_map(move |a| SITES.map(|b| (seed, a, b)))) {
        let case = format!("seed {seed}, {a:?} and {b:?}");
        let mut world = World::sites(seed, [a, b]);
        let has = |mode| a.contains(&mode) || b.contains(&mode);
        assert!(world.within(1000, |world| !world.replies.is_empty()), "{case}: no reply");
        if !has(Blocked) && (a.is_empty() || b.is_empty() || !has(Random)) {
            assert!(world.within(2000 - world.now, World::is_direct), "{case}: {:?}", world.routes());
        } else {
            world.run(2000);
            assert!(world.is_relayed(), "{case}: {:?}", world.routes());
        }
        world.run(500);
        let changes = world.changes();
        assert!(world.longest_gap(3000) < 200, "{case}");
        assert_eq!(world.changes(), changes, "{case}");
        assert!(world.nodes.iter().all(|node| node.rejected.is_empty()), "{case}");
    }
}

#[test]
fn no_packet_is_lost_while_a_pair_becomes_direct() {
    for seed in seeds() {
        let mut world = World::sites(seed, [&[Masquerade], &[Masquerade]]);
        world.traffic = false;
        assert!(world.within(1000, World::is_relayed), "seed {seed}");
        world.traffic = true;
        world.run(3000);
        assert_eq!((world.is_direct(), world.lost()), (true, 0), "seed {seed}");
    }
}

#[test]
fn double_nat_is_passed_without_knowing_ttls_at_once_across_the_internet_and_at_the_second_attempt_next_door() {
    for (seed, (hops, limit)) in seeds().flat_map(|seed| [(6, 2000), (1, 42_000)].map(|case| (seed, case))) {
        let mut world = World::sites(seed, [&[Masquerade], &[Masquerade, Masquerade]]);
        (world.hops, world.reports_ttl) = (hops, false);
        assert!(world.within(limit, World::is_direct), "seed {seed}, {hops} hops");
    }
}

#[test]
fn after_a_failed_attempt_both_nodes_are_silent_for_over_thirty_seconds_and_wireguard_never_calls_the_router() {
    for seed in seeds() {
        let mut world = World::sites(seed, [&[Masquerade], &[Masquerade]]);
        world.direct_cut = [true; 2];
        world.run(10_000);
        assert!(world.is_relayed() && world.nodes.iter().all(|node| node.endpoints.is_empty()), "seed {seed}");
        world.direct_cut = [false; 2];
        assert!(world.within(30_000, World::is_direct), "seed {seed}");
        let is_router = |route: &Route| matches!(route, Route::Direct(to) if world.routers.iter().any(|router| router.outside == to.ip()));
        let mut probes: Vec<_> = world.nodes.iter().flat_map(|node| &node.sent).filter(|(_, route, _)| is_router(route)).collect();
        probes.sort();
        assert!(probes.windows(2).any(|pair| pair[1].0 - pair[0].0 > 30_000 && pair[1].2 == Some(2)), "seed {seed}");
    }
}

#[test]
fn two_nodes_in_one_lan_use_their_private_addresses_also_without_a_relay() {
    for (seed, mode, relays_up) in seeds().flat_map(|seed| [(seed, Masquerade, true), (seed, Blocked, true), (seed, Random, false)]) {
        let mut world = World::lan(seed, mode);
        world.relays_up = [relays_up; 2];
        assert!(world.within(100, |world| !world.replies.is_empty()), "seed {seed}, {mode:?}");
        world.run(3000);
        assert!(world.nodes.iter().all(|node| node.changes == [Route::Direct(node.peer.advertised[0])]), "seed {seed}, {mode:?}");
    }
}

#[test]
fn a_node_behind_nat_reaches_a_public_one_without_a_relay_even_if_only_one_of_them_chooses_paths() {
    for (seed, absent) in seeds().flat_map(|seed| [None, Some(0), Some(1)].map(|absent| (seed, absent))) {
        let mut world = World::sites(seed, [&[Random], &[]]);
        world.relays_up = [false; 2];
        if let Some(index) = absent {
            let node = &mut world.nodes[index];
            (node.machine, node.wireguard.endpoint) = (None, Some(Endpoint::Direct(node.peer.advertised[0])));
        }
        world.run(20_000);
        assert_eq!(world.lost(), 0, "seed {seed}, {absent:?}");
        assert!(world.routes().iter().any(|route| matches!(route, Some(Route::Direct(_)))), "seed {seed}, {absent:?}");
    }
}

#[test]
fn a_lossy_or_slow_network_still_gets_a_direct_path() {
    for (seed, (loss, delay)) in seeds().flat_map(|seed| [(0.1, 20), (0.0, 300)].map(|case| (seed, case))) {
        let mut world = World::sites(seed, [&[Masquerade], &[Masquerade, Masquerade]]);
        (world.loss, world.delay) = (loss, delay);
        assert!(world.within(12_000, World::is_direct), "seed {seed}, loss {loss}");
        world.run(3000);
        let changes = world.changes();
        world.run(30_000);
        assert_eq!(world.changes(), changes, "seed {seed}, loss {loss}");
    }
}

#[test]
fn an_idle_pair_keeps_its_mappings_with_few_probes() {
    for (seed, mode) in seeds().flat_map(|seed| [(seed, Masquerade), (seed, Random)]) {
        let mut world = World::sites(seed, [&[Masquerade], &[mode]]);
        world.traffic = false;
        world.run(120_000);
        let before = world.nodes[0].sent.len();
        world.run(120_000);
        let sent = world.nodes[0].sent.len() - before;
        assert!(sent < 100, "seed {seed}, {mode:?}: {sent} datagrams");
        world.traffic = true;
        world.run(1000);
        assert_eq!((world.is_direct(), world.lost()), (mode == Masquerade, 0), "seed {seed}, {mode:?}");
    }
}
