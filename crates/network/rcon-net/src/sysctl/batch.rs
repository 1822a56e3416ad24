//! Several settings of one network namespace.
//!
//! Every namespace has its own `/proc/sys/net/ipv4`, and all of them are in one bucket of the kernel's directory cache. So a lookup takes
//! time for each container of the host, and a batch looks such a directory up once.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    fs::File,
    io::{self, Write},
};

use nix::{
    fcntl::{OFlag, openat},
    sys::stat::Mode,
};

/// The directories that were opened, in the namespace of the calling thread.
#[derive(Debug, Default)]
pub(crate) struct Batch<'key>(BTreeMap<&'key str, File>);

impl<'key> Batch<'key> {
    /// `None` if the kernel does not have the setting.
    pub(crate) fn read(&mut self, key: &'key str) -> Option<String> {
        self.open(key, OFlag::O_RDONLY).and_then(io::read_to_string).ok().map(|text| text.trim().to_owned())
    }

    /// Does nothing if the kernel does not have the setting.
    pub(crate) fn write_if_present(&mut self, key: &'key str, value: &str) -> io::Result<()> {
        rcon_disk::ignore_missing(self.open(key, OFlag::O_WRONLY).and_then(|mut file| file.write_all(value.as_bytes())))
    }

    fn open(&mut self, key: &'key str, access: OFlag) -> io::Result<File> {
        let (directory, rest) = key.split_at(key.match_indices('/').nth(1).map_or(0, |(position, _)| position + 1));
        let directory = match self.0.entry(directory) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(File::open(super::path(directory))?),
        };
        Ok(openat(&*directory, rest, access | OFlag::O_CLOEXEC, Mode::empty())?.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_reads_what_single_reads_do() {
        let mut batch = Batch::default();
        assert_eq!(batch.read("kernel/ostype").as_deref(), Some("Linux"));
        for key in ["net/ipv4/ip_default_ttl", "net/ipv4/conf/lo/arp_ignore", "net/ipv4/missing", "net/missing/key"] {
            assert_eq!(batch.read(key), crate::sysctl::read(key), "{key}");
        }
    }
}
