//! Problems of standalone containers. Their nodes find them; here they get a text.

use rcon_proto::v1::{FailingContainer, failing_container::Fault};

use super::{Kind, Problem, Severity};
use crate::cluster::Node;

pub fn failing(node: &Node, container: &FailingContainer) -> Problem {
    let (name, host) = (&container.name, &node.name);
    let (title, detail, remedy) = match container.fault() {
        Fault::Restarting => {
            let detail = format!("Its restart policy has started it {} times.", container.restarts);
            ("keeps restarting", detail, format!("Read its output with `rconctl logs --node {host} {name}`."))
        }
        Fault::Unhealthy => {
            let remedy = format!("Read the output of the check with `rconctl inspect --node {host} {name}`.");
            ("is unhealthy", "Its health check fails.".to_owned(), remedy)
        }
        Fault::Dead => {
            ("is dead", "It can only be removed.".to_owned(), format!("Read its error with `rconctl inspect --node {host} {name}`."))
        }
    };
    let problem = Problem::new(Kind::Container, Severity::Error, format!("Container {name} on {host} {title}"), detail, remedy);
    Problem { container: Some(container.id.clone()), ..problem.on(&[node]) }
}
