//! Sees to it in every test with a cluster that no frame of an encrypted network was on the wire as it is, whatever the test is about.

use std::{
    collections::BTreeSet,
    net::Ipv4Addr,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use anyhow::Context;
use ipnet::Ipv4Net;
use rcon_lab::{
    Lab,
    capture::{Frame, Lookout, Sightings},
};
use serde_json::Value;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use crate::rconctl::Rconctl;

/// Lists the overlays of all stacks.
const LIST_STACK_NETWORKS: &str = "network ls --quiet --no-trunc --filter driver=overlay --filter label=com.docker.stack.namespace";

const LIST_OVERLAYS: &str = "network ls --quiet --no-trunc --filter driver=overlay";

/// Runs `work` in a lab that is not a [`Cluster`](crate::Cluster). Afterwards `manager` must have a stack, all networks of stacks must be
/// encrypted, and none of their frames may have been sent in cleartext.
pub fn assert_stacks_are_encrypted(lab: &Lab, manager: &str, work: impl FnOnce()) {
    let mut secrecy = Secrecy::begin(lab);
    work();
    let rconctl = Rconctl { lab, host: manager, secrecy: &secrecy };
    secrecy.inspect(&rconctl, rconctl.line(LIST_STACK_NETWORKS));
    secrecy.end().unwrap();
    let subnets = secrecy.networks.into_inner().unwrap_or_else(PoisonError::into_inner).subnets;
    assert!(!subnets.is_empty() && subnets.iter().all(|subnet| subnet.is_encrypted), "{subnets:?}");
}

/// What is known of the encrypted networks, and who looks for their frames.
#[derive(Debug)]
pub(crate) struct Secrecy {
    lookout: Option<Lookout>,
    networks: Mutex<Networks>,
}

#[derive(Debug, Default)]
struct Networks {
    subnets: Vec<Subnet>,
    /// Each network counts as it was first seen, since one that is encrypted later has sent cleartext before.
    ids: BTreeSet<String>,
    /// Why a network could not be inspected.
    failure: Option<String>,
}

/// One network's use of an address range. A later network may use the same range.
#[derive(Debug)]
struct Subnet {
    range: Ipv4Net,
    is_encrypted: bool,
    /// Since the Unix epoch, like the time of a frame.
    created: Duration,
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

    /// Finds the overlays that scripts and other clients have created.
    pub(crate) fn learn_overlays(&self, rconctl: &Rconctl<'_>) {
        self.inspect(rconctl, rconctl.line(LIST_OVERLAYS));
    }

    /// At the end of a test, finds the stacks that scripts and other clients have deployed. Returns whether this host has answered,
    /// since the test may have stopped it.
    pub(crate) fn learn_remaining(&self, rconctl: &Rconctl<'_>) -> bool {
        let command: Vec<&str> = ["timeout", "10", "rconctl"].into_iter().chain(LIST_STACK_NETWORKS.split(' ')).collect();
        let Ok(ids) = rconctl.lab.run(rconctl.host, &command).and_then(|finished| finished.success()) else { return false };
        self.inspect(rconctl, Ok(ids));
        true
    }

    fn inspect(&self, rconctl: &Rconctl<'_>, ids: anyhow::Result<String>) {
        let mut networks = self.networks.lock().unwrap_or_else(PoisonError::into_inner);
        let inspected = ids.and_then(|ids| {
            for id in ids.split_whitespace() {
                if networks.ids.insert(id.to_owned()) {
                    networks.add(&rconctl.object(&["network", "inspect", id])?)?;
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
    fn add(&mut self, network: &Value) -> anyhow::Result<()> {
        let created = OffsetDateTime::parse(network["Created"].as_str().context("it has no time of creation")?, &Rfc3339)?;
        let (created, is_encrypted) = ((created - OffsetDateTime::UNIX_EPOCH).unsigned_abs(), network["Encrypted"] == true);
        let subnets = network["IPAM"]["Config"].as_array().into_iter().flatten();
        let ranges = subnets.filter_map(|subnet| subnet["Subnet"].as_str()?.parse().ok());
        self.subnets.extend(ranges.map(|range| Subnet { range, is_encrypted, created }));
        self.subnets.sort_by_key(|subnet| subnet.created);
        Ok(())
    }

    /// Whether the first frame with this address is a leak. Later frames are not recorded, so it also counts as one if the address has
    /// ended up in an encrypted network.
    fn is_leak(&self, address: Ipv4Addr, frame: &Frame) -> bool {
        // No container has a subnet's network address, but WireGuard's receiver index and counter can spell 02:42:0a:00:00:00.
        let owners = || self.subnets.iter().filter(|subnet| subnet.range.contains(&address) && address != subnet.range.network());
        let (then, last) = (owners().rfind(|subnet| subnet.created <= frame.time), owners().next_back());
        then.into_iter().chain(last).any(|subnet| subnet.is_encrypted)
    }

    fn check(&self, Sightings { named, lost }: &Sightings) -> Result<(), String> {
        match named.iter().find(|(address, frame)| self.is_leak(**address, frame)) {
            Some((address, frame)) => Err(format!("{address} of an encrypted network was named in the clear: {frame:02x?}")),
            None if *lost > 0 && self.subnets.iter().any(|subnet| subnet.is_encrypted) => Err(format!("the capture lost {lost} frames")),
            None => self.failure.clone().map_or(Ok(()), Err),
        }
    }
}

#[cfg(test)]
mod tests {
    use rcon_lab::capture::Direction;
    use serde_json::json;

    use super::*;

    fn network(second: u8, is_encrypted: bool) -> Value {
        json!({"Created": format!("1970-01-01T00:00:{second}Z"), "Encrypted": is_encrypted, "IPAM": {"Config": [{"Subnet": "10.0.0.0/24"}]}})
    }

    #[test]
    fn lost_frames_and_uninspected_networks_fail_the_check() {
        let mut networks = Networks::default();
        networks.add(&network(10, true)).unwrap();
        assert_eq!(networks.check(&Sightings::default()), Ok(()));
        assert_eq!(networks.check(&Sightings { lost: 2, ..Sightings::default() }), Err("the capture lost 2 frames".into()));
        networks.failure = Some("no answer".into());
        assert_eq!(networks.check(&Sightings::default()), Err("no answer".into()));
    }

    #[test]
    fn a_plain_network_that_reuses_a_subnet_hides_no_earlier_leak() {
        let mut networks = Networks::default();
        networks.add(&network(10, true)).unwrap();
        networks.add(&network(20, false)).unwrap();
        let seen_at = |second| {
            let time = Duration::from_secs(second);
            let frame = Frame { port: "h1".into(), direction: Direction::FromHost, time, segments: None, bytes: Vec::new() };
            networks.check(&Sightings { named: [(Ipv4Addr::new(10, 0, 0, 2), frame)].into(), lost: 0 })
        };
        assert!(seen_at(15).unwrap_err().contains("10.0.0.2"));
        assert_eq!(seen_at(25), Ok(()));
    }
}
