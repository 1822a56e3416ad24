//! The version of this build, with its commit.
//!
//! Whatever depends on this crate is compiled again after every commit. So only the programs do, and they pass the text to libraries.

// The build script uses it; it is a module here for its tests.
#[cfg(test)]
mod checkout;

/// `0.2.0+712.g1a2b3c4`: the version in `Cargo.toml`, the number of commits in the history, and the commit. It is a semantic version and
/// a Debian version, and dpkg sorts a commit after its ancestors. The number is 0 in a shallow clone. Without Git it is `0.2.0`.
pub const VERSION: &str = env!("RCON_BUILD_VERSION");
