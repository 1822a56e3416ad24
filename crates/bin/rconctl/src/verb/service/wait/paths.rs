//! Whether the nodes of services that have converged also reach each other.

use rcon_proto::{reachability::summarize, v1};
use rcon_rpc::{status_to_failure, tonic::Code};

use crate::connect::Agent;

/// A warning for each reason why the services with these ids lack a path between nodes. With `wait`, new paths get time to form.
pub async fn warnings(agent: &Agent, services: Vec<String>, wait: bool) -> Vec<String> {
    if services.is_empty() {
        return Vec::new();
    }
    match agent.doctor().check_paths(v1::CheckPathsRequest { services, wait, ..Default::default() }).await {
        Ok(check) => {
            let warning = |missing: v1::Trouble| format!("some connections will hang: {}\n  hint: {}", missing.text, missing.hint);
            summarize(&check.into_inner().missing).into_iter().map(warning).collect()
        }
        // A service was removed meanwhile.
        Err(status) if status.code() == Code::NotFound => Vec::new(),
        Err(status) => vec![format!("the paths between the nodes were not checked: {}", status_to_failure(status).message)],
    }
}
