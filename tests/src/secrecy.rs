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

use crate::rconctl::Rconctl;

/// What is known of the encrypted networks, and who looks for their frames.
#[derive(Debug)]
pub(crate) struct Secrecy {
    lookout: Option<Lookout>,
    sealed: Mutex<BTreeSet<Ipv4Net>>,
}

impl Secrecy {
    /// Looks at everything between the hosts from now on.
    pub(crate) fn begin(lab: &Lab) -> Self {
        Self { lookout: Some(lab.look_out().expect("the fabric can be looked at")), sealed: Mutex::default() }
    }

    /// Takes note of a network that has just been made, where this was the command that did it.
    pub(crate) fn learn(&self, rconctl: &Rconctl<'_>, arguments: &[&str]) {
        let ["network", "create", .., name] = arguments else { return };
        if !arguments.contains(&"overlay") {
            return;
        }
        let Ok(network) = rconctl.object(&["network", "inspect", name]) else { return };
        let subnets = network["IPAM"]["Config"].as_array().into_iter().flatten();
        let subnets = subnets.filter_map(|subnet| subnet["Subnet"].as_str()?.parse::<Ipv4Net>().ok());
        let mut sealed = self.sealed.lock().unwrap_or_else(PoisonError::into_inner);
        for subnet in subnets {
            // A plain network may get what an encrypted one had before it.
            if network["Encrypted"] == true {
                sealed.insert(subnet)
            } else {
                sealed.remove(&subnet)
            };
        }
    }

    /// Ends it, and says what was seen that nobody should have.
    pub(crate) fn end(&mut self) -> Result<(), String> {
        let Some(Ok(Sightings { named, .. })) = self.lookout.take().map(Lookout::stop) else {
            return Err("nobody has looked at what is between the hosts".into());
        };
        let sealed = self.sealed.lock().unwrap_or_else(PoisonError::into_inner);
        // No container has a subnet's network address, but WireGuard's receiver index and counter can spell 02:42:0a:00:00:00.
        let is_secret = |address: &Ipv4Addr| sealed.iter().any(|subnet| subnet.contains(address) && *address != subnet.network());
        match named.iter().find(|(address, _)| is_secret(address)) {
            Some((address, frame)) => Err(format!("{address} of an encrypted network was named in the clear: {frame:02x?}")),
            None => Ok(()),
        }
    }
}
