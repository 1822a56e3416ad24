//! What is wrong now, each with its remedy. Text between backticks is a command.

mod nodes;
mod routes;
mod services;
#[cfg(test)]
mod tests;

use serde::Serialize;

use super::{
    cluster::{Cluster, Status},
    usage::Usage,
};

/// One thing that needs attention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Problem {
    pub severity: Severity,
    /// The name of the service that it is about, if any.
    pub service: Option<String>,
    pub title: String,
    pub detail: String,
    pub remedy: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Error,
    Warning,
}

impl Problem {
    fn new(severity: Severity, title: impl Into<String>, detail: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { severity, service: None, title: title.into(), detail: detail.into(), remedy: remedy.into() }
    }
}

/// The problems of a cluster, errors first.
pub fn find(cluster: &Cluster, usage: &Usage, now_ms: u64) -> Vec<Problem> {
    if cluster.status != Status::Manager {
        return Vec::new();
    }
    // Without a quorum, all else is outdated or a consequence.
    if let Some(error) = &cluster.error {
        return vec![nodes::no_quorum(cluster, error)];
    }
    let mut problems = nodes::find(cluster, usage);
    problems.extend(services::find(cluster, now_ms));
    problems.extend(routes::find(cluster, now_ms));
    problems.sort_by_key(|problem| problem.severity);
    problems
}

/// `text`, or `fallback` if that is empty.
fn or(text: &str, fallback: impl Into<String>) -> String {
    if text.is_empty() { fallback.into() } else { text.to_owned() }
}
