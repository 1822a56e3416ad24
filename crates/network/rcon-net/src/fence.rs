//! The fence of a replicated volume in a container's network namespace: a table that lets packets out only until a deadline.
//!
//! ```text
//! table inet rcon_fence_IMAGE {
//!     set leases { type mark; flags timeout; elements = { KEY timeout 19s } }
//!     chain output {
//!         type filter hook output priority 0; policy drop;
//!         oif "lo" accept
//!         numgen random mod 1 offset KEY @leases accept
//!     }
//! }
//! ```
//!
//! The kernel counts a timeout from the moment at which it gets the element, and this process may be paused just before. So a renewal is
//! two transactions: one adds an element with a new key, and one points the rule at it, if the clock shows that it expires in time.

use std::{
    io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use rcon_types::ContainerId;

use crate::{
    HostNet, NetError,
    attribute::Attributes,
    execute::Hands,
    expression::Rule,
    firewall::generation,
    handle::Handle,
    namespace,
    nf_tables::{
        self, DELETE_RULE, DELETE_TABLE, FAMILY_INET, GET_CHAIN, GET_TABLE, HOOK_OUTPUT, NEW_CHAIN, NEW_ELEMENTS, NEW_RULE, NEW_SET,
        NEW_TABLE, header, request, value,
    },
    socket::{Message, Netlink},
    worker::Command,
};

const SET: &str = "leases";
const CHAIN: &str = "output";
/// `NFT_SET_TIMEOUT`.
const SET_HAS_TIMEOUTS: u32 = 0x10;
/// `mark` in `enum datatypes` of nft.
const KEY_TYPE: u32 = 19;
/// `NF_DROP`.
const DROP: u32 = 0;
/// How much earlier than its deadline a fence closes, which is how long adding the element may take.
const SLACK: Duration = Duration::from_millis(200);
/// The kernel rounds a timeout down to its ticks, and takes 0 for none.
const MIN_TIMEOUT: Duration = Duration::from_millis(50);
const ATTEMPTS: usize = 5;

/// The desired state of a fence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fence {
    /// There is none.
    Absent,
    /// An existing one stays as it is, and a new one is closed.
    Present,
    /// It closes shortly before this moment, and never after it.
    OpenUntil(Instant),
}

/// The fence of one image in the namespaces of some containers.
#[derive(Debug)]
pub(crate) struct FenceChange {
    table: String,
    namespaces: Vec<(ContainerId, PathBuf)>,
    fence: Fence,
}

impl HostNet {
    /// Sets the fence of an image in the namespaces of these containers. One that has no namespace is skipped.
    ///
    /// # Errors
    /// The first refusal of the kernel. The other containers are not held up by it.
    pub async fn set_fence(&self, image: u64, containers: Vec<ContainerId>, fence: Fence) -> Result<(), NetError> {
        let namespaces = containers.into_iter().map(|id| (id, self.container_namespace(id))).collect();
        let change = FenceChange { table: format!("rcon_fence_{image:016x}"), namespaces, fence };
        self.ask(|reply| Command::Fence { change, reply }).await
    }
}

impl FenceChange {
    pub(crate) fn apply(&self, hands: &mut Hands) -> Result<(), NetError> {
        let mut outcome = Ok(());
        for (id, path) in self.namespaces.iter().filter(|(_, path)| namespace::exists(path)) {
            let applied = self.apply_in(hands, *id, path);
            outcome = outcome.and(applied);
        }
        outcome
    }

    fn apply_in(&self, hands: &mut Hands, id: ContainerId, path: &Path) -> Result<(), NetError> {
        let mut opened;
        let handle = match hands.containers.get_mut(&id).filter(|handle| handle.is(path)) {
            Some(handle) => handle,
            None => {
                opened = Handle::open(path)?;
                &mut opened
            }
        };
        let mut table = Table { name: &self.table, socket: &mut handle.netfilter, own_generation: hands.redirected.get_mut(&id) };
        table.set(self.fence).map_err(|source| NetError::Step { step: format!("set the fence of container {}", id.short()), source })
    }
}

/// The table in one namespace.
struct Table<'a> {
    name: &'a str,
    socket: &'a mut Netlink,
    /// Follows these transactions, or the next reconciliation would take them for damage and replace the namespace's other tables.
    own_generation: Option<&'a mut u32>,
}

impl Table<'_> {
    fn set(&mut self, fence: Fence) -> io::Result<()> {
        match fence {
            Fence::Absent if self.has(GET_TABLE, self.body())? => self.commit(&[request(DELETE_TABLE, 0, self.body())]),
            Fence::Present if !self.has(GET_CHAIN, self.body().text(3, CHAIN))? => self.write_chain(None),
            Fence::Absent | Fence::Present => Ok(()),
            Fence::OpenUntil(deadline) => {
                let key = self.add_element(deadline)?;
                self.write_chain(key)
            }
        }
    }

    /// Returns the key of a new element that expires by `deadline`; none if that is too near.
    ///
    /// Types of a set: name 2, flags 3, key's type 4 and length 5, a mandatory id 10. Of an element: key 1, timeout 4.
    fn add_element(&mut self, deadline: Instant) -> io::Result<Option<u32>> {
        for _ in 0..ATTEMPTS {
            let timeout = deadline.saturating_duration_since(Instant::now() + SLACK);
            if timeout < MIN_TIMEOUT {
                return Ok(None);
            }
            let (key, timeout_ms) = (rcon_clock::now_ns() as u32, timeout.as_millis() as u64);
            let element = Attributes::default().nest(1, value(&key.to_ne_bytes())).bytes(4, &timeout_ms.to_be_bytes());
            let set = self.body().text(2, SET).be32(3, SET_HAS_TIMEOUTS).be32(4, KEY_TYPE).be32(5, 4).be32(10, 0);
            let mut messages = vec![request(NEW_TABLE, libc::NLM_F_CREATE, self.body()), request(NEW_SET, libc::NLM_F_CREATE, set)];
            // Exclusive, because the kernel would give the element that is in use the new timeout.
            let flags = libc::NLM_F_CREATE | libc::NLM_F_EXCL;
            messages.extend(nf_tables::elements_of(self.name, FAMILY_INET, NEW_ELEMENTS, flags, std::iter::once((SET, element))));
            match self.commit(&messages) {
                Ok(()) if Instant::now() + timeout <= deadline => return Ok(Some(key)),
                Err(error) if error.raw_os_error() != Some(libc::EEXIST) => return Err(error),
                _ => {}
            }
        }
        Err(io::Error::new(io::ErrorKind::TimedOut, "each attempt took too long"))
    }

    /// Types of a chain: name 3, hook 4 {number 1, priority 2}, policy 5, type 7. Of a rule: chain 2, expressions 4.
    fn write_chain(&mut self, key: Option<u32>) -> io::Result<()> {
        let hook = Attributes::default().be32(1, HOOK_OUTPUT).be32(2, 0);
        let mut messages = vec![
            request(NEW_TABLE, libc::NLM_F_CREATE, self.body()),
            request(NEW_CHAIN, libc::NLM_F_CREATE, self.body().text(3, CHAIN).nest(4, hook).be32(5, DROP).text(7, "filter")),
            // Without a handle, it deletes all rules of the chain.
            request(DELETE_RULE, 0, self.body().text(2, CHAIN)),
        ];
        for rule in std::iter::once(Rule::default().leaves_by_loopback()).chain(key.map(|key| Rule::default().set_has(SET, key))) {
            let body = self.body().text(2, CHAIN).nest(4, rule.accept().finish());
            messages.push(request(NEW_RULE, libc::NLM_F_CREATE | libc::NLM_F_APPEND, body));
        }
        self.commit(&messages)
    }

    /// The start of every message: the table's name is type 1 in all of them.
    fn body(&self) -> Attributes {
        Attributes::after(&header(FAMILY_INET, 0)).text(1, self.name)
    }

    fn has(&mut self, kind: u16, body: Attributes) -> io::Result<bool> {
        match self.socket.get(&request(kind, 0, body)) {
            Err(error) if error.raw_os_error() == Some(libc::ENOENT) => Ok(false),
            answer => answer.map(|_| true),
        }
    }

    fn commit(&mut self, messages: &[Message]) -> io::Result<()> {
        nf_tables::commit(self.socket, messages)?;
        let now = generation(self.socket)?;
        if let Some(own) = self.own_generation.as_deref_mut().filter(|own| own.wrapping_add(1) == now) {
            *own = now;
        }
        Ok(())
    }
}
