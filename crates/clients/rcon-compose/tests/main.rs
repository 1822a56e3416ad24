//! Tests of Compose files from their text to the request of a deploy, as one program.

mod builds;
mod conversion;
mod errors;
mod files;
mod jobs;
mod keys;
mod merging;
mod policy;
mod requests;
mod routes;
mod standby;
mod syntax;
mod variables;
