//! Snapshots of volumes, and backups of volumes in a restic repository.

pub mod fixture;
mod history;
mod plain;
mod restore;
mod schedule;
mod space;
