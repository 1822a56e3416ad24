//! Clusters on seeded topologies of routers, firewalls, proxies, address families and names, in which one address changes.
//!
//! `RCON_TEST_LONG` runs 100 seeds. `RCON_SEED=N` repeats one, and `RCON_SEED=N..M` runs a range.

mod model;
mod trial;

use std::sync::Mutex;
use std::{panic, thread};

use rcon_lab::Nat;
use rcon_tests::{machine_can, seeds};

use model::{Node, Topology};

const DEFAULT_SEEDS: u64 = 3;
const LONG_SEEDS: u64 = 100;
/// Seeds that run side by side. Each mostly waits for timeouts.
const WORKERS: usize = 3;

#[test]
fn on_any_topology_every_node_gives_logs_and_all_containers_talk_also_after_an_address_changes() {
    if !machine_can() {
        return;
    }
    let seeds = seeds(DEFAULT_SEEDS, LONG_SEEDS);
    assert!(!seeds.is_empty(), "RCON_SEED is an empty range");
    let waiting = Mutex::new(seeds);
    let work = || Vec::from_iter(std::iter::from_fn(|| waiting.lock().unwrap().next()).filter(|seed| fails(*seed)));
    let mut failed = thread::scope(|scope| [(); WORKERS].map(|()| scope.spawn(work)).map(|worker| worker.join().unwrap()).concat());
    failed.sort_unstable();
    assert!(failed.is_empty(), "these seeds fail (RCON_SEED): {failed:?}");
}

fn fails(seed: u64) -> bool {
    let topology = Topology::of_seed(seed);
    if topology.nodes.iter().any(|node| node.is_behind(Nat::ProxyOnly))
        && let Err(error) = rcon_lab::proxy::find()
    {
        assert!(std::env::var_os("RCON_TEST_LONG").is_none(), "the long run needs a proxy: {error}");
        eprintln!("SKIPPED: topology {seed}: {error}");
        return false;
    }
    // A cluster reports cleartext and a daemon's panic by panicking.
    let outcome = panic::catch_unwind(|| trial::run(&seed.to_string(), &topology, topology.nodes.iter().map(Node::options).collect()));
    let outcome = outcome.unwrap_or_else(|_| Err(anyhow::anyhow!("see the panic above")));
    match &outcome {
        Ok(durations) => println!("seed {seed} passed: {durations}\n{topology}"),
        Err(error) => println!("seed {seed} failed: {error:#}\n{topology}"),
    }
    outcome.is_err()
}
