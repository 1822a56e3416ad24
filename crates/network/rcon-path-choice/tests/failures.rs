//! Failover, fallback, and what must not cause either.

use rcon_path_choice::{Route, SecretKey};

use crate::{
    router::Mode::{self, Filtering, Masquerade, Random},
    world::{RELAYS, World, seeds},
};

/// A pair that has had its final path for a while.
fn settled(seed: u64, sites: [&[Mode]; 2]) -> World {
    let mut world = World::sites(seed, sites);
    world.run(6000 + seed * 65 % 500);
    world
}

#[test]
fn traffic_resumes_within_three_seconds_when_its_relay_loses_power() {
    for (seed, idle) in seeds().flat_map(|seed| [(seed, false), (seed, true)]) {
        let mut world = settled(seed, [&[Random], &[Random]]);
        let [first, second] = world.routes();
        assert_eq!(first, second, "seed {seed}");
        if idle {
            world.traffic = false;
            world.run(12_000);
            world.traffic = true;
        }
        world.relays_up[usize::from(first == Some(Route::Relay(RELAYS[1])))] = false;
        let gap = world.longest_gap(8000);
        assert!(gap <= 3000, "seed {seed}, idle {idle}: {gap} ms");
        world.relays_up = [true; 2];
        assert!(world.longest_gap(70_000) < 200, "seed {seed}");
        assert_eq!(world.routes(), [first; 2], "seed {seed}");
    }
}

#[test]
fn a_direct_path_that_dies_in_either_direction_falls_back_within_three_seconds_and_returns() {
    for (seed, cut) in seeds().flat_map(|seed| [[true, true], [true, false], [false, true]].map(|cut| (seed, cut))) {
        for sites in [[&[Masquerade][..], &[Masquerade]], [&[Random], &[]]] {
            let mut world = settled(seed, sites);
            world.direct_cut = cut;
            let gap = world.longest_gap(4000);
            assert!(gap <= 3000 && world.is_relayed(), "seed {seed}, {cut:?}, {sites:?}: {gap} ms");
            let lost = world.lost();
            world.run(10_000);
            world.direct_cut = [false; 2];
            assert!(world.within(40_000, World::is_direct), "seed {seed}, {cut:?}, {sites:?}");
            assert_eq!(world.lost(), lost, "seed {seed}, {cut:?}, {sites:?}");
        }
    }
}

#[test]
fn a_direct_path_is_back_at_once_after_a_short_outage() {
    for seed in seeds() {
        let mut world = settled(seed, [&[Masquerade], &[Masquerade]]);
        world.direct_cut = [true; 2];
        world.run(4000);
        world.direct_cut = [false; 2];
        assert!(world.within(2000, World::is_direct), "seed {seed}");
    }
}

#[test]
fn traffic_resumes_within_ten_seconds_when_a_public_address_changes_and_becomes_direct_again() {
    let pairs: [[&[Mode]; 2]; 4] = [[&[Masquerade], &[Masquerade]], [&[Filtering], &[Filtering]], [&[Random], &[]], [&[Random], &[Random]]];
    for (seed, sites) in seeds().flat_map(|seed| pairs.map(|sites| (seed, sites))) {
        let mut world = settled(seed, sites);
        let was_direct = world.is_direct();
        world.change_public_address(0);
        let gap = world.longest_gap(12_000);
        assert!(gap <= 10_000, "seed {seed}, {sites:?}: {gap} ms");
        assert!(world.longest_gap(35_000) < 200, "seed {seed}, {sites:?}");
        assert_eq!(world.is_direct(), was_direct, "seed {seed}, {sites:?}");
    }
}

#[test]
fn a_new_public_address_is_tried_without_the_silence() {
    for (seed, outage) in seeds().flat_map(|seed| [0, 2500, 15_000].map(|outage| (seed, outage))) {
        let mut world = settled(seed, [&[Filtering], &[Filtering]]);
        world.direct_cut = [true; 2];
        world.run(outage);
        world.direct_cut = [false; 2];
        world.change_public_address(0);
        let new = Some(Route::Direct((world.routers[0].outside, 51820).into()));
        assert!(world.within(10_000, |world| world.is_direct() && world.routes()[1] == new), "seed {seed}, after {outage} ms");
    }
}

#[test]
fn a_host_that_stalls_for_two_seconds_changes_no_path() {
    for (seed, mode) in seeds().flat_map(|seed| [(seed, Masquerade), (seed, Random)]) {
        let mut world = settled(seed, [&[Masquerade], &[mode]]);
        let changes = world.changes();
        for (index, pause) in [(0, 1000), (1, 50), (1, 300), (0, 50), (0, 3000)] {
            world.nodes[index].stalled_until = world.now + 2000;
            world.run(2000 + pause);
        }
        assert_eq!(world.changes(), changes, "seed {seed}, {mode:?}");
    }
}

#[test]
fn a_helper_that_restarts_loses_no_packet_and_keeps_its_path() {
    for (seed, mode) in seeds().flat_map(|seed| [(seed, Masquerade), (seed, Random)]) {
        let mut world = settled(seed, [&[Masquerade], &[mode]]);
        let (routes, lost) = (world.routes(), world.lost());
        for restarted in [&[0][..], &[1], &[0, 1]] {
            restarted.iter().for_each(|index| world.restart(*index));
            world.run(8000);
            assert_eq!((world.routes(), world.lost()), (routes, lost), "seed {seed}, {mode:?}, {restarted:?}");
        }
    }
}

#[test]
fn a_direct_path_outlives_the_peers_helper() {
    for seed in seeds() {
        let mut world = settled(seed, [&[Masquerade], &[Masquerade]]);
        let lost = world.lost();
        world.nodes[1].machine = None;
        world.run(20_000);
        assert!(matches!(world.routes()[0], Some(Route::Direct(_))), "seed {seed}");
        world.restart(1);
        world.run(5000);
        assert_eq!((world.is_direct(), world.lost()), (true, lost), "seed {seed}");
    }
}

#[test]
fn a_host_that_reboots_is_reached_within_a_second_and_directly_soon() {
    for (seed, down) in seeds().flat_map(|seed| [(seed, 3000), (seed, 60_000)]) {
        let mut world = settled(seed, [&[Masquerade], &[Masquerade]]);
        (world.nodes[1].machine, world.direct_cut[1]) = (None, true);
        world.run(down);
        assert!(down < 10_000 || world.routes()[0].is_none(), "seed {seed}");
        (world.nodes[1].wireguard, world.direct_cut[1]) = (Default::default(), false);
        world.restart(1);
        assert!(world.longest_gap(3000) <= 1000, "seed {seed}, down for {down} ms");
        assert!(world.within(40_000, World::is_direct), "seed {seed}, down for {down} ms");
    }
}

#[test]
fn new_wireguard_keys_change_no_path_although_the_peer_hears_of_them_late() {
    for seed in seeds() {
        let mut world = settled(seed, [&[Masquerade], &[Masquerade]]);
        let changes = world.changes();
        (world.nodes[0].local.secret, world.nodes[1].local.secret) = (SecretKey::new([201; 32]), SecretKey::new([202; 32]));
        for index in 0..2 {
            world.run(8000);
            world.nodes[index].peer.public_key = world.nodes[1 - index].local.secret.public_key();
        }
        world.traffic = false;
        world.run(200_000);
        assert!(world.is_direct() && world.changes() == changes && world.nodes.iter().all(|node| node.rejected.is_empty()), "seed {seed}");
    }
}
