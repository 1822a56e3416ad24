//! Who may speak for whom, as the kernel has it: elements of sets.

use rcon_netplan::{Member, firewall};

use crate::{
    attribute::Attributes,
    nf_tables::{self, DELETE_ELEMENTS, FAMILY_BRIDGE, FAMILY_INET, NEW_ELEMENTS, value},
    socket::Message,
};

/// The messages of one transaction that changes the sets of a table.
pub(crate) fn messages(table: &str, gone: &[Member], come: &[Member]) -> Vec<Message> {
    let family = if table == firewall::BRIDGE { FAMILY_BRIDGE } else { FAMILY_INET };
    let element = |member: &Member| (member.set(), Attributes::default().nest(1, value(&member.key())));
    let with_data = |member: &Member| {
        let (set, key) = element(member);
        (set, member.data().into_iter().fold(key, |key, data| key.nest(2, value(&data))))
    };
    let mut messages = nf_tables::elements(family, DELETE_ELEMENTS, 0, gone.iter().map(element));
    messages.extend(nf_tables::elements(family, NEW_ELEMENTS, libc::NLM_F_CREATE, come.iter().map(with_data)));
    messages
}
