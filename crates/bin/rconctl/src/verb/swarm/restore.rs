//! `rconctl swarm restore`

mod repository;

use std::path::{Path, PathBuf};

use clap::Args as ClapArgs;
use rcon_backup::BackupName;
use rcon_identity::lock;
use rcon_proto::{
    Bytes,
    v1::{self, swarm_restore_request::Part},
};
use rcon_rpc::tonic::Request;
use rcon_rules::text::id_text;
use rcon_types::id::NodeKind;

use super::automatic_backups::{key_file, stored};
use crate::{
    archive::read,
    clock,
    connect::{Agent, answer},
    output::line,
    report::{Outcome, Report, invalid},
};

/// Bytes of a decrypted backup in one message.
const PIECE_BYTES: usize = 256 << 10;
/// What the daemon restores, and room for its encryption.
const MAX_BACKUP_BYTES: usize = rcon_proto::backups::MAX_BYTES + (1 << 20);

/// Example: rconctl swarm restore --advertise-addr 10.0.0.1 --key-file backup.key cluster.backup
///
/// If this host has the address of a former manager, the other nodes reconnect automatically.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Backup file, - for standard input, or the name of an automatic backup (default: the newest automatic one)
    #[arg(required_unless_present_any = ["key_file", "backup_repo"])]
    file: Option<String>,
    /// Also look for automatic backups on this surviving node, over ssh (repeatable)
    #[arg(long, value_name = "[USER@]HOST[:PORT]", requires = "key_file")]
    from: Vec<String>,
    /// File with the key that the backup is encrypted with; it may hold several
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    #[command(flatten)]
    repository: repository::Args,
    /// Address, DNS name or interface advertised to other nodes, with an optional :PORT (default 2377)
    #[arg(long, value_name = "ADDR|IFACE[:PORT]", default_value = "")]
    advertise_addr: String,
    /// Address to listen on for cluster traffic
    #[arg(long, value_name = "ADDR[:PORT]", default_value = "")]
    listen_addr: String,
    /// Address or interface for container traffic (default: the advertised address)
    #[arg(long, value_name = "ADDR|IFACE", default_value = "")]
    data_path_addr: String,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let (advertise_addr, listen_addr, data_path_addr) =
        (args.advertise_addr.clone(), args.listen_addr.clone(), args.data_path_addr.clone());
    let head = v1::SwarmInitRequest { advertise_addr, listen_addr, data_path_addr, ..Default::default() };
    if let Some(file) = &args.repository.backup_repo {
        return Box::pin(repository::run(file, &args.repository, head, agent)).await;
    }
    let mut backup = Box::pin(load(&args, agent)).await?;
    let unlock_key = match (lock::is_sealed(&backup), args.file.as_deref()) {
        (false, _) => String::new(),
        (true, Some("-")) => {
            return Err(invalid("the backup is locked, and its unlock key is read from standard input: give the backup as a file"));
        }
        (true, _) => super::unlock::ask_key("The backup is locked. Enter unlock key: ")?,
    };
    let mut parts = vec![Part::Head(v1::SwarmInitRequest { unlock_key, ..head })];
    while !backup.is_empty() {
        parts.push(Part::Data(backup.split_to(backup.len().min(PIECE_BYTES))));
    }
    parts.push(Part::Complete(true));
    let messages: Vec<_> = parts.into_iter().map(|part| v1::SwarmRestoreRequest { part: Some(part) }).collect();
    let restored = answer(agent.swarm().restore(Request::new(tokio_stream::iter(messages)))).await;
    line(format_args!(
        "Swarm restored: current node ({}) is its only manager.\n\nNodes that do not reconnect must leave and join again.",
        id_text::<NodeKind>(&restored?.node_id)
    ))
}

/// The backup as a manager packed it.
async fn load(args: &Args, agent: &Agent) -> Result<Bytes, Report> {
    let key_path = || args.key_file.as_deref().ok_or_else(|| invalid("the backup is encrypted: give its key with --key-file FILE"));
    let is_stored = |name: &str| !args.from.is_empty() || (name.parse::<BackupName>().is_ok() && !Path::new(name).exists());
    let (name, backup) = match args.file.as_deref() {
        Some(path) if !is_stored(path) => match read_whole(path).await? {
            file if rcon_backup::needs_key(&file) => {
                rcon_backup::decrypt(&key_file::read(key_path()?)?, &file).map_err(|failure| failure.during("could not open the backup"))?
            }
            file if args.key_file.is_none() => return Ok(file.into()),
            _ => {
                let hint = "every automatic backup is encrypted: if this file is from a node's `backups` directory, do not restore it";
                return Err(invalid("--key-file: this file is not encrypted with a backup key; omit the flag").with_hint(hint.to_owned()));
            }
        },
        name => stored::fetch(agent, &args.from, name, &key_file::read(key_path()?)?).await.map(|(name, backup)| (Some(name), backup))?,
    };
    if let Some(name) = name {
        line(format_args!("Restoring {name} ({}).", clock::age_text(u64::from(name.created_s) * 1000)))?;
    }
    Ok(backup.into())
}

async fn read_whole(path: &str) -> Result<Vec<u8>, Report> {
    let (mut pieces, mut file) = (read(path).await?, Vec::new());
    while let Some(piece) = pieces.recv().await.transpose()? {
        if file.len() + piece.len() > MAX_BACKUP_BYTES {
            return Err(invalid("the file exceeds the backup size limit of 1 GiB"));
        }
        file.extend_from_slice(&piece);
    }
    Ok(file)
}
