//! `rconctl volume import`

use clap::Args as ClapArgs;
use rcon_proto::v1::{self, import_volume_request::Part};
use rcon_rpc::tonic::Request;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::node::NodeFlag;
use crate::{
    archive::{decompressed, read},
    connect::{Agent, answer},
    output::{line, warnings},
    reference::parse_pairs,
    report::{Outcome, Report},
};

/// Example: rconctl volume import data data.tar.zst
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name of the volume, which is new or empty
    volume: String,
    /// A tar archive (plain or compressed), or - for standard input
    #[arg(default_value = "-")]
    file: String,
    /// Set a label: KEY=VALUE (repeatable)
    #[arg(long)]
    label: Vec<String>,
    #[command(flatten)]
    node: NodeFlag,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let mut pieces = decompressed(read(&args.file).await?).await?;
    let head = v1::CreateVolumeRequest { name: args.volume, labels: parse_pairs(&args.label), ..Default::default() };
    let (sender, messages) = mpsc::channel(4);
    let feeding = rcon_spawn::task(async move {
        let mut part = Part::Head(head);
        // A closed channel means that the agent has answered already: its answer says why.
        while sender.send(v1::ImportVolumeRequest { part: Some(part) }).await.is_ok() {
            part = match pieces.recv().await {
                Some(piece) => Part::Data(piece?),
                None => {
                    let _ = sender.send(v1::ImportVolumeRequest { part: Some(Part::Complete(true)) }).await;
                    break;
                }
            };
        }
        Ok::<(), Report>(())
    });
    let upload = Request::new(ReceiverStream::new(messages));
    let imported = match args.node.client(agent)? {
        Some(mut node) => Box::pin(answer(node.import(upload))).await,
        None => answer(agent.volumes().import(upload)).await,
    };
    if let Ok(fed) = feeding.await {
        fed?;
    }
    let imported = imported?;
    warnings(&imported.warnings);
    line(imported.name)
}
