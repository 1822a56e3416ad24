//! Why a specification is refused, and which of its fields is the cause.

use rcon_proto::v1::ServiceField;
use rcon_types::Failure;

#[derive(Debug)]
pub(super) struct Refusal {
    pub field: ServiceField,
    pub failure: Failure,
}

impl Refusal {
    /// Wraps the failures of a check that concerns one field.
    pub fn of(field: ServiceField) -> impl Fn(Failure) -> Self {
        move |failure| Self { field, failure }
    }
}

/// A check that covers several fields names the flag of the one that it refuses.
impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        Self { field: ServiceField::named_in(&failure.message), failure }
    }
}
