//! The listing of a client's directory.

use std::cmp::Ordering;

use rcon_proto::{Message, v1::BuildEntry};
use rcon_types::{ByteSize, Failure};

use super::too_large;
use crate::invalid;

/// The most entries, as for an archive.
const ENTRIES: usize = 4_000_000;
/// The largest listing, encoded.
const LISTING_BYTES: u64 = 512 << 20;
/// Linux's `PATH_MAX`, without the NUL.
const PATH_BYTES: usize = 4095;
const FINGERPRINT_BYTES: usize = 64;

/// The type of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A directory.
    Directory,
    /// A regular file, under the first of its names.
    File,
    /// A further name of a regular file.
    HardLink,
    /// A symbolic link.
    Symlink,
    /// A FIFO or a device.
    Special,
    /// Anything else. No [`Listing`] has it.
    Unsupported,
}

impl Kind {
    /// Reads the type bits of `st_mode`, which are the same on every Unix.
    #[must_use]
    pub fn of(entry: &BuildEntry) -> Self {
        match (entry.mode >> 12, entry.link.is_empty()) {
            (0o04, true) => Self::Directory,
            (0o10, true) => Self::File,
            (0o10, false) => Self::HardLink,
            (0o12, false) => Self::Symlink,
            (0o01 | 0o02 | 0o06, true) => Self::Special,
            _ => Self::Unsupported,
        }
    }
}

/// Entries that form a tree: each path is unique, and its parent is listed before it as a directory. So none leads through a link.
#[derive(Debug)]
pub struct Listing {
    pub(super) entries: Vec<BuildEntry>,
    /// The indices of the directories at and above the last entry.
    ancestors: Vec<usize>,
    encoded_bytes: u64,
    content_bytes: u64,
    limit_bytes: u64,
}

impl Listing {
    /// An empty listing, whose files may have `limit_bytes` together.
    #[must_use]
    pub const fn new(limit_bytes: u64) -> Self {
        Self { entries: Vec::new(), ancestors: Vec::new(), encoded_bytes: 0, content_bytes: 0, limit_bytes }
    }

    /// Adds the next entry.
    ///
    /// # Errors
    /// If it is malformed, out of order or beyond a limit.
    pub fn push(&mut self, entry: BuildEntry) -> Result<(), Failure> {
        while self.ancestors.last().is_some_and(|&index| self.entries[index].path != parent(&entry.path)) {
            self.ancestors.pop();
        }
        if let Some(fault) = self.fault(&entry) {
            return Err(invalid(format!("`{}` of the context {fault}", String::from_utf8_lossy(&entry.path).escape_debug())));
        }
        self.encoded_bytes += entry.encoded_len() as u64;
        if self.entries.len() == ENTRIES || self.encoded_bytes > LISTING_BYTES {
            let message = format!("the context has more than {ENTRIES} entries, or their list is larger than {}", ByteSize(LISTING_BYTES));
            return Err(invalid(message).hint("exclude files with `.dockerignore`"));
        }
        self.content_bytes = self.content_bytes.saturating_add(entry.size_bytes);
        if self.content_bytes > self.limit_bytes {
            return Err(too_large(self.limit_bytes));
        }
        if Kind::of(&entry) == Kind::Directory {
            self.ancestors.push(self.entries.len());
        }
        self.entries.push(entry);
        Ok(())
    }

    fn fault(&self, entry: &BuildEntry) -> Option<&'static str> {
        let is_file = |path: &[u8]| {
            self.entries.binary_search_by(|other| order(&other.path, path)).is_ok_and(|index| Kind::of(&self.entries[index]) == Kind::File)
        };
        if [&entry.path, &entry.link].iter().any(|path| path.len() > PATH_BYTES || path.contains(&0)) {
            Some("has a path that is too long or contains NUL")
        } else if entry.path.split(|&byte| byte == b'/').any(|name| matches!(name, b"" | b"." | b"..")) {
            Some("is not a plain relative path")
        } else if self.entries.last().is_some_and(|last| order(&last.path, &entry.path).is_ge()) {
            Some("is listed out of order, or twice")
        } else if self.ancestors.is_empty() && entry.path.contains(&b'/') {
            Some("is not in a listed directory")
        } else if Kind::of(entry) == Kind::HardLink && !is_file(&entry.link) {
            Some("is a hard link to no listed file")
        } else if Kind::of(entry) == Kind::Unsupported || entry.modified_ns >= 1_000_000_000 || entry.fingerprint.len() > FINGERPRINT_BYTES
        {
            Some("has an invalid type, time or fingerprint")
        } else {
            None
        }
    }
}

/// The order of a listing: by components, so that what is in a directory follows it directly.
pub(super) fn order(a: &[u8], b: &[u8]) -> Ordering {
    let common = a.iter().zip(b).take_while(|(a, b)| a == b).count();
    let next = |path: &[u8]| path.get(common).map(|&byte| if byte == b'/' { 0 } else { byte });
    next(a).cmp(&next(b))
}

/// Empty for an entry of the root.
pub(super) fn parent(path: &[u8]) -> &[u8] {
    &path[..path.iter().rposition(|&byte| byte == b'/').unwrap_or(0)]
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Words of the forms `directory/`, `link>target`, `hard=file`, and `file:fingerprint` for a file of one byte.
    pub fn listing(words: &str) -> Result<Listing, Failure> {
        let mut listing = Listing::new(5);
        for word in words.split_whitespace() {
            let (path, rest) = word.split_once(['>', '=', ':']).unwrap_or((word.trim_end_matches('/'), ""));
            let entry = BuildEntry { path: path.to_owned().into(), mode: 0o100_644, ..Default::default() };
            listing.push(match word.as_bytes().get(path.len()) {
                Some(b'/') => BuildEntry { mode: 0o040_755, ..entry },
                Some(b'>') => BuildEntry { mode: 0o120_777, link: rest.to_owned().into(), ..entry },
                Some(b'=') => BuildEntry { link: rest.to_owned().into(), ..entry },
                _ => BuildEntry { size_bytes: 1, fingerprint: rest.to_owned().into(), ..entry },
            })?;
        }
        Ok(listing)
    }

    #[test]
    fn only_a_tree_within_the_limits_is_a_listing() {
        listing("a/ a/b/ a/b/c a/d a.txt e=a/d f>../g").unwrap();
        for (words, message) in [
            ("../a", "plain relative"),
            ("/a", "plain relative"),
            ("a/ a/..", "plain relative"),
            ("a\0", "NUL"),
            ("a>b a/c", "listed directory"),
            ("a/ a/b/c", "listed directory"),
            ("a/ a>b", "twice"),
            ("b a", "order"),
            ("a=../b", "hard link"),
            ("a>c b=a", "hard link"),
            ("a>", "invalid type"),
            ("a b c d e f", "larger than the limit"),
        ] {
            assert!(listing(words).unwrap_err().message.contains(message), "{words}");
        }
    }
}
