//! Versions of packages, ordered as dpkg orders them (deb-version(7)).

use std::{cmp::Ordering, fmt};

const MAX_BYTES: usize = 128;

/// `[EPOCH:]UPSTREAM[-REVISION]`. It has no character that a shell treats specially inside a word.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version(String);

impl Version {
    /// `None` unless the text begins with a digit and has at most 128 letters, digits and `.+~-:`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || ".+~-:".contains(c));
        (is_plain && text.len() <= MAX_BYTES && text.starts_with(|c: char| c.is_ascii_digit())).then(|| Self(text.to_owned()))
    }

    /// Whether this is older than, the same as, or newer than `other`. `1.0` and `1.00` are the same.
    #[must_use]
    pub fn compare(&self, other: &Self) -> Ordering {
        self.parts().into_iter().zip(other.parts()).fold(Ordering::Equal, |order, (a, b)| order.then_with(|| compare_part(a, b)))
    }

    fn parts(&self) -> [&str; 3] {
        let (epoch, rest) = self.0.split_once(':').unwrap_or(("", &self.0));
        let (upstream, revision) = rest.rsplit_once('-').unwrap_or((rest, ""));
        [epoch, upstream, revision]
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Compares runs of other characters and runs of digits in turn.
fn compare_part(mut a: &str, mut b: &str) -> Ordering {
    while !a.is_empty() || !b.is_empty() {
        let (text_a, text_b) = (take(&mut a, false), take(&mut b, false));
        let (number_a, number_b) = (take(&mut a, true).trim_start_matches('0'), take(&mut b, true).trim_start_matches('0'));
        let order = weights(text_a).cmp(weights(text_b)).then((number_a.len(), number_a).cmp(&(number_b.len(), number_b)));
        if order.is_ne() {
            return order;
        }
    }
    Ordering::Equal
}

fn take<'a>(text: &mut &'a str, digits: bool) -> &'a str {
    let (run, rest) = text.split_at(text.find(|c: char| c.is_ascii_digit() != digits).unwrap_or(text.len()));
    *text = rest;
    run
}

/// A tilde sorts before the end of the run, and letters before all other characters.
fn weights(run: &str) -> impl Iterator<Item = i32> {
    let weight = |byte: u8| match byte {
        b'~' => -1,
        _ if byte.is_ascii_alphabetic() => i32::from(byte),
        _ => i32::from(byte) + 256,
    };
    run.bytes().map(weight).chain([0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_as_by_dpkg() {
        let ascending =
            ["0.1.0", "0.2.0~rc1", "0.2.0", "0.2.0-1", "0.2.0a", "0.2.0+99.gfffffff", "0.2.0+100.g0000000", "0.2.0.1", "0.10.0", "1:0.0.1"];
        let versions = ascending.map(|text| Version::parse(text).unwrap());
        for (i, a) in versions.iter().enumerate() {
            for (j, b) in versions.iter().enumerate() {
                assert_eq!(a.compare(b), i.cmp(&j), "{a} and {b}");
            }
        }
        assert!(Version::parse("1.00").unwrap().compare(&Version::parse("0:1.0").unwrap()).is_eq());
        assert!(["", "v1", "1;id", "1 2", "1/../2"].into_iter().all(|text| Version::parse(text).is_none()));
    }
}
