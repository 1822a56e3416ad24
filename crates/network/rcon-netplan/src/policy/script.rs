//! Scripts for `nft` that create or repair chains and sets of the policy's tables, and keep the elements that these have.

use std::{collections::BTreeSet, fmt::Write, net::IpAddr};

use super::TABLE;

/// The family of one of the two tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TableFamily {
    /// Judges connections.
    Inet,
    /// Keeps containers to their own addresses.
    Bridge,
}

/// A chain or a set. Chains sort first, as they must be deleted before the sets that they use.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    /// A chain, by its table and name.
    Chain(TableFamily, String),
    /// A named set or map.
    Set(TableFamily, String),
}

/// An address family in nft's language.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Family {
    /// Ends the names of its sets.
    pub suffix: &'static str,
    pub header: &'static str,
    pub address_type: &'static str,
}

pub(super) const FAMILIES: [Family; 2] =
    [Family { suffix: "v4", header: "ip", address_type: "ipv4_addr" }, Family { suffix: "v6", header: "ip6", address_type: "ipv6_addr" }];

impl Family {
    pub(super) fn of(address: IpAddr) -> Self {
        FAMILIES[usize::from(address.is_ipv6())]
    }
}

/// One transaction.
#[derive(Debug, Default)]
pub struct Script {
    /// The input for `nft -f`.
    pub text: String,
    /// All that it declares.
    pub objects: BTreeSet<Object>,
}

impl Script {
    pub(super) fn table(&mut self, table: TableFamily) {
        self.line("add table", table, "");
    }

    pub(super) fn counter(&mut self, name: &str) {
        self.line("add counter", TableFamily::Inet, name);
    }

    /// `kind` is `set` or `map`.
    pub(super) fn set(&mut self, table: TableFamily, kind: &str, name: &str, declaration: &str) {
        self.line(&format!("add {kind}"), table, &format!("{name} {{ {declaration} }}"));
        self.objects.insert(Object::Set(table, name.to_owned()));
    }

    /// One for each address family; `declaration` gets the type of its addresses.
    pub(super) fn sets(&mut self, table: TableFamily, kind: &str, name: &str, declaration: impl Fn(&str) -> String) {
        for family in FAMILIES {
            self.set(table, kind, &format!("{name}_{}", family.suffix), &declaration(family.address_type));
        }
    }

    /// Replaces the rules of a chain. With a `priority` it is attached to the hook of its name.
    pub(super) fn chain(&mut self, table: TableFamily, name: &str, priority: Option<i32>, rules: &[String]) {
        let hook = priority.map(|priority| format!(" {{ type filter hook {name} priority {priority}; policy accept; }}"));
        self.line("add chain", table, &format!("{name}{}", hook.unwrap_or_default()));
        self.line("flush chain", table, name);
        for rule in rules {
            self.line("add rule", table, &format!("{name} {rule}"));
        }
        self.objects.insert(Object::Chain(table, name.to_owned()));
    }

    fn line(&mut self, command: &str, table: TableFamily, rest: &str) {
        let family = match table {
            TableFamily::Inet => "inet",
            TableFamily::Bridge => "bridge",
        };
        let _ = writeln!(self.text, "{command} {family} {TABLE} {rest}");
    }
}
