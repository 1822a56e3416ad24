//! `rconctl swarm init`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_rules::text::id_text;
use rcon_types::{Availability, id::NodeKind};

use super::{
    automatic_backups::{self, key_file},
    certificate_life, fixed_settings, recover,
    unlock_key::explained,
};
use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    reference::parse_prefix,
    report::Outcome,
};

/// Example: rconctl swarm init --advertise-addr 10.0.0.1
///
/// The cluster backs itself up. The key of its backups is printed once, to standard error, and no node keeps it.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Address, DNS name or interface advertised to other nodes, with an optional :PORT (default 2377)
    #[arg(long, value_name = "ADDR|IFACE[:PORT]", default_value = "")]
    advertise_addr: String,
    /// Address or interface to listen on for cluster traffic
    #[arg(long, value_name = "ADDR|IFACE[:PORT]", default_value = "")]
    listen_addr: String,
    /// Address or interface for container traffic (default: the advertised address)
    #[arg(long, value_name = "ADDR|IFACE", default_value = "")]
    data_path_addr: String,
    /// UDP port of unencrypted overlay networks (VXLAN)
    #[arg(long, default_value_t = 4789, value_parser = clap::value_parser!(u16).range(1024..))]
    data_path_port: u16,
    /// UDP port of encrypted overlay networks (WireGuard)
    #[arg(long, default_value_t = 2377, value_parser = clap::value_parser!(u16).range(1024..))]
    encrypted_port: u16,
    /// UDP and TCP port of the relays for nodes behind NAT; if it is set, workers can also join there (default 51821)
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    relay_port: Option<u16>,
    /// Address pool for the subnets of overlay networks (repeatable)
    #[arg(long, value_name = "SUBNET")]
    default_addr_pool: Vec<String>,
    /// Prefix length of the subnets allocated from the address pool
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u8).range(8..=29))]
    default_addr_pool_mask_length: u8,
    /// Address pool for tunnel endpoints (VTEPs), one address per node
    #[arg(long, value_name = "SUBNET", default_value = "100.96.0.0/12")]
    vtep_pool: String,
    /// Availability of the node: active, pause or drain
    #[arg(long, default_value = "active")]
    availability: Availability,
    /// Validity period of node certificates: 720h, or a number of hours
    #[arg(long, value_name = "DURATION", default_value = "2160h", value_parser = certificate_life)]
    cert_expiry: u64,
    /// Encrypt the managers' keys at rest: a restarted manager needs the unlock key
    #[arg(long)]
    autolock: bool,
    /// Use the backup key in this file, which is created if it does not exist, and print none ('' turns automatic backups off)
    #[arg(long, value_name = "FILE", conflicts_with = "force_new_cluster")]
    backup_key: Option<String>,
    /// Number of finished tasks kept per slot, with their containers and logs (default 5)
    #[arg(long, value_name = "NUMBER")]
    task_history_limit: Option<u32>,
    /// Recover from a lost quorum with this node as the only manager; the same as `rconctl swarm recover --force`
    #[arg(long)]
    force_new_cluster: bool,
    /// Fixed at 1s
    #[arg(long, hide = true, value_name = "DURATION", value_parser = fixed_settings::heartbeat)]
    dispatcher_heartbeat: Option<()>,
    /// Fixed at 0
    #[arg(long, hide = true, value_name = "NUMBER", value_parser = fixed_settings::max_snapshots)]
    max_snapshots: Option<()>,
    /// Fixed at 20000
    #[arg(long, hide = true, value_name = "NUMBER", value_parser = fixed_settings::snapshot_interval)]
    snapshot_interval: Option<()>,
    /// Not supported: managers sign certificates themselves
    #[arg(long, hide = true, value_name = "SPEC", value_parser = fixed_settings::external_ca)]
    external_ca: Option<()>,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if args.force_new_cluster {
        return recover::force(agent).await;
    }
    let pools = args.default_addr_pool.iter().map(|pool| parse_prefix("--default-addr-pool", pool)).collect::<Result<_, _>>()?;
    let made = v1::SwarmInitRequest {
        advertise_addr: args.advertise_addr,
        listen_addr: args.listen_addr,
        data_path_addr: args.data_path_addr,
        data_path_port: args.data_path_port.into(),
        encrypted_port: args.encrypted_port.into(),
        default_address_pools: pools,
        subnet_length: args.default_addr_pool_mask_length.into(),
        vtep_pool: Some(parse_prefix("--vtep-pool", &args.vtep_pool)?),
        availability: v1::Availability::from(args.availability).into(),
        certificate_life_s: args.cert_expiry,
        autolock: args.autolock,
        unlock_key: String::new(),
        task_history_limit: args.task_history_limit,
        relay_port: args.relay_port.map_or(0, u32::from),
    };
    let read = |path: &str| if path.is_empty() { Ok(v1::BackupKeys::default()) } else { key_file::read_or_create(path.as_ref()) };
    let backup_keys = args.backup_key.as_deref().map(read).transpose()?;
    let made = answer(agent.swarm().init(made)).await?;
    warnings(&made.warnings);
    let locked = if made.unlock_key.is_empty() { String::new() } else { format!("\n\n{}", explained(&made.unlock_key)) };
    let done = line(format_args!(
        "Swarm initialized: current node ({}) is now a manager.\n\nTo add a worker to this swarm, run on it:\n\n    rconctl swarm join --token {} {}\n\nTo add a manager, run 'rconctl swarm join-token manager' and follow the instructions.{locked}",
        id_text::<NodeKind>(&made.node_id),
        made.worker_token,
        made.manager_address,
    ))?;
    Box::pin(automatic_backups::start(agent, backup_keys)).await.map_err(|report| {
        let failure = report.failure().clone().during("the cluster was created, but its backups could not be set up");
        failure.hint("run `rconctl swarm update --backup-key FILE`")
    })?;
    Ok(done)
}
