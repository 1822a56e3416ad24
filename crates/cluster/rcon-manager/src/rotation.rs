//! Another root for the cluster, while everybody goes on talking. Pure: the state in, the next change out.
//!
//! 1. The new root signs from now on, and is trusted beside the old one, which has signed its key: whoever knows the old one alone follows that. Join tokens name
//!    their root, so there are new ones, and the old ones end.
//! 2. Each node sees in its assignments that it trusts others than it should, renews its certificate, and says whose it has.
//! 3. When all have one of the new root, the leader drops the old one, and each node does so, too.
//!
//! All of it is in the cluster object, so whichever manager leads goes on with it. A node that is off is waited for: it finds the others by the old root
//! when it is back.

use std::time::SystemTime;

use rcon_identity::{CertificateAuthority, JoinSecret, KeyDigest};
use rcon_proto::{convert, v1};
use rcon_state::{ObjectKey, State};
use rcon_types::{Failure, FailureKind, NodeState, Role};
use sha2::{Digest as _, Sha256};

use crate::{
    authority::{authority, roots},
    replica::Change,
    tokens,
};

/// A root that is to take over, and what is made with it.
pub struct Next {
    authority: CertificateAuthority,
    certificate_life_s: u64,
    secrets: [(Role, JoinSecret); 2],
}

impl Next {
    /// With new secrets for join tokens.
    ///
    /// # Errors
    /// When there is no randomness.
    pub fn new(authority: CertificateAuthority, certificate_life_s: u64) -> Result<Self, Failure> {
        let secrets = [(Role::Worker, JoinSecret::generate()?), (Role::Manager, JoinSecret::generate()?)];
        Ok(Self { authority, certificate_life_s, secrets })
    }
}

/// Begins to turn to another root.
///
/// # Errors
/// While another one takes over, or if it is the current one.
pub fn begin(state: &State, next: &Next, now: SystemTime) -> Result<Change, Failure> {
    let refuse = |message: String, hint: &str| Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint));
    let old = authority(state)?;
    let cluster = state.cluster().ok_or_else(|| Failure::new(FailureKind::Internal, "there is no cluster"))?;
    if !cluster.cross_signed_pem.is_empty() {
        let waiting = view(state)?.waiting.join(", ");
        return refuse(
            format!("a root CA rotation is already in progress, and waits for {waiting}"),
            "`rconctl node rm --force` removes a node that will not come back",
        );
    }
    if next.authority.root_key_digest() == old.root_key_digest() {
        return refuse("this is already the cluster's root CA".to_owned(), "create one with another key");
    }
    let written = v1::Cluster {
        root_certificates_pem: roots(state)?.after(&next.authority.roots()?)?.to_pem().into(),
        ca_key_pkcs8: next.authority.key_pkcs8().to_vec().into(),
        cross_signed_pem: old.cross_sign(&next.authority, now)?.into(),
        certificate_life_s: next.certificate_life_s,
        ..cluster.clone()
    };
    let mut ops = vec![v1::op::Op::PutCluster(written)];
    ops.extend(state.tokens().filter(|(_, token)| !token.standing).map(|(id, _)| v1::op::Op::RemoveToken(convert::id_bytes(id))));
    ops.extend(next.secrets.iter().map(|(role, secret)| v1::op::Op::PutToken(tokens::standing(*role, secret))));
    Ok(Change::new(ops).relying_on(ObjectKey::Cluster))
}

/// Drops the old root, once nobody needs it.
///
/// # Errors
/// When the state's roots cannot be read.
pub fn finish(state: &State) -> Result<Option<Change>, Failure> {
    let Some(cluster) = state.cluster().filter(|cluster| !cluster.cross_signed_pem.is_empty()) else { return Ok(None) };
    let progress = view(state)?;
    if progress.certified < progress.nodes {
        return Ok(None);
    }
    let written =
        v1::Cluster { root_certificates_pem: progress.root_certificate_pem, cross_signed_pem: Default::default(), ..cluster.clone() };
    Ok(Some(Change::new(vec![v1::op::Op::PutCluster(written)]).relying_on(ObjectKey::Cluster)))
}

/// The root that signs, and how far the nodes are with it.
///
/// # Errors
/// When the state's roots cannot be read.
pub fn view(state: &State) -> Result<v1::AuthorityView, Failure> {
    let authority = authority(state)?;
    let alone = authority.roots()?;
    let (issuer, trusted) = (authority.root_key_digest(), alone.digest()?);
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let says = |node: &v1::Node, of: fn(&v1::NodeDescription) -> &[u8], digest: &KeyDigest| {
        node.description.as_ref().is_some_and(|described| of(described) == digest)
    };
    let has_certificate = |node: &v1::Node| says(node, |described| &described.certificate_issuer, &issuer);
    let trusts_it_alone = |node: &v1::Node| says(node, |described| &described.trusted_roots, &trusted);
    let rotating = state.cluster().is_some_and(|cluster| !cluster.cross_signed_pem.is_empty());
    let is_late = |node: &v1::Node| !has_certificate(node) || (!rotating && !trusts_it_alone(node));
    let mut waiting: Vec<String> = state.nodes().filter(|(_, node)| is_late(node)).map(|(_, node)| named(node)).collect();
    waiting.sort();
    let (subject, public_key) = rcon_identity::certificate::subject_and_public_key(&alone.certificates()[0])?;
    Ok(v1::AuthorityView {
        root_subject: subject.into(),
        root_public_key: public_key.into(),
        root_key_sha256: issuer.to_vec().into(),
        root_sha256: Sha256::digest(&alone.certificates()[0]).to_vec().into(),
        root_certificate_pem: alone.to_pem().into(),
        rotating,
        nodes: count(state.node_count()),
        certified: count(state.nodes().filter(|(_, node)| has_certificate(node)).count()),
        trusting: count(state.nodes().filter(|(_, node)| trusts_it_alone(node)).count()),
        waiting,
    })
}

fn hostname(node: &v1::Node) -> &str {
    node.description.as_ref().map_or("", |described| described.hostname.as_str())
}

fn named(node: &v1::Node) -> String {
    let is_down = convert::node_state(node.state) == NodeState::Down;
    format!("{}{}", hostname(node), if is_down { " (down)" } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{Fixture, description, now};

    /// Has a node say whose certificate it has and whom it trusts, as of this state.
    fn renew(fixture: &mut Fixture, number: u8, id: &[u8]) {
        let (authority, roots) = (authority(&fixture.state).unwrap(), roots(&fixture.state).unwrap());
        let described = v1::NodeDescription {
            certificate_issuer: authority.root_key_digest().to_vec().into(),
            trusted_roots: roots.digest().unwrap().to_vec().into(),
            ..description(number)
        };
        fixture.apply(vec![v1::op::Op::DescribeNode(v1::DescribeNode { node_id: id.to_vec().into(), description: Some(described) })]);
    }

    fn next(fixture: &Fixture) -> Next {
        Next::new(CertificateAuthority::generate(fixture.founded.cluster_id, now()).unwrap(), 7200).unwrap()
    }

    #[test]
    fn the_old_root_goes_once_every_node_has_a_certificate_of_the_new_one() {
        let mut fixture = Fixture::new();
        let (first, second) = (convert::id_bytes(fixture.founded.node_id), convert::id_bytes(fixture.add_node(2, Role::Worker)));
        let (old, old_tokens) = (view(&fixture.state).unwrap(), fixture.state.tokens().map(|(id, _)| id).collect::<Vec<_>>());
        fixture.apply(begin(&fixture.state, &next(&fixture), now()).unwrap().ops);
        assert!(old_tokens.iter().all(|id| fixture.state.token(*id).is_none()) && fixture.state.tokens().count() == 2);
        let begun = view(&fixture.state).unwrap();
        assert!(begun.rotating && begun.root_sha256 != old.root_sha256 && begun.waiting == ["h1", "h2"], "{begun:?}");
        assert_eq!(roots(&fixture.state).unwrap().certificates().len(), 2);
        let twice = begin(&fixture.state, &next(&fixture), now()).unwrap_err();
        assert!(twice.message.contains("waits for h1, h2"), "{twice}");

        renew(&mut fixture, 1, &first);
        fixture.set_state(rcon_types::NodeId::from_bytes([2; 16]), v1::NodeState::Down);
        assert_eq!(finish(&fixture.state).unwrap(), None);
        assert_eq!(view(&fixture.state).unwrap().waiting, ["h2 (down)"]);
        renew(&mut fixture, 2, &second);
        fixture.apply(finish(&fixture.state).unwrap().unwrap().ops);
        let done = view(&fixture.state).unwrap();
        assert!(!done.rotating && (done.certified, done.trusting) == (2, 0) && finish(&fixture.state).unwrap().is_none());
        assert_eq!(roots(&fixture.state).unwrap().to_pem().as_bytes(), &done.root_certificate_pem[..]);
        renew(&mut fixture, 1, &first);
        renew(&mut fixture, 2, &second);
        assert_eq!(view(&fixture.state).unwrap().trusting, 2);
        assert_eq!(fixture.state.cluster().unwrap().certificate_life_s, 7200);
    }
}
