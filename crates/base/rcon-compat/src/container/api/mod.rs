//! The containers and exec instances of the Docker Engine API: request bodies in, documents out.
//!
//! A `version` is the minor number of API version `1.N`.

mod archive;
mod commit;
mod config;
mod create;
mod endpoints;
mod exec;
mod host_config;
mod inspect;
mod logs;
mod mounts;
mod networks;
mod resources;
mod signal;
mod stats;
mod submitted;
mod summary;
#[cfg(test)]
mod tests;

use rcon_types::{Failure, go_json};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

pub use archive::{archive_name, path_stat, write_refusal};
pub use commit::commit_changes;
pub use config::HealthConfig;
pub use create::{CreateOptions, Creation, creation};
pub use exec::{ExecConfig, ExecInstance, ExecStart, ExecState};
pub use inspect::{inspect, set_declared_volumes};
pub use logs::{log_line, log_time_ns};
pub use mounts::MountSpec;
pub use networks::EndpointSettings;
pub use resources::update;
pub use signal::check_signal;
pub use stats::stats;
pub use submitted::{console_size, stdin_once};
pub use summary::{Size, Summary, summary};

use crate::invalid;

/// Reads a part of a body by Go's rules.
fn read<T: DeserializeOwned>(value: Value) -> Result<T, Failure> {
    go_json::from_value(value).map_err(|error| invalid(format!("invalid JSON: {error}")))
}

fn to_value(value: &impl Serialize) -> Value {
    serde_json::to_value(value).expect("structs and maps with string keys are JSON")
}

/// Go's `omitempty`.
fn is_zero<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The items of a list that may be `null`.
fn items<T>(list: &Option<Vec<T>>) -> &[T] {
    list.as_deref().unwrap_or_default()
}

/// A terminal's size from `[height, width]`, unless it is zero.
fn window_size(size: &[u32]) -> Option<rcon_proto::v1::WindowSize> {
    match *size {
        [rows, columns] if rows > 0 && columns > 0 => Some(rcon_proto::v1::WindowSize { rows, columns }),
        _ => None,
    }
}
