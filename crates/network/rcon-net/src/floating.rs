//! The cluster's floating addresses in the host's namespace: observes it, and executes what `rcon_netplan::floating` decides.
//!
//! An address that rcon adds is marked in the kernel, and no other is ever removed. This does not use the network thread, so that a move
//! never waits for a reconciliation.

mod socket;

use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::{Duration, Instant},
};

use ipnet::IpNet;
use rcon_netplan::{
    floating::{self, Action, Holder, Observed, Order},
    names,
};
use rcon_packet::announce;
use rcon_types::MacAddr;
use rtnetlink::{
    AddressMessageBuilder,
    packet_route::{
        RouteNetlinkMessage,
        address::{AddressFlags, AddressProtocol, AddressScope},
    },
};
use tracing::{debug, info};

use self::socket::NeighbourSocket;
use crate::{
    attribute, message, reading,
    socket::{Message, Netlink},
};

/// `IFA_PROTO` of `linux/if_addr.h`, and the value that marks rcon's addresses.
const IFA_PROTO: u16 = 11;
const PROTOCOL: u8 = 114;
/// Length of `struct ifaddrmsg`.
const ADDRESS_HEADER: usize = 8;

/// The floating addresses of this host. They stay in the kernel when this is dropped.
#[derive(Debug)]
pub struct FloatingAddresses {
    holder: Holder,
    started: Instant,
    /// When the last step began, after `started`.
    stepped_ms: u64,
    /// Empty unless this node is the holder by its assignments.
    sockets: Vec<NeighbourSocket>,
}

/// The result of [`FloatingAddresses::reconcile`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FloatingStatus {
    /// Each address is in the subnet of an Ethernet interface.
    pub is_on_link: bool,
    /// The host has the addresses as their holder.
    pub is_holding: bool,
    /// See [`Holder::token`].
    pub token: u64,
    /// What has failed.
    pub error: Option<String>,
}

/// Where an address belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Placement {
    address: IpAddr,
    index: u32,
    /// `None` on an interface without Ethernet.
    mac: Option<MacAddr>,
    is_on_link: bool,
}

/// An address that the kernel has.
struct Present {
    index: u32,
    net: IpNet,
    is_ours: bool,
}

impl Present {
    fn is_at(&self, placement: &Placement) -> bool {
        self.net.addr() == placement.address && (!self.is_ours || self.index == placement.index)
    }
}

impl Default for FloatingAddresses {
    fn default() -> Self {
        Self { holder: Holder::new(rcon_clock::now_ns()), started: Instant::now(), stepped_ms: 0, sockets: Vec::new() }
    }
}

impl FloatingAddresses {
    /// Takes one step in the namespace of the calling thread. Blocks.
    pub fn reconcile(&mut self, order: &Order) -> FloatingStatus {
        self.stepped_ms = self.now_ms();
        let mut status = FloatingStatus::default();
        if let Err(error) = self.step(order, &mut status) {
            status.error = Some(error.to_string());
        }
        FloatingStatus { is_holding: self.holder.is_holding(), token: self.holder.token(), ..status }
    }

    /// Returns when the next step is due: an announcement or a probe, or another host has used an address.
    pub async fn until_due(&self) {
        let pause =
            self.holder.due_ms(self.stepped_ms).map_or(Duration::MAX, |due| Duration::from_millis(due.saturating_sub(self.now_ms())));
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = socket::readable(self.sockets.first()) => {}
            () = socket::readable(self.sockets.get(1)) => {}
        }
    }

    fn step(&mut self, order: &Order, status: &mut FloatingStatus) -> io::Result<()> {
        // First, so that no error below leaves a socket readable.
        let heard = self.sockets.iter().filter_map(NeighbourSocket::take_heard).max();
        let mut netlink = Netlink::route().map_err(failed("open a netlink socket"))?;
        let present = present(&mut netlink).map_err(failed("read the host's addresses"))?;
        let placements = place(&mut netlink, order, &present).map_err(failed("read the host's routes"))?;
        let unplaced = order.addresses.iter().find(|address| placements.iter().all(|placement| placement.address != **address));
        status.error = unplaced.map(|address| format!("no interface that is up has a route to {address}"));
        status.is_on_link = unplaced.is_none() && placements.iter().all(|placement| placement.is_on_link);
        let is_present = |placement: &Placement| present.iter().any(|found| found.is_at(placement));
        let is_placed = |found: &Present| placements.iter().any(|placement| found.is_at(placement));
        let host = Observed {
            can_hold: !placements.is_empty(),
            has_all: placements.iter().all(is_present),
            has_added: present.iter().any(|found| found.is_ours && is_placed(found)),
            heard,
        };
        let now_ms = self.now_ms();
        let action = self.holder.step(order, host, now_ms);
        for found in present.iter().filter(|found| found.is_ours && (action == Action::Release || !is_placed(found))) {
            remove(&mut netlink, found)?;
            info!(address = %found.net.addr(), ?heard, "released the floating address");
        }
        let mut outcome = Ok(());
        for placement in placements.iter().filter(|placement| action == Action::Announce && !is_present(placement)) {
            match netlink.execute(add_message(placement)) {
                Ok(()) => info!(address = %placement.address, "took the floating address"),
                Err(error) => {
                    self.holder.wait(now_ms);
                    outcome = Err(failed(&format!("add {}", placement.address))(error));
                }
            }
        }
        let listened = if order.generation.is_some() { placements.as_slice() } else { &[] };
        self.listen(listened).map_err(failed("listen for ARP and NDP"))?;
        self.send(action);
        outcome
    }

    fn listen(&mut self, placements: &[Placement]) -> io::Result<()> {
        self.sockets.retain(|socket| placements.contains(&socket.placement));
        for placement in placements.iter().filter(|placement| placement.mac.is_some()) {
            if self.sockets.iter().all(|socket| socket.placement != *placement) {
                self.sockets.push(NeighbourSocket::open(*placement)?);
            }
        }
        Ok(())
    }

    fn send(&self, action: Action) {
        for socket in &self.sockets {
            let Placement { address, mac: Some(mac), is_on_link, .. } = socket.placement else { continue };
            let frame = match action {
                Action::Announce => announce::broadcast(address, mac),
                // A router with proxy ARP answers for every address beyond the link.
                Action::Probe if is_on_link => announce::probe(address, mac),
                _ => continue,
            };
            if let Err(error) = socket.send(&frame) {
                debug!(%address, ?action, %error, "could not send a frame for the floating address");
            }
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// The addresses of the calling thread's namespace, without the floating ones.
///
/// # Errors
/// When the kernel cannot be asked.
pub fn own_addresses() -> io::Result<BTreeSet<IpAddr>> {
    Ok(present(&mut Netlink::route()?)?.iter().filter(|found| !found.is_ours).map(|found| found.net.addr()).collect())
}

/// Removes every floating address from the calling thread's namespace.
pub(crate) fn remove_all() -> io::Result<()> {
    let mut netlink = Netlink::route()?;
    present(&mut netlink)?.iter().filter(|found| found.is_ours).try_for_each(|found| remove(&mut netlink, found))
}

fn present(netlink: &mut Netlink) -> io::Result<Vec<Present>> {
    let read = |(kind, body): &(u16, Vec<u8>)| {
        let (index, net) = reading::address(*kind, body)?;
        let protocol = attribute::find(body.get(ADDRESS_HEADER..)?, IFA_PROTO);
        Some(Present { index, net, is_ours: protocol.and_then(<[u8]>::first) == Some(&PROTOCOL) })
    };
    Ok(netlink.dump(&message::dump_addresses())?.iter().filter_map(read).collect())
}

/// Leaves out an address for which no interface is up.
fn place(netlink: &mut Netlink, order: &Order, present: &[Present]) -> io::Result<Vec<Placement>> {
    let routes = if order.addresses.is_empty() { Vec::new() } else { reading::routes(netlink)? };
    let routes: Vec<_> = routes.iter().map(|route| (route.destination, route.gateway, route.index)).collect();
    let fallback = present.iter().find(|found| Some(found.net.addr()) == order.data_address).map(|found| (found.index, false));
    let best = |&address: &IpAddr| {
        floating::interfaces(address, &routes).into_iter().chain(fallback).find_map(|(index, is_on_link)| {
            let body = netlink.get(&message::get_link_at(index)).ok()?;
            // `struct ifinfomsg`: family, padding, type, index, flags.
            let is_running = i32::from_ne_bytes(*body.get(8..)?.first_chunk()?) & libc::IFF_LOWER_UP != 0;
            let link = reading::link(libc::RTM_NEWLINK, &body).filter(|link| is_running && !names::is_ours(&link.name))?;
            Some(Placement { address, index, mac: link.mac, is_on_link: is_on_link && link.mac.is_some() })
        })
    };
    Ok(order.addresses.iter().filter_map(best).collect())
}

/// The kernel chooses neither an IPv4 address of host scope nor a deprecated IPv6 address as a source, also when it masquerades.
fn add_message(placement: &Placement) -> Message {
    let (index, protocol) = (placement.index, AddressProtocol::Other(PROTOCOL));
    let request = match placement.address {
        IpAddr::V4(address) => AddressMessageBuilder::<Ipv4Addr>::new()
            .ifindex(index)
            .address(address, 32)
            .protocol(protocol)
            .scope(AddressScope::Host)
            .build(),
        IpAddr::V6(address) => {
            let builder = AddressMessageBuilder::<Ipv6Addr>::new().ifindex(index).address(address, 128).protocol(protocol);
            builder.flags(AddressFlags::NoDad | AddressFlags::NoPrefixRoute).lifetimes(0, u32::MAX).build()
        }
    };
    message::message(&RouteNetlinkMessage::NewAddress(request), (libc::NLM_F_CREATE | libc::NLM_F_EXCL) as u16)
}

fn remove(netlink: &mut Netlink, found: &Present) -> io::Result<()> {
    match netlink.execute(message::delete_address(found.index, found.net)) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::EADDRNOTAVAIL | libc::ENODEV)) => Ok(()),
        outcome => outcome.map_err(failed(&format!("remove {}", found.net.addr()))),
    }
}

fn failed(what: &str) -> impl FnOnce(io::Error) -> io::Error + use<> {
    let what = what.to_owned();
    move |error| io::Error::new(error.kind(), format!("could not {what}: {error}"))
}
