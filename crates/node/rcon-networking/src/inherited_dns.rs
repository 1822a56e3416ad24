//! Which DNS settings a container gets from its networks. Pure.

use rcon_proto::{network_dns::NetworkDns, v1};

use crate::{attachments::Attached, dns_settings::DnsSettings, local::LocalTable};

/// What a container inherits: each setting from the first of its networks that has it.
#[must_use]
pub fn inherited_dns(attached: &[Attached], set: &v1::Assignments, locals: &LocalTable) -> DnsSettings {
    let of_overlay = |attached: &Attached| {
        let mut networks = set.networks.iter().filter_map(|assignment| assignment.network.as_ref());
        let spec = networks.find(|network| network.id[..] == attached.network_id.to_bytes())?.spec.as_ref()?;
        NetworkDns::of(spec).ok().map(DnsSettings::from)
    };
    let of_network = |attached: &Attached| locals.get(&attached.network_id).map(|local| local.dns.clone()).or_else(|| of_overlay(attached));
    attached.iter().filter_map(of_network).fold(DnsSettings::default(), DnsSettings::or)
}
