//! Follows a packet through a chain. Where a rule may or may not match, both branches are followed.

use std::collections::BTreeMap;

use super::{
    packet::Packet,
    rule::Verdict,
    ruleset::{Chain, Table},
};

/// The kernel's limit on nested chains (`NFT_JUMP_STACK_SIZE`).
const MAX_DEPTH: usize = 16;

/// What a base chain does with a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate<'a> {
    Accepted,
    Dropped,
    /// It depends on this rule.
    Uncertain(&'a str),
}

/// The ways in which a packet can leave a chain.
#[derive(Debug, Clone, Copy, Default)]
struct Exits<'a> {
    accepts: bool,
    drops: bool,
    returns: bool,
    /// The last rule that could not be decided and matters.
    undecided: Option<&'a str>,
}

/// What the base chain `chain` of `table` does with `packet`.
pub(super) fn fate<'a>(table: &'a Table, chain: &'a Chain, packet: &Packet<'_>) -> Fate<'a> {
    let exits = Walk { table, packet, visited: BTreeMap::new() }.chain(chain, 0);
    let accepts = exits.accepts || (exits.returns && !chain.policy_drop);
    let drops = exits.drops || (exits.returns && chain.policy_drop);
    match (accepts, drops) {
        (_, false) => Fate::Accepted,
        (false, true) => Fate::Dropped,
        (true, true) => Fate::Uncertain(exits.undecided.unwrap_or_default()),
    }
}

struct Walk<'a, 'p> {
    table: &'a Table,
    packet: &'p Packet<'p>,
    /// Each chain is evaluated once, however many rules lead to it.
    visited: BTreeMap<&'a str, Exits<'a>>,
}

impl<'a> Walk<'a, '_> {
    fn chain(&mut self, chain: &'a Chain, depth: usize) -> Exits<'a> {
        let mut exits = Exits::default();
        for rule in &chain.rules {
            let matches = self.packet.matches(&rule.conditions);
            if matches == Some(false) {
                continue;
            }
            let taken = match &rule.verdict {
                Verdict::Accept => Exits { accepts: true, ..Exits::default() },
                Verdict::Drop => Exits { drops: true, ..Exits::default() },
                Verdict::Return => Exits { returns: true, ..Exits::default() },
                Verdict::Jump(name) | Verdict::Goto(name) => self.enter(name, depth + 1),
                Verdict::Unknown => Exits { accepts: true, drops: true, returns: false, undecided: Some(&rule.text) },
            };
            let is_jump = matches!(rule.verdict, Verdict::Jump(_));
            exits.accepts |= taken.accepts;
            exits.drops |= taken.drops;
            exits.returns |= taken.returns && !is_jump;
            let matters = taken.accepts || taken.drops || !is_jump;
            exits.undecided = if matches.is_none() && matters { Some(&rule.text) } else { taken.undecided.or(exits.undecided) };
            let goes_on = matches.is_none() || (is_jump && taken.returns);
            if !goes_on {
                return exits;
            }
        }
        Exits { returns: true, ..exits }
    }

    fn enter(&mut self, name: &'a str, depth: usize) -> Exits<'a> {
        let empty = Exits { returns: true, ..Exits::default() };
        if let Some(exits) = self.visited.get(name) {
            return *exits;
        }
        let table = self.table;
        let Some(chain) = table.chains.get(name).filter(|_| depth <= MAX_DEPTH) else { return empty };
        // The kernel refuses loops; this only keeps arbitrary text from making one.
        self.visited.insert(name, empty);
        let exits = self.chain(chain, depth);
        self.visited.insert(name, exits);
        exits
    }
}
