//! The mounts that this process sees.

use std::{fs, path::PathBuf};

use anyhow::Context;

pub fn read() -> anyhow::Result<String> {
    Ok(String::from_utf8_lossy(&fs::read("/proc/self/mounts").context("could not list the mounts")?).into_owned())
}

/// Each mount's source and mount point, the latest first.
pub fn parse(table: &str) -> Vec<(&str, PathBuf)> {
    let lines = table.lines().rev().map(|line| line.split(' '));
    lines.filter_map(|mut fields| Some((fields.next()?, PathBuf::from(fields.next()?.replace(r"\040", " "))))).collect()
}
