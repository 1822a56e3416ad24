//! `rconctl volume restore`

use rcon_proto::v1;
use rcon_rpc::v1::repository_client::RepositoryClient;

use crate::{
    archive::meanwhile,
    clock,
    connect::Agent,
    output::{line, warnings},
    report::{ExitCode, Outcome, invalid},
    verb::service::client::call,
};

/// Example: rconctl volume restore shop_orders --at 24h --as staging_orders
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Name of a volume, or path of a bound directory; without --as, its files are replaced and kept
    #[arg(required_unless_present = "lost")]
    volume: Option<String>,
    /// Restore all that only removed or reinstalled nodes had
    #[arg(long, conflicts_with_all = ["volume", "new_name", "from", "all"])]
    lost: bool,
    /// Use the newest backup from this time or before, such as 24h or 2026-01-31T15:04, or the one with this id
    #[arg(long, value_name = "TIME|ID")]
    at: Option<String>,
    /// Make a new volume, and change no service
    #[arg(long = "as", value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    new_name: Option<String>,
    /// Hostname or id of the node for a new or lost volume
    #[arg(long, default_value = "")]
    node: String,
    /// Slot or host whose backup is used, if the volume has several copies
    #[arg(long, default_value = "", value_name = "OWNER|HOST")]
    from: String,
    /// Confirm that the volumes which were backed up with it are restored too
    #[arg(long)]
    all: bool,
}

/// Runs the verb.
pub async fn run(Args { volume, lost, at, new_name, node, from, all }: Args, agent: &Agent) -> Outcome {
    let (volume, new_name) = (volume.unwrap_or_default(), new_name.unwrap_or_default());
    let mut request = v1::RestoreVolumesRequest { volume, lost, new_name, node, from, all, ..Default::default() };
    match at {
        // Seconds since 1970 have nine or ten digits.
        Some(id) if !lost && matches!(id.len(), 8 | 11..) && id.bytes().all(|byte| byte.is_ascii_hexdigit()) => request.backup_id = id,
        Some(time) => request.at_ms = clock::parse("--at", &time)?.max(1),
        None => {}
    }
    restore(agent, request).await
}

/// Makes the call, and prints its answer. The exit code is 1 if something stays lost.
pub async fn restore(agent: &Agent, request: v1::RestoreVolumesRequest) -> Outcome {
    let answer = meanwhile("restoring", call(RepositoryClient::new(agent.channel()).restore(request))).await?;
    let mut restarted = None;
    for v1::RestoredVolume { backup, target, node, kept_volume, saved, slots, node_id } in answer.volumes {
        let backup = backup.unwrap_or_default();
        let age = clock::age_text(backup.taken_ms).to_lowercase();
        line(format_args!("Restored {target} on node {node} from backup {:.8} ({age}).", backup.id))?;
        if let Some(saved) = saved {
            line(format_args!("To undo this, run `rconctl volume rollback --all --from {node} {target} {:08x}`.", saved.id))?;
            restarted = Some(v1::VolumeView { name: target, node, node_id, slots, ..Default::default() });
        } else if !kept_volume.is_empty() {
            line(format_args!("Replaced files are kept in volume {kept_volume}."))?;
        } else if backup.kind() == v1::BackupKind::Dump {
            line("It has the file `dump`: mount it into a container, and load that with the application's own tool.")?;
        }
    }
    warnings(&answer.warnings);
    answer.failures.iter().for_each(|failure| invalid(failure).print());
    match restarted {
        _ if answer.is_incomplete => Err(invalid("the restore is incomplete").with_hint("run the command again".into())),
        _ if !answer.failures.is_empty() => Ok(ExitCode::FAILURE),
        Some(volume) => Box::pin(super::relocate::await_slots(agent, &volume)).await,
        None => Ok(ExitCode::SUCCESS),
    }
}
