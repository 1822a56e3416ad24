//! The filter of secrets and configs, and templates in their data.

pub mod template;

use rcon_proto::{secrets::SecretIdKind, v1};
use rcon_types::Failure;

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
