//! Problems of the floating address. The failures of its job are those of a service.

use super::{Kind, Problem, Severity::Error};
use crate::cluster::Cluster;

/// Adds its problems to those of the services, and says of the job's what they mean.
pub fn add(cluster: &Cluster, problems: &mut Vec<Problem>) {
    let Some(floating) = &cluster.floating else { return };
    for problem in problems.iter_mut().filter(|problem| problem.service.as_ref() == Some(&floating.job)) {
        problem.detail = format!("It is the job of the floating address, so clients may not reach {}. {}", floating.holder, problem.detail);
    }
    if !floating.error.is_empty() {
        let remedy = "Make one ingress node fit for it, or choose others with `rconctl swarm update --ingress-constraint EXPRESSION`.";
        let problem = Problem::new(Kind::Route, Error, "No node holds the floating address", format!("{}.", floating.error), remedy);
        problems.push(Problem { follows_node_loss: floating.follows_node_loss, ..problem });
    }
    if !floating.job_error.is_empty() {
        let detail = format!("Clients will not follow its next move: {}.", floating.job_error);
        let remedy = "Deploy the job again, or name another with `rconctl swarm update --floating-address-job SERVICE`.";
        problems.push(Problem::new(Kind::Route, Error, "The job of the floating address cannot run", detail, remedy));
    }
}
