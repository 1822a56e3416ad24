//! The Docker Engine API's view of a cluster: requests as protobuf messages, and services, tasks, nodes, secrets and the swarm as
//! documents in the Engine's exact shapes. The documents of `rconctl inspect` have more fields, and show empty values.

mod cluster;
mod container;
mod documents;
mod node;
mod omit_empty;
mod own_fields;
mod secret;
mod service;
mod shown;
mod spec;
#[cfg(test)]
mod tests;
mod update;

pub use cluster::{InitRequest, JoinRequest, SwarmSpec, UnlockRequest, cluster_document};
pub use documents::{service_document, task_documents};
pub use node::{NodeSpec, node_document};
pub use secret::{SecretSpec, secret_document};
pub use service::Converted;
pub use spec::ServiceSpec;

use rcon_rules::text::quoted;
use rcon_types::Failure;

use crate::invalid;

/// The value among `values` that Docker calls `word`. An empty word is the first one.
fn choose<T: Copy>(field: &str, word: &str, values: &[T], name: fn(T) -> &'static str) -> Result<T, Failure> {
    values.iter().copied().find(|value| word.is_empty() || name(*value).eq_ignore_ascii_case(word)).ok_or_else(|| {
        let known: Vec<&str> = values.iter().map(|value| name(*value)).collect();
        invalid(format!("invalid {field}: {}", quoted(word))).hint(format!("valid values: {}", known.join(", ")))
    })
}
