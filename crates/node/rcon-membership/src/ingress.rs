//! What the proxy for routes needs of the cluster: it fetches the keys of certificates, and reports the proxy's problem to the managers.

use std::sync::Arc;

use rcon_networking::ingress::Ingress;
use rcon_proto::{certificates::KEYS_PER_REQUEST, routes::MAX_PROBLEM_BYTES, v1};
use rcon_session::link::ManagerLink;
use rcon_types::{Backoff, Failure};
use tokio::{sync::watch, time::timeout};
use tracing::warn;

use crate::limits;

/// Runs for as long as the node is a member.
pub(super) async fn run(ingress: Arc<Ingress>, link: Arc<ManagerLink>, description: watch::Sender<v1::NodeDescription>) {
    tokio::join!(fetch_keys(&ingress, &link), report(&ingress, &description), super::route_faults::report(&ingress, &description));
}

async fn fetch_keys(ingress: &Ingress, link: &ManagerLink) {
    let (mut missing, mut pause) = (ingress.missing(), Backoff::new(rcon_networking::limits::PASS_RETRY.current(), limits::TASK_RETRY));
    loop {
        let certificates = missing.borrow_and_update().clone();
        if certificates.is_empty() {
            pause.reset();
            if missing.changed().await.is_err() {
                return;
            }
            continue;
        }
        let (mut keys, mut outcome) = (Vec::new(), Ok(()));
        for batch in certificates.chunks(KEYS_PER_REQUEST) {
            outcome = fetch(link, batch).await.map(|fetched| keys.extend(fetched));
            if outcome.is_err() {
                break;
            }
        }
        ingress.add_keys(keys);
        if let Err(failure) = outcome {
            warn!(%failure, "could not fetch the keys of certificates; retrying");
        }
        // The list stays as it is if the manager had other versions than the assignments.
        if timeout(pause.current(), missing.changed()).await.is_err() {
            pause.advance();
        }
    }
}

async fn fetch(link: &ManagerLink, batch: &[v1::AssignedCertificate]) -> Result<Vec<v1::CertificateKey>, Failure> {
    let certificates = batch.iter().map(|assigned| v1::AssignedCertificate { hosts: Vec::new(), ..assigned.clone() }).collect();
    let request = v1::GetCertificatesRequest { certificates };
    let response = link.ask("for certificates", request, |mut manager, request| async move { manager.get_certificates(request).await });
    Ok(response.await?.keys)
}

async fn report(ingress: &Ingress, description: &watch::Sender<v1::NodeDescription>) {
    let mut problem = ingress.problem();
    loop {
        let now = problem.borrow_and_update().as_ref().map(described);
        description.send_if_modified(|known| std::mem::replace(&mut known.ingress_problem, now) != known.ingress_problem);
        if problem.changed().await.is_err() {
            return;
        }
    }
}

fn described(failure: &Failure) -> v1::IngressProblem {
    let bounded = |text: &str| text[..text.floor_char_boundary(MAX_PROBLEM_BYTES)].to_owned();
    let parts: Vec<&str> = std::iter::once(&failure.message).chain(&failure.causes).map(String::as_str).collect();
    let hint = failure.hint.as_deref().unwrap_or("see `journalctl -u rcond` on that node");
    v1::IngressProblem { message: bounded(&parts.join(": ")), hint: bounded(hint) }
}
