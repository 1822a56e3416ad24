//! What a backup or a restore could not keep, summarised for the user.

use std::{collections::BTreeMap, os::fd::BorrowedFd};

use rustix::fs::{IFlags, ioctl_getflags};

use crate::unpack::error::printable;

/// Most different problems that are named. With [`EXAMPLES`], it keeps the warnings of the reader and the writer below `REPORT_BYTES`.
const PROBLEMS: usize = 6;
/// Most paths that are named for one problem.
const EXAMPLES: usize = 3;
/// The flags of chattr(1) that change how a file behaves.
const FILE_FLAGS: [(IFlags, char); 9] = [
    (IFlags::APPEND, 'a'),
    (IFlags::NOATIME, 'A'),
    (IFlags::COMPRESSED, 'c'),
    (IFlags::NOCOW, 'C'),
    (IFlags::NODUMP, 'd'),
    (IFlags::DIRSYNC, 'D'),
    (IFlags::IMMUTABLE, 'i'),
    (IFlags::JOURNALING, 'j'),
    (IFlags::SYNC, 'S'),
];

/// For each problem, the number of files that have it and the first of their paths.
#[derive(Debug, Default)]
pub struct Omissions(BTreeMap<String, (usize, Vec<String>)>);

impl Omissions {
    /// Names the flags of an open file or directory. They are never copied: an immutable file would prevent its volume's removal.
    pub fn add_file_flags(&mut self, file: BorrowedFd<'_>, path: &[u8]) {
        let flags = ioctl_getflags(file).unwrap_or(IFlags::empty());
        let letters: String = FILE_FLAGS.iter().filter(|(flag, _)| flags.contains(*flag)).map(|(_, letter)| letter).collect();
        if !letters.is_empty() {
            self.add(&format!("the file flags of `chattr +{letters}` are not kept"), path);
        }
    }

    /// Names an extended attribute that could not be set.
    pub fn add_attribute(&mut self, name: &[u8], path: &[u8]) {
        self.add(&format!("the file system does not accept the extended attribute `{}`", printable(name)), path);
    }

    pub(crate) fn add(&mut self, problem: &str, path: &[u8]) {
        let problem = if self.0.len() < PROBLEMS || self.0.contains_key(problem) { problem } else { "more was not kept" };
        let (count, examples) = self.0.entry(problem.to_owned()).or_default();
        *count += 1;
        if examples.len() < EXAMPLES {
            examples.push(format!("`{}`", printable(path.strip_prefix(b"./").filter(|rest| !rest.is_empty()).unwrap_or(path))));
        }
    }

    /// One line for each problem.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let lines = self.0.iter().map(|(problem, (count, examples))| match count - examples.len() {
            0 => format!("{problem}: {}", examples.join(", ")),
            more => format!("{problem}: {} and {more} more", examples.join(", ")),
        });
        lines.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::REPORT_BYTES;

    #[test]
    fn warnings_count_the_files_and_fit_into_a_report() {
        let mut omissions = Omissions::default();
        ["./", "./a", "b\n", "c", "d"].iter().for_each(|path| omissions.add("lost", path.as_bytes()));
        assert_eq!(omissions.warnings(), ["lost: `./`, `a`, `b\\n` and 2 more"]);
        (0..1000).for_each(|number| omissions.add(&format!("{} {}", number / 5, printable(&[255; 255])), &[255; 4096]));
        assert!((serde_json::to_vec(&omissions.warnings()).unwrap().len() as u64) < REPORT_BYTES / 2 - 1024);
    }
}
