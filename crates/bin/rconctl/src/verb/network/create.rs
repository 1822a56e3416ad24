//! `rconctl network create`

use std::collections::BTreeMap;

use clap::{Args as ClapArgs, ValueEnum};
use rcon_compat::network;
use rcon_proto::{convert, v1};
use rcon_rules::text::id_text;
use rcon_types::id::NetworkKind;

use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    reference::{parse_ip, parse_pairs, parse_prefix},
    report::{Outcome, Report, invalid},
};

/// Examples: rconctl network create front; rconctl network create --driver overlay --attachable backend
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name of the network
    name: String,
    /// Network driver: bridge, macvlan, cni or a network plugin for a local network; overlay for a cluster-wide one
    #[arg(short, long, default_value = "bridge")]
    driver: String,
    /// Scope: local or swarm; determined by the driver
    #[arg(long)]
    scope: Option<Scope>,
    /// Driver option KEY[=VALUE] (repeatable), such as encrypted=false for overlay, mtu and icc for bridge, parent for macvlan, conflist for cni
    #[arg(short, long, value_name = "KEY[=VALUE]")]
    opt: Vec<String>,
    /// Allow standalone containers to attach to the network
    #[arg(long)]
    attachable: bool,
    /// Restrict external access to and from the network
    #[arg(long)]
    internal: bool,
    /// Enable IPv6
    #[arg(long)]
    ipv6: bool,
    /// Subnet in CIDR form (repeatable)
    #[arg(long)]
    subnet: Vec<String>,
    /// Gateway of the subnet that contains this address (repeatable)
    #[arg(long)]
    gateway: Vec<String>,
    /// Range of the subnet from which container addresses are allocated (repeatable)
    #[arg(long, value_name = "SUBNET")]
    ip_range: Vec<String>,
    /// Auxiliary address that is never allocated: NAME=ADDRESS (repeatable)
    #[arg(long, value_name = "NAME=ADDRESS")]
    aux_address: Vec<String>,
    /// Set a label: KEY=VALUE (repeatable)
    #[arg(long)]
    label: Vec<String>,
    /// DNS server for containers that set none (repeatable)
    #[arg(long, value_name = "ADDRESS")]
    dns: Vec<std::net::IpAddr>,
    /// Search domain for containers that set none; `.` for none (repeatable)
    #[arg(long, value_name = "DOMAIN")]
    dns_search: Vec<String>,
    /// DNS option for containers that set none (repeatable)
    #[arg(long, alias = "dns-opt", value_name = "OPTION")]
    dns_option: Vec<String>,
    /// IPAM driver: default, null or the name of an IPAM plugin
    #[arg(long, value_name = "DRIVER")]
    ipam_driver: Option<String>,
    /// Option of the IPAM plugin (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    ipam_opt: Vec<String>,
    #[command(flatten)]
    unsupported: Unsupported,
}

/// Flags of Docker that are parsed so that they can be refused with the reason.
#[derive(Debug, ClapArgs)]
struct Unsupported {
    #[arg(long, hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    ipv4: Option<bool>,
    #[arg(long, hide = true)]
    ingress: bool,
    #[arg(long, hide = true)]
    config_only: bool,
    #[arg(long, hide = true)]
    config_from: Option<String>,
}

impl Unsupported {
    fn refuse(&self) -> Result<(), Report> {
        let per_host = "networks of the cluster have no per-host configuration; create a local network with these settings on each host";
        let (flag, reason) = if self.ipv4 == Some(false) {
            ("--ipv4=false", "every network has an IPv4 subnet; --ipv6 adds IPv6 to it")
        } else if self.ingress {
            ("--ingress", "the routing mesh has a built-in network, which is created on demand and always encrypted")
        } else if self.config_only {
            ("--config-only", per_host)
        } else if self.config_from.is_some() {
            ("--config-from", per_host)
        } else {
            return Ok(());
        };
        Err(invalid(format!("{flag} is not supported: {reason}")))
    }
}

/// How far a network reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Scope {
    /// This host only
    Local,
    /// The whole cluster
    Swarm,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    args.unsupported.refuse()?;
    let is_overlay = network::spans_hosts(&args.driver);
    if args.scope.is_some_and(|scope| is_overlay != (scope == Scope::Swarm)) {
        return Err(invalid(format!("a network of driver `{}` cannot have this scope", args.driver)));
    }
    let subnets = subnets(&args)?;
    let spec = v1::NetworkSpec {
        name: args.name,
        driver: args.driver,
        labels: parse_pairs(&args.label),
        options: options_here(&args.opt)?,
        attachable: args.attachable,
        internal: args.internal,
        ipv6: args.ipv6,
        subnets,
        dns_servers: args.dns.into_iter().map(convert::ip_bytes).collect(),
        dns_search: args.dns_search,
        dns_options: args.dns_option,
        ipam_driver: args.ipam_driver.unwrap_or_default(),
        ipam_options: parse_pairs(&args.ipam_opt),
        ..Default::default()
    };
    let created = answer(agent.networks().create(v1::CreateNetworkRequest { spec: Some(spec), ..Default::default() })).await?;
    warnings(&created.warnings);
    line(created.network.map(|network| id_text::<NetworkKind>(&network.id)).unwrap_or_default())
}

/// The daemon does not know in which directory a file was named.
fn options_here(given: &[String]) -> Result<BTreeMap<String, String>, Report> {
    let mut options: BTreeMap<String, String> = parse_pairs(given);
    if let Some(file) = options.get_mut("conflist").filter(|file| !file.is_empty()) {
        let path = std::path::absolute(&*file).map_err(|error| invalid(format!("option `conflist`: {error}")))?;
        *file = path.display().to_string();
    }
    Ok(options)
}

fn subnets(args: &Args) -> Result<Vec<v1::Subnet>, Report> {
    let mut subnets = Vec::new();
    for text in &args.subnet {
        subnets.push((parse_prefix("--subnet", text)?, v1::Subnet::default()));
    }
    for text in &args.gateway {
        let gateway = parse_ip("--gateway", text)?;
        let subnet = subnets
            .iter_mut()
            .find(|(prefix, _)| convert::prefix("subnet", prefix).is_ok_and(|net| net.contains(&gateway)))
            .ok_or_else(|| invalid(format!("gateway {gateway} is in none of the subnets; give --subnet too")))?;
        subnet.1.gateway = convert::ip_bytes(gateway);
    }
    for text in &args.ip_range {
        let wire = parse_prefix("--ip-range", text)?;
        let range = convert::prefix("range", &wire).map_err(|e| invalid(e.to_string()))?;
        let subnet = subnets
            .iter_mut()
            .find(|(prefix, _)| convert::prefix("subnet", prefix).is_ok_and(|net| net.contains(&range)))
            .ok_or_else(|| invalid(format!("range {range} is in none of the subnets; give --subnet too")))?;
        subnet.1.range = Some(wire);
    }
    for text in &args.aux_address {
        let (name, address) = text.split_once('=').ok_or_else(|| invalid(format!("--aux-address: `{text}` is not NAME=ADDRESS")))?;
        let address = parse_ip("--aux-address", address)?;
        let subnet = subnets
            .iter_mut()
            .find(|(prefix, _)| convert::prefix("subnet", prefix).is_ok_and(|net| net.contains(&address)))
            .ok_or_else(|| invalid(format!("address {address} is in none of the subnets; give --subnet too")))?;
        subnet.1.reserved.insert(name.to_owned(), convert::ip_bytes(address));
    }
    Ok(subnets.into_iter().map(|(prefix, subnet)| v1::Subnet { prefix: Some(prefix), ..subnet }).collect())
}
