//! Backups in a restic repository.
