//! Sees to it in every test with a cluster that no frame of an encrypted network was on the wire as it is, whatever the test is about.

use std::{
    collections::BTreeSet,
    net::Ipv4Addr,
    sync::{Mutex, PoisonError},
};

use ipnet::Ipv4Net;
use rcon_lab::{
    Lab,
    capture::{Lookout, Sightings},
};
use serde_json::Value;

use crate::rconctl::Rconctl;

/// Lists the overlays of all stacks.
const LIST_STACK_NETWORKS: &str = "network ls --quiet --no-trunc --filter driver=overlay --filter label=com.docker.stack.namespace";

/// What is known of the encrypted networks, and who looks for their frames.
#[derive(Debug)]
pub(crate) struct Secrecy {
    lookout: Option<Lookout>,
    networks: Mutex<Networks>,
}

#[derive(Debug, Default)]
struct Networks {
    sealed: BTreeSet<Ipv4Net>,
    /// Each network counts as it was first seen, since one that is encrypted later has sent cleartext before.
    ids: BTreeSet<String>,
    /// Why a network could not be inspected.
    failure: Option<String>,
}

impl Secrecy {
    /// Looks at everything between the hosts from now on.
    pub(crate) fn begin(lab: &Lab) -> Self {
        Self { lookout: Some(lab.look_out().expect("the fabric can be looked at")), networks: Mutex::default() }
    }

    /// Takes note of the networks that this command has just made.
    pub(crate) fn learn(&self, rconctl: &Rconctl<'_>, arguments: &[&str], output: &str) {
        let ids = match arguments {
            _ if arguments.contains(&"--help") => return,
            ["network", "create", ..] if arguments.iter().any(|argument| argument.ends_with("overlay")) => Ok(output.to_owned()),
            ["stack", "deploy" | "rollback", ..] => rconctl.line(LIST_STACK_NETWORKS),
            _ => return,
        };
        self.inspect(rconctl, ids);
    }

    /// At the end of a test, finds the stacks that scripts and other clients have deployed. The test may have stopped this host.
    pub(crate) fn learn_remaining(&self, rconctl: &Rconctl<'_>) {
        let command: Vec<&str> = ["timeout", "10", "rconctl"].into_iter().chain(LIST_STACK_NETWORKS.split(' ')).collect();
        if let Ok(ids) = rconctl.lab.run(rconctl.host, &command).and_then(|finished| finished.success()) {
            self.inspect(rconctl, Ok(ids));
        }
    }

    fn inspect(&self, rconctl: &Rconctl<'_>, ids: anyhow::Result<String>) {
        let mut networks = self.networks.lock().unwrap_or_else(PoisonError::into_inner);
        let inspected = ids.and_then(|ids| {
            for id in ids.split_whitespace() {
                if networks.ids.insert(id.to_owned()) {
                    networks.add(&rconctl.object(&["network", "inspect", id])?);
                }
            }
            Ok(())
        });
        if let Err(error) = inspected {
            networks.failure = Some(format!("a network could not be inspected: {error:#}"));
        }
    }

    /// Ends it, and says what was seen that nobody should have, or why that cannot be known.
    pub(crate) fn end(&mut self) -> Result<(), String> {
        let Some(Ok(sightings)) = self.lookout.take().map(Lookout::stop) else {
            return Err("nobody has looked at what is between the hosts".into());
        };
        self.networks.lock().unwrap_or_else(PoisonError::into_inner).check(&sightings)
    }
}

impl Networks {
    fn add(&mut self, network: &Value) {
        let subnets = network["IPAM"]["Config"].as_array().into_iter().flatten();
        for subnet in subnets.filter_map(|subnet| subnet["Subnet"].as_str()?.parse::<Ipv4Net>().ok()) {
            // A plain network may get what an encrypted one had before it.
            if network["Encrypted"] == true {
                self.sealed.insert(subnet)
            } else {
                self.sealed.remove(&subnet)
            };
        }
    }

    fn check(&self, Sightings { named, lost }: &Sightings) -> Result<(), String> {
        let sealed = &self.sealed;
        // No container has a subnet's network address, but WireGuard's receiver index and counter can spell 02:42:0a:00:00:00.
        let is_secret = |address: &Ipv4Addr| sealed.iter().any(|subnet| subnet.contains(address) && *address != subnet.network());
        match named.iter().find(|(address, _)| is_secret(address)) {
            Some((address, frame)) => Err(format!("{address} of an encrypted network was named in the clear: {frame:02x?}")),
            None if *lost > 0 && !sealed.is_empty() => Err(format!("the capture lost {lost} frames")),
            None => self.failure.clone().map_or(Ok(()), Err),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_frames_and_uninspected_networks_fail_the_check() {
        let mut networks = Networks { sealed: ["10.0.0.0/24".parse().unwrap()].into(), ..Networks::default() };
        assert_eq!(networks.check(&Sightings::default()), Ok(()));
        assert_eq!(networks.check(&Sightings { lost: 2, ..Sightings::default() }), Err("the capture lost 2 frames".into()));
        networks.failure = Some("no answer".into());
        assert_eq!(networks.check(&Sightings::default()), Err("no answer".into()));
    }
}
