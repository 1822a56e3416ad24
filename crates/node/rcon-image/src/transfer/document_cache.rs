//! Manifests and configurations of images that were resolved but not pulled. Registries count each download of a manifest as a pull.

use std::{collections::VecDeque, sync::Mutex};

use bytes::Bytes;
use rcon_types::MutexExt;

use crate::{
    digest::Digest,
    limits::{CACHED_DOCUMENT_BYTES, CACHED_DOCUMENTS},
};

/// Documents by digest, so none can be outdated. The least recently stored one is evicted first.
#[derive(Default)]
pub(super) struct DocumentCache(Mutex<VecDeque<(Digest, Bytes)>>);

impl DocumentCache {
    pub(super) fn get(&self, digest: Digest) -> Option<Bytes> {
        let documents = self.0.locked();
        documents.iter().find(|(known, _)| *known == digest).map(|(_, document)| document.clone())
    }

    /// Stores a document whose digest has been verified.
    pub(super) fn put(&self, digest: Digest, document: Bytes) {
        let mut documents = self.0.locked();
        documents.retain(|(known, _)| *known != digest);
        documents.push_back((digest, document));
        let mut bytes: usize = documents.iter().map(|(_, document)| document.len()).sum();
        while bytes > CACHED_DOCUMENT_BYTES || documents.len() > CACHED_DOCUMENTS {
            bytes -= documents.pop_front().map_or(0, |(_, document)| document.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_document_makes_room() {
        let (cache, half) = (DocumentCache::default(), Bytes::from(vec![0; CACHED_DOCUMENT_BYTES / 2]));
        let [first, second, third] = [b"1", b"2", b"3"].map(|name| Digest::of(name));
        for digest in [first, second, first, third] {
            cache.put(digest, half.clone());
        }
        assert_eq!([first, second, third].map(|digest| cache.get(digest).is_some()), [true, false, true]);
    }
}
