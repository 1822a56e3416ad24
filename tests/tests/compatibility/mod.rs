//! The data that each release stored opens (`docs/compatibility.md`).
//!
//! The tests read recordings in `tests/fixtures/RELEASE/`. They never build or run an older release.

mod releases;
mod stored_data;
