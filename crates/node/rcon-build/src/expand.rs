//! Expansion of variables, which builds share with `--change` of `import` and `commit`.

pub use rcon_expand::{ExpandError, Expander, RESULT_BYTES, Variables};
