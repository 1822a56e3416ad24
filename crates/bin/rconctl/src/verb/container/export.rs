//! `rconctl export`

use std::path::PathBuf;

use clap::Args as ClapArgs;
use rcon_proto::v1;

use crate::{
    archive::save,
    connect::{Agent, answer},
    report::Outcome,
};

/// Example: rconctl export --output web.tar web
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name or id
    pub(super) container: String,
    /// File to write; standard output if none is given
    #[arg(short, long)]
    output: Option<PathBuf>,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let archive = answer(agent.files().export(v1::ExportRequest { container: args.container })).await?;
    save(archive, args.output).await
}
