//! Matches nodes, which name their architecture as `uname -m` does, with image platforms, which use OCI's names.

use std::collections::BTreeSet;

use rcon_proto::v1;
use rcon_state::State;
use rcon_types::architecture::oci_name;

/// The operating system of every node.
pub(crate) const OS: &str = "linux";

/// Whether two names, of either kind, mean the same architecture.
pub(crate) fn same_architecture(one: &str, other: &str) -> bool {
    oci_name(one).eq_ignore_ascii_case(oci_name(other))
}

/// The system and architecture of OS/ARCHITECTURE[/VARIANT].
pub(crate) fn parse(platform: &str) -> Option<(&str, &str)> {
    let mut parts = platform.split('/');
    let (os, architecture) = (parts.next()?, parts.next()?);
    (parts.count() <= 1 && !platform.split('/').any(str::is_empty)).then_some((os, architecture))
}

/// Whether a node can run an image that exists for these platforms. As in Swarm, variants are ignored.
pub(crate) fn supports(platforms: &[String], architecture: &str) -> bool {
    let mut parsed = platforms.iter().filter_map(|platform| parse(platform));
    platforms.is_empty() || parsed.any(|(os, wanted)| os.eq_ignore_ascii_case(OS) && same_architecture(wanted, architecture))
}

/// The architectures of a cluster's nodes, in OCI's names.
#[must_use]
pub fn architectures(state: &State) -> BTreeSet<&str> {
    state.nodes().filter_map(|(_, node)| architecture(node)).collect()
}

pub(crate) fn architecture(node: &v1::Node) -> Option<&str> {
    Some(oci_name(&node.description.as_ref()?.architecture)).filter(|name| !name.is_empty())
}
