//! `rconctl volume rm`

use std::io::{self, IsTerminal};

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_rules::text::printable;
use rcon_types::{Failure, FailureKind};

use super::node::NodeFlag;
use crate::{
    confirm::confirm,
    connect::{Agent, answer},
    output::warnings,
    report::{Outcome, Report},
    verb::each::{MANY, each},
};

/// Example: rconctl volume rm data
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names
    #[arg(required = true)]
    volumes: Vec<String>,
    /// Ignore a volume that does not exist, and do not ask before removing the data of a service
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    node: NodeFlag,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let may_ask = !args.force && io::stdin().is_terminal() && io::stderr().is_terminal();
    // A question blocks, and would let the deadlines of other calls pass.
    each(args.volumes, if may_ask { 1 } else { MANY }, async |volume| {
        let asked = v1::RemoveVolumeRequest { volume, force: args.force, unless_needed: may_ask, ..Default::default() };
        let removal = remove(asked.clone(), &args.node, agent).await?;
        if !removal.kept {
            warn_unless_known(&removal.warning, "");
            return Ok(());
        }
        if !confirm(&printable(&format!("The {}.", removal.warning)))? {
            let refusal = Failure::new(FailureKind::FailedPrecondition, format!("volume `{}` was not removed", asked.volume));
            return Err(refusal.hint("answer `y`, or use --force").into());
        }
        let confirmed = remove(v1::RemoveVolumeRequest { unless_needed: false, ..asked }, &args.node, agent).await?;
        warn_unless_known(&confirmed.warning, &removal.warning);
        Ok(())
    })
    .await
}

fn warn_unless_known(warning: &str, known: &str) {
    if !warning.is_empty() && warning != known {
        warnings(&[format!("{warning}; the volume was removed")]);
    }
}

async fn remove(asked: v1::RemoveVolumeRequest, node: &NodeFlag, agent: &Agent) -> Result<v1::RemoveVolumeResponse, Report> {
    match node.client(agent)? {
        Some(mut client) => Box::pin(answer(client.remove(asked))).await,
        None => answer(agent.volumes().remove(asked)).await,
    }
}
