//! The nodes that the doctor asks: this one over its own socket, the others over the cluster's port, all by the same service.

use std::{net::IpAddr, path::PathBuf, time::Duration};

use futures::future::join_all;
use rcon_proto::v1::{FindRequest, FindResponse, FoundContainer};
use rcon_rpc::{Channel, status_to_failure, v1::diagnosis_client::DiagnosisClient};
use tokio::time::timeout;

use crate::cluster::members::{Member, Members};

/// How long a node may take to say who goes by a name there.
const FIND: Duration = Duration::from_secs(3);

/// How a node is asked.
pub type Client = DiagnosisClient<Channel>;

/// Everybody who can be asked.
pub struct Colleagues {
    /// The other nodes.
    pub members: Members,
    /// The socket of this host.
    pub socket: PathBuf,
}

/// What the nodes have found, and how each is asked further; or why it does not answer.
pub struct Found {
    /// One a node.
    pub answers: Vec<FindResponse>,
    /// In the same order.
    pub nodes: Vec<Result<Client, String>>,
}

impl Colleagues {
    /// Has every node look for these names. What a silent one has is told by the others.
    pub async fn find(&self, names: Vec<String>) -> Found {
        let own = self.members.own();
        let here = Some((None, Ok(DiagnosisClient::new(rcon_rpc::connect_unix(&self.socket)))));
        let all = if own.is_some() { self.members.all().await } else { Default::default() };
        let own_id = own.as_ref().map(|own| own.node_id());
        let translated = all.iter().find(|member| Some(member.id) == own_id).and_then(|member| member.translated);
        let others: Vec<Member> = all.iter().filter(|member| Some(member.id) != own_id).cloned().collect();
        let others = others.into_iter().filter_map(|member: Member| {
            let address = member.address.parse().ok()?;
            // Also who is counted as down: perhaps only the managers do not hear it.
            let client = rcon_rpc::connect(&address, own.as_ref()?, Some(member.id)).map(DiagnosisClient::new).map_err(|e| e.to_string());
            Some((Some(member), client))
        });
        let asked = here.into_iter().chain(others).map(|(member, client)| {
            let names = names.clone();
            async move {
                let answer = match client {
                    Ok(client) => find_on(client, names).await,
                    Err(why) => Err(why),
                };
                (member, answer)
            }
        });
        let mut found = Found { answers: Vec::new(), nodes: Vec::new() };
        for (member, answer) in join_all(asked).await {
            let (answer, node) = match answer {
                Ok((answer, client)) => (answer, Ok(client)),
                Err(why) => {
                    let Some(member) = member else { continue };
                    let node_id = rcon_proto::convert::id_bytes(member.id);
                    let why = silence(why, translated, member.translated);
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

/// Why a node does not answer, where its address tells more than its silence. `own` and `other`: what routers make of the two addresses.
fn silence(why: String, own: Option<IpAddr>, other: Option<IpAddr>) -> String {
    let remedy = "unless its router passes ports on to it (2377/tcp, and that of encrypted networks)";
    match (own, other) {
        (Some(own), Some(other)) if own != other => format!(
            "it is behind another router that translates addresses ({other}) than this node ({own}), and neither can call the other {remedy}"
        ),
        (_, Some(other)) => format!("it is behind a router that translates its address to {other}, and nobody can call it {remedy}"),
        _ => why,
    }
}

async fn find_on(mut client: Client, names: Vec<String>) -> Result<(FindResponse, Client), String> {
    match timeout(FIND, client.find(FindRequest { names })).await {
        Ok(Ok(answer)) => Ok((answer.into_inner(), client)),
        Ok(Err(status)) => Err(status_to_failure(status).message),
        Err(_) => Err(format!("nothing was heard of it for {} s", FIND.as_secs())),
    }
}
