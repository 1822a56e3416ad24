//! The log on disk: raft-log's chunked files, whose records carry our sealed frames, and a mark beside them.

#[cfg(test)]
mod cache_tests;
mod group;
mod mark;
mod newest;
pub(crate) mod record;
mod scan;
mod store;
#[cfg(test)]
mod suite_tests;
#[cfg(test)]
mod sweep_tests;

pub(crate) use scan::last_chunk;
pub(crate) use store::LogStore;
