//! Options of `network create` and of containers that several parts read, and those that have no effect.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Failure, FailureKind};

/// The option that stands for `--ipv4`.
pub const ENABLE_IPV4: &str = "com.docker.network.enable_ipv4";
/// The option that stands for `--ipv6`.
pub const ENABLE_IPV6: &str = "com.docker.network.enable_ipv6";
/// The option that chooses and shows an overlay's VXLAN id.
pub const VXLAN_ID: &str = "com.docker.network.driver.overlay.vxlanid_list";
/// The option of an overlay that says what a member without `allow_from` accepts: `allow` (the default) or `deny`.
pub const POLICY: &str = "policy";
/// The only option of Docker's own IPAM driver: it then allocates addresses in turn.
const SERIAL_ALLOCATION: &str = "com.docker.network.ipam.serial";

/// Options by their keys.
pub type Options = BTreeMap<String, String>;

/// Options that neither Docker nor rcon knows. Docker stores them and its clients compare them, so they are stored here too.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IgnoredOptions {
    driver: Options,
    ipam: Options,
}

impl IgnoredOptions {
    /// Moves the unknown ones out of a driver's options.
    pub fn take_driver_options(&mut self, options: &mut Options, is_known: impl Fn(&str, &str) -> bool) {
        self.driver.extend(options.extract_if(.., |key, value| !is_known(key, value)));
    }

    /// Moves out the IPAM options, unless `ipam_driver` is a plugin. One that asks for what the built-in allocator does not do stays,
    /// to be refused.
    pub fn take_ipam_options(&mut self, ipam_driver: &str, options: &mut Options, allocates_in_turn: bool) {
        if matches!(ipam_driver, "" | "default") {
            self.ipam.extend(options.extract_if(.., |key, value| allocates_in_turn || key != SERIAL_ALLOCATION || value != "true"));
        }
    }

    /// Puts them back, for display.
    pub fn restore(&self, driver: &mut Options, ipam: &mut Options) {
        driver.extend(self.driver.clone());
        ipam.extend(self.ipam.clone());
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.driver.is_empty() && self.ipam.is_empty()
    }

    /// One warning for each.
    pub fn warnings(&self) -> impl Iterator<Item = String> + '_ {
        let driver = self.driver.keys().map(|key| format!("the driver has no option `{key}`; it is ignored"));
        driver.chain(self.ipam.keys().map(|key| format!("the IPAM option `{key}` is ignored")))
    }
}

/// The value of an overlay's option `encrypted`.
#[must_use]
pub fn encrypted(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "" | "yes" => Some(true),
        "no" => Some(false),
        other => boolean(other),
    }
}

/// Whether a value of the option [`POLICY`] denies by default. `None`: it is no valid value.
#[must_use]
pub fn policy_denies(value: &str) -> Option<bool> {
    match value {
        "deny" => Some(true),
        "allow" => Some(false),
        _ => None,
    }
}

/// A boolean option, in the spellings of Go's `strconv.ParseBool`.
#[must_use]
pub fn boolean(value: &str) -> Option<bool> {
    crate::boolean::parse(value)
}

/// Whether the options turn IPv6 on.
///
/// # Errors
/// When they turn IPv4 off, or a value is not a boolean.
pub fn enables_ipv6(options: &Options) -> Result<bool, Failure> {
    let invalid = |message: String| Failure::new(FailureKind::InvalidArgument, message);
    let read = |option: &str| {
        let parse = |value: &String| boolean(value).ok_or_else(|| invalid(format!("option `{option}` cannot be `{value}`: true or false")));
        options.get(option).map(parse).transpose()
    };
    if read(ENABLE_IPV4)? == Some(false) {
        return Err(invalid(format!("option `{ENABLE_IPV4}` cannot be false: every network has an IPv4 subnet")).hint("leave it out"));
    }
    Ok(read(ENABLE_IPV6)? == Some(true))
}

/// Whether a container's sysctls turn IPv6 off on one of its interfaces; `all` asks for every interface.
#[must_use]
pub fn disables_ipv6(sysctls: &Options, interface: &str) -> bool {
    let value = |name: &str| sysctls.get(&format!("net.ipv6.conf.{name}.disable_ipv6"))?.trim().parse::<i32>().ok();
    ["all", interface].into_iter().filter_map(value).any(|value| value != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(pairs: &[(&str, &str)]) -> Options {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn options_turn_ipv6_on_but_never_ipv4_off() {
        assert_eq!(enables_ipv6(&options(&[])), Ok(false));
        assert_eq!(enables_ipv6(&options(&[(ENABLE_IPV4, "true"), (ENABLE_IPV6, "False")])), Ok(false));
        assert_eq!(enables_ipv6(&options(&[(ENABLE_IPV6, "1")])), Ok(true));
        assert!(enables_ipv6(&options(&[(ENABLE_IPV4, "false")])).is_err());
        assert!(enables_ipv6(&options(&[(ENABLE_IPV6, "perhaps")])).is_err());
    }

    #[test]
    fn ignored_options_are_named_and_come_back() {
        let sent = (options(&[("mtu", "1400"), ("--icc", "")]), options(&[("foo", "bar"), (SERIAL_ALLOCATION, "true")]));
        let ((mut driver, mut ipam), mut ignored) = (sent.clone(), IgnoredOptions::default());
        ignored.take_ipam_options("dhcp", &mut ipam, false);
        assert!(ignored.is_empty());
        ignored.take_driver_options(&mut driver, |key, _| key == "mtu");
        ignored.take_ipam_options("default", &mut ipam, false);
        assert_eq!((&driver, &ipam), (&options(&[("mtu", "1400")]), &options(&[(SERIAL_ALLOCATION, "true")])));
        assert_eq!(ignored.warnings().count(), 2);
        ignored.restore(&mut driver, &mut ipam);
        assert_eq!((driver, ipam), sent);
    }

    #[test]
    fn a_sysctl_turns_ipv6_off_for_all_interfaces_or_for_one() {
        let off = |name: &str, value| disables_ipv6(&options(&[(&format!("net.ipv6.conf.{name}.disable_ipv6"), value)]), "eth0");
        assert!(off("all", "1") && off("eth0", "2"));
        assert!(!off("all", "0") && !off("eth1", "1") && !off("default", "1"));
    }
}
