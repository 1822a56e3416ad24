//! What is wrong now, each with its remedy. Text between backticks is a command.

mod containers;
mod floating;
mod lost_hosts;
mod networks;
mod nodes;
mod pending;
mod routes;
mod safeguards;
mod services;
mod stacks;
#[cfg(test)]
mod tests;

use rcon_proto::{reachability::summarize, v1};
use serde::Serialize;

pub use self::services::{CRASH_LOOP, SETTLING_MS};
use super::{
    cluster::{Cluster, Node, Status},
    reports::Reports,
};

/// One thing that needs attention.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// How urgent it is.
    pub severity: Severity,
    /// What it is about.
    pub kind: Kind,
    /// The ids of the nodes that it is about.
    pub nodes: Vec<String>,
    /// The name of the service that it is about, if any.
    pub service: Option<String>,
    /// Of nodes that are down: the services whose problems it stands for.
    pub affected_services: Vec<String>,
    /// The id of the standalone container that it is about, if any.
    pub container: Option<String>,
    /// The id of the task whose log may have the cause.
    pub task: Option<String>,
    /// What is wrong.
    pub title: String,
    /// Why, or with what effect.
    pub detail: String,
    /// The last line that the failed task wrote; empty if it is unknown.
    pub last_line: String,
    /// What to do about it.
    pub remedy: String,
    /// Identifies it from one check to the next, while its text may change. Alerts store a hash of it.
    pub subject: String,
    /// Whether a node that is down explains it. It is then part of that node's problem, and of its alert.
    pub follows_node_loss: bool,
    /// What alerts report in its place, if they do not report it as it is.
    alerted_as: Option<Vec<Problem>>,
}

/// How urgent a problem is, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Something does not work.
    Error,
    /// Something works only in part, or is at risk.
    Warning,
}

/// What a problem is about. Within a severity problems are listed in this order, which puts causes before their consequences.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// The managers.
    Quorum,
    /// A host or its daemon.
    Node,
    /// The network between two nodes.
    Path,
    /// Tasks fail, do not start, or are on a node that is down.
    Tasks,
    /// Tasks have no node.
    Pending,
    /// An update or a rollback.
    Update,
    /// A route or a certificate.
    Route,
    /// A standalone container.
    Container,
    /// The standby of a volume.
    Standby,
    /// The backups of the cluster's state, and off-site backups.
    Backup,
    /// The alert URL or the heartbeat URL.
    Alert,
}

impl Problem {
    /// Its subject is its title.
    pub fn new(kind: Kind, severity: Severity, title: impl Into<String>, detail: impl Into<String>, remedy: impl Into<String>) -> Self {
        let title: String = title.into();
        Self {
            subject: title.clone(),
            follows_node_loss: false,
            alerted_as: None,
            severity,
            kind,
            nodes: Vec::new(),
            service: None,
            affected_services: Vec::new(),
            container: None,
            task: None,
            title,
            detail: detail.into(),
            last_line: String::new(),
            remedy: remedy.into(),
        }
    }

    /// The problems that alerts report for it.
    pub fn alerts(&self) -> &[Self] {
        self.alerted_as.as_deref().unwrap_or(std::slice::from_ref(self))
    }

    /// Whether it says that nodes are down.
    pub fn is_node_loss(&self) -> bool {
        self.subject.starts_with(lost_hosts::DOWN)
    }

    fn on(self, nodes: &[&Node]) -> Self {
        Self { nodes: nodes.iter().map(|node| node.id.clone()).collect(), ..self }
    }
}

impl From<Problem> for v1::Problem {
    fn from(problem: Problem) -> Self {
        let severity = if problem.severity == Severity::Error { v1::ProblemSeverity::Error } else { v1::ProblemSeverity::Warning };
        Self {
            severity: severity.into(),
            kind: format!("{:?}", problem.kind).to_lowercase(),
            title: problem.title,
            detail: problem.detail,
            remedy: problem.remedy,
            last_line: problem.last_line,
            service: problem.service.unwrap_or_default(),
            affected_services: problem.affected_services,
            nodes: problem.nodes,
            container: problem.container.unwrap_or_default(),
        }
    }
}

/// The problems of a cluster, the worst first.
pub fn find(cluster: &Cluster, reports: &Reports, now_ms: u64) -> Vec<Problem> {
    if cluster.status != Status::Manager {
        return Vec::new();
    }
    // Without a quorum, all else is outdated or a consequence.
    if let Some(error) = &cluster.error {
        return vec![nodes::no_quorum(cluster, error)];
    }
    let mut problems = nodes::find(cluster, reports);
    problems.extend(cluster.failed_releases.iter().map(stacks::failed));
    problems.extend(of_services(cluster, now_ms));
    problems.extend(safeguards::find(cluster));
    problems.extend(cluster.backup_problems.iter().map(|found| {
        let severity = if found.severity() == v1::ProblemSeverity::Error { Severity::Error } else { Severity::Warning };
        Problem::new(Kind::Backup, severity, &found.title, &found.detail, &found.remedy)
    }));
    problems.extend(networks::find(cluster));
    floating::add(cluster, &mut problems);
    problems.sort_by_key(|problem| (problem.severity, problem.kind));
    lost_hosts::absorb(cluster, problems)
}

/// One problem for each reason why nodes have no path to each other.
pub fn of_paths(missing: &[v1::MissingPath]) -> impl Iterator<Item = Problem> + use<> {
    let problem =
        |found: v1::Trouble| Problem::new(Kind::Path, Severity::Error, "Some nodes cannot reach each other", found.text, found.hint);
    summarize(missing).into_iter().map(problem)
}

/// The problems of services and routes, the worst first.
pub fn of_services(cluster: &Cluster, now_ms: u64) -> Vec<Problem> {
    let mut problems = services::find(cluster, now_ms);
    problems.extend(routes::find(cluster, now_ms));
    problems.sort_by_key(|problem| (problem.severity, problem.kind));
    problems
}

/// `text`, or `fallback` if that is empty.
fn or(text: &str, fallback: impl Into<String>) -> String {
    if text.is_empty() { fallback.into() } else { text.to_owned() }
}
