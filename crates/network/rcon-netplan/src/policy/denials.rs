//! What the kernel records of the packets that a list does not allow.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use rcon_types::policy::Mode;

/// The most flows in one set. There is a set for each list, mode and address family. Further flows are denied all the same, and appear
/// only in [`Denials::totals`].
pub const FLOWS_MAX: usize = 4096;
/// How long a flow is remembered after its last packet.
pub const RETENTION: Duration = Duration::from_secs(24 * 60 * 60);

/// One of the two allow lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum List {
    /// `allow_from` of the destination, or `policy=deny` of its network.
    AllowFrom,
    /// `allow_to` of the source.
    AllowTo,
}

/// The denials of a host. They outlast changes of the lists and restarts of `rcond`, and go with the host's last list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Denials {
    /// The flows, in order. An address may have had another owner at the time.
    pub flows: Vec<DeniedFlow>,
    /// The packets of all flows, including those that found their set full, have expired or were reset.
    pub totals: BTreeMap<(List, Mode), u64>,
}

/// The packets from one client to one port that a list did not allow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeniedFlow {
    /// The list.
    pub list: List,
    /// In audit mode the packets have passed.
    pub mode: Mode,
    /// The address that opened the connection.
    pub source: IpAddr,
    /// The address that it connected to: a task's, never a VIP.
    pub destination: IpAddr,
    /// The IP protocol number.
    pub protocol: u8,
    /// The destination port of TCP, UDP and SCTP.
    pub port: Option<u16>,
    /// The packets that the source has sent: one for each refused attempt, and all those of a connection in audit mode.
    pub packets: u64,
    /// The time since the last of them.
    pub idle: Duration,
}

/// Each list in each mode.
pub const KINDS: [(List, Mode); 4] =
    [(List::AllowFrom, Mode::Enforce), (List::AllowFrom, Mode::Audit), (List::AllowTo, Mode::Enforce), (List::AllowTo, Mode::Audit)];

/// The name of the counter of a list in a mode, and of the chain that counts.
#[must_use]
pub const fn counter(list: List, mode: Mode) -> &'static str {
    match (list, mode) {
        (List::AllowFrom, Mode::Enforce) => "denied_from",
        (List::AllowFrom, Mode::Audit) => "audited_from",
        (List::AllowTo, Mode::Enforce) => "denied_to",
        (List::AllowTo, Mode::Audit) => "audited_to",
    }
}

/// The names of its sets of IPv4 and IPv6 flows. Their key is `source . destination . protocol . port`.
#[must_use]
pub fn sets(list: List, mode: Mode) -> [String; 2] {
    ["v4", "v6"].map(|family| format!("{}_{family}", counter(list, mode)))
}
