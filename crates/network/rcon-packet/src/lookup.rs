//! One question to a name server, and what its answer says: as much of RFC 1035 as a probe needs.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Length of a message's head (RFC 1035 §4.1.1).
const HEADER: usize = 12;
/// The classes and types used here (RFC 1035 §3.2, RFC 3596 §2.1).
const INTERNET: u16 = 1;
const A: u16 = 1;
const AAAA: u16 = 28;
/// The answer's codes (RFC 1035 §4.1.1).
const NO_ERROR: u8 = 0;
const NO_SUCH_NAME: u8 = 3;

/// What a name server said.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The name has these addresses; none: it has others.
    Addresses(Vec<IpAddr>),
    /// There is no such name.
    NoSuchName,
    /// The server could not say, with its code.
    Failed(u8),
}

/// The question for a name's IPv4 or IPv6 addresses; `None` where the text cannot be a name.
#[must_use]
pub fn question(id: u16, name: &str, ipv6: bool) -> Option<Vec<u8>> {
    let mut message = id.to_be_bytes().to_vec();
    // One question, recursion desired.
    message.extend([1, 0, 0, 1, 0, 0, 0, 0, 0, 0]);
    for label in name.trim_end_matches('.').split('.') {
        message.push(u8::try_from(label.len()).ok().filter(|len| (1..=63).contains(len))?);
        message.extend(label.bytes());
    }
    message.push(0);
    message.extend(if ipv6 { AAAA } else { A }.to_be_bytes());
    message.extend(INTERNET.to_be_bytes());
    (message.len() <= HEADER + 255 + 4).then_some(message)
}

/// What the answer to the question with this id says; `None` where it is none.
#[must_use]
pub fn answer(id: u16, message: &[u8]) -> Option<Answer> {
    let head = message.first_chunk::<HEADER>()?;
    if head[..2] != id.to_be_bytes() || head[2] & 0x80 == 0 {
        return None;
    }
    match head[3] & 0x0f {
        NO_ERROR => {}
        NO_SUCH_NAME => return Some(Answer::NoSuchName),
        code => return Some(Answer::Failed(code)),
    }
    let number = |at: usize| u16::from_be_bytes([head[at], head[at + 1]]);
    let mut rest = message.get(HEADER..)?;
    for _ in 0..number(4) {
        rest = after_name(rest)?.get(4..)?;
    }
    let mut addresses = Vec::new();
    for _ in 0..number(6) {
        let record = after_name(rest)?;
        let fixed = record.first_chunk::<10>()?;
        let length = usize::from(u16::from_be_bytes([fixed[8], fixed[9]]));
        let data = record.get(10..10 + length)?;
        match (u16::from_be_bytes([fixed[0], fixed[1]]), length) {
            (A, 4) => addresses.push(Ipv4Addr::from(*data.first_chunk::<4>()?).into()),
            (AAAA, 16) => addresses.push(Ipv6Addr::from(*data.first_chunk::<16>()?).into()),
            _ => {}
        }
        rest = record.get(10 + length..)?;
    }
    Some(Answer::Addresses(addresses))
}

/// What follows a name: labels up to the empty one, or up to a pointer.
fn after_name(mut bytes: &[u8]) -> Option<&[u8]> {
    loop {
        let (&length, rest) = bytes.split_first()?;
        match length {
            0 => return Some(rest),
            0xc0.. => return rest.get(1..),
            _ => bytes = rest.get(usize::from(length)..)?,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_answer_has_the_addresses_behind_aliases() {
        let mut message = question(7, "web.backend", false).unwrap();
        assert_eq!(&message[12..25], b"\x03web\x07backend\x00");
        assert_eq!(answer(7, &message), None, "a question is no answer");
        message[2] |= 0x80;
        message[7] = 2;
        // An alias, then an address; both name the question.
        message.extend(b"\xc0\x0c\x00\x05\x00\x01\x00\x00\x00\x05\x00\x02\xc0\x10");
        message.extend(b"\xc0\x0c\x00\x01\x00\x01\x00\x00\x00\x05\x00\x04\x0a\x00\x00\x03");
        assert_eq!(answer(7, &message), Some(Answer::Addresses(vec![[10, 0, 0, 3].into()])));
        assert_eq!(answer(8, &message), None);
        message[3] |= 3;
        assert_eq!(answer(7, &message), Some(Answer::NoSuchName));
    }

    #[test]
    fn what_cannot_be_a_name_is_not_asked_for() {
        for name in ["", "a..b", &"x".repeat(64), &["abc"; 70].join(".")] {
            assert_eq!(question(1, name, true), None, "{name}");
        }
    }

    proptest! {
        #[test]
        fn no_answer_makes_it_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let mut message = vec![0, 1, 0x80, 0, 0, 1, 0, 9, 0, 0, 0, 0];
            message.extend(&bytes);
            let _ = (answer(1, &message), answer(1, &bytes));
        }
    }
}
