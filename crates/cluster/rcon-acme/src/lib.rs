//! The certificates of routes outside the replicated state: the ACME client, the self-check of a name, and PEM files.
//!
//! [`schedule`], [`verdict`] and [`Bundle`] are pure, and hold the decisions. [`Ca`] and [`self_check`] do the I/O. The leader's loop in
//! `rcon-manager` stores each step, so nothing here is remembered.

mod bundle;
mod ca;
mod ec_key;
mod error;
mod http;
pub mod job_labels;
mod key;
pub mod limits;
mod order;
mod pem_file;
mod registration;
pub mod schedule;
pub mod self_check;
pub mod verdict;

pub use bundle::{Bundle, public_part};
pub use ca::{Account, Ca, RenewalWindow};
pub use error::{AcmeError, Consequence, root_cause};
pub use http::{retry_after, web_client};
pub use key::{new_account_key, new_certificate_key};
pub use order::{Order, Progress};
pub use pem_file::read_roots;
pub use registration::ExternalAccount;
