//! The options of the driver `bridge`, by Docker's long names or the last part of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use rcon_netplan::{BridgeRouting, Inbound};
use rcon_types::{
    Failure, FailureKind, Mtu,
    network_options::{ENABLE_IPV4, ENABLE_IPV6, boolean},
};
use thiserror::Error;

/// What Docker gives a bridge where nothing is said.
pub(super) const DEFAULT_MTU: Mtu = Mtu(1500);
/// What IPv4 demands at least (RFC 791 §3.2), and what an interface takes at most.
const MTU_RANGE: std::ops::RangeInclusive<u32> = 68..=65535;
/// `IFNAMSIZ` without the zero at the end.
const DEVICE_CHARACTERS: usize = 15;
/// The most interfaces that a bridge trusts.
const MAX_TRUSTED_INTERFACES: usize = 64;

/// How a bridge is to behave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BridgeOptions {
    /// The name of the interface; absent: one of ours.
    pub device: Option<String>,
    /// Of all that is on it.
    pub mtu: Mtu,
    /// Whether its containers may talk to each other.
    pub talking: bool,
    /// Whether containers leave with the host's address.
    pub masquerade: bool,
    /// The way out of IPv4.
    pub gateway_v4: GatewayMode,
    /// The way out of IPv6.
    pub gateway_v6: GatewayMode,
    /// The host's address at which ports are published for which no address is asked; absent: the host's choice.
    pub binding: Option<IpAddr>,
    /// How the host routes for it.
    pub routing: BridgeRouting,
    /// What its interfaces in containers are called, before their number; absent: `eth`.
    pub interface_prefix: Option<String>,
}

/// How a network and the world around it reach each other, with Docker's words.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum GatewayMode {
    /// Out with the host's address, in through published ports.
    #[default]
    Nat,
    /// The same, but who has a route to the containers may use it for any port.
    NatUnprotected,
    /// By their own addresses; in come pings and what is published.
    Routed,
    /// The host has no address there; of internal networks alone.
    Isolated,
}

/// An option that cannot be followed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum OptionError {
    /// Nobody knows it.
    #[error("the driver `{driver}` has no option `{option}`")]
    Unknown {
        /// Who does not.
        driver: &'static str,
        /// Which.
        option: String,
    },
    /// Nobody understands its value.
    #[error("option `{option}` cannot be `{value}`: {expected}")]
    Value {
        /// Which.
        option: String,
        /// What was given.
        value: String,
        /// What could be.
        expected: &'static str,
    },
}

impl From<OptionError> for Failure {
    fn from(error: OptionError) -> Self {
        let failure = Self::from_error(FailureKind::InvalidArgument, &error);
        match error {
            OptionError::Unknown { option, .. } if option == "encrypted" => {
                failure.hint("only overlays are encrypted: use `--driver overlay`")
            }
            OptionError::Unknown { driver: "macvlan", .. } => failure.hint("valid options: parent, macvlan_mode and mtu"),
            OptionError::Unknown { driver: "cni", .. } => failure.hint("valid option: conflist"),
            OptionError::Unknown { .. } => failure.hint(
                "valid options: name, mtu, enable_icc, enable_ip_masquerade, host_binding_ipv4, gateway_mode_ipv4, gateway_mode_ipv6, \
                 inhibit_ipv4, trusted_host_interfaces, host_ipv4, host_ipv6 and container_iface_prefix",
            ),
            OptionError::Value { .. } => failure,
        }
    }
}

impl Default for BridgeOptions {
    fn default() -> Self {
        let (gateway_v4, gateway_v6) = (GatewayMode::Nat, GatewayMode::Nat);
        Self {
            device: None,
            mtu: DEFAULT_MTU,
            talking: true,
            masquerade: true,
            gateway_v4,
            gateway_v6,
            binding: None,
            routing: BridgeRouting::default(),
            interface_prefix: None,
        }
    }
}

impl BridgeOptions {
    /// Understands the options of a network.
    ///
    /// # Errors
    /// Where one is unknown or makes no sense: none is ever ignored.
    pub fn parse(given: &BTreeMap<String, String>) -> Result<Self, OptionError> {
        Self::parse_with_mtu(given, DEFAULT_MTU)
    }

    /// As [`BridgeOptions::parse`], with the MTU that holds unless an option sets one.
    pub(super) fn parse_with_mtu(given: &BTreeMap<String, String>, default: Mtu) -> Result<Self, OptionError> {
        let mut options = Self { mtu: default, ..Self::default() };
        for (option, value) in given {
            let refuse = |expected| OptionError::Value { option: option.clone(), value: value.clone(), expected };
            let short = ["com.docker.network.bridge.", "com.docker.network.driver."].iter().find_map(|prefix| option.strip_prefix(prefix));
            match short.unwrap_or(option) {
                "name" => {
                    options.device =
                        Some(device(value).ok_or_else(|| refuse("an interface name of 1 to 15 letters, digits, `-`, `_` or `.`"))?)
                }
                "mtu" if value == "0" => {}
                "mtu" => options.mtu = mtu(value).ok_or_else(|| refuse("a number of bytes from 68 to 65535"))?,
                "enable_icc" | "icc" => options.talking = yes_or_no(value).ok_or_else(|| refuse("true or false"))?,
                "enable_ip_masquerade" => options.masquerade = yes_or_no(value).ok_or_else(|| refuse("true or false"))?,
                "host_binding_ipv4" => options.binding = Some(value.parse().map_err(|_| refuse("an IP address of this host"))?),
                "inhibit_ipv4" => options.routing.external_gateway_v4 = yes_or_no(value).ok_or_else(|| refuse("true or false"))?,
                "host_ipv4" | "com.docker.network.host_ipv4" => {
                    options.routing.source_v4 = Some(value.parse().map_err(|_| refuse("an IPv4 address of this host"))?);
                }
                "host_ipv6" | "com.docker.network.host_ipv6" => {
                    options.routing.source_v6 = Some(value.parse().map_err(|_| refuse("an IPv6 address of this host"))?);
                }
                "trusted_host_interfaces" => {
                    options.routing.trusted_interfaces =
                        devices(value).ok_or_else(|| refuse("up to 64 interface names, separated by `:`"))?;
                }
                "container_iface_prefix" | "com.docker.network.container_iface_prefix" => {
                    // Two digits number all networks of a container.
                    device(&format!("{value}00")).ok_or_else(|| refuse("up to 13 letters, digits, `-`, `_` or `.`"))?;
                    options.interface_prefix = Some(value.clone()).filter(|prefix| !prefix.is_empty());
                }
                "default_bridge" if boolean(value) == Some(false) => {}
                "default_bridge" => return Err(refuse("only the predefined network `bridge` is the default one")),
                // `network_options::enables_ipv6` reads these, for all drivers.
                ENABLE_IPV4 | ENABLE_IPV6 => {}
                "gateway_mode" => {
                    let mode = mode(value).ok_or_else(|| refuse("nat, nat-unprotected, routed or isolated"))?;
                    (options.gateway_v4, options.gateway_v6) = (mode, mode);
                }
                "gateway_mode_ipv4" => {
                    options.gateway_v4 = mode(value).ok_or_else(|| refuse("nat, nat-unprotected, routed or isolated"))?
                }
                "gateway_mode_ipv6" => {
                    options.gateway_v6 = mode(value).ok_or_else(|| refuse("nat, nat-unprotected, routed or isolated"))?
                }
                _ => return Err(OptionError::Unknown { driver: "bridge", option: option.clone() }),
            }
        }
        Ok(options)
    }
}

impl GatewayMode {
    /// Whether the host has an address on the bridge.
    #[must_use]
    pub fn has_gateway(self) -> bool {
        self != Self::Isolated
    }

    /// Whether containers leave with the host's address.
    #[must_use]
    pub fn masquerades(self) -> bool {
        matches!(self, Self::Nat | Self::NatUnprotected)
    }

    /// Whether published ports are reached at the containers' own addresses instead of the host's.
    #[must_use]
    pub fn is_routed(self) -> bool {
        self == Self::Routed
    }

    /// What may come in that nobody has asked for.
    #[must_use]
    pub fn inbound(self) -> Inbound {
        match self {
            Self::Nat | Self::Isolated => Inbound::Published,
            Self::NatUnprotected => Inbound::All,
            Self::Routed => Inbound::Pings,
        }
    }
}

fn device(text: &str) -> Option<String> {
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let known = (1..=DEVICE_CHARACTERS).contains(&text.len()) && text.chars().all(fits) && !matches!(text, "." | ".." | "all" | "default");
    known.then(|| text.to_owned())
}

fn devices(text: &str) -> Option<BTreeSet<String>> {
    let names: BTreeSet<String> = text.split(':').filter(|name| !name.is_empty()).map(device).collect::<Option<_>>()?;
    (names.len() <= MAX_TRUSTED_INTERFACES).then_some(names)
}

/// A size of packets that an interface may have.
pub(super) fn mtu(text: &str) -> Option<Mtu> {
    text.parse().ok().filter(|mtu| MTU_RANGE.contains(mtu)).map(Mtu)
}

fn yes_or_no(text: &str) -> Option<bool> {
    if text.is_empty() { Some(true) } else { boolean(text) }
}

fn mode(text: &str) -> Option<GatewayMode> {
    Some(match text {
        "nat" => GatewayMode::Nat,
        "nat-unprotected" => GatewayMode::NatUnprotected,
        "routed" => GatewayMode::Routed,
        "isolated" => GatewayMode::Isolated,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(options: &[(&str, &str)]) -> Result<BridgeOptions, OptionError> {
        BridgeOptions::parse(&options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
    }

    #[test]
    fn options_have_dockers_names_or_the_last_part_of_them() {
        let long = parse(&[
            ("com.docker.network.bridge.name", "br-dev"),
            ("com.docker.network.driver.mtu", "1400"),
            ("com.docker.network.bridge.enable_icc", "false"),
            ("com.docker.network.bridge.gateway_mode_ipv6", "routed"),
            ("com.docker.network.bridge.host_binding_ipv4", "127.0.0.1"),
        ]);
        let short = parse(&[
            ("name", "br-dev"),
            ("mtu", "1400"),
            ("icc", "false"),
            ("gateway_mode_ipv6", "routed"),
            ("host_binding_ipv4", "127.0.0.1"),
        ]);
        assert_eq!(long, short);
        let options = long.unwrap();
        assert_eq!((options.mtu, options.talking, options.gateway_v6), (Mtu(1400), false, GatewayMode::Routed));
        assert_eq!(parse(&[]), Ok(BridgeOptions::default()));
    }

    #[test]
    fn no_option_is_ignored() {
        for bad in [
            ("colour", "red"),
            ("mtu", "9"),
            ("icc", "perhaps"),
            ("gateway_mode", "open"),
            ("name", "a name"),
            ("name", "all"),
            ("host_binding_ipv4", "localhost"),
            ("host_ipv4", "::1"),
            ("default_bridge", "true"),
            ("trusted_host_interfaces", "eth0:\"x"),
            ("container_iface_prefix", "fourteen-chars"),
        ] {
            assert!(parse(&[bad]).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn the_options_of_docker_28_are_understood() {
        let options = parse(&[
            ("com.docker.network.bridge.enable_icc", "False"),
            ("com.docker.network.bridge.default_bridge", "false"),
            ("com.docker.network.bridge.host_binding_ipv4", "::1"),
            ("com.docker.network.bridge.inhibit_ipv4", "1"),
            ("com.docker.network.bridge.trusted_host_interfaces", "vxlan.1:eth3"),
            ("com.docker.network.container_iface_prefix", "lan"),
            ("com.docker.network.driver.mtu", "0"),
            ("com.docker.network.enable_ipv6", "false"),
            ("com.docker.network.host_ipv4", "192.0.2.7"),
        ]);
        let trusted_interfaces = ["eth3".to_owned(), "vxlan.1".to_owned()].into();
        let routing = BridgeRouting { external_gateway_v4: true, source_v4: "192.0.2.7".parse().ok(), source_v6: None, trusted_interfaces };
        let (binding, interface_prefix) = ("::1".parse().ok(), Some("lan".to_owned()));
        assert_eq!(options, Ok(BridgeOptions { talking: false, binding, routing, interface_prefix, ..BridgeOptions::default() }));
    }
}
