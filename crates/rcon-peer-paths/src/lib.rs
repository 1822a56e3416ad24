//! Chooses the path to each peer that may need a relay, and carries its packets while it does: the `rcond peer-paths` process.

pub mod control;
pub mod limits;
