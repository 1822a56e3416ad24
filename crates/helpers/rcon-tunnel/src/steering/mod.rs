//! Has the kernel put each frame into a queue of its peer's [lane](crate::lane), by a program on the TAP (`TUNSETSTEERINGEBPF`, Linux 4.16).
//!
//! It decides only where a frame waits. Whom the frame is for is looked up again by whoever reads it, so that without the program, or with a map
//! that is behind, everything goes where it belongs, and less fairly.

mod bpf;
mod program;

use std::{
    collections::HashMap,
    io,
    os::fd::AsFd,
    sync::{Arc, Weak},
};

use rcon_types::{MacAddr, Vni};

use self::bpf::Map;
use crate::{
    forwarding::{Forwarding, Network},
    limits::STEERED_STATIONS,
};

/// The kernel's map from stations to the first queues of their lanes.
#[derive(Debug)]
pub(crate) struct Steering {
    map: Map,
    /// What is in it.
    known: HashMap<Vni, Steered>,
    threads: usize,
}

/// The entries of one network.
#[derive(Debug, Default)]
struct Steered {
    queues: HashMap<MacAddr, u32>,
    /// The network, if all its stations have their entries.
    complete: Weak<Network>,
}

impl Steering {
    /// For TAPs that so many threads read.
    ///
    /// # Errors
    /// Where this kernel has no eBPF, or does not let this process use it.
    pub(crate) fn new(threads: usize) -> io::Result<Self> {
        Ok(Self { map: Map::new(STEERED_STATIONS)?, known: HashMap::new(), threads })
    }

    /// Makes the map say what the tables say, and gives each TAP its program.
    pub(crate) fn follow(&mut self, forwarding: &Forwarding) -> io::Result<()> {
        for (vni, gone) in self.known.extract_if(|vni, _| forwarding.network(*vni).is_none()) {
            gone.queues.keys().try_for_each(|mac| self.map.remove(&program::key(vni, *mac)))?;
        }
        for network in &forwarding.networks {
            if self.known.get(&network.vni).is_none_or(|known| !known.complete.ptr_eq(&Arc::downgrade(network))) {
                self.follow_network(forwarding, network)?;
            }
        }
        for network in forwarding.networks.iter().filter(|network| !network.tap.is_steered()) {
            let program = bpf::load(&program::queue_of_frame(self.map.as_fd(), network.vni, self.threads))?;
            network.tap.steer(program.as_fd())?;
        }
        Ok(())
    }

    fn follow_network(&mut self, forwarding: &Forwarding, network: &Arc<Network>) -> io::Result<()> {
        let others: usize = self.known.iter().filter(|(vni, _)| **vni != network.vni).map(|(_, known)| known.queues.len()).sum();
        let steered = network.stations().filter_map(|(mac, peer)| {
            let queues = forwarding.peers[peer].lane().queues(self.threads);
            network.tap.queue(queues.end - 1).map(|_| (mac, queues.start as u32))
        });
        let wanted: HashMap<MacAddr, u32> = steered.take((STEERED_STATIONS as usize).saturating_sub(others)).collect();
        let known = self.known.entry(network.vni).or_default();
        for (mac, _) in known.queues.extract_if(|mac, _| !wanted.contains_key(mac)) {
            self.map.remove(&program::key(network.vni, mac))?;
        }
        for (mac, queue) in wanted {
            if known.queues.get(&mac) != Some(&queue) {
                self.map.insert(&program::key(network.vni, mac), queue)?;
                known.queues.insert(mac, queue);
            }
        }
        if known.queues.len() == network.stations().count() {
            known.complete = Arc::downgrade(network);
        }
        Ok(())
    }
}
