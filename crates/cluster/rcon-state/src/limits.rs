//! Every limit and number of the state machine in one place.
//!
//! Changing one changes what `apply` does, so it needs a new format and a rule in [`crate::migrate`].

/// Raft id of the first manager. Entry 1 of every log is the first leader's blank one, so no other reservation has it.
pub const FIRST_RAFT_ID: u64 = 1;

/// The most operations a transaction may have.
pub const MAX_OPERATIONS: usize = 1_000;

/// The largest transaction in bytes.
pub const MAX_TXN_BYTES: usize = 1 << 20;

/// How many outcomes are remembered, so that a transaction that is proposed again is answered and not applied again.
pub const RECENT_TXNS: usize = 4_096;

/// The most labels or options of one object.
pub const MAX_LABELS: usize = 128;

/// The longest key of a label or option, in bytes.
pub const MAX_LABEL_KEY: usize = 256;

/// The longest value of a label or option, in bytes.
pub const MAX_LABEL_VALUE: usize = 4_096;

/// The longest free text: a state's message, a kernel's version, an address.
pub const MAX_TEXT: usize = 512;

/// The most aliases of an endpoint.
pub const MAX_ALIASES: usize = 64;

/// The largest bundle of root certificates, in bytes.
pub const MAX_ROOT_CERTIFICATES: usize = 64 << 10;

/// The longest IPv4 overlay prefix: four addresses, of which two are a gateway and a container.
pub const LONGEST_IPV4_SUBNET: u8 = 30;

/// The longest IPv6 overlay prefix.
pub const LONGEST_IPV6_SUBNET: u8 = 126;

/// The shortest IPv4 overlay prefix.
pub const SHORTEST_IPV4_SUBNET: u8 = 8;

/// The shortest IPv6 overlay prefix.
pub const SHORTEST_IPV6_SUBNET: u8 = 32;

/// Length of each IPv6 subnet that is given out (RFC 4291 §2.5.1).
pub const IPV6_SUBNET_LENGTH: u8 = 64;

/// Length of the cluster's ULA prefix (RFC 4193 §3.1).
pub const IPV6_POOL_LENGTH: u8 = 48;

/// The smallest MTU of a network: what IPv6 needs (RFC 8200 §5).
pub const MIN_MTU: u32 = 1_280;

/// The largest MTU of a network.
pub const MAX_MTU: u32 = 65_535;

/// Routed subnets in one node's description.
pub const MAX_ROUTED_SUBNETS: usize = 64;
/// Most subnets of a network: each is a route in each of its containers.
pub const MAX_SUBNETS: usize = 16;
/// Most auxiliary addresses of a subnet.
pub const MAX_RESERVED: usize = 256;

/// The ports of the routing mesh that are given to services that name none.
pub const AUTOMATIC_PORTS: std::ops::RangeInclusive<u32> = 30_000..=32_767;
/// The ports of the routing mesh that routes get. No host listens on them.
pub const ROUTE_PORTS: std::ops::RangeInclusive<u32> = 61_000..=65_535;
/// The most routes of a cluster.
pub const MAX_ROUTES: usize = 2_000;
/// Tasks get no further numbers of [`ROUTE_PORTS`] while this many are in use, so that each route finds one.
pub const MAX_TASK_PORT_NUMBERS: usize = 2_400;
/// The most pairs of a sticky route and a task in one service. Every node gets their list.
pub const MAX_SERVICE_TASK_PORTS: usize = 2_048;
/// The most nodes that an entry of the routing mesh sends one service's clients to.
pub const MESH_BACKENDS: usize = rcon_proto::services::MESH_BACKENDS;
/// The most ports of a service.
pub const MAX_SERVICE_PORTS: usize = 1_024;
/// The longest error or hint in a task's status, in bytes.
pub const MAX_STATUS_TEXT: usize = 1_024;
/// The largest registry login in bytes. Some clouds' tokens have several kilobytes.
pub const MAX_LOGIN_BYTES: usize = 32 << 10;
/// The most secrets and configs of a cluster.
pub const MAX_SECRETS: usize = 10_000;
/// The most certificates of a cluster, with those that are still being ordered.
pub const MAX_CERTIFICATES: usize = 2_000;
/// The most data in all their versions, in bytes. Every manager keeps it in memory and in each snapshot.
pub const MAX_SECRET_BYTES: usize = 256 << 20;
/// The most volumes that one operation adds to, changes in or removes from a node's inventory.
pub const MAX_INVENTORY_CHANGES: usize = 2_048;
/// The releases of a stack that are kept, with the current one.
pub const KEPT_RELEASES: usize = 10;
/// The removed stacks whose last release number and time of removal are kept.
pub const KEPT_REMOVALS: usize = 1_000;
/// An update of a service joins a release of such updates that has changed less than this many milliseconds ago.
pub const RELEASE_JOIN_MS: u64 = 10_000;
/// The largest encoded change of a release, in bytes.
pub const MAX_RELEASE_BYTES: usize = 64 << 20;
/// The most bytes in the staged parts of all releases. Beyond that, the oldest uploads are dropped.
pub const MAX_STAGED_BYTES: usize = 2 * MAX_RELEASE_BYTES;
/// How long staged parts wait for their commit, in milliseconds.
pub const STAGED_RELEASE_MS: u64 = 600_000;
/// The longest log in a verdict, in bytes.
pub const MAX_VERDICT_LOG: usize = 2_048;
/// The most notes of a verdict.
pub const MAX_VERDICT_NOTES: usize = 20;
