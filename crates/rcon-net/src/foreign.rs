//! Looking for somebody else's firewall that drops what our networks need, when the host's ruleset changed.

use std::{
    fs,
    process::{Command, Stdio},
};

use rcon_netplan::{
    HostNetwork, MESH_NETWORK,
    foreign::{Dropped, Obstacle, obstacles, older_obstacles},
    names::HOST_LINK,
};
use rcon_types::{Failure, FailureKind, NetworkId};

use crate::{Problem, firewall, handle::Handle};

/// Larger rulesets are not looked through.
const MAX_RULESET_BYTES: usize = 16 << 20;

/// What was found, and in which ruleset.
#[derive(Debug, Default)]
pub(crate) struct ForeignFirewall {
    looked_at: Option<Question>,
    found: Vec<Obstacle>,
    /// In tables that have no generation: looked for each time, where there are any.
    older: Vec<Obstacle>,
}

/// What the answer depends on.
#[derive(Debug, PartialEq, Eq)]
struct Question {
    generation: u32,
    links: Vec<String>,
    ports: Vec<u16>,
}

impl Question {
    fn new(generation: u32, desired: &HostNetwork) -> Self {
        let overlays = desired.needs_link().then(|| HOST_LINK.to_owned());
        let bridges = desired.bridges.values().filter(|bridge| bridge.has_egress()).map(|bridge| bridge.device.clone());
        let of = |encrypted: bool, port| desired.networks.values().any(|network| network.encrypted == encrypted).then_some(port);
        let ports: Vec<u16> = of(false, desired.node.data_port).into_iter().chain(of(true, desired.node.encrypted_port)).collect();
        Self { generation, links: overlays.into_iter().chain(bridges).collect(), ports }
    }
}

impl ForeignFirewall {
    /// Whether there are other networks than at the last look.
    pub(crate) fn knows_nothing_of(&self, desired: &HostNetwork) -> bool {
        self.looked_at.as_ref().is_some_and(|last| *last != Question::new(last.generation, desired))
    }

    /// Looks, unless nothing changed since the last time.
    pub(crate) fn look(&mut self, host: &mut Handle, desired: &HostNetwork) {
        let Ok(generation) = firewall::generation(&mut host.netfilter) else { return };
        let question = Question::new(generation, desired);
        let older = older(host, &question);
        if self.looked_at.as_ref() == Some(&question) {
            self.older = older;
            return;
        }
        // Without the elements of sets: there may be thousands of them.
        let listing = host.run(|| {
            Command::new("nft").args(["--stateless", "--terse", "--numeric-protocol", "list", "ruleset"]).stdin(Stdio::null()).output()
        });
        if let Ok(output) = listing
            && output.stdout.len() <= MAX_RULESET_BYTES
        {
            self.found = obstacles(&String::from_utf8_lossy(&output.stdout), &question.links, &question.ports);
            self.looked_at = Some(question);
        }
        self.older = older;
    }

    /// The problems of the networks that suffer.
    pub(crate) fn problems(&self, desired: &HostNetwork) -> Vec<Problem> {
        let mut problems = Vec::new();
        for obstacle in self.found.iter().chain(&self.older) {
            let failure = Failure::new(FailureKind::FailedPrecondition, obstacle.message()).hint(obstacle.hint.clone());
            problems.extend(suffering(desired, &obstacle.dropped).map(|id| Problem { network: Some(id), failure: failure.clone() }));
        }
        problems
    }
}

/// Obstacles in the kernel's older tables, which `nft` does not show. Nothing is run where nobody uses them, as asking would make them.
fn older(host: &Handle, question: &Question) -> Vec<Obstacle> {
    let families =
        [("ip", "iptables", "/proc/thread-self/net/ip_tables_names"), ("ip6", "ip6tables", "/proc/thread-self/net/ip6_tables_names")];
    let mut found = Vec::new();
    for (family, program, tables) in families {
        let save = |variant: &str| Command::new(format!("{program}{variant}-save")).args(["-t", "filter"]).stdin(Stdio::null()).output();
        let saved = host.run(|| {
            let in_use = fs::read_to_string(tables).is_ok_and(|names| names.lines().any(|name| name == "filter"));
            // Where there is but one variant, it is the older one that has made these tables.
            if in_use { save("-legacy").or_else(|_| save("")).map(Some) } else { Ok(None) }
        });
        if let Ok(Some(output)) = saved
            && output.stdout.len() <= MAX_RULESET_BYTES
        {
            found.extend(older_obstacles(&String::from_utf8_lossy(&output.stdout), family, &question.links, &question.ports));
        }
    }
    found
}

fn suffering<'a>(desired: &'a HostNetwork, dropped: &'a Dropped) -> impl Iterator<Item = NetworkId> + 'a {
    let overlays = desired.networks.iter().filter(|(id, network)| match dropped {
        Dropped::Forwarded { link } => link == HOST_LINK && (network.has_egress() || **id == MESH_NETWORK),
        Dropped::Incoming { port } => *port == if network.encrypted { desired.node.encrypted_port } else { desired.node.data_port },
    });
    let bridges = desired.bridges.iter().filter(|(_, bridge)| matches!(dropped, Dropped::Forwarded { link } if *link == bridge.device));
    overlays.map(|(id, _)| *id).chain(bridges.map(|(id, _)| *id))
}
