//! The routing mesh's static rules in `rcon-overlay`: what may be forwarded, and how replies return to the entry node.
//!
//! A task's node marks each connection with the node it came from. Replies get that mark, which selects one route for all nodes. Its next
//! hop is a placeholder, whose MAC address the bridge replaces according to the mark.

use super::{ANY_NODE, MESH_VNI, SUBNET_V4, SUBNET_V6};
use crate::{
    firewall::{EGRESS, INSIDE_V4, INSIDE_V6},
    members::{NODE_MACS, NODE_MARKS},
    names::{self, OVERLAY_LINK},
};

/// The set of [`super::Mesh::route_ports`].
pub(crate) const ROUTE_PORTS: &str = "route_ports";

/// Declarations for `inet rcon`, to which the rules below belong as well.
///
/// One client port can reach one task through two entry nodes. A conntrack zone for each entry node, taken from the last two bytes of its MAC
/// address, keeps those connections apart. The `route` chain is for refusals and ICMP errors, which the namespace itself sends.
///
/// A container that connects to this node's address in the mesh means a machine outside ([`crate::egress`]). A translation that changes
/// nothing keeps the load balancer from that connection.
///
/// A route's port is closed to clients that a node forwards. One that lags may still publish that number for a removed service.
pub(crate) fn inet_chains() -> String {
    let bridge = names::bridge(MESH_VNI);
    format!(
        "\tmap {NODE_MARKS} {{
\t\ttype ether_addr : mark;
\t}}
\tset {INSIDE_V4} {{
\t\ttype ipv4_addr; flags interval;
\t}}
\tset {INSIDE_V6} {{
\t\ttype ipv6_addr; flags interval;
\t}}
\tset {ROUTE_PORTS} {{
\t\ttype inet_service;
\t}}
\tchain mesh_zones {{
\t\ttype filter hook prerouting priority -300; policy accept;
\t\tiifname \"{bridge}\" fib daddr type local ct original zone set @ll,80,16
\t}}
\tchain mesh_marks {{
\t\ttype filter hook prerouting priority -150; policy accept;
\t\tiifname \"{bridge}\" ct state new ct mark set ether saddr map @{NODE_MARKS}
\t\tct direction reply ct mark != 0 meta mark set ct mark
\t}}
\tchain mesh_bypass {{
\t\ttype nat hook prerouting priority -101; policy accept;
\t\tiifname \"{bridge}\" tcp dport @{ROUTE_PORTS} ip saddr != {SUBNET_V4} drop
\t\tiifname != \"{bridge}\" ip daddr {SUBNET_V4} dnat ip to ip daddr
\t}}
\tchain mesh_own_replies {{
\t\ttype route hook output priority -150; policy accept;
\t\tct direction reply ct mark != 0 meta mark set ct mark
\t}}
"
    )
}

/// The first rules of the `forward` chain. Connections go from the host to another node, or from another node to a task, and nowhere else.
/// A reply never leaves unencrypted through the host, even if its route is missing.
pub(crate) fn forward() -> String {
    let bridge = names::bridge(MESH_VNI);
    format!(
        "\t\tmeta mark != 0 oifname != \"{bridge}\" drop
\t\toifname \"{bridge}\" tcp flags & syn == syn tcp option maxseg size set rt mtu
\t\tiifname \"{OVERLAY_LINK}\" oifname \"{bridge}\" ct status dnat ct direction original accept
\t\tiifname \"{bridge}\" oifname \"{OVERLAY_LINK}\" ct status dnat ct direction reply accept
\t\tiifname \"{bridge}\" oifname @{EGRESS} ct status dnat ct direction original accept
\t\toifname \"{bridge}\" iifname @{EGRESS} ct status dnat ct direction reply accept
"
    )
}

/// Rules of the `postrouting` chain. A task would send replies to a client inside one of its own subnets directly, so such a client is
/// masqueraded.
pub(crate) fn postrouting() -> String {
    let bridge = names::bridge(MESH_VNI);
    format!(
        "\t\tiifname \"{bridge}\" ip saddr @{INSIDE_V4} masquerade
\t\tiifname \"{bridge}\" ip6 saddr @{INSIDE_V6} masquerade
"
    )
}

/// Declarations for `bridge rcon`. The mark is cleared because VXLAN would route its outer packet by it. All neighbours are permanent, so
/// nothing needs to be replicated to all nodes.
pub(crate) fn bridge_chains() -> String {
    let (any_node, ports) = (ANY_NODE.mac(), tunnel_ports());
    format!(
        "\tmap {NODE_MACS} {{
\t\ttype mark : ether_addr;
\t}}
\tchain mesh_output {{
\t\ttype filter hook output priority -10; policy accept;
\t\tether daddr {any_node} ether daddr set meta mark map @{NODE_MACS} meta mark set 0
\t\tether daddr & 01:00:00:00:00:00 == 01:00:00:00:00:00 oifname {ports} drop
\t}}
"
    )
}

/// Rules of the bridge's `prerouting` chain. Nodes forward for clients with any address, even one that a container has here. Only the
/// nodes' own addresses are checked for spoofing.
pub(crate) fn bridge_prerouting() -> String {
    let ports = tunnel_ports();
    format!(
        "\t\tiifname {ports} ip saddr != {SUBNET_V4} accept
\t\tiifname {ports} ip6 saddr != {SUBNET_V6} accept
"
    )
}

/// The mesh's port to other nodes on either WireGuard backend, as an anonymous set.
fn tunnel_ports() -> String {
    format!("{{ \"{}\", \"{}\" }}", names::vxlan(MESH_VNI), names::tap(MESH_VNI))
}
