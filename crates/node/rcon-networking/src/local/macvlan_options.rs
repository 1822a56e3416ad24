//! The options of the driver `macvlan`, with Docker's names.

use std::collections::BTreeMap;

use rcon_netplan::MacvlanMode;
use rcon_types::{
    Mtu,
    network_options::{ENABLE_IPV4, ENABLE_IPV6},
};

use super::options::{OptionError, mtu};

/// How containers are put on a wire.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MacvlanOptions {
    /// The interface of the host, or a VLAN of it such as `eth0.90`.
    pub parent: Option<String>,
    /// Who hears whom.
    pub mode: MacvlanMode,
    /// Absent: the parent's.
    pub mtu: Option<Mtu>,
}

impl MacvlanOptions {
    /// Understands the options of a network.
    ///
    /// # Errors
    /// Where one is unknown or makes no sense: none is ever ignored.
    pub fn parse(given: &BTreeMap<String, String>) -> Result<Self, OptionError> {
        let mut options = Self::default();
        for (option, value) in given {
            let refuse = |expected| OptionError::Value { option: option.clone(), value: value.clone(), expected };
            match option.strip_prefix("com.docker.network.driver.").unwrap_or(option) {
                "parent" => options.parent = Some(value.clone()),
                "macvlan_mode" => options.mode = mode(value).ok_or_else(|| refuse("bridge, vepa, private or passthru"))?,
                "mtu" => options.mtu = Some(mtu(value).ok_or_else(|| refuse("a number of bytes from 68 to 65535"))?),
                // `network_options::enables_ipv6` reads these, for all drivers.
                ENABLE_IPV4 | ENABLE_IPV6 => {}
                _ => return Err(OptionError::Unknown { driver: "macvlan", option: option.clone() }),
            }
        }
        Ok(options)
    }
}

fn mode(text: &str) -> Option<MacvlanMode> {
    Some(match text {
        "" | "bridge" => MacvlanMode::Bridge,
        "vepa" => MacvlanMode::Vepa,
        "private" => MacvlanMode::Private,
        "passthru" | "passthrough" => MacvlanMode::Passthru,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn macvlans_options_are_dockers() {
        let parse = |options: &[(&str, &str)]| {
            MacvlanOptions::parse(&options.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect())
        };
        let options = parse(&[("parent", "eth0.90"), ("macvlan_mode", "private")]).unwrap();
        assert_eq!((options.parent.as_deref(), options.mode), (Some("eth0.90"), MacvlanMode::Private));
        for bad in [("macvlan_mode", "loud"), ("icc", "true"), ("mtu", "0")] {
            assert!(parse(&[bad]).is_err(), "{bad:?}");
        }
    }
}
