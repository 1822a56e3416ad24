//! The DNS settings of a network, checked the same way for overlays and for networks of one host.

use std::net::IpAddr;

use thiserror::Error;

use crate::{convert, v1};

/// Servers, search domains and options that a network may have, each.
const MAX_ENTRIES: usize = 32;
/// The longest domain (RFC 1035 §2.3.4) or option, in bytes.
const MAX_WORD_BYTES: usize = 253;

/// What a network's containers get in place of the host's settings. An empty list leaves that setting alone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetworkDns {
    /// Upstream servers.
    pub servers: Vec<IpAddr>,
    /// Search domains; `.` alone means none.
    pub search: Vec<String>,
    /// Options of `resolv.conf`.
    pub options: Vec<String>,
}

/// A DNS setting that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{flag}: {reason}")]
pub struct InvalidDns {
    flag: &'static str,
    reason: String,
}

impl NetworkDns {
    /// Reads the settings of a specification.
    ///
    /// # Errors
    /// When there are too many, or one would not be a single word of `resolv.conf`.
    pub fn of(spec: &v1::NetworkSpec) -> Result<Self, InvalidDns> {
        let counts = [("--dns", spec.dns_servers.len()), ("--dns-search", spec.dns_search.len()), ("--dns-option", spec.dns_options.len())];
        if let Some((flag, count)) = counts.into_iter().find(|(_, count)| *count > MAX_ENTRIES) {
            return Err(InvalidDns { flag, reason: format!("a network has at most {MAX_ENTRIES}, not {count}") });
        }
        let is_word = |word: &str| (1..=MAX_WORD_BYTES).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_graphic());
        for (flag, words) in [("--dns-search", &spec.dns_search), ("--dns-option", &spec.dns_options)] {
            if let Some(word) = words.iter().find(|word| !is_word(word)) {
                let reason = format!("`{word:.64}` is not one word of 1 to {MAX_WORD_BYTES} ASCII characters; repeat the flag for several");
                return Err(InvalidDns { flag, reason });
            }
        }
        let servers = spec.dns_servers.iter().map(|bytes| convert::ip("dns_servers", bytes).ok().flatten()).collect::<Option<_>>();
        let servers = servers.ok_or_else(|| InvalidDns { flag: "--dns", reason: "a DNS server must be an IP address".to_owned() })?;
        Ok(Self { servers, search: spec.dns_search.clone(), options: spec.dns_options.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_would_break_resolv_conf_are_refused() {
        let search = |domains: Vec<String>| NetworkDns::of(&v1::NetworkSpec { dns_search: domains, ..Default::default() });
        assert_eq!(search(vec!["corp.test".into()]).unwrap().search, ["corp.test"]);
        for bad in ["", "a b", "a\nnameserver", &"a".repeat(MAX_WORD_BYTES + 1)] {
            assert!(search(vec![bad.into()]).is_err(), "{bad:?}");
        }
        assert!(search(vec!["a".into(); MAX_ENTRIES + 1]).unwrap_err().to_string().contains("at most 32"));
        assert!(NetworkDns::of(&v1::NetworkSpec { dns_servers: vec![vec![1].into()], ..Default::default() }).is_err());
    }
}
