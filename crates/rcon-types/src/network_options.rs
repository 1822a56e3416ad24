//! Options of `network create` that mean the same for every driver.

use std::collections::BTreeMap;

use crate::{Failure, FailureKind};

/// The option that stands for `--ipv4`.
pub const ENABLE_IPV4: &str = "com.docker.network.enable_ipv4";
/// The option that stands for `--ipv6`.
pub const ENABLE_IPV6: &str = "com.docker.network.enable_ipv6";

/// Options by their keys.
pub type Options = BTreeMap<String, String>;

/// A boolean option, in the spellings of Go's `strconv.ParseBool`.
#[must_use]
pub fn boolean(value: &str) -> Option<bool> {
    match value {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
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
}
