//! The users of a route's basic authentication: lines of `USER:HASH`, as `htpasswd -B` writes them.
//!
//! Errors never quote the file, which may hold a password by mistake.

use std::{collections::BTreeMap, fmt, ops::RangeInclusive};

use base64::{
    Engine,
    alphabet::BCRYPT,
    engine::{GeneralPurpose, general_purpose::NO_PAD},
};
use serde::{Deserialize, Serialize};

use crate::{
    Failure, FailureKind,
    text::{DecodeError, decode, decode_lossy},
};

/// The size of a file.
pub const MAX_BYTES: usize = 64 * 1024;
/// The costs of bcrypt that are accepted. Each step doubles the time of a check, and 14 takes about a second.
pub const COSTS: RangeInclusive<u32> = 4..=14;

/// At least one user, each with a bcrypt hash. `Debug` shows neither.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Htpasswd(BTreeMap<String, String>);

impl Htpasswd {
    /// Reads UTF-8, or UTF-16 with a byte order mark, with any line ends. Skips empty lines, `#` comments and a third field.
    ///
    /// # Errors
    /// When a line has no user or no bcrypt hash, a user has two hashes, or the file has no user or is too large.
    pub fn parse(bytes: &[u8]) -> Result<Self, Failure> {
        if bytes.len() > MAX_BYTES {
            return Err(invalid(format!("the htpasswd file is larger than {} KiB", MAX_BYTES / 1024)));
        }
        // A comment after a hash may be in any encoding too, so the names of users are checked below.
        let (text, is_lossy) = match decode(bytes) {
            Ok(text) => (text, false),
            Err(DecodeError::NotUtf8 { .. }) => (decode_lossy(bytes), true),
            Err(error) => return Err(invalid(format!("the htpasswd file cannot be read: {error}"))),
        };
        let mut users = BTreeMap::new();
        for (line, number) in text.lines().map(trim).zip(1_usize..) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let in_line = |why: &str| invalid(format!("line {number} of the htpasswd file {why}"));
            let (user, hash) = entry(line).map_err(|why| in_line(&why))?;
            if is_lossy && user.contains(char::REPLACEMENT_CHARACTER) {
                return Err(in_line("is not valid UTF-8").hint("save the file as UTF-8"));
            }
            if users.insert(user.to_owned(), hash.clone()).is_some_and(|earlier| earlier != hash) {
                return Err(in_line("repeats a user with another hash").hint("keep one line for each user"));
            }
        }
        if users.is_empty() { Err(invalid("the htpasswd file has no user".to_owned())) } else { Ok(Self(users)) }
    }

    /// The hashes by user name.
    #[must_use]
    pub fn hashes(&self) -> &BTreeMap<String, String> {
        &self.0
    }
}

impl fmt::Debug for Htpasswd {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Htpasswd(..)")
    }
}

fn invalid(message: String) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message).hint("write one line for each user with `htpasswd -nB USER`")
}

/// Files that were joined have a byte order mark on any line, and Windows's `copy` ends them with Ctrl-Z.
fn trim(text: &str) -> &str {
    text.trim_matches(|character: char| character.is_whitespace() || matches!(character, '\u{feff}' | '\u{200b}' | '\u{1a}'))
}

fn entry(line: &str) -> Result<(&str, String), String> {
    let mut fields = line.split(':').map(trim);
    let (user, hash) = fields.next().filter(|user| !user.is_empty()).zip(fields.next()).ok_or("is not USER:HASH")?;
    if user.contains(char::is_control) {
        return Err("has a control character in its user name".to_owned());
    }
    // Hashes that are copied from the labels of a Compose file have each `$` doubled.
    let hash = trim(hash.split('#').next().unwrap_or_default()).replace("$$", "$");
    let ["", "2a" | "2b" | "2y", cost, digest] = hash.split('$').collect::<Vec<_>>()[..] else {
        return Err("has no bcrypt hash, which starts with `$2y$`; MD5, SHA, crypt and plain passwords are not supported".to_owned());
    };
    let is_base64 = |part: &str| GeneralPurpose::new(&BCRYPT, NO_PAD).decode(part).is_ok();
    if digest.len() != 53 || !digest.split_at_checked(22).is_some_and(|(salt, sum)| is_base64(salt) && is_base64(sum)) {
        return Err("has a bcrypt hash that is damaged, or followed by other text".to_owned());
    }
    if cost.len() != 2 || !cost.parse().is_ok_and(|cost| COSTS.contains(&cost)) {
        return Err(format!("has a bcrypt cost that is not from {} to {}", COSTS.start(), COSTS.end()));
    }
    Ok((user, hash))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HASH: &str = "$2y$04$DpB85x.TqViYxhdNPSWrcOxDWhYvqTDRctnIG0PoIlWlKg1wl8IVq";

    #[test]
    fn a_file_is_read_however_it_was_saved() {
        let plain = format!("ann:{HASH}\njörg:{HASH}\n");
        let utf16 = |unit: fn(u16) -> [u8; 2]| format!("\u{feff}{plain}").encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let ends = ["\n", "\r\n", "\r", " \t\n\n  ", "\n\u{feff}", ":Sales\n", " # sales\n", "\n#bob:x\n"];
        let texts = [plain.trim().to_owned(), plain.replace('$', "$$"), plain.repeat(2), plain.replace(':', " : ")];
        let others = [
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
            [b"# caf\xe9\n", plain.as_bytes()].concat(),
            [plain.trim().as_bytes(), b" # caf\xe9"].concat(),
        ];
        let expected = BTreeMap::from(["ann", "jörg"].map(|user| (user.to_owned(), HASH.to_owned())));
        for file in ends.map(|end| plain.replace('\n', end)).into_iter().chain(texts).map(String::into_bytes).chain(others) {
            assert_eq!(Htpasswd::parse(&file).unwrap().hashes(), &expected, "{}", file.escape_ascii());
        }
    }

    #[test]
    fn an_error_names_the_line_and_does_not_quote_it() {
        for (line, why) in [
            ("hunter2".to_owned(), "is not USER:HASH"),
            (format!(":{HASH}"), "is not USER:HASH"),
            ("bob:hunter2".to_owned(), "no bcrypt hash"),
            ("bob:$apr1$hunter2$x".to_owned(), "no bcrypt hash"),
            (format!("b\tb:{HASH}"), "control character"),
            (format!("bob:{}", &HASH[..59]), "damaged"),
            (format!("bob:{HASH},eve:{HASH}"), "followed by other text"),
            (format!("bob:{}", HASH.replace("$04$", "$15$")), "from 4 to 14"),
            (format!("ann:{}", HASH.replace("$04$", "$05$")), "repeats a user"),
        ] {
            let text = Htpasswd::parse(format!("ann:{HASH}\r\n{line}").as_bytes()).unwrap_err().to_string();
            assert!(text.contains("line 2 ") && text.contains(why) && !text.contains("hunter2"), "{text}");
        }
        let latin_1 = Htpasswd::parse(&[b"j\xf6rg:", HASH.as_bytes()].concat()).unwrap_err().to_string();
        assert!(latin_1.contains("line 1 ") && latin_1.contains("not valid UTF-8"), "{latin_1}");
        assert!(Htpasswd::parse(b"# nobody\n").is_err());
        assert!(Htpasswd::parse(format!("ann:{HASH}\n").repeat(2000).as_bytes()).is_err());
    }
}
