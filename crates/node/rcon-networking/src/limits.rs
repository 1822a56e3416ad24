//! The limits and intervals of this crate.

use std::time::Duration;

use rcon_types::Backoff;

/// How long the datapath may take to use a new key before the cluster is told of it all the same.
pub(crate) const KEY_TAKEN: Duration = Duration::from_secs(5);
/// How long a manager may take to say whether the cluster has a network of a name that this host has, too: nobody waits long for what is
/// almost never so.
pub(crate) const NAME_LOOK: Duration = Duration::from_millis(300);
/// How long the end of a container waits until nobody finds it by name.
pub const FORGOTTEN: Duration = Duration::from_secs(2);
/// From an endpoint's allocation to its place in this host's kernel.
pub(crate) const APPLY: Duration = Duration::from_secs(10);
/// How long a pass waits for the other half of an endpoint that is on its way.
pub(crate) const ARRIVAL: Duration = Duration::from_millis(20);
/// How long an encrypted network's peers may take for their handshakes before a command warns of those without one.
pub(crate) const HANDSHAKE: Duration = Duration::from_secs(1);
/// The most hosts that such a warning names.
pub(crate) const HOSTS_IN_WARNING: usize = 10;
/// The kernel is compared with what it should be at least this often.
pub const RESYNC: Duration = Duration::from_secs(30);
/// After a pass that failed, the next one comes after the first pause, doubled up to the second.
pub const PASS_RETRY: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(10));
/// A leased endpoint without a container is given back after this long: a start may be under way.
pub(crate) const LEASE_GRACE: Duration = Duration::from_secs(20);
/// Networks that one container may join.
pub(crate) const NETWORKS_A_CONTAINER: usize = 64;
/// Aliases that one container may have on one network.
pub(crate) const ALIASES_A_NETWORK: usize = 64;
/// The most backends of a `dnsrr` service that a task which does not serve finds beside itself under that name.
pub(crate) const OWN_NAME_PEERS: usize = 64;
/// The first and the longest pause before a kernel that cannot enforce all allow lists is probed again.
pub(crate) const POLICY_PROBE_RETRY: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(600));
/// The longest rest between tries to have CNI plugins take down what nobody holds any more.
pub(crate) const PLUG_REST: Duration = Duration::from_secs(300);
/// How long they may take to look at all that they have made on one network, before the answer goes without their word.
pub(crate) const PLUG_CHECK: Duration = Duration::from_secs(5);
/// A network without a container of this host is taken down after this long: containers often come back.
pub(crate) const NETWORK_IDLE: Duration = Duration::from_secs(5);
/// A tunnel without networks is ended after this long: containers often come back.
pub(crate) const TUNNEL_IDLE: Duration = Duration::from_secs(60);
/// A tunnel or a name server that was killed is missed for no longer than this.
pub(crate) const HELPER_LOOK: Duration = Duration::from_millis(250);
/// How long a relay leaves its port free after a container or service last published it.
pub(crate) const RELAY_PORT_YIELDED: Duration = Duration::from_secs(600);
/// The least time between two comparisons of connections with the tasks that are lost.
pub(crate) const RESET_PAUSE: Duration = Duration::from_millis(100);
/// The pause is at least this many times as long as the last comparison took.
pub(crate) const RESET_PAUSE_FACTOR: u32 = 20;
/// How long the daemon's stop, or the start of a container that cannot be fenced, waits for the managers to disarm a volume.
pub const DISARM: Duration = Duration::from_secs(10);
