//! A change of set and map elements in one of the firewall's tables: as messages for the kernel, and applied to the record of that table.

use std::net::SocketAddr;

use rcon_netplan::{Entrance, Member, firewall::INET, kernel::Table};

use crate::{members, publish, socket::Message};

/// One transaction. Removals come first.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ElementChange<'a> {
    Ports { closed: &'a [(Entrance, SocketAddr)], opened: &'a [(Entrance, SocketAddr)] },
    Members { table: &'static str, gone: &'a [Member], come: &'a [Member] },
}

impl ElementChange<'_> {
    pub(crate) const fn table(self) -> &'static str {
        match self {
            Self::Ports { .. } => INET,
            Self::Members { table, .. } => table,
        }
    }

    pub(crate) fn messages(self) -> Vec<Message> {
        match self {
            Self::Ports { closed, opened } => publish::messages(closed, opened),
            Self::Members { table, gone, come } => members::messages(table, gone, come),
        }
    }

    /// A table that has the change already stays as it is.
    pub(crate) fn apply(self, table: &mut Table) {
        match self {
            Self::Ports { closed, opened } => {
                for (entrance, _) in closed {
                    table.redirects.remove(entrance);
                }
                table.redirects.extend(opened.iter().copied());
            }
            Self::Members { gone, come, .. } => {
                for member in gone {
                    table.members.remove(member);
                }
                table.members.extend(come);
            }
        }
    }
}
