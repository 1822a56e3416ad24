//! `rconctl volume forget`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_rules::text::printable;
use rcon_types::{Failure, FailureKind};

use crate::{
    confirm::confirm,
    connect::Agent,
    output::{line, warnings},
    report::Outcome,
    verb::service::client,
};

/// Example: rconctl volume forget data
///
/// The slots that use the volume stop, and start on a new, empty one. Its files are kept as obsolete, and their node may be down or removed.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name
    volume: String,
    /// Hostname or id of the node whose copy is given up, if slots use several
    #[arg(long, default_value = "", value_name = "NODE")]
    from: String,
    /// Only for the slots of this service; others keep the volume
    #[arg(long, default_value = "", value_name = "NAME")]
    service: String,
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let asked = v1::ForgetVolumeRequest { volume: args.volume.clone(), from_node: args.from, service: args.service, dry_run: false };
    if !args.force {
        let preview =
            async || client::call(agent.services().forget_volume(v1::ForgetVolumeRequest { dry_run: true, ..asked.clone() })).await;
        let effect = preview().await?;
        let refused =
            |why: &str| Failure::new(FailureKind::FailedPrecondition, why).during(format!("volume `{}` was not forgotten", args.volume));
        warnings(&effect.warnings);
        if !confirm(&printable(&question(&args.volume, &effect)))? {
            return Err(refused("it was not confirmed").hint("answer `y`, or use --force").into());
        }
        if preview().await? != effect {
            return Err(refused("its slots or nodes have changed since the question").hint("run the command again").into());
        }
    }
    let done = client::call(agent.services().forget_volume(asked)).await?;
    if args.force {
        warnings(&done.warnings);
    }
    line(args.volume)
}

fn question(volume: &str, effect: &v1::VolumeChange) -> String {
    let slots = if effect.slots.is_empty() { "Services".to_owned() } else { effect.slots.join(", ") };
    let start = format!("{slots} will start on a new, EMPTY volume `{volume}`.");
    if effect.obsolete_nodes.is_empty() {
        return start;
    }
    format!("{start} The files on {} are kept, but no longer used.", effect.obsolete_nodes.join(", "))
}
