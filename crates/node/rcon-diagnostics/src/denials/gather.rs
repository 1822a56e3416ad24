//! The service `Denials`: asks every node for its tally, and sums the answers.

use std::{path::PathBuf, sync::Arc};

use rcon_compat::denial::merge;
use rcon_membership::members::Member;
use rcon_peers::client::Peers;
use rcon_proto::v1::{self, denial_gap::Cause};
use rcon_rpc::{
    Channel,
    batches::{self, Batches},
    status_to_failure,
    tonic::{Request, Response, Status},
    v1::{denial_tally_client::DenialTallyClient, denials_server::DenialsHandler},
};
use rcon_types::{Failure, FailureKind};

use crate::limits;

/// The denials of the whole cluster, for the users of this host.
pub struct DenialsService {
    /// The other nodes.
    pub peers: Peers,
    /// The socket of this host.
    pub socket: PathBuf,
    /// This host's name.
    pub hostname: String,
}

/// A node's name, and its tally.
type Answer = (String, Result<v1::NodeDenials, Failure>);

impl DenialsService {
    async fn gather(&self, asked: v1::DenialsRequest) -> Result<v1::ClusterDenials, Failure> {
        let members = self.peers.members();
        let own_id = members.own().map(|own| own.node_id());
        let all: Arc<Vec<Member>> = members.refreshed().await;
        let others: Vec<Member> = all.iter().filter(|member| Some(member.id) != own_id).cloned().collect();
        let read = |channel: Channel| read_tally(channel, asked.clone());
        let (here, elsewhere) =
            tokio::join!(read(rcon_rpc::connect_unix(&self.socket)), self.peers.call_all(others, limits::DENIALS_ANSWER, read));
        let mut answers: Vec<Answer> = elsewhere.into_iter().map(|(member, answer)| (member.hostname, answer)).collect();
        answers.push((self.hostname.clone(), here.map_err(status_to_failure)));
        answers.sort_by(|a, b| a.0.cmp(&b.0));
        combine(&asked.subject, &answers, own_id.is_some() && all.is_empty())
    }
}

async fn read_tally(channel: Channel, asked: v1::DenialsRequest) -> Result<v1::NodeDenials, Status> {
    let mut client = DenialTallyClient::new(channel);
    Box::pin(batches::collect(client.read(asked))).await
}

/// `is_alone`: the other nodes could not be listed. An unknown subject is an error, as its empty list would pass for a clean audit.
fn combine(subject: &str, answers: &[Answer], is_alone: bool) -> Result<v1::ClusterDenials, Failure> {
    let gap = |cause: Cause, hostname: &str, message: String| v1::DenialGap { cause: cause.into(), hostname: hostname.to_owned(), message };
    let tallies = || answers.iter().filter_map(|(_, answer)| answer.as_ref().ok());
    let mut gaps = Vec::new();
    if is_alone {
        gaps.push(gap(Cause::NoAnswer, "", "no manager listed the other nodes, so they were not asked".to_owned()));
    }
    for (node, answer) in answers {
        match answer {
            Err(failure) => gaps.push(gap(Cause::NoAnswer, node, format!("node {node} did not report its denials: {}", failure.message))),
            Ok(tally) if tally.overflowed => {
                let remedy = "add the rules for these, then run `rconctl network denied --reset`";
                gaps.push(gap(Cause::Overflow, node, format!("node {node} had more denials than it keeps, so some are missing; {remedy}")));
            }
            Ok(_) => {}
        }
    }
    if tallies().any(|tally| tally.restricted) {
        let message = "a worker is told only of the networks that it is on; run this on a manager for all denials";
        gaps.push(gap(Cause::Restricted, "", message.to_owned()));
    }
    if !subject.is_empty() && !tallies().any(|tally| tally.knows_subject) && gaps.iter().all(|gap| gap.cause() != Cause::NoAnswer) {
        let failure =
            Failure::new(FailureKind::NotFound, format!("`{subject}` has no denials, and is no service or container on an overlay"));
        return Err(
            failure.hint("see `rconctl service ls`; a service of a stack is named STACK_SERVICE, and a worker knows only its own networks")
        );
    }
    let denials = merge(tallies().flat_map(|tally| &tally.denials)).iter().map(|(flow, count)| flow.to_wire(*count)).collect();
    Ok(v1::ClusterDenials { denials, gaps, since_ms: tallies().map(|tally| tally.since_ms).max().unwrap_or_default() })
}

impl DenialsHandler for DenialsService {
    type ListStream = Batches<v1::ClusterDenials>;

    async fn list(&self, request: Request<v1::DenialsRequest>) -> Result<Response<Self::ListStream>, Status> {
        batches::respond(Box::pin(self.gather(request.into_inner())).await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_are_silent_or_overflowed_are_named_and_a_mistyped_subject_is_an_error() {
        let mut answers = vec![("h1".to_owned(), Ok(v1::NodeDenials { overflowed: true, since_ms: 5, ..Default::default() }))];
        assert_eq!(combine("typo", &answers, false).unwrap_err().kind, FailureKind::NotFound);
        answers.push(("h2".to_owned(), Err(Failure::new(FailureKind::Unavailable, "refused"))));
        let combined = combine("perhaps-on-h2", &answers, false).unwrap();
        let gaps: Vec<(Cause, &str)> = combined.gaps.iter().map(|gap| (gap.cause(), gap.hostname.as_str())).collect();
        assert_eq!((gaps, combined.since_ms), (vec![(Cause::Overflow, "h1"), (Cause::NoAnswer, "h2")], 5));
    }
}
