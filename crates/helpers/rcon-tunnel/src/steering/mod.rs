//! Has the kernel put each frame into a queue of its peer's [lane](crate::lane), by a program on the TAP (`TUNSETSTEERINGEBPF`, Linux 4.16).
//!
//! It decides only where a frame waits. Whom the frame is for is looked up again by whoever reads it, so that without the program, or with a map
//! that is behind, everything goes where it belongs, and less fairly.

mod bpf;
mod program;

use std::{collections::HashMap, io, os::fd::AsFd};

use self::{bpf::Map, program::Key};
use crate::{forwarding::Forwarding, limits::STEERED_STATIONS};

/// The kernel's map from stations to the first queues of their lanes.
#[derive(Debug)]
pub(crate) struct Steering {
    map: Map,
    /// What is in it.
    known: HashMap<Key, u32>,
    threads: usize,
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
        let wanted = self.wanted(forwarding);
        for (key, _) in self.known.extract_if(|key, _| !wanted.contains_key(key)) {
            self.map.remove(&key)?;
        }
        for (key, queue) in wanted {
            if self.known.get(&key) != Some(&queue) {
                self.map.insert(&key, queue)?;
                self.known.insert(key, queue);
            }
        }
        for network in forwarding.networks.iter().filter(|network| !network.tap.is_steered()) {
            let program = bpf::load(&program::queue_of_frame(self.map.as_fd(), network.vni, self.threads))?;
            network.tap.steer(program.as_fd())?;
        }
        Ok(())
    }

    fn wanted(&self, forwarding: &Forwarding) -> HashMap<Key, u32> {
        let stations = forwarding.networks.iter().flat_map(|network| network.stations().map(move |station| (network, station)));
        let steered = stations.filter_map(|(network, (mac, peer))| {
            let queues = forwarding.peers[peer].lane().queues(self.threads);
            network.tap.queue(queues.end - 1).map(|_| (program::key(network.vni, mac), queues.start as u32))
        });
        steered.take(STEERED_STATIONS as usize).collect()
    }
}
