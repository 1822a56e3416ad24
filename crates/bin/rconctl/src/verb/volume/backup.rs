//! `rconctl volume backup`

use clap::{Args as ClapArgs, Subcommand};
use rcon_proto::v1;
use rcon_rpc::v1::repository_client::RepositoryClient;
use rcon_rules::text::time_text;
use rcon_types::{ByteSize, Failure, FailureKind};
use serde_json::json;

use crate::{
    connect::{Agent, answer},
    output::{Column, ListFormat, line, list, warnings},
    report::{ExitCode, Outcome},
};

/// Example: rconctl volume backup create shop_orders
#[derive(Debug, ClapArgs)]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Back up volumes now, and then the cluster's state
    #[command(after_help = "Example: rconctl volume backup create shop_orders")]
    Create {
        /// Volumes or bound directories (default: all, and the images that no registry has)
        #[arg(value_name = "VOLUME")]
        volumes: Vec<String>,
    },
    /// List the backups in the repository
    #[command(alias = "list", after_help = "Example: rconctl volume backup ls shop_orders")]
    Ls {
        /// Volume or bound directory (default: the newest backup of each)
        volume: Option<String>,
        #[command(flatten)]
        format: ListFormat,
    },
    /// Delete expired backups, and read a part of the data back
    #[command(after_help = "Example: rconctl volume backup check --all")]
    Check {
        /// Read all data
        #[arg(long)]
        all: bool,
    },
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let mut client = RepositoryClient::new(agent.channel());
    match args.verb {
        Verb::Create { volumes } => create(agent, v1::BackUpRequest { volumes, ..Default::default() }).await,
        Verb::Ls { volume, format } => {
            show(&format, answer(client.list(v1::ListStoredBackupsRequest { volume: volume.unwrap_or_default() })).await?)
        }
        Verb::Check { all } => match answer(client.check(v1::CheckRepositoryRequest { all, is_forwarded: false })).await?.damage {
            damage if damage.is_empty() => line("No damage was found."),
            damage => Err(failed("the repository is damaged", vec![damage]).hint("`rconctl status` says what to do").into()),
        },
    }
}

/// Makes backups and lists them.
pub async fn create(agent: &Agent, request: v1::BackUpRequest) -> Outcome {
    show(&ListFormat::default(), answer(RepositoryClient::new(agent.channel()).back_up(request)).await?)
}

fn show(format: &ListFormat, stored: v1::StoredBackups) -> Outcome {
    // The time is rounded up, so that `--at` with it chooses this backup.
    let row = |backup: &v1::StoredBackup| {
        json!({
            "ID": if format.no_trunc { backup.id.clone() } else { backup.id.chars().take(8).collect::<String>() },
            "Name": backup.name, "Owner": backup.owner, "Host": backup.hostname,
            "Kind": format!("{:?}", backup.kind()).to_lowercase(), "Time": time_text(backup.taken_ms.next_multiple_of(1000)),
            "Size": ByteSize(backup.size_bytes).to_string(), "Added": ByteSize(backup.added_bytes).to_string(),
        })
    };
    let names = [Column("ID", "ID"), Column("KIND", "Kind"), Column("NAME", "Name"), Column("OWNER", "Owner")];
    let columns = [names, [Column("HOST", "Host"), Column("TIME", "Time"), Column("SIZE", "Size"), Column("ADDED", "Added")]];
    list(format, columns.as_flattened(), &Vec::from_iter(stored.backups.iter().map(row)))?;
    warnings(&stored.warnings);
    if stored.failures.is_empty() { Ok(ExitCode::SUCCESS) } else { Err(failed("not everything was backed up", stored.failures).into()) }
}

fn failed(message: &str, causes: Vec<String>) -> Failure {
    Failure { causes, ..Failure::new(FailureKind::FailedPrecondition, message) }
}
