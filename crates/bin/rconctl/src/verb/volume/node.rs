//! `--node`: the volumes of another node, through a manager.

use clap::Args;
use rcon_proto::{v1, volumes::local_name};
use rcon_rpc::{Channel, batches::collect, v1::node_volumes_client::NodeVolumesClient};
use rcon_types::{Failure, FailureKind};

use crate::{connect::Agent, report::Report};

// No doc comment: clap would put it in place of the verb's example.
#[derive(Debug, Args)]
pub struct NodeFlag {
    /// Act on this node of the cluster (from a manager)
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
}

impl NodeFlag {
    /// A client of the node, if the flag names one.
    pub fn client(&self, agent: &Agent) -> Result<Option<NodeVolumesClient<Channel>>, Report> {
        self.node.as_ref().map(|node| Ok(NodeVolumesClient::new(agent.on(node)?.channel()))).transpose()
    }

    /// The node's volume of this name.
    pub async fn find(&self, mut client: NodeVolumesClient<Channel>, name: &str) -> Result<v1::VolumeView, Report> {
        let listed = Box::pin(collect(client.stream_list(v1::ListVolumesRequest::default()))).await?;
        let local = local_name(name);
        listed.volumes.into_iter().find(|volume| volume.name == local).ok_or_else(|| {
            let message = format!("there is no volume `{name}` on node `{}`", self.node.as_deref().unwrap_or_default());
            Failure::new(FailureKind::NotFound, message).hint("`rconctl volume ls --cluster` lists the volumes of all nodes").into()
        })
    }
}
