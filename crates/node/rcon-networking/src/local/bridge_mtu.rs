//! The MTU of bridge networks that were created without one. Pure.

use std::str::FromStr;

use rcon_types::Mtu;
use serde::Deserialize;

use super::options::DEFAULT_MTU;

/// What IPv6 needs (RFC 8200 §5).
const MIN_MTU: u32 = 1280;
const MAX_MTU: u32 = 65535;

/// The daemon's setting `bridge_mtu`, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "u32")]
pub struct BridgeMtu(u32);

impl TryFrom<u32> for BridgeMtu {
    type Error = String;

    fn try_from(bytes: u32) -> Result<Self, String> {
        if (MIN_MTU..=MAX_MTU).contains(&bytes) {
            Ok(Self(bytes))
        } else {
            Err(format!("the MTU must be {MIN_MTU} to {MAX_MTU} bytes, not {bytes}"))
        }
    }
}

impl FromStr for BridgeMtu {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.parse::<u32>().map_err(|error| error.to_string())?.try_into()
    }
}

/// The setting, or else the MTU of the host's default route where that is below 1500. `None` stands for 1500.
#[must_use]
pub fn default_bridge_mtu(setting: Option<BridgeMtu>, default_route: Option<u32>) -> Option<Mtu> {
    let bytes = setting.map(|setting| setting.0).or(default_route.map(|mtu| mtu.clamp(MIN_MTU, DEFAULT_MTU.0)));
    bytes.map(Mtu).filter(|mtu| *mtu != DEFAULT_MTU)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bridge_follows_a_narrow_default_route_unless_the_setting_decides() {
        let routes = [None, Some(9000), Some(1460), Some(576)];
        assert_eq!(routes.map(|mtu| default_bridge_mtu(None, mtu)), [None, None, Some(Mtu(1460)), Some(Mtu(1280))]);
        assert_eq!(default_bridge_mtu("9000".parse().ok(), Some(1460)), Some(Mtu(9000)));
        assert!("576".parse::<BridgeMtu>().unwrap_err().contains("1280 to 65535"));
    }
}
