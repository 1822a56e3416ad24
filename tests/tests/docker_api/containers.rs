//! Containers and exec.
