//! The deltas that the ledger's file does not have yet, in a file beside it: appending one costs the same however large the set is.
//!
//! Each record is a length-delimited `AssignmentsDelta`. A delta names the epoch and revision that it starts from, so a journal that does
//! not belong to the ledger's file has no effect, and neither has a torn last record.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use rcon_proto::{
    Message,
    assignments::apply_delta,
    v1::{Assignments, AssignmentsDelta},
};

use crate::{file, limits};

/// The journal of the ledger at one path.
pub(super) struct Journal {
    path: PathBuf,
    /// Whether this process has synced the file's name.
    is_linked: bool,
}

impl Journal {
    pub(super) fn beside(ledger: &Path) -> Self {
        Self { path: ledger.with_extension("journal"), is_linked: false }
    }

    /// `set` after the recorded deltas, up to the first one that does not fit. A journal that cannot be read has none.
    pub(super) fn replay(&self, set: Assignments) -> Assignments {
        let is_small = fs::metadata(&self.path).is_ok_and(|metadata| metadata.len() <= limits::LEDGER_BYTES);
        let bytes = if is_small { fs::read(&self.path).unwrap_or_default() } else { Vec::new() };
        replay(set, &bytes)
    }

    /// Appends records durably.
    pub(super) fn append(&mut self, records: &[u8]) -> io::Result<()> {
        let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(&self.path)?;
        file.write_all(records)?;
        file.sync_data()?;
        if let Some(directory) = self.path.parent().filter(|_| !self.is_linked) {
            File::open(directory)?.sync_all()?;
            self.is_linked = true;
        }
        Ok(())
    }

    /// Drops all records.
    pub(super) fn clear(&mut self) -> io::Result<()> {
        self.is_linked = false;
        file::remove(&self.path)
    }
}

fn replay(set: Assignments, records: &[u8]) -> Assignments {
    // A delta that does not fit consumes the set. Starting again is cheaper than a copy before each delta.
    apply_first(set.clone(), records, usize::MAX).or_else(|fitting| apply_first(set.clone(), records, fitting)).unwrap_or(set)
}

/// Applies at most `count` records. The error is the number of those before one that does not fit.
fn apply_first(set: Assignments, mut records: &[u8], count: usize) -> Result<Assignments, usize> {
    let deltas = std::iter::from_fn(|| AssignmentsDelta::decode_length_delimited(&mut records).ok());
    // A file that the loss of power has filled with zeros reads as empty deltas.
    deltas
        .take(count)
        .enumerate()
        .try_fold(set, |set, (done, delta)| apply_delta(set, delta).ok().filter(|next| next.node.is_some()).ok_or(done))
}
