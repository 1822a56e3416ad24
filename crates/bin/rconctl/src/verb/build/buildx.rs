//! The flags of `docker build` for what only Buildx does.

use clap::Args;

use crate::report::{Report, invalid};

// No doc comment: clap would put it in place of the verb's example.
#[derive(Debug, Args)]
pub struct BuildxFlags {
    /// Ignored, with a warning
    #[arg(long, hide = true)]
    cache_from: Vec<String>,
    /// Ignored, with a warning
    #[arg(long, hide = true)]
    cache_to: Vec<String>,
    /// Refused
    #[arg(long, hide = true)]
    attest: Vec<String>,
    /// Refused, unless it is false
    #[arg(long, hide = true)]
    provenance: Vec<String>,
    /// Refused, unless it is false
    #[arg(long, hide = true)]
    sbom: Vec<String>,
}

impl BuildxFlags {
    /// Refuses what the image would lack, and returns warnings for what only costs time.
    pub fn check(&self) -> Result<Vec<String>, Report> {
        for (flag, values) in [("--attest", &self.attest), ("--provenance", &self.provenance), ("--sbom", &self.sbom)] {
            if values.iter().any(|value| !matches!(value.as_str(), "false" | "0")) {
                return Err(
                    invalid(format!("{flag}: rcon attaches no attestations")).with_hint(format!("use `docker buildx build {flag}`"))
                );
            }
        }
        let given =
            [("--cache-from", &self.cache_from), ("--cache-to", &self.cache_to)].into_iter().filter(|(_, values)| !values.is_empty());
        Ok(given
            .map(|(flag, _)| format!("{flag} is ignored, as the cache is the node's; `docker buildx build {flag}` supports it"))
            .collect())
    }
}
