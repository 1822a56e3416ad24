//! Hearing of changes to what is ours.

use std::{collections::BTreeSet, io, os::fd::BorrowedFd};

use nix::sys::socket::SockProtocol;
use rcon_netplan::{Namespace, names};

use crate::{
    NetError, attribute,
    handle::Handle,
    news::{Names, News, OF_BRIDGE},
    observe,
    reading::{self, RawKind, RawLink},
    socket::{Found, Netlink},
};

/// Links, neighbours, addresses and routes of both families (`enum rtnetlink_groups`, bit n − 1 for group n).
const OVERLAY_GROUPS: u32 = (1 << 0) | (1 << 2) | (1 << 4) | (1 << 6) | (1 << 8) | (1 << 10);
/// Links and addresses of both families, and settings of both.
const HOST_GROUPS: u32 = (1 << 0) | (1 << 4) | (1 << 8) | (1 << 23) | (1 << 24);
/// `NFNLGRP_NFTABLES`.
const FIREWALL_GROUP: u32 = 1 << 6;
/// Of a setting; `include/uapi/linux/rtnetlink.h`.
const RTM_NEWNETCONF: u16 = 80;
/// The same when its interface goes.
const RTM_DELNETCONF: u16 = 81;
/// `NETCONFA_IFINDEX` and `NETCONFA_FORWARDING` in `include/uapi/linux/netconf.h`.
const SETTING_INTERFACE: u16 = 1;
const SETTING_FORWARDING: u16 = 2;
/// Length of `struct netconfmsg`, with the bytes up to the first attribute.
const SETTING_HEADER: usize = 4;
/// More messages than a socket holds: so only news that never end are cut short, as of a container that switches its interface on and off.
const READS: usize = 1 << 15;

/// The sockets that hear of changes in one namespace.
#[derive(Debug)]
pub(crate) struct Monitor {
    namespace: Namespace,
    route: Netlink,
    firewall: Netlink,
    /// Interfaces that are not ours, and that containers rest on.
    pub(crate) wires: BTreeSet<String>,
    /// Bridges that are not ours and that our rules know; `None` where they need to know none.
    pub(crate) switches: Option<BTreeSet<String>>,
    /// Our interfaces as they were called when they were last heard of, by number.
    ours: Names,
    /// The same of all.
    pub(crate) names: Names,
}

impl Monitor {
    /// Listens from now on.
    pub(crate) fn open(namespace: Namespace, handle: &mut Handle) -> Result<Self, NetError> {
        let groups = if namespace == Namespace::Overlay { OVERLAY_GROUPS } else { HOST_GROUPS };
        let open = || {
            let route = Netlink::monitor(SockProtocol::NetlinkRoute, groups)?;
            Ok((route, Netlink::monitor(SockProtocol::NetlinkNetFilter, FIREWALL_GROUP)?))
        };
        let (route, firewall) = handle.run(open).map_err(|source| NetError::Socket { what: "changes", source })?;
        let names = names_in(handle)?;
        Ok(Self { names, namespace, route, firewall, wires: BTreeSet::new(), switches: None, ours: Names::new() })
    }

    /// Asks for the names of all interfaces: news of them may have been lost.
    pub(crate) fn catch_up(&mut self, handle: &mut Handle) -> Result<(), NetError> {
        self.names = names_in(handle)?;
        Ok(())
    }

    /// To wait for.
    pub(crate) fn descriptors(&self) -> [BorrowedFd<'_>; 2] {
        [self.route.descriptor(), self.firewall.descriptor()]
    }

    /// Takes what was heard and may concern us, up to [`READS`]; the rest keeps its socket readable. Our own changes are among it.
    pub(crate) fn take(&mut self) -> News {
        let mut news = News::default();
        for _ in 0..READS {
            let Some(heard) = next(&mut self.route, &mut news) else { break };
            heard.iter().for_each(|(kind, body)| self.note(&mut news, *kind, body));
        }
        while let Some(heard) = next(&mut self.firewall, &mut news) {
            news.firewall |= !heard.is_empty();
        }
        news
    }

    fn note(&mut self, news: &mut News, kind: u16, body: &[u8]) {
        match kind {
            libc::RTM_NEWLINK | libc::RTM_DELLINK => match (reading::link(kind, body), body.first()) {
                (Some(link), Some(family)) => self.note_link(news, kind, *family, link),
                _ => news.is_strange = true,
            },
            RTM_NEWNETCONF | RTM_DELNETCONF => news.is_strange |= is_forwarding_of_all(body),
            // New addresses of the host are its own business; one that went may have been a gateway's.
            libc::RTM_NEWADDR if self.namespace == Namespace::Host => {}
            _ => news.other(kind, body),
        }
    }

    fn note_link(&mut self, news: &mut News, kind: u16, family: u8, link: RawLink) {
        match kind {
            libc::RTM_NEWLINK => drop(self.names.insert(link.index, link.name.clone())),
            // It has only left its bridge.
            _ if family == OF_BRIDGE => {}
            _ => drop(self.names.remove(&link.index)),
        }
        if self.namespace == Namespace::Host {
            let is_new = link.kind == RawKind::Bridge && self.switches.as_ref().is_some_and(|known| !known.contains(&link.name));
            let before = self.ours.remove(&link.index);
            // Whatever somebody has made of it.
            let is_ours = names::is_ours(&link.name) || observe::is_our_bridge(&link) || before.as_ref() == Some(&link.name);
            news.is_strange |= self.wires.contains(&link.name) || (is_new && !is_ours);
            if is_ours && kind == libc::RTM_NEWLINK {
                self.ours.insert(link.index, link.name.clone());
            }
            before.filter(|before| *before != link.name).into_iter().for_each(|before| news.renamed(before));
            if !is_ours {
                return;
            }
        }
        news.link(kind, family, link);
    }
}

fn names_in(handle: &mut Handle) -> Result<Names, NetError> {
    let links = reading::links(&mut handle.route).map_err(|source| NetError::Observe { what: "the interfaces", source })?;
    Ok(links.into_iter().map(|link| (link.index, link.name)).collect())
}

/// Whether the host has begun or ceased to forward: each interface has such a setting, and they come with it.
fn is_forwarding_of_all(body: &[u8]) -> bool {
    let Some(settings) = body.get(SETTING_HEADER..) else { return false };
    let interface = attribute::find(settings, SETTING_INTERFACE).and_then(|value| value.first_chunk::<4>());
    // `NETCONFA_IFINDEX_ALL`.
    interface.is_some_and(|bytes| i32::from_ne_bytes(*bytes) == -1) && attribute::find(settings, SETTING_FORWARDING).is_some()
}

/// Some of what was heard; `None`: that was all.
fn next(socket: &mut Netlink, news: &mut News) -> Option<Vec<Found>> {
    match socket.heard() {
        Ok(heard) => Some(heard),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
        Err(error) => {
            news.is_strange = true;
            // Some were lost, and there may be more.
            (error.raw_os_error() == Some(libc::ENOBUFS)).then(Vec::new)
        }
    }
}
