//! `--node`: the volumes of another node, through a manager.
//!
//! These calls use `NodeVolumes`, which an older daemon does not serve on its socket. It would ignore the node in a call of `Volumes`,
//! and act on its own volumes.

use clap::Args;
use rcon_proto::v1;
use rcon_rpc::{
    Channel,
    batches::collect,
    tonic::{Code, Response, Status},
    v1::node_volumes_client::NodeVolumesClient,
};
use rcon_types::{Failure, FailureKind};

use crate::{
    connect::Agent,
    report::{Report, invalid},
};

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
        let Some(node) = &self.node else { return Ok(None) };
        let channel = agent.channel().forwarded_to(node).filter(|_| !node.is_empty());
        Ok(Some(NodeVolumesClient::new(channel.ok_or_else(|| invalid(format!("`{node}` is not the name or id of a node")))?)))
    }

    /// The answer to a call of that client.
    pub async fn call<T>(&self, call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Report> {
        Box::pin(call).await.map(Response::into_inner).map_err(|status| self.explain(status))
    }

    /// The node's volume of this name.
    pub async fn find(&self, mut client: NodeVolumesClient<Channel>, name: &str) -> Result<v1::VolumeView, Report> {
        let listed =
            Box::pin(collect(client.stream_list(v1::ListVolumesRequest::default()))).await.map_err(|status| self.explain(status))?;
        listed.volumes.into_iter().find(|volume| volume.name == name).ok_or_else(|| {
            let message = format!("there is no volume `{name}` on node `{}`", self.node.as_deref().unwrap_or_default());
            Failure::new(FailureKind::NotFound, message).hint("`rconctl volume ls --cluster` lists the volumes of all nodes").into()
        })
    }

    fn explain(&self, status: Status) -> Report {
        if status.code() != Code::Unimplemented {
            return status.into();
        }
        let message =
            format!("this daemon or that of node `{}` is too old for this command with --node", self.node.as_deref().unwrap_or_default());
        Failure::new(FailureKind::Unimplemented, message).hint("upgrade rcond on both, or run the command on that node").into()
    }
}
