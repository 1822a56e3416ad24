//! From what a user asks of a new network to the network. Pure: what the host has comes along.

use std::{collections::BTreeSet, net::IpAddr};

use ipnet::{IpNet, Ipv6Net};
use rcon_netplan::{
    ipam::{self, IpamError, Pool, Taken},
    macvlan::vlan_of,
};
use rcon_proto::{
    convert::{self, Malformed},
    network_dns::NetworkDns,
    v1,
};
use rcon_types::{
    Failure, FailureKind, NetworkId, NetworkName,
    network_options::{self, IgnoredOptions},
};

use super::{
    BRIDGE, BridgeOptions, Driver, LocalNetwork, LocalTable, MacvlanOptions, Remote,
    options::{GatewayMode, OptionError},
};
use crate::cni::Conflist;

/// Subnets that one network may have.
pub const MOST_SUBNETS: usize = 16;
/// Names of networks that are always there.
const PREDEFINED: [&str; 4] = [BRIDGE, "host", "none", "default"];

/// What a new network must not be in the way of.
#[derive(Debug, Clone, Copy)]
pub struct Surrounding<'a> {
    /// Where the host's routes lead, and through which interface.
    pub routes: &'a [(IpNet, String)],
    /// What it reaches through others.
    pub beyond: &'a [(IpNet, String)],
    /// The host's interfaces.
    pub interfaces: &'a BTreeSet<String>,
    /// The networks that are there.
    pub networks: &'a LocalTable,
    /// The text of the list of plugins that the network's options name.
    pub conflist: Option<&'a str>,
    /// The network and IPAM plugins that were found for it.
    pub remote: &'a Remote,
}

/// The network that `spec` describes, with addresses that nobody has.
///
/// # Errors
/// When something of it makes no sense, or is taken.
pub fn network(spec: v1::NetworkSpec, id: NetworkId, created_ms: u64, around: Surrounding<'_>) -> Result<LocalNetwork, Failure> {
    let name = NetworkName::parse_local(&spec.name).map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))?;
    let taken_name = around.networks.values().any(|network| network.name == name);
    if taken_name || (PREDEFINED.contains(&name.as_str()) && name.as_str() != BRIDGE) {
        return Err(Failure::new(FailureKind::AlreadyExists, format!("network `{name}` already exists")));
    }
    let driver = match spec.driver.as_str() {
        "" | "bridge" => Driver::Bridge,
        "macvlan" => Driver::Macvlan,
        "cni" => Driver::Cni,
        _ if around.remote.driver.is_some() => Driver::Plugin,
        other => {
            let failure = Failure::new(FailureKind::InvalidArgument, format!("unknown network driver `{other}`"));
            return Err(failure.hint("the local drivers are `bridge`, `macvlan`, `cni`, and network plugins with a socket in /run/docker/plugins; `overlay` spans the hosts of a cluster"));
        }
    };
    if driver != Driver::Plugin && spec.options.get(network_options::POLICY).is_some_and(|value| is_deny(value)) {
        let failure = Failure::new(FailureKind::InvalidArgument, "the option policy=deny is enforced only on overlay networks");
        return Err(failure.hint("add `--driver overlay`"));
    }
    let (makes_parent, taken) = match driver {
        Driver::Bridge => {
            check_bridge(&spec, around)?;
            (false, taken(around))
        }
        // Its addresses are those of the wire, where the host may well have one, too.
        Driver::Macvlan => (check_macvlan(&spec, around)?, Vec::new()),
        Driver::Cni => (false, Vec::new()),
        // As with macvlan, a subnet that is asked for may be that of a wire of the host.
        Driver::Plugin if spec.subnets.iter().any(is_ipv4) => (false, taken(Surrounding { routes: &[], ..around })),
        Driver::Plugin => (false, taken(around)),
    };
    check_ipam(&spec, driver, around.remote)?;
    let dns = NetworkDns::of(&spec).map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))?;
    let plugins = if driver == Driver::Cni { Some(plugins(&spec, around)?) } else { None };
    let network = LocalNetwork {
        id,
        name,
        driver,
        created_ms,
        internal: spec.internal,
        attachable: spec.attachable,
        pools: if plugins.is_some() || around.remote.has_null_ipam() { Vec::new() } else { pools(&spec, id, &taken, around)? },
        labels: spec.labels,
        options: spec.options,
        makes_parent,
        plugins,
        dns: dns.into(),
        default_mtu: None,
        remote: around.remote.clone(),
        ignored: IgnoredOptions::default(),
    };
    Ok(network)
}

/// Takes the options out of `spec` that Docker's driver of the same name would ignore. Bad values of known options stay, to be refused.
pub fn take_unknown_options(spec: &mut v1::NetworkSpec) -> IgnoredOptions {
    let mut ignored = IgnoredOptions::default();
    ignored.take_driver_options(&mut spec.options, |key, value| {
        let alone = [(key.to_owned(), value.to_owned())].into();
        let error = match spec.driver.as_str() {
            "" | "bridge" => BridgeOptions::parse(&alone).err(),
            "macvlan" => MacvlanOptions::parse(&alone).err(),
            _ => None,
        };
        !matches!(error, Some(OptionError::Unknown { .. })) || (key == network_options::POLICY && is_deny(value))
    });
    ignored.take_ipam_options(&spec.ipam_driver, &mut spec.ipam_options, false);
    ignored
}

fn is_deny(value: &str) -> bool {
    network_options::policy_denies(value) == Some(true)
}

fn is_ipv4(subnet: &v1::Subnet) -> bool {
    subnet.prefix.as_ref().is_some_and(|prefix| prefix.address.len() == 4)
}

fn check_ipam(spec: &v1::NetworkSpec, driver: Driver, remote: &Remote) -> Result<(), Failure> {
    let reason = if remote.ipam_plugin().is_none() && !spec.ipam_options.is_empty() {
        "--ipam-opt is for IPAM plugins: the built-in IPAM drivers have no options"
    } else if remote.has_null_ipam() && (driver != Driver::Plugin || !spec.subnets.is_empty()) {
        "--ipam-driver null leaves all addresses to a network plugin: it needs one as --driver, and takes no --subnet"
    } else if remote.ipam_plugin().is_some() && driver == Driver::Cni {
        "--ipam-driver cannot be used with the driver `cni`: its IPAM is set in the conflist"
    } else {
        return Ok(());
    };
    Err(Failure::new(FailureKind::InvalidArgument, reason))
}

/// The plugins that make a network, and have the say about all of it.
fn plugins(spec: &v1::NetworkSpec, around: Surrounding<'_>) -> Result<Conflist, Failure> {
    let invalid = |message: &str| Failure::new(FailureKind::InvalidArgument, message);
    if !spec.subnets.is_empty() || spec.ipv6 || spec.internal {
        return Err(invalid("the CNI plugins of a network of driver `cni` manage its addresses and external access")
            .hint("set them in the conflist"));
    }
    let missing =
        || invalid("a network of driver `cni` needs a CNI configuration list").hint("add `-o conflist=/etc/cni/net.d/NAME.conflist`");
    Ok(Conflist::parse(around.conflist.ok_or_else(missing)?)?)
}

fn check_bridge(spec: &v1::NetworkSpec, around: Surrounding<'_>) -> Result<(), Failure> {
    let options = BridgeOptions::parse(&spec.options)?;
    if !spec.internal && [options.gateway_v4, options.gateway_v6].contains(&GatewayMode::Isolated) {
        return Err(
            Failure::new(FailureKind::InvalidArgument, "only an internal network can be isolated from its host").hint("add --internal")
        );
    }
    if let Some(device) = options.device.filter(|device| around.interfaces.contains(device)) {
        let failure = Failure::new(FailureKind::AlreadyExists, format!("this host already has an interface `{device}`"));
        return Err(failure.hint("give the bridge another name, or none"));
    }
    Ok(())
}

/// Whether the interface below is a VLAN that is to be made.
fn check_macvlan(spec: &v1::NetworkSpec, around: Surrounding<'_>) -> Result<bool, Failure> {
    let invalid = |message: String| Failure::new(FailureKind::InvalidArgument, message);
    let parent = MacvlanOptions::parse(&spec.options)?.parent;
    let parent =
        parent.ok_or_else(|| invalid("a network of driver `macvlan` needs a parent interface".to_owned()).hint("add `-o parent=eth0`"))?;
    if spec.subnets.is_empty() {
        return Err(invalid("a network of driver `macvlan` needs the subnet of its parent's LAN".to_owned())
            .hint("give it with --subnet, and the router with --gateway"));
    }
    let shared = around.networks.values().any(|other| other.makes_parent && other.device() == parent);
    if shared || !around.interfaces.contains(&parent) {
        let lower = vlan_of(&parent).filter(|(lower, _)| around.interfaces.contains(lower));
        return lower.map(|_| true).ok_or_else(|| Failure::new(FailureKind::NotFound, format!("this host has no interface `{parent}`")));
    }
    Ok(false)
}

/// All addresses that the host or one of its networks has. A route into a network of ours is that network's.
fn taken(around: Surrounding<'_>) -> Vec<Taken> {
    let pools = around.networks.values().flat_map(|network| network.pools.iter().map(move |pool| (pool.prefix, &network.name)));
    // Some IPAM plugins name all addresses as their pool.
    let pools = pools.filter(|(prefix, _)| prefix.prefix_len() > 0);
    let mut taken: Vec<Taken> = pools.map(|(prefix, name)| Taken { prefix, by: format!("the network `{name}`") }).collect();
    let routes = around.routes.iter().filter(|(prefix, _)| !taken.iter().any(|taken| taken.prefix == *prefix));
    let routes: Vec<Taken> =
        routes.map(|(prefix, interface)| Taken { prefix: *prefix, by: format!("routed by this host through `{interface}`") }).collect();
    taken.extend(routes);
    taken
}

fn pools(spec: &v1::NetworkSpec, id: NetworkId, taken: &[Taken], around: Surrounding<'_>) -> Result<Vec<Pool>, Failure> {
    if spec.subnets.len() > MOST_SUBNETS {
        return Err(Failure::new(FailureKind::InvalidArgument, format!("a network has at most {MOST_SUBNETS} subnets")));
    }
    let malformed = |error: Malformed| Failure::from_error(FailureKind::InvalidArgument, &error);
    let mut pools =
        spec.subnets.iter().map(|subnet| pool(subnet).map_err(malformed)).collect::<Result<Result<Vec<Pool>, _>, _>>()?.map_err(refused)?;
    if !pools.iter().any(|pool| pool.prefix.addr().is_ipv4()) {
        pools.insert(0, choose(taken, around.beyond).map_err(refused)?);
    }
    if spec.ipv6 && !pools.iter().any(|pool| pool.prefix.addr().is_ipv6()) {
        pools.push(Pool::new(IpNet::V6(unique_local(id))).map_err(refused)?);
    }
    if around.remote.driver.is_none() || around.remote.ipam_plugin().is_none() {
        ipam::check(&pools, taken).map_err(refused)?;
    }
    Ok(pools)
}

/// Addresses that nobody here has, and, as long as there are any, that hide nobody elsewhere.
fn choose(taken: &[Taken], beyond: &[(IpNet, String)]) -> Result<Pool, IpamError> {
    let beyond = beyond.iter().map(|(prefix, interface)| Taken { prefix: *prefix, by: interface.clone() });
    ipam::choose(&taken.iter().cloned().chain(beyond).collect::<Vec<_>>()).or_else(|_| ipam::choose(taken))
}

fn pool(wire: &v1::Subnet) -> Result<Result<Pool, IpamError>, Malformed> {
    let missing = || Malformed { field: "subnet", why: "it is missing".to_owned() };
    let prefix = convert::prefix("subnet", wire.prefix.as_ref().ok_or_else(missing)?)?;
    let gateway: Option<IpAddr> = convert::ip("gateway", &wire.gateway)?;
    let range = wire.range.as_ref().map(|range| convert::prefix("range", range)).transpose()?;
    let reserved = wire.reserved.iter().filter_map(|(name, address)| match convert::ip("reserved address", address) {
        Ok(address) => address.map(|address| Ok((name.clone(), address))),
        Err(error) => Some(Err(error)),
    });
    let reserved = reserved.collect::<Result<_, _>>()?;
    Ok(Pool::new(prefix).map(|pool| Pool { gateway: gateway.unwrap_or(pool.gateway), range, reserved, ..pool }))
}

/// A /64 that nobody else has (RFC 4193 §3.2): the id is random.
fn unique_local(id: NetworkId) -> Ipv6Net {
    let [a, b, c, d, e, f, g, ..] = id.to_bytes();
    let bytes = [0xfd, a, b, c, d, e, f, g, 0, 0, 0, 0, 0, 0, 0, 0];
    Ipv6Net::new_assert(bytes.into(), 64)
}

fn refused(error: IpamError) -> Failure {
    let kind = match error {
        IpamError::Overlaps { .. } => FailureKind::AlreadyExists,
        IpamError::NoSubnet => FailureKind::ResourceExhausted,
        _ => FailureKind::InvalidArgument,
    };
    let hint = match error {
        IpamError::Overlaps { .. } => Some("choose another with --subnet, or leave it out"),
        IpamError::NoSubnet => Some("choose one with --subnet"),
        _ => None,
    };
    Failure { hint: hint.map(str::to_owned), ..error.failure(kind) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u8) -> NetworkId {
        NetworkId::from_bytes([number; 16])
    }

    fn spec(name: &str, subnets: &[&str]) -> v1::NetworkSpec {
        let subnet = |text: &&str| v1::Subnet { prefix: Some(convert::prefix_to_wire(text.parse().unwrap())), ..Default::default() };
        v1::NetworkSpec { name: name.to_owned(), subnets: subnets.iter().map(subnet).collect(), ..Default::default() }
    }

    fn make(spec: v1::NetworkSpec, networks: &LocalTable) -> Result<LocalNetwork, Failure> {
        let routes = [("192.0.2.0/24".parse().unwrap(), "eth0".to_owned()), ("172.18.0.0/16".parse().unwrap(), "docker0".to_owned())];
        let beyond = [("10.0.0.0/8".parse().unwrap(), "tun0".to_owned()), ("172.19.0.0/16".parse().unwrap(), "tun0".to_owned())];
        let conflist = Some(r#"{"cniVersion": "1.0.0", "name": "front", "plugins": [{"type": "bridge"}]}"#);
        let interfaces = &["eth0".to_owned()].into();
        network(
            spec,
            id(9),
            7,
            Surrounding { routes: &routes, beyond: &beyond, interfaces, networks, conflist, remote: &Remote::default() },
        )
    }

    #[test]
    fn a_network_without_wishes_gets_addresses_that_nobody_has() {
        let first = make(spec("one", &[]), &LocalTable::new()).unwrap();
        assert_eq!((first.pools.len(), first.pools[0].prefix.to_string().as_str()), (1, "172.17.0.0/16"));
        let table = LocalTable::from([(id(1), LocalNetwork { id: id(1), ..first })]);
        let second = make(v1::NetworkSpec { ipv6: true, ..spec("two", &[]) }, &table).unwrap();
        assert_eq!(
            second.pools[0].prefix.to_string(),
            "172.20.0.0/16",
            "what is reached through others is left to them while there is room"
        );
        make(spec("asked", &["10.1.0.0/24"]), &table).unwrap();
        assert_eq!(second.pools[1].prefix.to_string(), "fd09:909:909:909::/64");
    }

    #[test]
    fn a_local_network_that_should_deny_by_default_is_refused_and_never_left_open() {
        let mut sent = v1::NetworkSpec { options: [("policy".to_owned(), "deny".to_owned())].into(), ..spec("one", &[]) };
        assert!(take_unknown_options(&mut sent).is_empty());
        assert!(make(sent, &LocalTable::new()).unwrap_err().message.contains("only on overlay networks"));
    }

    #[test]
    fn what_cannot_be_is_refused_with_the_reason() {
        let empty = LocalTable::new();
        let refusal = |spec| make(spec, &empty).unwrap_err().to_string();
        let overlap = refusal(spec("one", &["192.0.2.128/25"]));
        assert!(
            overlap.contains("overlaps with 192.0.2.0/24, which is routed by this host through `eth0`") && overlap.contains("hint"),
            "{overlap}"
        );
        assert!(refusal(spec("host", &[])).contains("network `host` already exists"));
        assert!(refusal(spec("a/b", &[])).contains("invalid network name"));
        assert!(make(spec(&"n".repeat(255), &[]), &empty).is_ok() && refusal(spec(&"n".repeat(256), &[])).contains("1 to 255"));
        assert!(refusal(v1::NetworkSpec { driver: "ipvlan".into(), ..spec("one", &[]) }).contains("unknown network driver"));
        assert!(refusal(v1::NetworkSpec { ipam_options: [("a".into(), "b".into())].into(), ..spec("one", &[]) }).contains("--ipam-opt"));
        assert!(refusal(v1::NetworkSpec { dns_options: vec!["a b".into()], ..spec("one", &[]) }).contains("--dns-option"));
        let plugged = |subnets: &[&str]| v1::NetworkSpec { driver: "cni".into(), ..spec("one", subnets) };
        assert!(
            refusal(plugged(&["10.0.0.0/24"])).contains("manage its addresses") && make(plugged(&[]), &empty).unwrap().pools.is_empty()
        );
        let named = |device: &str| v1::NetworkSpec { options: [("name".to_owned(), device.to_owned())].into(), ..spec("one", &[]) };
        assert!(refusal(named("eth0")).contains("interface `eth0`") && make(named("br-dev"), &empty).is_ok());
        let one = make(spec("one", &[]), &empty).unwrap();
        assert!(make(spec("one", &[]), &LocalTable::from([(id(1), one)])).is_err());
    }
}
