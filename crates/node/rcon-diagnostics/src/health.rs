//! Whether this host is well, for whoever decides by that what to send it: load balancers, monitors, a script that upgrades one host after the other.
//!
//! *Alive* means that the daemon does its work, and is worth a restart where not; *ready* that the host also has its place in the cluster, and its networks
//! carry traffic. What is seen flows in, a verdict in JSON flows out.

use std::sync::Arc;

use rcon_membership::membership::Membership;
use rcon_networking::reconcile::Pass;
use rcon_types::Failure;
use serde::Serialize;
use tokio::sync::watch;

/// Where the verdict comes from.
#[derive(Clone)]
pub struct Health {
    /// This host's place in a cluster.
    pub membership: Arc<Membership>,
    /// What its kernel follows.
    pub passes: watch::Receiver<Pass>,
}

/// What is said of a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Verdict {
    /// `ok` or `failing`.
    pub status: &'static str,
    /// What is wrong; nothing where all is well.
    pub problems: Vec<Trouble>,
}

/// One thing that is wrong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Trouble {
    /// `daemon`, `lock`, `cluster`, `manager` or `networks`.
    pub part: &'static str,
    /// What is wrong.
    pub message: String,
    /// Why, the outermost first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<String>,
    /// How to mend it, where that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
}

impl Trouble {
    pub(super) fn new(part: &'static str, failure: Failure) -> Self {
        Self { part, message: failure.message, causes: failure.causes, hint: failure.hint }
    }
}

impl Verdict {
    fn of(problems: Vec<Trouble>) -> Self {
        Self { status: if problems.is_empty() { "ok" } else { "failing" }, problems }
    }

    /// Whether nothing is wrong.
    #[must_use]
    pub const fn is_ok(&self) -> bool {
        self.problems.is_empty()
    }
}

/// What is seen of a host.
#[derive(Debug, Default)]
struct Seen {
    /// Whether nobody looks after the networks any more.
    abandoned: bool,
    /// Whether the daemon has just begun.
    starting: bool,
    locked: bool,
    /// What keeps it from its place in the cluster.
    troubles: Vec<Failure>,
    /// Whether it is a member that no manager answers.
    unheard: bool,
    /// Whether the cluster says that it is no member.
    removed: bool,
    manager: Option<Failure>,
    networks: Vec<Failure>,
}

impl Health {
    /// Whether the daemon does its work.
    #[must_use]
    pub(crate) fn alive(&self) -> Verdict {
        Verdict::of(Seen { abandoned: self.is_abandoned(), ..Seen::default() }.problems())
    }

    /// Whether the host can do all that it is for.
    #[must_use]
    pub(crate) fn ready(&self) -> Verdict {
        let view = self.membership.view();
        let seen = Seen {
            abandoned: self.is_abandoned(),
            starting: self.membership.is_resuming(),
            locked: self.membership.is_locked(),
            troubles: self.membership.troubles(),
            unheard: view.as_ref().is_some_and(|view| view.link.current().is_none()),
            removed: view.as_ref().is_some_and(|view| *view.removed.borrow()),
            manager: self.membership.manager_trouble(),
            networks: self.passes.borrow().problems.iter().map(|problem| problem.failure.clone()).collect(),
        };
        Verdict::of(seen.problems())
    }

    fn is_abandoned(&self) -> bool {
        // Whoever made the passes holds the other end.
        self.passes.has_changed().is_err()
    }
}

impl Seen {
    fn problems(self) -> Vec<Trouble> {
        let failed = |why: &str| Failure::new(rcon_types::FailureKind::Unavailable, why);
        let mut problems = Vec::new();
        if self.abandoned {
            problems.push(Trouble::new(
                "daemon",
                failed("the network reconciler of this host has stopped").hint("restart rcond: containers keep running"),
            ));
        }
        if self.starting {
            problems.push(Trouble::new("daemon", failed("the daemon is starting")));
        }
        let place = if self.locked { "lock" } else { "cluster" };
        problems.extend(self.troubles.into_iter().map(|failure| Trouble::new(place, failure)));
        if self.removed {
            let removed = failed("the cluster no longer has this node as a member").hint("`rconctl swarm leave --force`, then join again");
            problems.push(Trouble::new("cluster", removed));
        } else if self.unheard {
            problems.push(Trouble::new("cluster", failed("this node reaches no manager").hint("`rconctl info` lists the managers")));
        }
        problems.extend(self.manager.map(|failure| Trouble::new("manager", failure)));
        problems.extend(self.networks.into_iter().map(|failure| Trouble::new("networks", failure)));
        problems
    }
}

#[cfg(test)]
mod tests {
    use rcon_types::FailureKind;

    use super::*;

    fn parts(seen: Seen) -> Vec<&'static str> {
        seen.problems().iter().map(|problem| problem.part).collect()
    }

    #[test]
    fn each_trouble_is_told_once_with_the_part_that_it_is_of() {
        let failure = || Failure::new(FailureKind::Unavailable, "broken").hint("mend it");
        assert!(Verdict::of(Seen::default().problems()).is_ok());
        assert_eq!(parts(Seen { locked: true, troubles: vec![failure()], ..Seen::default() }), ["lock"]);
        assert_eq!(parts(Seen { removed: true, unheard: true, ..Seen::default() }), ["cluster"], "who was removed is not heard either");
        let all = Seen { abandoned: true, unheard: true, manager: Some(failure()), networks: vec![failure(); 2], ..Seen::default() };
        assert_eq!(parts(all), ["daemon", "cluster", "manager", "networks", "networks"]);
    }

    #[test]
    fn the_verdict_is_plain_json() {
        let seen = Seen { manager: Some(Failure::new(FailureKind::Unavailable, "no quorum").hint("wait")), ..Seen::default() };
        assert_eq!(
            serde_json::to_string(&Verdict::of(seen.problems())).unwrap(),
            r#"{"status":"failing","problems":[{"part":"manager","message":"no quorum","hint":"wait"}]}"#
        );
        assert_eq!(serde_json::to_string(&Verdict::of(Vec::new())).unwrap(), r#"{"status":"ok","problems":[]}"#);
    }
}
