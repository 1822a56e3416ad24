//! Images and registries in the Docker Engine API. A parameter `minor` is the N of the API version 1.N.

mod auth;
mod documents;
mod name;
mod progress;
mod removal;
mod search;

pub use auth::AuthConfig;
pub use documents::{Distribution, Usage, distribution, history, inspect, summary};
pub use name::{Name, join_reference, platform_text};
pub use progress::{PullProgress, error_line, loaded_lines, push_lines, status_line};
pub use removal::{removal_conflict, removal_records, stale_digests};
pub use search::Search;
