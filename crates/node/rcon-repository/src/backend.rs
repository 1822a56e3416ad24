//! The files of a repository, in a directory or on a server. New snapshot files are held back, as they make a backup exist.

use std::{collections::BTreeMap, sync::Mutex};

use rcon_proto::{Bytes, v1};
use rcon_types::MutexExt;
use rustic_core::{BytesList, ErrorKind, FileType, Id, ReadBackend, RusticError, RusticResult, WriteBackend};

use crate::{Error, server::Server};

pub(crate) struct Backend {
    pub store: Box<dyn WriteBackend>,
    pub held: Mutex<BTreeMap<Id, Vec<u8>>>,
}

impl Backend {
    pub fn new(location: &v1::RepositoryLocation) -> Result<Self, Error> {
        let store: Box<dyn WriteBackend> = match location.url.trim_start_matches("local:") {
            path if path.starts_with('/') => Box::new(rustic_backend::LocalBackend::new(path, [])?),
            _ => Box::new(Server::new(location)?),
        };
        Ok(Self { store, held: Mutex::default() })
    }
}

impl ReadBackend for Backend {
    fn location(&self) -> String {
        self.store.location()
    }

    fn list_with_size(&self, kind: FileType) -> RusticResult<Vec<(Id, u32)>> {
        self.store.list_with_size(kind)
    }

    fn read_full(&self, kind: FileType, id: &Id) -> RusticResult<Bytes> {
        let held = self.held.locked().get(id).cloned();
        let bytes = held.map_or_else(|| self.store.read_full(kind, id), |file| Ok(file.into()))?;
        // rustic would cache a damaged file, and panic on a short one.
        let is_intact = kind == FileType::Config || id.blob_matches_reader(u64::MAX, &mut &bytes[..]);
        is_intact.then_some(bytes).ok_or_else(|| RusticError::new(ErrorKind::Verification, format!("{kind} {id} is damaged")))
    }

    fn read_partial(&self, kind: FileType, id: &Id, cacheable: bool, offset: u32, length: u32) -> RusticResult<Bytes> {
        self.store.read_partial(kind, id, cacheable, offset, length)
    }

    fn warmup_path(&self, _: FileType, _: &Id) -> String {
        String::new()
    }
}

impl WriteBackend for Backend {
    fn create(&self) -> RusticResult<()> {
        self.store.create()
    }

    fn write_bytes(&self, kind: FileType, id: &Id, cacheable: bool, content: BytesList) -> RusticResult<()> {
        if kind != FileType::Snapshot {
            return self.store.write_bytes(kind, id, cacheable, content);
        }
        self.held.locked().insert(*id, content.slice().concat());
        Ok(())
    }

    fn remove(&self, kind: FileType, id: &Id, cacheable: bool) -> RusticResult<()> {
        self.store.remove(kind, id, cacheable)
    }
}
