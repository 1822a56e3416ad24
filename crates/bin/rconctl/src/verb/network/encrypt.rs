//! `rconctl network encrypt`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_types::FailureKind;

use crate::{
    connect::{Agent, answer},
    output::line,
    report::Outcome,
};

/// Example: rconctl network encrypt backend
///
/// Changes nothing unless tunnels connect the network's nodes. Exits with 0 when none of them sends its traffic in cleartext. It cannot be undone.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name or id
    network: String,
    /// Instead give a plain overlay the option encrypted=false, so that no deploy encrypts it and status accepts it
    #[arg(long)]
    keep_plain: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let request = v1::EncryptNetworkRequest { network: args.network.clone(), keep_plain: args.keep_plain };
    let progress = answer(agent.doctor().encrypt_network(request)).await;
    let progress = progress.map_err(|report| match report.kind() {
        FailureKind::NotFound => report.with_hint("only overlays can be encrypted; `rconctl network ls` shows the drivers".to_owned()),
        _ => report,
    })?;
    progress.require_confirmed()?;
    line(args.network)
}
