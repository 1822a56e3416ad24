//! `rconctl swarm update`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use super::{certificate_life, fixed_settings, unlock_key::explained};
use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    reference::parse_prefix,
    report::Outcome,
    verb::service,
};

/// Example: rconctl swarm update --data-path-port 8472
#[derive(Debug, ClapArgs)]
#[group(required = true, multiple = true)]
pub struct Args {
    /// Encrypt the managers' keys at rest: a restarted manager needs the unlock key
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "true|false")]
    autolock: Option<bool>,
    /// Validity period of new node certificates: 720h, or a number of hours
    #[arg(long, value_name = "DURATION", value_parser = certificate_life)]
    cert_expiry: Option<u64>,
    /// Number of finished tasks kept per slot, with their containers and logs (default 5)
    #[arg(long, value_name = "NUMBER")]
    task_history_limit: Option<u32>,
    /// UDP port of unencrypted overlay networks (VXLAN)
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..))]
    data_path_port: Option<u16>,
    /// UDP port of encrypted overlay networks (WireGuard)
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..))]
    encrypted_port: Option<u16>,
    /// UDP and TCP port of the relays for nodes behind NAT (default 51821)
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    relay_port: Option<u16>,
    /// Add an address pool for the subnets of overlay networks (repeatable)
    #[arg(long, value_name = "SUBNET")]
    add_addr_pool: Vec<String>,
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

/// Runs the verb. Containers of different hosts lose each other for the moment in which the hosts change to another port.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if args.task_history_limit.is_some() {
        service::client::require_support(agent).await?;
    }
    if args.relay_port.is_some() {
        crate::older_daemon::require_relays(agent).await?;
    }
    let pools = args.add_addr_pool.iter().map(|pool| parse_prefix("--add-addr-pool", pool)).collect::<Result<_, _>>()?;
    let asked = v1::UpdateClusterRequest {
        data_path_port: args.data_path_port.map(u32::from),
        encrypted_port: args.encrypted_port.map(u32::from),
        relay_port: args.relay_port.map(u32::from),
        add_address_pools: pools,
        autolock: args.autolock,
        certificate_life_s: args.cert_expiry,
        task_history_limit: args.task_history_limit,
        ..Default::default()
    };
    let updated = answer(agent.control().update_cluster(asked)).await?;
    if !updated.behind.is_empty() {
        let nodes = updated.behind.join(", ");
        warnings(&[format!("these nodes have not applied the change yet: {nodes}; `rconctl network inspect` there shows why")]);
    }
    if updated.unlock_key.is_empty() {
        return line("Swarm updated.");
    }
    line(format_args!("Swarm updated.\n{}", explained(&updated.unlock_key)))
}
