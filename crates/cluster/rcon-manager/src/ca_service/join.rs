//! A host becomes a member: the decision is pure ([`decide`]), the rest reads, proposes and signs.
//!
//! Idempotent: a host that did not hear the answer asks again with the same key and finds itself a member, also when the token's last use
//! was its own. The key is what a repeated request is known by, since its owner has proved to hold it.

use std::{net::IpAddr, time::SystemTime};

use rcon_identity::{JoinSecret, RequestedKey};
use rcon_proto::{convert, v1};
use rcon_state::{ObjectKey, State, TokenId, migrate};
use rcon_types::{Failure, FailureKind, MutexExt, NodeId, Role, failure::Reason};
use thiserror::Error;

use super::welcome;
use crate::{
    control_service::probes,
    random::{self, RandomError},
    replica::Change,
    shared::Shared,
    transaction::milliseconds,
};

/// Length of a request's id in bytes.
const REQUEST_ID_BYTES: usize = 16;

/// Why a host does not become a member.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(super) enum JoinError {
    /// No token has this secret: wrong, used up, or replaced. One answer for all, so that nothing is learnt from it.
    #[error("the join token is not valid: it is wrong, used up, or was rotated")]
    Token,
    /// Its time is over.
    #[error("the join token has expired")]
    Expired,
    /// A repeated join cannot change the role.
    #[error("an earlier join has registered this host as the worker {0}")]
    AlreadyWorker(NodeId),
    /// The request lacks a part or has it in the wrong size.
    #[error("the join request is malformed: {0}")]
    Malformed(&'static str),
    /// Too many failures from that address.
    #[error("too many joins have failed from this address")]
    Limited,
}

impl From<JoinError> for Failure {
    fn from(error: JoinError) -> Self {
        let (kind, hint) = match error {
            JoinError::Token | JoinError::Expired => {
                (FailureKind::PermissionDenied, "print a valid one on a manager: `rconctl swarm join-token worker` (or `manager`)")
            }
            JoinError::AlreadyWorker(_) => {
                (FailureKind::FailedPrecondition, "remove that node with `rconctl node rm --force` on a manager, and join again")
            }
            JoinError::Malformed(_) => (FailureKind::InvalidArgument, "the versions of rcond may differ too much"),
            JoinError::Limited => (FailureKind::ResourceExhausted, "wait a minute"),
        };
        Self { reason: (error == JoinError::Expired).then_some(Reason::TokenExpired), ..Self::from_error(kind, &error).hint(hint) }
    }
}

/// What is to be done with a joiner.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// It is a member already.
    Member(NodeId),
    /// Admit it in this role, by this token, whose use is logged where it has a limit. `apply` checks its expiry then, by the leader's clock.
    Admit { role: Role, token: TokenId, counted: bool },
}

/// Looks at a joiner. `digest` is that of the key which it has proved to hold.
pub(super) fn decide(state: &State, request: &v1::JoinRequest, digest: &[u8]) -> Result<Decision, Failure> {
    if request.request_id.len() != REQUEST_ID_BYTES {
        return Err(JoinError::Malformed("its id is not 16 bytes long").into());
    }
    if let Some(member) = state.node_by_public_key(digest) {
        let asked = JoinSecret::from_slice(&request.token_secret)
            .and_then(|secret| convert::role(state.token_by_secret_hash(&secret.hash())?.1.role));
        if asked == Some(Role::Manager) && state.node(member).is_some_and(|node| node.role() == v1::Role::Worker) {
            return Err(JoinError::AlreadyWorker(member).into());
        }
        return Ok(Decision::Member(member));
    }
    let secret = JoinSecret::from_slice(&request.token_secret).ok_or(JoinError::Token)?;
    let (id, token) = state.token_by_secret_hash(&secret.hash()).ok_or(JoinError::Token)?;
    if !secret.matches(&token.secret_sha256) {
        return Err(JoinError::Token.into());
    }
    let role = convert::role(token.role).ok_or(JoinError::Token)?;
    let description = request.description.as_ref().ok_or(JoinError::Malformed("it does not describe the host"))?;
    migrate::check_join(state, description)?;
    Ok(Decision::Admit { role, token: id, counted: token.uses_left > 0 || token.expires_ms != 0 })
}

pub(super) async fn join(shared: &Shared, request: v1::JoinRequest, from: Option<IpAddr>) -> Result<v1::JoinResponse, Failure> {
    let clock = shared.sessions.now();
    if !shared.join_failures.locked().allows(from, clock) {
        return Err(JoinError::Limited.into());
    }
    let joined = admit(shared, &request, from).await;
    if let Err(failure) = &joined
        && matches!(failure.kind, FailureKind::PermissionDenied | FailureKind::InvalidArgument)
    {
        shared.join_failures.locked().failed(from, clock);
        tracing::warn!(?from, error = %failure.message, "refused a join request");
    }
    joined
}

async fn admit(shared: &Shared, request: &v1::JoinRequest, from: Option<IpAddr>) -> Result<v1::JoinResponse, Failure> {
    let key = RequestedKey::from_request(&request.csr)?;
    if !request.greeting.is_empty() {
        // Only for a valid manager's token is anything dialled.
        let state = shared.replica.read().await?;
        if let Decision::Admit { role: Role::Manager, .. } = decide(&state, request, &key.digest())? {
            Box::pin(probes::check_joiner(shared, &state, request, from)).await?;
        }
    }
    let mut member = None;
    let propose = |state: &State| {
        let now = SystemTime::now();
        match decide(state, request, &key.digest())? {
            Decision::Member(node) => {
                member = Some(node);
                Ok(None)
            }
            Decision::Admit { role, token, counted } => {
                let node: NodeId = random::id().map_err(RandomError::failure)?;
                member = Some(node);
                let mut ops = vec![v1::op::Op::CreateNode(new_node(node, role, request, &key, now))];
                if counted {
                    ops.push(v1::op::Op::UseToken(convert::id_bytes(token)));
                    return Ok(Some(Change::new(ops)));
                }
                // A token that is replaced at this moment is not good any more.
                Ok(Some(Change::new(ops).relying_on(ObjectKey::Token(token))))
            }
        }
    };
    let admitted = shared.replica.change(propose).await;
    let state = shared.replica.state();
    let node = match admitted {
        Ok(_) => member,
        // Its own earlier request came through meanwhile.
        Err(failure) if failure.kind == FailureKind::AlreadyExists => Some(state.node_by_public_key(&key.digest()).ok_or(failure)?),
        Err(failure) => return Err(explain_refusal(failure)),
    };
    let node = node.ok_or_else(|| Failure::new(FailureKind::Internal, "the join created no node"))?;
    let mut answer = welcome(&state, node, &key, SystemTime::now())?;
    if state.node(node).is_some_and(|node| convert::availability(node.availability) != convert::availability(request.availability)) {
        answer
            .warnings
            .push("this node keeps the availability of its earlier join; `rconctl node update --availability` changes it".to_owned());
    }
    let hostname = request.description.as_ref().map_or("", |d| d.hostname.as_str());
    tracing::info!(%node, hostname, role = answer.role, "a node has joined");
    Ok(answer)
}

/// `apply` has no kind of refusal for an expired token, and its kinds are replicated.
fn explain_refusal(failure: Failure) -> Failure {
    if failure.reason == Some(Reason::TokenExpired) { JoinError::Expired.into() } else { failure }
}

fn new_node(id: NodeId, role: Role, request: &v1::JoinRequest, key: &RequestedKey, now: SystemTime) -> v1::Node {
    v1::Node {
        id: convert::id_bytes(id),
        created_ms: milliseconds(now),
        role: v1::Role::from(role).into(),
        availability: v1::Availability::from(convert::availability(request.availability)).into(),
        description: request.description.clone(),
        public_key_digest: key.digest().to_vec().into(),
        ..v1::Node::default()
    }
}

#[cfg(test)]
mod tests {
    use rcon_proto::format::{CURRENT, PREVIOUS};

    use super::*;
    use crate::{
        fixture::{Fixture, description, now},
        tokens::{Limits, limited},
    };

    fn request(secret: &JoinSecret) -> v1::JoinRequest {
        v1::JoinRequest {
            token_secret: secret.as_bytes().to_vec().into(),
            description: Some(description(9)),
            request_id: vec![1; 16].into(),
            ..Default::default()
        }
    }

    #[test]
    fn the_token_decides_the_role() {
        let Fixture { state, founded, .. } = Fixture::new();
        for (token, expected) in [(&founded.worker_token, Role::Worker), (&founded.manager_token, Role::Manager)] {
            let decision = decide(&state, &request(token.secret()), &[9; 32]).unwrap();
            assert!(matches!(decision, Decision::Admit { role, counted: false, .. } if role == expected), "{decision:?}");
        }
    }

    #[test]
    fn wrong_and_malformed_requests_are_refused() {
        let mut fixture = Fixture::new();
        let secret = JoinSecret::from_bytes([3; 16]);
        let limits = Limits { expires_ms: milliseconds(now()), uses: 2 };
        fixture.apply(vec![v1::op::Op::PutToken(limited(Role::Worker, &secret, limits))]);
        let state = &fixture.state;
        let good = decide(state, &request(&secret), &[9; 32]).unwrap();
        assert!(matches!(good, Decision::Admit { role: Role::Worker, counted: true, .. }), "{good:?}");
        assert_eq!(decide(state, &request(&JoinSecret::from_bytes([4; 16])), &[9; 32]), Err(JoinError::Token.into()));
        let short = v1::JoinRequest { token_secret: vec![3; 15].into(), ..request(&secret) };
        assert_eq!(decide(state, &short, &[9; 32]), Err(JoinError::Token.into()));
        let nameless = v1::JoinRequest { request_id: Default::default(), ..request(&secret) };
        assert_eq!(decide(state, &nameless, &[9; 32]), Err(JoinError::Malformed("its id is not 16 bytes long").into()));
    }

    #[test]
    fn a_token_expires_by_the_time_that_the_leader_gives_the_join() {
        for uses in [0, 2] {
            let mut fixture = Fixture::new();
            let (secret, expires_ms) = (JoinSecret::from_bytes([3; 16]), milliseconds(now()) + 60_000);
            fixture.apply(vec![v1::op::Op::PutToken(limited(Role::Worker, &secret, Limits { expires_ms, uses }))]);
            let Ok(Decision::Admit { token, counted: true, .. }) = decide(&fixture.state, &request(&secret), &[9; 32]) else {
                panic!("the token's use is not logged");
            };
            let join_at = |time_ms| {
                let ops = vec![crate::transaction::op(v1::op::Op::UseToken(convert::id_bytes(token)))];
                let txn = v1::Txn { id: vec![7; 16].into(), time_ms, ops, ..Default::default() };
                let result = fixture.state.clone().apply(fixture.state.revision().0 + 1, &txn).unwrap().result;
                result.map(drop).map_err(|rejected| explain_refusal(rcon_state::rejected_failure(&rejected)))
            };
            assert_eq!([join_at(expires_ms - 1), join_at(expires_ms)], [Ok(()), Err(JoinError::Expired.into())]);
        }
    }

    #[test]
    fn a_repeated_request_finds_the_member_even_when_the_token_is_used_up() {
        let mut fixture = Fixture::new();
        let node = fixture.add_node(9, Role::Worker);
        let gone = request(&JoinSecret::from_bytes([5; 16]));
        assert_eq!(decide(&fixture.state, &gone, &[9; 32]), Ok(Decision::Member(node)));
    }

    #[test]
    fn a_host_of_the_previous_format_joins_only_until_the_migration() {
        let Fixture { state, founded, .. } = Fixture::new();
        for (of_state, of_host, joins) in
            [(CURRENT, PREVIOUS, false), (PREVIOUS, PREVIOUS, true), (PREVIOUS, CURRENT, true), (PREVIOUS, PREVIOUS - 1, false)]
        {
            let mut snapshot = state.snapshot();
            snapshot.cluster.as_mut().unwrap().feature_level = of_state;
            let state = State::from_snapshot(snapshot).unwrap();
            for token in [&founded.worker_token, &founded.manager_token] {
                let description = Some(v1::NodeDescription { feature_level: of_host, ..description(9) });
                let refusal = decide(&state, &v1::JoinRequest { description, ..request(token.secret()) }, &[9; 32]).err();
                let expected = (!joins).then_some(FailureKind::FailedPrecondition);
                assert_eq!(refusal.map(|failure| failure.kind), expected, "state {of_state}, host {of_host}");
            }
        }
    }
}
