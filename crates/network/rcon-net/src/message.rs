//! Steps as messages, by the builders of rtnetlink. Pure: names are already numbers here, and nothing is sent.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    os::fd::RawFd,
};

use ipnet::IpNet;
use rcon_netplan::{
    MacvlanMode,
    kernel::{Link, LinkKind, Port, Route},
};
use rcon_types::MacAddr;
use rtnetlink::{
    AddressMessageBuilder, LinkBridge, LinkBridgePort, LinkMacVlan, LinkMessageBuilder, LinkUnspec, LinkVeth, LinkVlan, LinkVxlan,
    LinkWireguard, RouteMessageBuilder,
    packet_core::Emitable,
    packet_route::{
        AddressFamily, RouteNetlinkMessage,
        address::{AddressAttribute, AddressFlags, AddressHeaderFlags, AddressMessage},
        link::{BridgeStpState, InfoData, InfoVeth, LinkAttribute, LinkMessage, MacVlanMode},
        neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState},
        route::{RouteMessage, RouteProtocol, RouteScope},
    },
};

use crate::socket::Message;

/// `NLM_F_CREATE` and friends fit into the 16 bits of the header.
const CREATE: u16 = libc::NLM_F_CREATE as u16;
const EXCLUSIVE: u16 = libc::NLM_F_EXCL as u16;
const REPLACE: u16 = libc::NLM_F_REPLACE as u16;
const APPEND: u16 = libc::NLM_F_APPEND as u16;
/// `NUD_NOARP | NUD_PERMANENT`: what a VXLAN device demands of a static entry (`vxlan_fdb_add`).
const STATIC_TUNNEL_STATION: u16 = 0x40 | 0x80;

/// The second name of interfaces that we make under names that people choose: so they are known as ours.
pub(crate) const OUR_ALIAS: &str = "made by rcon";

pub(crate) fn message(message: &RouteNetlinkMessage, flags: u16) -> Message {
    let mut body = Vec::new();
    // Only an attribute over 64 KiB fails. The kernel refuses an unknown type, whereas it would acknowledge an empty body.
    let kind = message.emit(&mut body).map_or(u16::MAX, |()| message.message_type());
    Message { kind, flags, body }
}

/// Everything about all interfaces.
pub(crate) fn dump_links() -> Message {
    message(&RouteNetlinkMessage::GetLink(LinkMessage::default()), 0)
}

/// All addresses.
pub(crate) fn dump_addresses() -> Message {
    message(&RouteNetlinkMessage::GetAddress(AddressMessage::default()), 0)
}

/// All neighbours of a family; those of `AddressFamily::Bridge` are forwarding entries.
pub(crate) fn dump_neighbours(family: AddressFamily) -> Message {
    let mut neighbour = NeighbourMessage::default();
    neighbour.header.family = family;
    message(&RouteNetlinkMessage::GetNeighbour(neighbour), 0)
}

/// All routes of a family.
pub(crate) fn dump_routes(family: AddressFamily) -> Message {
    let mut route = RouteMessage::default();
    route.header.address_family = family;
    message(&RouteNetlinkMessage::GetRoute(route), 0)
}

/// One interface.
pub(crate) fn get_link(name: &str) -> Message {
    message(&RouteNetlinkMessage::GetLink(named(name)), 0)
}

/// One interface, by its index.
pub(crate) fn get_link_at(index: u32) -> Message {
    let mut link = LinkMessage::default();
    link.header.index = index;
    message(&RouteNetlinkMessage::GetLink(link), 0)
}

/// Removes an interface.
pub(crate) fn delete_link(name: &str) -> Message {
    message(&RouteNetlinkMessage::DelLink(named(name)), 0)
}

/// What else a new interface is tied to.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Elsewhere<'a> {
    /// Where it shall live, when that is not where the message is sent.
    pub(crate) namespace: Option<RawFd>,
    /// The other end of a pair, and where that shall live.
    pub(crate) peer: Option<(&'a Link, RawFd)>,
    /// Index of the interface below it, the only one that its packets may leave by.
    pub(crate) lower: Option<u32>,
}

/// Makes an interface; `None` for what is not made by a message.
pub(crate) fn create_link(name: &str, link: &Link, elsewhere: &Elsewhere<'_>) -> Option<Message> {
    let namespace = elsewhere.namespace;
    let request = match &link.kind {
        LinkKind::Bridge => {
            let bridge = LinkBridge::new(name).up().stp_state(BridgeStpState::Disabled).forward_delay(0).mcast_snooping(false);
            born(bridge, link, namespace)
        }
        LinkKind::Vxlan { vni, local, port, .. } => {
            let device = LinkVxlan::new(name, vni.get()).port(*port).learning(false);
            let device = match local {
                IpAddr::V4(address) => device.local(*address),
                IpAddr::V6(address) => device.local6(*address),
            };
            let device = match elsewhere.lower {
                Some(lower) => device.dev(lower),
                None => device,
            };
            born(device, link, namespace)
        }
        LinkKind::Wireguard => born(LinkWireguard::new(name), link, namespace),
        LinkKind::Veth { peer: other, .. } => {
            let (link_there, namespace_there) = elsewhere.peer?;
            let peer = born(LinkUnspec::new_with_name(other), link_there, Some(namespace_there));
            born(LinkVeth::new(name, other).set_info_data(InfoData::Veth(vec![InfoVeth::Peer(peer)])), link, namespace)
        }
        LinkKind::Macvlan { mode, .. } => {
            let mode = match mode {
                MacvlanMode::Bridge => MacVlanMode::Bridge,
                MacvlanMode::Vepa => MacVlanMode::Vepa,
                MacvlanMode::Private => MacVlanMode::Private,
                MacvlanMode::Passthru => MacVlanMode::Passthrough,
            };
            born(LinkMacVlan::new(name, elsewhere.lower?, mode), link, namespace)
        }
        LinkKind::Vlan { id, .. } => {
            let mut vlan = born(LinkVlan::new(name, elsewhere.lower?, *id), link, namespace);
            vlan.attributes.push(LinkAttribute::IfAlias(OUR_ALIAS.to_owned()));
            vlan
        }
        LinkKind::Tap | LinkKind::Foreign => return None,
    };
    Some(message(&RouteNetlinkMessage::NewLink(request), CREATE | EXCLUSIVE))
}

fn named(name: &str) -> LinkMessage {
    LinkUnspec::new_with_name(name).build()
}

/// What every interface is born with.
fn born<T>(mut builder: LinkMessageBuilder<T>, link: &Link, namespace: Option<RawFd>) -> LinkMessage {
    if link.mtu != 0 {
        builder = builder.mtu(link.mtu);
    }
    if let Some(mac) = link.mac {
        builder = builder.address(mac.0.to_vec());
    }
    if let Some(namespace) = namespace {
        builder = builder.setns_by_fd(namespace);
    }
    builder.build()
}

/// Gives an interface that is down another name.
pub(crate) fn rename(index: u32, name: &str) -> Message {
    set_link(LinkUnspec::new_with_ifindex(index).name(name))
}

/// Moves an interface to another namespace, where it is down and has this name.
pub(crate) fn move_link(index: u32, namespace: RawFd, name: &str) -> Message {
    set_link(LinkUnspec::new_with_ifindex(index).name(name).setns_by_fd(namespace))
}

/// Changes an interface's MTU.
pub(crate) fn set_mtu(index: u32, mtu: u32) -> Message {
    set_link(LinkUnspec::new_with_ifindex(index).mtu(mtu))
}

/// Changes an interface's Ethernet address.
pub(crate) fn set_mac(index: u32, mac: MacAddr) -> Message {
    set_link(LinkUnspec::new_with_ifindex(index).address(mac.0.to_vec()))
}

/// Sets an interface up or down.
pub(crate) fn set_up(index: u32, up: bool) -> Message {
    let link = LinkUnspec::new_with_ifindex(index);
    set_link(if up { link.up() } else { link.down() })
}

/// Sets whether the frames of a bridge pass the hooks of IPv4 and IPv6.
pub(crate) fn filter_bridge(name: &str, on: bool) -> Message {
    let bridge = LinkMessageBuilder::<LinkBridge>::new(name).nf_call_iptables(on).nf_call_ip6tables(on);
    message(&RouteNetlinkMessage::NewLink(bridge.build()), 0)
}

/// Makes an interface a port of a bridge; then says how it behaves, which only a port can be told.
pub(crate) fn set_port(index: u32, bridge: u32, port: &Port) -> [Message; 2] {
    let behaviour = LinkBridgePort::new(index)
        .learning(port.learning)
        .flood(port.flood)
        .mcast_flood(true)
        .bcast_flood(true)
        .neigh_suppress(port.suppresses_neighbours)
        .locked(port.locked)
        .isolated(port.isolated)
        .hairpin(port.hairpin);
    let behaviour = message(&RouteNetlinkMessage::NewLink(behaviour.build()), 0);
    [set_link(LinkUnspec::new_with_ifindex(index).controller(bridge)), behaviour]
}

fn set_link(link: LinkMessageBuilder<LinkUnspec>) -> Message {
    message(&RouteNetlinkMessage::SetLink(link.build()), 0)
}

/// Gives an interface an address; IPv6 ones are usable at once (`IFA_F_NODAD`).
pub(crate) fn add_address(index: u32, address: IpNet) -> Message {
    let mut request = address_of(index, address);
    if address.addr().is_ipv6() {
        request.header.flags = AddressHeaderFlags::NoDad;
        request.attributes.push(AddressAttribute::Flags(AddressFlags::NoDad));
    }
    message(&RouteNetlinkMessage::NewAddress(request), CREATE | EXCLUSIVE)
}

/// Takes an address away.
pub(crate) fn delete_address(index: u32, address: IpNet) -> Message {
    message(&RouteNetlinkMessage::DelAddress(address_of(index, address)), 0)
}

fn address_of(index: u32, address: IpNet) -> AddressMessage {
    match address {
        IpNet::V4(v4) => AddressMessageBuilder::<Ipv4Addr>::new().ifindex(index).address(v4.addr(), v4.prefix_len()).build(),
        IpNet::V6(v6) => AddressMessageBuilder::<Ipv6Addr>::new().ifindex(index).address(v6.addr(), v6.prefix_len()).build(),
    }
}

/// Makes or corrects a permanent neighbour.
pub(crate) fn set_neighbour(index: u32, address: IpAddr, mac: MacAddr) -> Message {
    let mut request = neighbour(index, family(address), NeighbourState::Permanent, NeighbourFlags::empty());
    request.attributes = vec![NeighbourAttribute::Destination(destination(address)), lladdr(mac)];
    message(&RouteNetlinkMessage::NewNeighbour(request), CREATE | REPLACE)
}

/// Forgets a neighbour.
pub(crate) fn delete_neighbour(index: u32, address: IpAddr) -> Message {
    let mut request = neighbour(index, family(address), NeighbourState::None, NeighbourFlags::empty());
    request.attributes = vec![NeighbourAttribute::Destination(destination(address))];
    message(&RouteNetlinkMessage::DelNeighbour(request), 0)
}

/// Makes a static forwarding entry of the bridge for one of its ports.
pub(crate) fn add_station(port: u32, mac: MacAddr) -> Message {
    let mut request = neighbour(port, AddressFamily::Bridge, NeighbourState::NoArp, NeighbourFlags::Controller);
    request.attributes = vec![lladdr(mac)];
    message(&RouteNetlinkMessage::NewNeighbour(request), CREATE | REPLACE)
}

/// Removes a forwarding entry of the bridge.
pub(crate) fn delete_station(port: u32, mac: MacAddr) -> Message {
    let mut request = neighbour(port, AddressFamily::Bridge, NeighbourState::None, NeighbourFlags::Controller);
    request.attributes = vec![lladdr(mac)];
    message(&RouteNetlinkMessage::DelNeighbour(request), 0)
}

/// Makes a static entry of a VXLAN device; several hosts may be given for the all-zero address.
pub(crate) fn add_tunnel_station(device: u32, mac: MacAddr, host: IpAddr, via: Option<u32>) -> Message {
    let state = NeighbourState::from(STATIC_TUNNEL_STATION);
    let mut request = neighbour(device, AddressFamily::Bridge, state, NeighbourFlags::Own);
    request.attributes = vec![lladdr(mac), NeighbourAttribute::Destination(destination(host))];
    request.attributes.extend(via.map(NeighbourAttribute::IfIndex));
    let shared = mac.0 == [0; 6];
    message(&RouteNetlinkMessage::NewNeighbour(request), CREATE | if shared { APPEND } else { REPLACE })
}

/// Removes an entry of a VXLAN device.
pub(crate) fn delete_tunnel_station(device: u32, mac: MacAddr, host: IpAddr, via: Option<u32>) -> Message {
    let mut request = neighbour(device, AddressFamily::Bridge, NeighbourState::None, NeighbourFlags::Own);
    request.attributes = vec![lladdr(mac), NeighbourAttribute::Destination(destination(host))];
    request.attributes.extend(via.map(NeighbourAttribute::IfIndex));
    message(&RouteNetlinkMessage::DelNeighbour(request), 0)
}

fn neighbour(index: u32, family: AddressFamily, state: NeighbourState, flags: NeighbourFlags) -> NeighbourMessage {
    let mut request = NeighbourMessage::default();
    request.header.family = family;
    request.header.ifindex = index;
    request.header.state = state;
    request.header.flags = flags;
    request
}

fn lladdr(mac: MacAddr) -> NeighbourAttribute {
    NeighbourAttribute::LinkLayerAddress(mac.0.to_vec())
}

fn destination(address: IpAddr) -> NeighbourAddress {
    match address {
        IpAddr::V4(address) => NeighbourAddress::Inet(address),
        IpAddr::V6(address) => NeighbourAddress::Inet6(address),
    }
}

/// Makes or corrects a route.
pub(crate) fn add_route(index: u32, route: &Route) -> Message {
    message(&RouteNetlinkMessage::NewRoute(route_of(index, route)), CREATE | REPLACE)
}

/// Makes a route that those with a lower metric take precedence over.
pub(crate) fn add_route_with_metric(index: u32, route: &Route, metric: u32) -> Message {
    let mut request = route_of(index, route);
    request.attributes.push(rtnetlink::packet_route::route::RouteAttribute::Priority(metric));
    message(&RouteNetlinkMessage::NewRoute(request), CREATE | APPEND)
}

/// Removes a route.
pub(crate) fn delete_route(index: u32, route: &Route) -> Message {
    let mut request = route_of(index, route);
    request.header.scope = RouteScope::Nowhere;
    request.header.protocol = RouteProtocol::Unspec;
    message(&RouteNetlinkMessage::DelRoute(request), 0)
}

fn route_of(index: u32, route: &Route) -> RouteMessage {
    // A route without a gateway leads to what is on the link itself, which IPv4 must be told.
    match (route.destination, route.gateway) {
        (IpNet::V4(to), gateway) => {
            let builder =
                RouteMessageBuilder::<Ipv4Addr>::new_static().destination_prefix(to.network(), to.prefix_len()).output_interface(index);
            match gateway {
                Some(IpAddr::V4(gateway)) => builder.gateway(gateway),
                Some(IpAddr::V6(gateway)) => builder.via(gateway),
                None => builder.scope(RouteScope::Link),
            }
            .build()
        }
        (IpNet::V6(to), gateway) => {
            let builder =
                RouteMessageBuilder::<Ipv6Addr>::new_static().destination_prefix(to.network(), to.prefix_len()).output_interface(index);
            match gateway {
                Some(IpAddr::V6(gateway)) => builder.gateway(gateway),
                // No such route exists; the kernel says so.
                Some(IpAddr::V4(gateway)) => builder.gateway(gateway.to_ipv6_mapped()),
                None => builder,
            }
            .build()
        }
    }
}

fn family(address: IpAddr) -> AddressFamily {
    if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 }
}
