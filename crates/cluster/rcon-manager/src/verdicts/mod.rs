//! The verdict of each change of a service and of each release: whether it serves, or why not.
//!
//! The leader judges ([`run`]) and stores the verdicts. Any manager streams the progress to a client, and ends with what is stored
//! ([`stream()`]). Nothing here changes a service, except that a failed deploy is handed to [`crate::stacks`].

mod addresses;
mod awaited;
mod clock;
mod convergence;
mod frame;
mod judge;
mod last_lines;
mod leader;
mod observed;
mod ports;
mod progress;
mod release;
mod stalls;
mod stream;
mod table;
#[cfg(test)]
mod tests;
mod traffic;
mod urls;

pub(crate) use self::{
    last_lines::read_log,
    leader::run,
    stream::{Updates, stream},
};
