//! Reads the firewalls of other programs on the host: `nft`'s ruleset, and the legacy tables of iptables.

use std::{
    fs, io,
    process::{Command, Stdio},
};

use rcon_netplan::foreign::{Assessment, Flow, Ruleset, Site};

use crate::{NetError, firewall::shortened, handle::Handle, reading, socket::Netlink};

/// Larger rulesets are not read.
const MAX_RULESET_BYTES: usize = 16 << 20;

/// What other firewalls of this host do with `flows`. The interfaces of `site` are filled in here.
///
/// # Errors
/// When some rules cannot be read.
pub fn assess_firewall(flows: &[Flow], site: Site) -> Result<Assessment, NetError> {
    let failed = |source| NetError::Observe { what: "the firewall", source };
    let mut host = Handle::here()?;
    let site = locate(&mut host.route, site).map_err(failed)?;
    let mut rulesets = legacy(&host).map_err(failed)?;
    rulesets.push(nftables(&host).map_err(failed)?);
    let mut assessment = Assessment::default();
    rulesets.iter().for_each(|ruleset| ruleset.assess(flows, &site, &mut assessment));
    Ok(assessment)
}

/// Fills in the interfaces of `site`.
pub(crate) fn locate(socket: &mut Netlink, site: Site) -> io::Result<Site> {
    let links = reading::links(socket)?;
    let name = |index: u32| links.iter().find(|link| link.index == index).map(|link| link.name.clone());
    let uplink = reading::routes(socket)?.into_iter().find(|route| route.destination.prefix_len() == 0);
    let underlay = reading::addresses(socket)?.into_iter().find(|(_, address)| Some(address.addr()) == site.address);
    Ok(Site { uplink: uplink.and_then(|route| name(route.index)), underlay: underlay.and_then(|(index, _)| name(index)), ..site })
}

/// The ruleset of nftables, without the elements of named sets: there may be thousands of them.
pub(crate) fn nftables(host: &Handle) -> io::Result<Ruleset> {
    let listing = host.run(|| output("nft", &["--stateless", "--terse", "--numeric-protocol", "list", "ruleset"]))?;
    Ok(Ruleset::from_nft(&listing))
}

/// The legacy tables, which `nft` does not list. No program is run where there are none, as it would create them.
pub(crate) fn legacy(host: &Handle) -> io::Result<Vec<Ruleset>> {
    host.run(|| {
        let mut rulesets = Vec::new();
        for (family, program) in [("ip", "iptables"), ("ip6", "ip6tables")] {
            if fs::read_to_string(format!("/proc/thread-self/net/{family}_tables_names")).is_ok_and(|names| !names.is_empty()) {
                // Where iptables has only one variant, that one made these tables.
                let saved = output(&format!("{program}-legacy-save"), &[]).or_else(|_| output(&format!("{program}-save"), &[]))?;
                rulesets.push(Ruleset::from_iptables(&saved, family));
            }
        }
        Ok(rulesets)
    })
}

fn output(program: &str, arguments: &[&str]) -> io::Result<String> {
    let failed = |why: String| io::Error::other(format!("`{program}`: {why}"));
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output().map_err(|error| failed(error.to_string()))?;
    if !output.status.success() {
        return Err(failed(shortened(&output.stderr)));
    }
    if output.stdout.len() > MAX_RULESET_BYTES {
        return Err(failed(format!("the rules are larger than {} MiB", MAX_RULESET_BYTES >> 20)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
