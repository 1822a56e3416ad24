//! Reads and resets the kernel's record of denied flows. Numbers are those of `include/uapi/linux/netfilter/nf_tables.h`.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    time::Duration,
};

use rcon_netplan::{
    address::octets,
    policy::{
        TABLE, TableFamily,
        denials::{self, Denials, DeniedFlow, KINDS, List, RETENTION},
    },
};
use rcon_types::{Protocol, policy::Mode};

use super::{in_table, tables::read_elements};
use crate::{
    HostNet, NetError,
    attribute::{self, Attributes},
    conntrack,
    execute::Hands,
    firewall::HEADER,
    nf_tables::{self, DELETE_ELEMENTS, FAMILY_INET, GET_OBJECT, request, value},
    socket::Netlink,
    worker::Command,
};

/// `NFT_OBJECT_COUNTER`.
const COUNTER: u32 = 1;
const RESET_ATTEMPTS: usize = 5;

impl HostNet {
    /// What the lists of this host's containers have denied. When the last list has gone, their final state is returned once.
    ///
    /// # Errors
    /// When the kernel cannot be asked.
    pub async fn denials(&self) -> Result<Denials, NetError> {
        self.ask(|reply| Command::Denials { reply }).await
    }

    /// Forgets these flows of [`HostNet::denials`]. The totals stay.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub async fn reset_denials(&self, flows: Vec<DeniedFlow>) -> Result<(), NetError> {
        self.ask(|reply| Command::ResetDenials { flows, reply }).await
    }
}

impl Hands {
    pub(crate) fn denials(&mut self) -> io::Result<Denials> {
        self.final_denials.take().map_or_else(|| self.denials_in_kernel(), Ok)
    }

    pub(super) fn denials_in_kernel(&mut self) -> io::Result<Denials> {
        let Some(overlay) = &mut self.overlay else { return Ok(Denials::default()) };
        match read(&mut overlay.netfilter) {
            // There is no table.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Denials::default()),
            result => result,
        }
    }

    /// An element that expires in the meantime fails the transaction, which is then repeated without it.
    pub(crate) fn reset_denials(&mut self, flows: &[DeniedFlow]) -> io::Result<()> {
        let selected: BTreeSet<_> = flows.iter().map(|flow| (flow.list, flow.mode, key(flow))).collect();
        for _ in 0..RESET_ATTEMPTS {
            let mut sets: BTreeMap<String, Vec<Attributes>> = BTreeMap::new();
            for flow in self.denials_in_kernel()?.flows.iter().filter(|flow| selected.contains(&(flow.list, flow.mode, key(flow)))) {
                let [v4, v6] = denials::sets(flow.list, flow.mode);
                sets.entry(if flow.source.is_ipv4() { v4 } else { v6 }).or_default().push(Attributes::default().nest(1, value(&key(flow))));
            }
            if sets.is_empty() {
                return Ok(());
            }
            let elements = sets.iter().flat_map(|(set, elements)| elements.iter().map(move |element| (set.as_str(), element.clone())));
            match self.commit_policy(&nf_tables::elements_of(TABLE, FAMILY_INET, DELETE_ELEMENTS, 0, elements)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                result => return result,
            }
        }
        Err(io::Error::other("they changed during each of several attempts"))
    }
}

/// Types of an object: name 2, type 3, data 4.
fn read(socket: &mut Netlink) -> io::Result<Denials> {
    let mut found = Denials::default();
    for (list, mode) in KINDS {
        let counter = socket.get(&request(GET_OBJECT, 0, in_table(FAMILY_INET).text(2, denials::counter(list, mode)).be32(3, COUNTER)))?;
        let total = counter.get(HEADER..).and_then(|body| packets(attribute::find(body, 4)?));
        found.totals.insert((list, mode), total.unwrap_or(0));
        for set in denials::sets(list, mode) {
            found.flows.extend(read_elements(socket, TableFamily::Inet, &set, |element| flow(list, mode, element))?);
        }
    }
    found.flows.sort_unstable();
    // A set that grows during a dump may list an element twice.
    found.flows.dedup_by_key(|flow| (flow.list, flow.mode, flow.source, flow.destination, flow.protocol, flow.port));
    Ok(found)
}

/// Types of an element: key 1 {value 1}, milliseconds until it expires 5, expression 7 {data 2}. Each part of the key is padded to 4 bytes.
fn flow(list: List, mode: Mode, element: &[u8]) -> Option<DeniedFlow> {
    let key = attribute::find(attribute::find(element, 1)?, 1)?;
    let (addresses, rest) = key.split_last_chunk::<8>()?;
    let (source, destination) = addresses.split_at(addresses.len() / 2);
    let protocol = rest[0];
    let has_ports = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp].iter().any(|known| known.number() == protocol);
    Some(DeniedFlow {
        list,
        mode,
        source: conntrack::address(source)?,
        destination: conntrack::address(destination)?,
        protocol,
        port: has_ports.then_some(u16::from_be_bytes([rest[4], rest[5]])),
        packets: packets(attribute::find(attribute::find(element, 7)?, 2)?)?,
        idle: RETENTION.saturating_sub(Duration::from_millis(number(element, 5)?)),
    })
}

/// `NFTA_COUNTER_PACKETS`.
fn packets(counter: &[u8]) -> Option<u64> {
    number(counter, 2)
}

fn number(attributes: &[u8], kind: u16) -> Option<u64> {
    attribute::find(attributes, kind)?.first_chunk().map(|bytes| u64::from_be_bytes(*bytes))
}

fn key(flow: &DeniedFlow) -> Vec<u8> {
    let [high, low] = flow.port.unwrap_or(0).to_be_bytes();
    [octets(flow.source), octets(flow.destination), vec![flow.protocol, 0, 0, 0, high, low, 0, 0]].concat()
}
