//! Rules that keep one container, or one network, from filling a conntrack table that others share.
//!
//! `ct count` looks up every connection that it has counted whenever a new one begins, which is too slow for tens of thousands. So there
//! are two stages. A random sample of each source's connections is counted, to find the sources that have used half of their share. Only
//! those are counted exactly from then on, in many short lists that add up to the other half.

use std::fmt::Write;

/// The counter of the connections that were refused.
pub const REFUSED_COUNTER: &str = "over_connection_limit";
/// How the names of the sets begin. The kernel adds and removes their elements.
pub const SET_PREFIX: &str = "connections_";

/// The sampled connections of a source that has used half of its share. The estimate's standard deviation is then about 6%.
const SAMPLE_SIZE: u32 = 256;
/// The length of each list of the exact count.
const LIST_LENGTH: u32 = 32;

/// The shares of a conntrack table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionLimit {
    /// `net.netfilter.nf_conntrack_max`, which applies to each network namespace separately.
    pub table_size: u32,
}

impl ConnectionLimit {
    /// The connections that one source address may open.
    #[must_use]
    pub const fn per_address(self) -> u32 {
        self.table_size / 4
    }

    /// The connections that may be opened through one interface. This also bounds a container that uses many addresses.
    #[must_use]
    pub const fn per_interface(self) -> u32 {
        self.table_size / 4 * 3
    }

    /// Declarations for an `inet` table. `interfaces` names the set of interfaces that containers are behind, and `bridges` the subset on
    /// which containers still have their own addresses.
    #[must_use]
    pub fn declarations(self, interfaces: &str, bridges: Option<&str>) -> String {
        let mut text = Text::default();
        if let Some(bridges) = bridges {
            text.limit("v4", bridges, "iifname . ip saddr", self.per_address());
            text.limit("v6", bridges, "iifname . ip6 saddr", self.per_address());
        }
        text.limit("all", interfaces, "iifname", self.per_interface());
        let Text { sets, rules } = text;
        // A NAT chain sees only the first packet of a connection.
        format!(
            "{sets}\tcounter {REFUSED_COUNTER} {{
\t}}
\tchain connection_limit {{
\t\ttype nat hook prerouting priority -102; policy accept;
\t\tiifname != @{interfaces} return
{rules}\t}}
"
        )
    }
}

#[derive(Default)]
struct Text {
    sets: String,
    rules: String,
}

impl Text {
    /// Limits the connections with the same `key` that come in on `interfaces` to about `share`.
    fn limit(&mut self, name: &str, interfaces: &str, key: &str, share: u32) {
        let (one_in, lists) = ((share / 2 / SAMPLE_SIZE).max(1), (share / 2 / LIST_LENGTH).max(1));
        let [sampled, heavy, exact] = ["sampled", "heavy", "exact"].map(|stage| format!("{SET_PREFIX}{stage}_{name}"));
        let list = format!("{key} . numgen random mod {lists}");
        let _ = write!(
            self.sets,
            "\tset {sampled} {{
\t\ttypeof {key}; flags dynamic;
\t}}
\tset {heavy} {{
\t\ttypeof {key}; flags dynamic,timeout; timeout 1h;
\t}}
\tset {exact} {{
\t\ttypeof {list}; flags dynamic;
\t}}
"
        );
        let _ = write!(
            self.rules,
            "\t\tnumgen random mod {one_in} 0 iifname @{interfaces} add @{sampled} {{ {key} ct count over {SAMPLE_SIZE} }} update @{heavy} {{ {key} }}
\t\t{key} @{heavy} add @{exact} {{ {list} ct count over {LIST_LENGTH} }} counter name {REFUSED_COUNTER} drop
"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_two_stages_add_up_to_the_share() {
        let limit = ConnectionLimit { table_size: 262_144 };
        assert_eq!((limit.per_address(), limit.per_interface()), (128 * 256 + 1024 * 32, 384 * 256 + 3072 * 32));
        let text = limit.declarations("inner", Some("bridges"));
        for rule in ["mod 128 0 iifname @bridges", "ip saddr . numgen random mod 1024 ct count over 32", "mod 384 0 iifname @inner"] {
            assert!(text.contains(rule), "{rule}\n{text}");
        }
    }

    #[test]
    fn a_tiny_table_gives_no_modulus_of_zero() {
        assert!(!ConnectionLimit { table_size: 1 }.declarations("inner", Some("bridges")).contains("mod 0"));
    }
}
