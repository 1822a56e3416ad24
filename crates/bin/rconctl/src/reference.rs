//! Small conversions between the wire and what people read and write.

use std::net::IpAddr;

use rcon_proto::{Bytes, convert, v1};
use rcon_types::MacAddr;

use crate::report::{Report, invalid};

/// Parses a prefix that a user typed.
pub fn parse_prefix(flag: &str, text: &str) -> Result<v1::Prefix, Report> {
    let net = text.parse().map_err(|_| invalid(format!("{flag}: `{text}` is not a subnet such as 10.1.0.0/24")))?;
    Ok(convert::prefix_to_wire(net))
}

/// Parses an address that a user typed.
pub fn parse_ip(flag: &str, text: &str) -> Result<IpAddr, Report> {
    text.parse().map_err(|_| invalid(format!("{flag}: `{text}` is not an IP address")))
}

/// The wire form of an address that may be absent.
pub fn optional_ip(address: Option<IpAddr>) -> Bytes {
    address.map(convert::ip_bytes).unwrap_or_default()
}

/// The wire form of a MAC address that may be absent.
pub fn optional_mac(address: Option<MacAddr>) -> Bytes {
    address.map(|mac| mac.0.to_vec().into()).unwrap_or_default()
}

/// KEY=VALUE pairs; a key alone has an empty value.
pub fn parse_pairs<C: FromIterator<(String, String)>>(pairs: &[String]) -> C {
    pairs
        .iter()
        .map(|pair| match pair.split_once('=') {
            Some((key, value)) => (key.to_owned(), value.to_owned()),
            None => (pair.clone(), String::new()),
        })
        .collect()
}
