//! Tests of Compose files from their text to the plan of a deploy, as one program.

mod builds;
mod conversion;
mod errors;
mod files;
mod merging;
mod plans;
mod policy;
mod routes;
mod standby;
mod syntax;
mod variables;
