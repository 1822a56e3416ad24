//! When a node takes, announces and releases the cluster's floating addresses, and on which interface.
//!
//! Assignments may be stale: after a boot, behind a partition, or from a manager without a quorum. So a node reports a token, and acts on
//! its assignments only while they contain that token, which takes a committed write. It chooses a new one at its start and whenever it
//! loses the addresses. Without that confirmation it keeps what it has, and takes the addresses only if nobody answers probes for them.

use std::{cmp::Reverse, net::IpAddr};

use ipnet::IpNet;

/// How long a node waits for a confirmation before it probes, plus jitter, so that two stale holders do not probe in step.
const CONFIRMATION_MS: u64 = 2000;
const JITTER_MS: u64 = 997;
/// Unanswered probes after which the addresses count as free (`PROBE_NUM` of RFC 5227), and the pause after each.
const PROBES: u32 = 3;
const PROBE_MS: u64 = 300;
/// The pauses after a new holder's first announcements.
const BURST_MS: [u64; 5] = [50, 150, 300, 500, 1000];
/// The pause between later ones, which are for a former holder that is cut off or has no daemon.
const REPEAT_MS: u64 = 3000;
/// The least time between two takes. It bounds the writes that a stream of stray announcements causes.
const RETAKE_MS: u64 = 500;

/// What a node's assignments say.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Order {
    /// At most one of each family.
    pub addresses: Vec<IpAddr>,
    /// The generation, if this node is the holder.
    pub generation: Option<u64>,
    /// Whether another node may still have the addresses.
    pub has_former_holder: bool,
    /// This node's token as the cluster has stored it.
    pub stored_token: u64,
    /// Its interface takes an address that no route covers.
    pub data_address: Option<IpAddr>,
}

/// A frame in which another host uses one of the addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Heard {
    /// It has the address, as a former holder without a daemon does.
    InUse,
    /// It has announced the address.
    Announced,
}

/// What the host has.
#[derive(Debug, Clone, Copy, Default)]
pub struct Observed {
    /// Whether one of the addresses has a working interface.
    pub can_hold: bool,
    /// Whether the host has all of those.
    pub has_all: bool,
    /// Whether it has one that rcon has added.
    pub has_added: bool,
    /// Since the last step.
    pub heard: Option<Heard>,
}

/// What to do with the addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Nothing.
    Keep,
    /// Remove those that rcon has added.
    Release,
    /// Ask whether another host has them.
    Probe,
    /// Add those that are missing, and announce all.
    Announce,
}

/// One node's state. Times are milliseconds of a monotonic clock.
#[derive(Debug, Clone)]
pub struct Holder {
    token: u64,
    phase: Phase,
    /// When the next probe or announcement is due.
    due_ms: u64,
    /// No take is earlier.
    retake_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Another node is the holder.
    Idle,
    /// It is the holder by its assignments, and lacks the addresses.
    Waiting { probes: u32 },
    /// `confirmed` is the generation for which it has announced them.
    Holding { confirmed: Option<u64>, announcements: usize },
}

impl Holder {
    /// `token` must differ from those of this node's earlier processes.
    #[must_use]
    pub const fn new(token: u64) -> Self {
        Self { token, phase: Phase::Idle, due_ms: 0, retake_ms: 0 }
    }

    /// What the node reports, to find it in [`Order::stored_token`].
    #[must_use]
    pub const fn token(&self) -> u64 {
        self.token
    }

    /// Whether it has the addresses.
    #[must_use]
    pub const fn is_holding(&self) -> bool {
        matches!(self.phase, Phase::Holding { .. })
    }

    /// When a step is due even if nothing changes.
    #[must_use]
    pub fn due_ms(&self, now_ms: u64) -> Option<u64> {
        [self.due_ms, self.retake_ms].into_iter().filter(|due| *due > now_ms).min()
    }

    /// Decides what to do now.
    pub fn step(&mut self, order: &Order, host: Observed, now_ms: u64) -> Action {
        let Some(generation) = order.generation else {
            self.phase = Phase::Idle;
            return Action::Release;
        };
        let yields = host.heard == Some(Heard::Announced) && (host.has_added || self.is_holding());
        if yields || !host.can_hold || (self.is_holding() && !host.has_all) {
            if yields || self.is_holding() {
                // Knuth's MMIX generator, which also changes the jitter.
                self.token = self.token.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            }
            self.wait(now_ms);
            return if yields || !host.can_hold { Action::Release } else { Action::Keep };
        }
        match self.phase {
            // They have outlasted a restart of the daemon.
            Phase::Idle if host.has_added && host.has_all => self.phase = Phase::Holding { confirmed: None, announcements: BURST_MS.len() },
            Phase::Idle => self.wait(now_ms),
            Phase::Waiting { .. } if host.heard.is_some() => self.wait(now_ms),
            _ => {}
        }
        let (confirmation, is_due) = ((order.stored_token == self.token).then_some(generation), now_ms >= self.due_ms);
        match self.phase {
            Phase::Waiting { .. } if now_ms < self.retake_ms => Action::Keep,
            Phase::Waiting { probes } if confirmation.is_some() || (is_due && probes == PROBES) => {
                self.retake_ms = now_ms + RETAKE_MS;
                self.announce(confirmation, 0, now_ms)
            }
            Phase::Waiting { probes } if is_due => {
                (self.phase, self.due_ms) = (Phase::Waiting { probes: probes + 1 }, now_ms + PROBE_MS);
                Action::Probe
            }
            Phase::Holding { confirmed, .. } if confirmation.is_some() && confirmed != confirmation => {
                self.announce(confirmation, 0, now_ms)
            }
            Phase::Holding { confirmed, announcements }
                if is_due && (announcements < BURST_MS.len() || (order.has_former_holder && confirmation.is_some())) =>
            {
                self.announce(confirmed, announcements + 1, now_ms)
            }
            _ => Action::Keep,
        }
    }

    /// Notes that the node lacks the addresses, as when the kernel has refused one.
    pub const fn wait(&mut self, now_ms: u64) {
        self.phase = Phase::Waiting { probes: 0 };
        self.due_ms = now_ms + CONFIRMATION_MS + self.token % JITTER_MS;
    }

    fn announce(&mut self, confirmed: Option<u64>, announcements: usize, now_ms: u64) -> Action {
        self.phase = Phase::Holding { confirmed, announcements };
        self.due_ms = now_ms + BURST_MS.get(announcements).unwrap_or(&REPEAT_MS);
        Action::Announce
    }
}

/// The interfaces that may take `address`, best first, each with whether the address is on its link. A route is its destination, its
/// gateway and its interface. Routes to single addresses say nothing about a subnet, nor do the two halves of a VPN's default route.
#[must_use]
pub fn interfaces(address: IpAddr, routes: &[(IpNet, Option<IpAddr>, u32)]) -> Vec<(u32, bool)> {
    let mut covering: Vec<_> = routes.iter().filter(|(to, ..)| to.contains(&address) && to.prefix_len() < to.max_prefix_len()).collect();
    covering.sort_by_key(|(to, ..)| Reverse(to.prefix_len()));
    covering.into_iter().map(|(to, gateway, index)| (*index, gateway.is_none() && to.prefix_len() > 1)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node that its assignments name as the holder, on a host that does what it is told.
    struct Node {
        holder: Holder,
        order: Order,
        host: Observed,
        now_ms: u64,
    }

    impl Node {
        fn started(has_addresses: bool) -> Self {
            let host = Observed { can_hold: true, has_all: has_addresses, has_added: has_addresses, heard: None };
            Self { holder: Holder::new(7), order: Order { generation: Some(1), ..Order::default() }, host, now_ms: 0 }
        }

        fn holding() -> Self {
            let mut node = Self::started(false);
            assert_eq!(node.confirm(), Action::Announce);
            assert_eq!(node.run(10_000), [Action::Announce; BURST_MS.len()]);
            node
        }

        fn step(&mut self, heard: Option<Heard>) -> Action {
            let action = self.holder.step(&self.order, Observed { heard, ..self.host }, self.now_ms);
            if matches!(action, Action::Announce | Action::Release) {
                (self.host.has_all, self.host.has_added) = (action == Action::Announce, action == Action::Announce);
            }
            action
        }

        fn confirm(&mut self) -> Action {
            self.order.stored_token = self.holder.token();
            self.step(None)
        }

        /// What it does within this time, if it is woken only when it asks to be.
        fn run(&mut self, duration_ms: u64) -> Vec<Action> {
            let (end, mut actions) = (self.now_ms + duration_ms, Vec::new());
            while self.now_ms < end {
                actions.push(self.step(None));
                self.now_ms = self.holder.due_ms(self.now_ms).map_or(end, |due| due.min(end));
            }
            actions.retain(|action| *action != Action::Keep);
            actions
        }
    }

    #[test]
    fn announcements_go_on_only_while_there_is_a_former_holder() {
        let mut node = Node::holding();
        assert_eq!(node.run(9000), []);
        node.order.has_former_holder = true;
        assert_eq!(node.run(9000), [Action::Announce; 3]);
        node.order.generation = None;
        assert_eq!((node.step(None), node.holder.is_holding()), (Action::Release, false));
    }

    #[test]
    fn a_restarted_daemon_keeps_the_addresses_and_announces_them_only_when_confirmed() {
        let mut node = Node::started(true);
        node.order.has_former_holder = true;
        assert_eq!((node.run(60_000), node.holder.is_holding()), (Vec::new(), true));
        assert_eq!(node.confirm(), Action::Announce);
    }

    #[test]
    fn without_a_confirmation_the_addresses_are_taken_only_after_unanswered_probes() {
        let mut node = Node::started(false);
        for _ in 0..10 {
            assert_eq!(node.run(2100), [Action::Probe]);
            assert_eq!(node.step(Some(Heard::InUse)), Action::Keep);
        }
        assert_eq!(node.run(2950), [Action::Probe, Action::Probe, Action::Probe, Action::Announce]);
    }

    #[test]
    fn a_holder_yields_to_an_announcement_until_it_is_confirmed_again() {
        let mut node = Node::holding();
        assert_eq!(node.step(Some(Heard::InUse)), Action::Keep, "a former holder without a daemon still uses the address");
        assert_eq!(node.step(Some(Heard::Announced)), Action::Release);
        assert_eq!(node.step(None), Action::Keep, "the earlier confirmation no longer counts");
        assert_eq!(node.confirm(), Action::Announce);
        assert_eq!(node.step(Some(Heard::Announced)), Action::Release);
        assert_eq!(node.confirm(), Action::Keep, "takes are paced");
        assert_eq!(node.run(RETAKE_MS + 1), [Action::Announce]);
    }

    #[test]
    fn addresses_that_were_deleted_or_lost_their_link_need_a_new_confirmation() {
        for (can_hold, action) in [(true, Action::Keep), (false, Action::Release)] {
            let mut node = Node::holding();
            node.host = Observed { can_hold, ..Observed::default() };
            assert_eq!(node.step(None), action);
            let token = node.holder.token();
            assert_eq!((node.step(None), node.holder.token()), (action, token), "one write is enough");
            node.host.can_hold = true;
            assert_eq!((node.step(None), node.confirm()), (Action::Keep, Action::Announce));
        }
    }

    #[test]
    fn the_subnet_that_contains_an_address_comes_before_the_default_route() {
        let route = |to: &str, gateway: &str, index: u32| (to.parse::<IpNet>().unwrap(), gateway.parse::<IpAddr>().ok(), index);
        let routes = [route("0.0.0.0/0", "10.0.0.1", 2), route("10.1.0.0/24", "", 3), route("::/0", "", 4), route("fd00::9/128", "", 5)];
        for (address, expected) in
            [("10.1.0.9", vec![(3, true), (2, false)]), ("192.0.2.9", vec![(2, false)]), ("fd00::9", vec![(4, false)])]
        {
            assert_eq!(interfaces(address.parse().unwrap(), &routes), expected, "{address}");
        }
    }
}
