//! The two promises of `docs/compatibility.md`: the interfaces of each release keep working, and the data that it stored opens.
//!
//! The tests compare the current build with recordings in `tests/fixtures/RELEASE/`. They never build or run an older release.

mod interfaces;
mod releases;
mod stored_data;
