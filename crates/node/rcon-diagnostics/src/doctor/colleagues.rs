//! The nodes that the doctor asks: this one over its own socket, the others over the cluster's port, all by the same service.

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use rcon_membership::members::Member;
use rcon_peers::client::Peers;
use rcon_proto::v1::{FindRequest, FindResponse, FoundContainer};
use rcon_rpc::{Channel, tonic::Status, v1::diagnosis_client::DiagnosisClient};
use tokio::time::timeout;

/// How long a node may take to say who goes by a name there.
const FIND: Duration = Duration::from_secs(3);

/// How a node is asked.
pub type Client = DiagnosisClient<Channel>;

/// Everybody who can be asked.
pub struct Colleagues {
    /// The other nodes.
    pub peers: Peers,
    /// The socket of this host.
    pub socket: PathBuf,
}

/// What the nodes have found, and how each is asked further; or why it does not answer.
pub struct Found {
    /// One a node.
    pub answers: Vec<FindResponse>,
    /// In the same order.
    pub nodes: Vec<Result<Client, String>>,
    /// The members of the cluster; none outside of a cluster, and while no manager answers.
    pub members: Arc<Vec<Member>>,
}

impl Colleagues {
    /// Has every node look for these names. What a silent one has is told by the others.
    pub async fn find(&self, names: Vec<String>) -> Found {
        let members = self.peers.members();
        let (own_id, all) = (members.own().map(|own| own.node_id()), members.refreshed().await);
        // Also who is counted as down: perhaps only the managers do not hear it.
        let others: Vec<Member> = all.iter().filter(|member| Some(member.id) != own_id).cloned().collect();
        let find = |channel: Channel| find_on(DiagnosisClient::new(channel), names.clone());
        let (here, mut elsewhere) =
            tokio::join!(timeout(FIND, find(rcon_rpc::connect_unix(&self.socket))), self.peers.call_all(others, FIND, find));
        elsewhere.sort_by_key(|(member, _)| member.id);
        let mut found = Found { answers: Vec::new(), nodes: Vec::new(), members: Arc::clone(&all) };
        if let Ok(Ok((answer, client))) = here {
            found.answers.push(answer);
            found.nodes.push(Ok(client));
        }
        for (member, answer) in elsewhere {
            let (answer, node) = match answer {
                Ok((answer, client)) => (answer, Ok(client)),
                Err(failure) => {
                    let node_id = rcon_proto::convert::id_bytes(member.id);
                    let why = silence(failure.message, member.translated);
                    (FindResponse { node_id, hostname: member.hostname, ..Default::default() }, Err(why))
                }
            };
            found.answers.push(answer);
            found.nodes.push(node);
        }
        found.fill_gaps();
        found
    }
}

impl Found {
    /// The position of the node with this hostname.
    pub fn node_named(&self, name: &str) -> Option<usize> {
        self.answers.iter().position(|answer| answer.hostname == name)
    }

    /// The address that a node advertises.
    pub fn address_of(&self, node: usize) -> Option<IpAddr> {
        self.members.iter().find(|member| member.id.to_bytes()[..] == self.answers[node].node_id[..]).and_then(ip_of)
    }

    /// Whether the managers see a node behind NAT.
    pub fn is_behind_nat(&self, node: usize) -> bool {
        self.members.iter().any(|member| member.id.to_bytes()[..] == self.answers[node].node_id[..] && member.translated.is_some())
    }

    /// Whether this host is in a cluster whose other nodes could not be listed, and so were not asked.
    pub fn is_partial(&self) -> bool {
        self.members.is_empty() && self.answers.iter().any(|answer| !answer.node_id.is_empty())
    }

    fn fill_gaps(&mut self) {
        let known: Vec<FoundContainer> = self.answers.iter_mut().flat_map(|answer| std::mem::take(&mut answer.elsewhere)).collect();
        for (answer, _) in self.answers.iter_mut().zip(&self.nodes).filter(|(_, node)| node.is_err()) {
            for container in known.iter().filter(|container| container.node_id == answer.node_id) {
                if answer.containers.iter().all(|there| there.id != container.id) {
                    answer.containers.push(container.clone());
                }
            }
        }
    }
}

/// The address that a member advertises, unless that is a name.
pub fn ip_of(member: &Member) -> Option<IpAddr> {
    member.address.parse::<SocketAddr>().ok().map(|address| address.ip())
}

/// Why a node does not answer. `public` is its address if it is behind NAT, where it is called through a manager.
fn silence(why: String, public: Option<IpAddr>) -> String {
    match public {
        Some(public) => format!("it is behind NAT (public address {public}), and does not answer through a manager either: {why}"),
        None => why,
    }
}

async fn find_on(mut client: Client, names: Vec<String>) -> Result<(FindResponse, Client), Status> {
    let answer = client.find(FindRequest { names }).await?;
    Ok((answer.into_inner(), client))
}
