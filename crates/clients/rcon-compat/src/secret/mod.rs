//! Secrets and configs: inspect documents, rows, filters, the syntax of `--secret` and `--config`, and templates in their data.

pub mod reference;
pub mod template;
mod view;

use rcon_proto::{secrets::SecretIdKind, v1};
use rcon_types::Failure;
pub use view::{object, pretty, row};

use crate::{filters::Filters, text::id_text};

/// Selects secrets or configs. As in Docker, `id` and `name` match prefixes, and `names` a whole name.
#[derive(Debug, Clone, Default)]
pub struct SecretFilter(Filters);

impl SecretFilter {
    /// Parses `KEY=VALUE` texts.
    ///
    /// # Errors
    /// When a key is unknown.
    pub fn parse(filters: &[String]) -> Result<Self, Failure> {
        Filters::parse(filters, &["id", "label", "name", "names"]).map(Self)
    }

    /// Whether it passes all filters.
    #[must_use]
    pub fn matches(&self, secret: &v1::Secret) -> bool {
        self.0.any("id", |value| id_text::<SecretIdKind>(&secret.id).starts_with(value))
            && self.0.any("name", |value| secret.name.starts_with(value))
            && self.0.any("names", |value| secret.name == value)
            && self.0.match_labels(&secret.labels)
    }
}
