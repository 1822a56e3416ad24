//! The keys that leave a container's terminal, found in what is typed.

use std::str::FromStr;

use rcon_types::Failure;

use crate::invalid;

/// A sequence of keys, as in Docker: single characters, `DEL` and `ctrl-` with a letter or one of `@[\]^_`, separated by commas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DetachKeys(Vec<u8>);

/// Docker's keys.
pub const DEFAULT: &str = "ctrl-p,ctrl-q";

impl DetachKeys {
    /// What a terminal sends for the keys.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// The keys of an Engine API request, where the letter after `ctrl-` must be in lower case.
    #[must_use]
    pub fn from_api(text: &str) -> Option<Self> {
        let is_upper_case =
            |key: &str| key.strip_prefix("ctrl-").is_some_and(|letter| letter.bytes().any(|byte| byte.is_ascii_uppercase()));
        text.parse().ok().filter(|_| !text.split(',').any(is_upper_case))
    }
}

impl FromStr for DetachKeys {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Self, Failure> {
        let key = |name: &str| match name.as_bytes() {
            [byte] if byte.is_ascii() => Some(*byte),
            b"DEL" => Some(0x7f),
            [b'c', b't', b'r', b'l', b'-', key] => match key.to_ascii_uppercase() {
                upper @ (b'@'..=b'_') => Some(upper - b'@'),
                _ => None,
            },
            _ => None,
        };
        let keys: Option<Vec<u8>> = text.split(',').map(key).collect();
        keys.map(Self).ok_or_else(|| invalid(format!("--detach-keys: `{text}` is not a key sequence such as {DEFAULT} or ctrl-a,d")))
    }
}

/// Looks for the keys in a stream of input. Their beginning is held back until it is clear what it is.
#[derive(Debug)]
pub struct Watcher {
    keys: Vec<u8>,
    /// How many of the keys came last.
    held: usize,
}

impl Watcher {
    /// A watcher that has seen nothing.
    pub fn new(keys: &DetachKeys) -> Self {
        Self { keys: keys.0.clone(), held: 0 }
    }

    /// Takes what was typed and appends what is for the container. True when the keys were pressed; what follows them is nobody's.
    pub fn push(&mut self, typed: &[u8], out: &mut Vec<u8>) -> bool {
        for byte in typed {
            let mut recent = self.keys[..self.held].to_vec();
            recent.push(*byte);
            // The longest end of what came last that the keys begin with goes on being held.
            let start = (0..=recent.len()).find(|start| self.keys.starts_with(&recent[*start..])).unwrap_or(recent.len());
            out.extend_from_slice(&recent[..start]);
            self.held = recent.len() - start;
            if self.held == self.keys.len() {
                self.held = 0;
                return true;
            }
        }
        false
    }

    /// Whether something is held back.
    pub fn holds(&self) -> bool {
        self.held > 0
    }

    /// Gives up on what is held back: it was meant for the container.
    pub fn release(&mut self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.keys[..self.held]);
        self.held = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_written_as_in_docker() {
        for (text, keys) in
            [("ctrl-p,ctrl-q", &[16, 17][..]), ("ctrl-A,a", &[1, b'a']), ("ctrl-@,ctrl-[,ctrl-_", &[0, 27, 31]), ("x", b"x")]
        {
            assert_eq!(text.parse::<DetachKeys>().unwrap(), DetachKeys(keys.to_vec()), "{text}");
        }
        for text in ["", "ctrl-", "ctrl-1", "ab", "ctrl-p,", "alt-x", "é"] {
            assert!(text.parse::<DetachKeys>().is_err(), "{text}");
        }
    }

    #[test]
    fn the_api_has_del_and_no_control_keys_in_upper_case() {
        assert_eq!(DetachKeys::from_api("DEL,ctrl-q,Q"), Some(DetachKeys(vec![0x7f, 17, b'Q'])));
        assert_eq!(DetachKeys::from_api("ctrl-Q,x"), None);
    }

    fn watch(keys: &str, typed: &[&[u8]]) -> (Vec<u8>, bool) {
        let mut watcher = Watcher::new(&keys.parse().unwrap());
        let mut out = Vec::new();
        let left = typed.iter().any(|piece| watcher.push(piece, &mut out));
        if !left {
            watcher.release(&mut out);
        }
        (out, left)
    }

    #[test]
    fn the_keys_are_found_however_they_arrive_and_everything_else_passes() {
        let keys = DEFAULT;
        assert_eq!(watch(keys, &[b"ls\r\x10\x11rest"]), (b"ls\r".to_vec(), true));
        assert_eq!(watch(keys, &[b"\x10", b"\x11"]), (Vec::new(), true));
        assert_eq!(watch(keys, &[b"\x10\x10\x11"]), (b"\x10".to_vec(), true), "the first was for the shell");
        assert_eq!(watch(keys, &[b"a\x10b\x11c\x10"]), (b"a\x10b\x11c\x10".to_vec(), false));
        assert_eq!(watch("a,b,a,c", &[b"ababac!"]), (b"ab".to_vec(), true), "a beginning within the beginning");
    }
}
