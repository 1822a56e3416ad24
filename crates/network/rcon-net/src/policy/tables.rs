//! Reads and changes the policy's tables over netlink. Numbers are those of `include/uapi/linux/netfilter/nf_tables.h`.

use std::{collections::BTreeSet, io};

use rcon_netplan::policy::{Element, Installed, Object, TABLE, TableFamily};

use super::in_table;
use crate::{
    attribute::{self, Attributes},
    expression::goto,
    firewall::HEADER,
    nf_tables::{
        self, DELETE_CHAIN, DELETE_ELEMENTS, DELETE_RULE, DELETE_SET, DELETE_TABLE, FAMILY_BRIDGE, FAMILY_INET, GET_CHAIN, GET_ELEMENTS,
        GET_SET, GET_TABLE, NEW_ELEMENTS, NEW_TABLE, SET_IS_DYNAMIC, request, value,
    },
    socket::{Message, Netlink},
};

/// `NFT_SET_ANONYMOUS`: the set is a part of a rule.
const SET_IS_ANONYMOUS: u32 = 0x1;
const TABLES: [TableFamily; 2] = [TableFamily::Inet, TableFamily::Bridge];

/// The tables that the namespace has.
pub(super) fn existing(socket: &mut Netlink) -> io::Result<Vec<TableFamily>> {
    let mut tables = Vec::new();
    for table in TABLES {
        match socket.get(&request(GET_TABLE, 0, in_table(number(table)))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            answer => tables.push(answer.map(|_| table)?),
        }
    }
    Ok(tables)
}

/// The chains, sets and elements of both tables. Types of a chain: name 3. Of a set: name 2, flags 3.
pub(super) fn read(socket: &mut Netlink) -> io::Result<Installed> {
    let (mut objects, mut elements) = (BTreeSet::new(), BTreeSet::new());
    for table in existing(socket)? {
        objects.extend(dump(socket, GET_CHAIN, table)?.iter().filter_map(|chain| Some(Object::Chain(table, text(chain, 3)?.to_owned()))));
        for set in dump(socket, GET_SET, table)? {
            let flags = attribute::find(&set, 3).and_then(<[u8]>::first_chunk).map_or(0, |bytes| u32::from_be_bytes(*bytes));
            let Some(name) = text(&set, 2).filter(|_| flags & SET_IS_ANONYMOUS == 0) else { continue };
            objects.insert(Object::Set(table, name.to_owned()));
            if flags & SET_IS_DYNAMIC == 0 {
                elements.extend(read_elements(socket, table, name, |attributes| element(table, name, attributes))?);
            }
        }
    }
    Ok(Installed::found(objects, elements))
}

/// The elements of a set. Types of their list: set 2, elements 3.
pub(super) fn read_elements<T>(
    socket: &mut Netlink,
    table: TableFamily,
    set: &str,
    parse: impl Fn(&[u8]) -> Option<T>,
) -> io::Result<Vec<T>> {
    let messages = socket.dump(&request(GET_ELEMENTS, 0, in_table(number(table)).text(2, set)))?;
    let elements = messages.iter().filter_map(|(_, body)| attribute::find(body.get(HEADER..)?, 3)).flat_map(attribute::read);
    Ok(elements.filter_map(|(_, element)| parse(element)).collect())
}

pub(super) fn change_elements(removed: &[Element], added: &[Element]) -> Vec<Message> {
    let key = |element: &Element| Attributes::default().nest(1, value(&element.key));
    let with_verdict = |element: &Element| element.chain.iter().fold(key(element), |key, chain| key.nest(2, goto(chain)));
    let mut messages = Vec::new();
    for table in TABLES {
        let removed = removed.iter().filter(|element| element.table == table).map(|element| (element.set.as_str(), key(element)));
        messages.extend(nf_tables::elements_of(TABLE, number(table), DELETE_ELEMENTS, 0, removed));
        let added = added.iter().filter(|element| element.table == table).map(|element| (element.set.as_str(), with_verdict(element)));
        messages.extend(nf_tables::elements_of(TABLE, number(table), NEW_ELEMENTS, libc::NLM_F_CREATE, added));
    }
    messages
}

/// All chains are flushed first, as one may lead to another.
pub(super) fn delete_objects(objects: &BTreeSet<Object>) -> Vec<Message> {
    let flushes = objects.iter().filter_map(|object| match object {
        Object::Chain(table, name) => Some(request(DELETE_RULE, 0, in_table(number(*table)).text(2, name))),
        Object::Set(..) => None,
    });
    let deletions = objects.iter().map(|object| match object {
        Object::Chain(table, name) => request(DELETE_CHAIN, 0, in_table(number(*table)).text(3, name)),
        Object::Set(table, name) => request(DELETE_SET, 0, in_table(number(*table)).text(2, name)),
    });
    flushes.chain(deletions).collect()
}

/// Each is created first, so that the deletion cannot fail.
pub(super) fn delete_tables() -> Vec<Message> {
    let delete = |family: u8| [request(NEW_TABLE, libc::NLM_F_CREATE, in_table(family)), request(DELETE_TABLE, 0, in_table(family))];
    TABLES.into_iter().map(number).flat_map(delete).collect()
}

/// The attributes of each object of a kind. The kernel lists the chains of all tables.
fn dump(socket: &mut Netlink, kind: u16, table: TableFamily) -> io::Result<Vec<Vec<u8>>> {
    let found = socket.dump(&request(kind, 0, in_table(number(table))))?;
    Ok(found.iter().filter_map(|(_, body)| body.get(HEADER..)).filter(|body| text(body, 1) == Some(TABLE)).map(<[u8]>::to_vec).collect())
}

/// Types: key 1 {value 1}, data 2 {verdict 2 {chain 2}}.
fn element(table: TableFamily, set: &str, attributes: &[u8]) -> Option<Element> {
    let key = attribute::find(attribute::find(attributes, 1)?, 1)?.to_vec();
    let chain = attribute::find(attributes, 2).and_then(|data| text(attribute::find(data, 2)?, 2));
    Some(Element { table, set: set.to_owned(), key, chain: chain.map(Into::into) })
}

fn text(attributes: &[u8], kind: u16) -> Option<&str> {
    str::from_utf8(attribute::find(attributes, kind)?.strip_suffix(&[0])?).ok()
}

const fn number(table: TableFamily) -> u8 {
    match table {
        TableFamily::Inet => FAMILY_INET,
        TableFamily::Bridge => FAMILY_BRIDGE,
    }
}
