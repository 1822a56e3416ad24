//! Text at the edges of the programs: files as editors save them, secrets as people paste them, and output for terminals.
//!
//! Nothing here opens a file; the caller passes a reader or the bytes.

mod decode;
mod escape;
mod pasted;

pub use decode::{DecodeError, FILE_LIMIT_BYTES, check_value, decode, decode_lossy, read_bytes, read_text};
pub use escape::{escape_controls, escape_controls_json, escape_controls_multiline};
pub use pasted::clean_pasted;
