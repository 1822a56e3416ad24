//! A user's wish for a network, normalised before it is proposed, and what the user should know about it. Pure.
//!
//! Only what is said in Docker's words is read here: the driver's name and its options. Whether name, subnets and numbers are possible is
//! the state machine's to say, in one place for all (`rcon_state`); it refuses with the names of those in the way.

use std::net::IpAddr;

use ipnet::IpNet;
use rcon_proto::{
    convert,
    network_dns::{InvalidDns, NetworkDns},
    v1,
};
use rcon_state::State;
use rcon_types::{
    Failure, FailureKind,
    network_options::{self, ENABLE_IPV4, ENABLE_IPV6, IgnoredOptions, POLICY, VXLAN_ID},
};
use thiserror::Error;

use crate::{
    assignments::Underlay,
    limits::{MTU_MAX, MTU_MIN, NAMED_IN_WARNING},
};

/// Docker's name for the option that sets the MTU.
pub const MTU_OPTION: &str = "com.docker.network.driver.mtu";
/// The option that encrypts an overlay; Docker gives it without a value.
pub const ENCRYPTED_OPTION: &str = "encrypted";
/// The one driver that is cluster-wide.
const OVERLAY: &str = "overlay";

/// Why a wish cannot be understood.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SpecError {
    /// The request has no specification.
    #[error("the request describes no network")]
    Missing,
    /// A driver of another scope, or none.
    #[error("`{0}` is not a cluster-wide network driver")]
    Driver(String),
    /// An option that the driver does not know.
    #[error("the overlay driver has no option `{0}`")]
    UnknownOption(String),
    /// A value that the option cannot have.
    #[error("option `{option}` cannot be `{value}`: {expected}")]
    OptionValue {
        /// The option.
        option: &'static str,
        /// What was given.
        value: String,
        /// What could be.
        expected: String,
    },
    /// An MTU that leaves no room for the overheads, or for IPv6.
    #[error("an MTU of {0} is out of range: {MTU_MIN} to {MTU_MAX}")]
    Mtu(u32),
    /// Overlay addresses are allocated by the managers.
    #[error("an overlay cannot have an IPAM driver or IPAM options")]
    Ipam,
    /// DNS settings that no `resolv.conf` could hold.
    #[error(transparent)]
    Dns(InvalidDns),
    /// An option for IPv4 or IPv6 that cannot be followed.
    #[error("{0}")]
    Family(String),
}

impl From<SpecError> for Failure {
    fn from(error: SpecError) -> Self {
        let failure = Self::from_error(FailureKind::InvalidArgument, &error);
        match error {
            SpecError::Driver(_) => failure.hint("use `--driver overlay`; create a local network on its own host"),
            SpecError::UnknownOption(_) => {
                failure.hint(format!("valid options: `{ENCRYPTED_OPTION}`, `{POLICY}`, `{MTU_OPTION}` and `{VXLAN_ID}`"))
            }
            SpecError::Ipam => failure.hint("the managers allocate its addresses; choose them with --subnet, --ip-range and --aux-address"),
            SpecError::Missing | SpecError::OptionValue { .. } | SpecError::Mtu(_) | SpecError::Dns(_) | SpecError::Family(_) => failure,
        }
    }
}

/// Names the driver and reads the options into the fields that the cluster goes by.
///
/// # Errors
/// Where driver or options are unknown or contradict each other: an option that is not understood is never ignored.
pub fn normalise(spec: Option<v1::NetworkSpec>) -> Result<v1::NetworkSpec, SpecError> {
    let mut spec = spec.ok_or(SpecError::Missing)?;
    if spec.driver.is_empty() {
        OVERLAY.clone_into(&mut spec.driver);
    }
    if spec.driver != OVERLAY {
        return Err(SpecError::Driver(spec.driver));
    }
    if !matches!(std::mem::take(&mut spec.ipam_driver).as_str(), "" | "default") || !spec.ipam_options.is_empty() {
        return Err(SpecError::Ipam);
    }
    NetworkDns::of(&spec).map_err(SpecError::Dns)?;
    spec.ipv6 |= network_options::enables_ipv6(&spec.options).map_err(|failure| SpecError::Family(failure.message))?;
    for (option, value) in &spec.options {
        match option.as_str() {
            ENCRYPTED_OPTION => spec.encrypted = encrypted(spec.encrypted, value)?,
            MTU_OPTION => spec.mtu = mtu(spec.mtu, value)?,
            POLICY if network_options::policy_denies(value).is_none() => {
                return Err(SpecError::OptionValue { option: POLICY, value: value.clone(), expected: "`allow` or `deny`".to_owned() });
            }
            POLICY | ENABLE_IPV4 | ENABLE_IPV6 | VXLAN_ID => {}
            _ => return Err(SpecError::UnknownOption(option.clone())),
        }
    }
    match spec.mtu {
        0 | MTU_MIN..=MTU_MAX => Ok(spec),
        mtu => Err(SpecError::Mtu(mtu)),
    }
}

/// Takes the options out of `spec` that Docker's overlay driver would ignore. What looks like a misspelt `encrypted` stays, to be refused:
/// ignoring it would leave the traffic in cleartext. So does `policy` in any case of letters.
pub fn take_unknown_options(spec: &mut v1::NetworkSpec) -> IgnoredOptions {
    let mut ignored = IgnoredOptions::default();
    ignored.take_driver_options(&mut spec.options, |key, _| {
        matches!(key, MTU_OPTION | ENABLE_IPV4 | ENABLE_IPV6 | VXLAN_ID)
            || key.to_ascii_lowercase().contains("encr")
            || key.eq_ignore_ascii_case(POLICY)
    });
    ignored.take_ipam_options(&spec.ipam_driver, &mut spec.ipam_options, true);
    ignored
}

/// Docker encrypts whatever the value is. Here one that says no does not encrypt, and one that says neither does not pass.
fn encrypted(asked: bool, value: &str) -> Result<bool, SpecError> {
    match network_options::encrypted(value) {
        Some(true) => Ok(true),
        Some(false) if !asked => Ok(false),
        _ => Err(SpecError::OptionValue {
            option: ENCRYPTED_OPTION,
            value: value.to_owned(),
            expected: "no value, `true` or `false`".to_owned(),
        }),
    }
}

fn mtu(asked: u32, value: &str) -> Result<u32, SpecError> {
    let parsed = value.parse().ok().filter(|mtu| (MTU_MIN..=MTU_MAX).contains(mtu) && (asked == 0 || asked == *mtu));
    parsed.ok_or_else(|| SpecError::OptionValue {
        option: MTU_OPTION,
        value: value.to_owned(),
        expected: format!("a number of bytes from {MTU_MIN} to {MTU_MAX}"),
    })
}

/// What the user should know about a network that was made, and may ignore.
#[must_use]
pub fn warnings(network: &v1::Network, state: &State, underlay: Underlay) -> Vec<String> {
    let spec = network.spec.clone().unwrap_or_default();
    let mut out = Vec::new();
    let derived = underlay.room(&spec);
    if spec.mtu > derived.0 {
        out.push(format!("an MTU of {} is above what the nodes' underlay allows ({derived}): full-size packets will be dropped", spec.mtu));
    }
    if derived.0 < MTU_MIN {
        let smallest = underlay.smallest_mtu;
        out.push(format!(
            "the smallest underlay MTU is {smallest}, which leaves {derived}: packets of {MTU_MIN} bytes are fragmented, which is slower"
        ));
    }
    if spec.internal && spec.subnets.iter().any(|s| !s.gateway.is_empty()) {
        out.push("an internal network has no gateway: the one given is ignored".to_owned());
    }
    out.extend(prefixes(network).filter_map(|net| out_of_reach(net, state).or_else(|| shadowed_routes(net, state))));
    if spec.encrypted {
        out.extend(keyless(state));
    }
    out
}

/// The prefixes of a stored network.
pub fn prefixes(network: &v1::Network) -> impl Iterator<Item = IpNet> + '_ {
    network.subnets.iter().filter_map(|s| s.prefix.as_ref()).filter_map(|p| convert::prefix("prefix", p).ok())
}

/// Hosts whose addresses are inside the subnet: the containers will take them for their neighbours.
fn out_of_reach(net: IpNet, state: &State) -> Option<String> {
    let hosts: Vec<String> = state
        .nodes()
        .filter_map(|(_, node)| node.description.as_ref())
        .filter_map(|d| Some((convert::ip("data_address", &d.data_address).ok()??, &d.hostname)))
        .filter(|(address, _): &(IpAddr, _)| net.contains(address))
        .map(|(address, hostname)| format!("{hostname} ({address})"))
        .take(NAMED_IN_WARNING)
        .collect();
    let list = hosts.join(", ");
    (!hosts.is_empty()).then(|| format!("subnet {net} contains addresses of hosts, which its containers will not reach: {list}"))
}

/// Subnets of the hosts that overlap with `net`: its containers cannot reach the overlapping part.
fn shadowed_routes(net: IpNet, state: &State) -> Option<String> {
    let routes: Vec<String> = state
        .nodes()
        .filter_map(|(_, node)| node.description.as_ref())
        .filter_map(|node| {
            let mut routed = node.routed_subnets.iter().filter_map(|wire| convert::prefix("routed_subnets", wire).ok());
            routed.find(|subnet| subnet.contains(&net) || net.contains(subnet)).map(|subnet| format!("{subnet} on {}", node.hostname))
        })
        .take(NAMED_IN_WARNING)
        .collect();
    (!routes.is_empty())
        .then(|| format!("subnet {net} overlaps with routes of hosts, which its containers cannot use: {}", routes.join(", ")))
}

fn keyless(state: &State) -> Option<String> {
    let nodes: Vec<String> = state
        .nodes()
        .filter_map(|(_, node)| node.description.as_ref())
        .filter(|d| d.wireguard_public_key.len() != 32)
        .map(|d| d.hostname.clone())
        .take(NAMED_IN_WARNING)
        .collect();
    (!nodes.is_empty()).then(|| format!("these nodes have no tunnel key and cannot use the network: {}", nodes.join(", ")))
}

#[cfg(test)]
mod tests {
    use rcon_proto::policy::denies_by_default;

    use super::*;

    fn spec(options: &[(&str, &str)]) -> v1::NetworkSpec {
        let options = options.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        v1::NetworkSpec { name: "backend".to_owned(), options, ..Default::default() }
    }

    #[test]
    fn options_in_dockers_words_become_fields() {
        let read = normalise(Some(spec(&[("encrypted", ""), (MTU_OPTION, "1400")]))).unwrap();
        assert_eq!((read.driver.as_str(), read.encrypted, read.mtu), ("overlay", true, 1400));
        for (value, encrypted) in [("true", true), ("1", true), ("False", false), ("0", false)] {
            assert_eq!(normalise(Some(spec(&[("encrypted", value)]))).unwrap().encrypted, encrypted, "{value}");
        }
    }

    #[test]
    fn what_is_not_understood_is_refused() {
        let refused: [(v1::NetworkSpec, &str); 9] = [
            (spec(&[("encripted", "")]), "no option `encripted`"),
            (spec(&[("encrypted", "perhaps")]), "cannot be `perhaps`"),
            (v1::NetworkSpec { encrypted: true, ..spec(&[("encrypted", "false")]) }, "cannot be `false`"),
            (spec(&[(MTU_OPTION, "9k")]), "cannot be `9k`"),
            (spec(&[(MTU_OPTION, "576")]), "cannot be `576`"),
            (v1::NetworkSpec { mtu: 65_535, ..spec(&[]) }, "out of range"),
            (v1::NetworkSpec { ipam_driver: "dhcp".to_owned(), ..spec(&[]) }, "IPAM driver"),
            (v1::NetworkSpec { dns_search: vec!["a b".to_owned()], ..spec(&[]) }, "--dns-search"),
            (v1::NetworkSpec { driver: "bridge".to_owned(), ..spec(&[]) }, "not a cluster-wide network driver"),
        ];
        for (spec, expected) in refused {
            let failure = Failure::from(normalise(Some(spec)).unwrap_err());
            assert_eq!(failure.kind, FailureKind::InvalidArgument);
            assert!(failure.message.contains(expected), "{failure}");
        }
        assert_eq!(normalise(None), Err(SpecError::Missing));
    }

    #[test]
    fn the_policy_option_is_checked_and_never_ignored() {
        let read = |key, value| {
            let mut sent = spec(&[(key, value)]);
            assert!(take_unknown_options(&mut sent).is_empty());
            normalise(Some(sent)).map(|spec| denies_by_default(&spec)).ok()
        };
        assert_eq!([read("policy", "deny"), read("policy", "allow")], [Some(true), Some(false)]);
        assert_eq!([read("policy", "denied"), read("policy", ""), read("Policy", "deny")], [None; 3]);
    }

    #[test]
    fn unknown_options_may_be_ignored_unless_they_mean_encryption() {
        let mut sent = spec(&[("com.example.tier", "back"), (ENABLE_IPV6, "true"), ("encrypted", "")]);
        assert_eq!(take_unknown_options(&mut sent).warnings().count(), 1);
        assert!(normalise(Some(sent)).is_ok_and(|spec| spec.ipv6 && spec.encrypted));
        assert!(take_unknown_options(&mut spec(&[("com.docker.network.driver.Encrypted", "")])).is_empty());
    }
}
