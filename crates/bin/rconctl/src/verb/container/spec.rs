//! The flags that describe a new container, shared by `create` and `run`.

use std::{fs, path::PathBuf};

use clap::{ArgAction, Args};
use rcon_proto::{policy, v1};
use rcon_types::{
    ByteSize, MacAddr,
    text::{FILE_LIMIT_BYTES, read_text},
};

use super::{
    fixed_limit_flags::FixedLimitFlags, life::LifeFlags, mounts::MountFlags, name_flags::NameFlags, port_flags::PortFlags,
    resource_flags::ResourceFlags, security_flags::SecurityFlags,
};
use crate::{
    credentials::proxies,
    reference::{optional_ip, optional_mac, parse_pairs},
    report::{Report, invalid, local},
    verb::policy::PolicyFlags,
};

/// The network of containers that name none.
const DEFAULT_NETWORK: &str = "bridge";

/// What a new container is to be.
#[derive(Debug, Args)]
pub struct ContainerFlags {
    /// Keep standard input open and attach it
    #[arg(short, long)]
    interactive: bool,
    /// Allocate a pseudo-terminal
    #[arg(short, long)]
    tty: bool,
    /// Name of the container; generated if none is given
    #[arg(long, default_value = "")]
    name: String,
    /// Network to join (repeatable): a name or id, NAME:alias=A,ip=ADDRESS,mac=ADDRESS, none, host, or container:NAME; `bridge` if none is given
    #[arg(long, alias = "net", value_name = "NETWORK")]
    network: Vec<String>,
    /// Network alias on every network (repeatable)
    #[arg(long, alias = "net-alias")]
    network_alias: Vec<String>,
    /// IPv4 address; needs a single network
    #[arg(long)]
    ip: Option<std::net::Ipv4Addr>,
    /// IPv6 address; needs a single network
    #[arg(long)]
    ip6: Option<std::net::Ipv6Addr>,
    /// MAC address; needs a single network
    #[arg(long)]
    mac_address: Option<MacAddr>,
    /// Link-local address from 169.254.0.0/16 or fe80::/10, on the first network (repeatable)
    #[arg(long, value_name = "ADDRESS")]
    link_local_ip: Vec<std::net::IpAddr>,
    #[command(flatten)]
    names: NameFlags,
    #[command(flatten)]
    policy: PolicyFlags,
    /// Set an environment variable: KEY=VALUE, or KEY for this shell's value (repeatable)
    #[arg(short, long)]
    env: Vec<String>,
    /// Read environment variables from a file (repeatable)
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Remove the container when it exits
    #[arg(long)]
    rm: bool,
    /// Hostname of the container; by default its --name, or else its short id
    #[arg(short = 'h', long, default_value = "")]
    hostname: String,
    /// NIS domain name of the container
    #[arg(long, value_name = "NAME", default_value = "")]
    domainname: String,
    /// User[:group], by name or number
    #[arg(short, long, default_value = "")]
    user: String,
    /// Working directory in the container
    #[arg(short, long, default_value = "")]
    workdir: String,
    /// Override the image's entrypoint
    #[arg(long)]
    entrypoint: Option<String>,
    /// Set a label: KEY=VALUE (repeatable)
    #[arg(short, long)]
    label: Vec<String>,
    /// Read labels from a file, one per line (repeatable)
    #[arg(long, value_name = "FILE")]
    label_file: Vec<PathBuf>,
    /// Signal that stops the container
    #[arg(long, default_value = "")]
    stop_signal: String,
    /// Seconds between the stop signal and SIGKILL, or -1 for no SIGKILL
    #[arg(long, allow_negative_numbers = true)]
    stop_timeout: Option<i32>,
    /// Platform of the image, e.g. linux/arm64
    #[arg(long, default_value = "")]
    platform: String,
    /// Storage driver option size=SIZE: limit the writable layer; with btrfs the limit includes the image
    #[arg(long, value_name = "KEY=VALUE")]
    storage_opt: Vec<String>,
    #[command(flatten)]
    ports: PortFlags,
    #[command(flatten)]
    life: LifeFlags,
    /// Print help
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
    #[command(flatten)]
    mounts: MountFlags,
    /// Name or id of the image
    image: String,
    /// Command and its arguments
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
    // Last: their headings in the help take in all that follows.
    #[command(flatten)]
    resources: ResourceFlags,
    #[command(flatten)]
    fixed_limits: FixedLimitFlags,
    #[command(flatten)]
    security: SecurityFlags,
}

impl ContainerFlags {
    /// The request that these flags ask for.
    pub fn into_request(self) -> Result<v1::CreateContainerRequest, Report> {
        if self.network.len() > 1 && (self.ip.is_some() || self.ip6.is_some() || self.mac_address.is_some()) {
            return Err(invalid("--ip, --ip6 and --mac-address are for one --network; use --network NAME:ip=ADDRESS for several"));
        }
        let mut networks = Vec::new();
        let wishes = self.ip.is_some() || self.ip6.is_some() || self.mac_address.is_some() || !self.network_alias.is_empty();
        let default = (self.network.is_empty() && (wishes || !self.link_local_ip.is_empty())).then(|| DEFAULT_NETWORK.to_owned());
        for text in self.network.iter().chain(&default) {
            let mut network = attachment(text)?;
            network.aliases.extend(self.network_alias.iter().cloned());
            if self.ip.is_some() {
                network.ipv4 = optional_ip(self.ip.map(Into::into));
            }
            if self.ip6.is_some() {
                network.ipv6 = optional_ip(self.ip6.map(Into::into));
            }
            if self.mac_address.is_some() {
                network.mac = optional_mac(self.mac_address);
            }
            if networks.is_empty() {
                network.link_local_ips.extend(self.link_local_ip.iter().map(|address| optional_ip(Some(*address))));
            }
            networks.push(network);
        }
        let mut env = proxies();
        env.extend(variables_in(&self.env_file)?);
        env.extend(variables(&self.env));
        let mut labels = pairs_in(&self.label_file)?;
        labels.extend(self.label);
        let volumes_from = self.mounts.volumes_from.clone();
        let mut request = v1::CreateContainerRequest {
            declared_options: self.mounts.declared(),
            mounts: self.mounts.into_mounts()?,
            volumes_from,
            name: self.name,
            image: self.image,
            command: self.command,
            env,
            networks,
            names: Some(self.names.into_settings()),
            auto_remove: self.rm,
            hostname: self.hostname,
            domainname: self.domainname,
            user: self.user,
            workdir: self.workdir,
            entrypoint: self.entrypoint,
            labels: parse_pairs(&labels),
            tty: self.tty,
            open_stdin: self.interactive,
            stdin_once: self.interactive,
            stop_signal: self.stop_signal,
            stop_timeout_s: self.stop_timeout.map(patience),
            platform: self.platform,
            storage_bytes: storage_size(&self.storage_opt)?,
            resources: Some(self.resources.into_wire()),
            ..Default::default()
        };
        self.fixed_limits.apply(request.resources.get_or_insert_default());
        self.ports.apply(&mut request)?;
        self.life.apply(&mut request)?;
        self.security.apply(&mut request)?;
        policy::labels::take(&mut request.labels, &mut request.policy)?;
        self.policy.apply(&mut request.policy)?;
        Ok(request)
    }
}

/// Seconds until SIGKILL as they are typed; less than none is no end of patience, as in Docker.
pub fn patience(seconds: i32) -> u32 {
    u32::try_from(seconds).unwrap_or(u32::MAX)
}

/// The size among the options for the storage driver.
fn storage_size(options: &[String]) -> Result<Option<u64>, Report> {
    let mut size = None;
    for option in options {
        match option.split_once('=') {
            Some(("size", text)) => {
                let parsed: ByteSize = text.parse().map_err(|error| invalid(format!("--storage-opt: size: `{text}`: {error}")))?;
                size = Some(parsed.0);
            }
            _ => return Err(invalid(format!("--storage-opt: unknown option `{option}`; the only option is size=SIZE"))),
        }
    }
    Ok(size)
}

/// `KEY` alone takes this process's value; where it has none, the variable is taken away: Docker's rule.
pub fn variables(flags: &[String]) -> Vec<String> {
    let own = |key: &String| std::env::var(key).map_or_else(|_| key.clone(), |value| format!("{key}={value}"));
    flags.iter().map(|flag| if flag.contains('=') { flag.clone() } else { own(flag) }).collect()
}

/// The variables in files, as for `--env`; but what this process does not have is left as it is.
pub fn variables_in(files: &[PathBuf]) -> Result<Vec<String>, Report> {
    Ok(variables(&pairs_in(files)?).into_iter().filter(|variable| variable.contains('=')).collect())
}

/// The lines of files that are KEY=VALUE, or KEY; empty ones and those that begin with `#` are left out.
pub fn pairs_in(files: &[PathBuf]) -> Result<Vec<String>, Report> {
    let mut pairs = Vec::new();
    for file in files {
        let text = fs::File::open(file).and_then(|opened| read_text(opened, FILE_LIMIT_BYTES));
        let text = text.map_err(|error| local(format!("could not read `{}`", file.display()), &error))?;
        let lines = (1..).zip(text.lines().map(str::trim_start));
        for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            let key = line.split('=').next().unwrap_or_default();
            if key.is_empty() || key.contains(char::is_whitespace) {
                // The value may be a password.
                let reason = "a name cannot contain spaces, and `export` is not supported";
                return Err(invalid(format!("`{}`, line {number}: `{key}` is not KEY=VALUE: {reason}", file.display())));
            }
            pairs.push(line.to_owned());
        }
    }
    Ok(pairs)
}

/// `NAME`, `NAME:key=value,…` or `name=NAME,key=value,…`.
pub fn attachment(text: &str) -> Result<v1::NetworkAttachment, Report> {
    if text.starts_with("container:") {
        return Ok(v1::NetworkAttachment { network: text.to_owned(), ..Default::default() });
    }
    let (name, options) = match text.split_once(':') {
        // Addresses have colons, too.
        Some((name, options)) if !name.contains('=') => (name, options),
        _ if text.contains('=') => ("", text),
        _ => (text, ""),
    };
    let mut attachment = v1::NetworkAttachment { network: name.to_owned(), ..Default::default() };
    for option in options.split(',').filter(|option| !option.is_empty()) {
        let (key, value) = option.split_once('=').ok_or_else(|| invalid(format!("--network: `{option}` is not KEY=VALUE")))?;
        let address = || value.parse::<std::net::IpAddr>().map_err(|_| invalid(format!("--network: `{value}` is not an IP address")));
        match key {
            "name" => attachment.network = value.to_owned(),
            "alias" => attachment.aliases.push(value.to_owned()),
            "ip" => attachment.ipv4 = optional_ip(Some(address()?)),
            "ip6" => attachment.ipv6 = optional_ip(Some(address()?)),
            "mac" | "mac-address" => {
                attachment.mac = optional_mac(Some(value.parse().map_err(|error| invalid(format!("--network: {error}")))?));
            }
            "link-local-ip" => attachment.link_local_ips.push(optional_ip(Some(address()?))),
            "driver-opt" => attachment.driver_options.extend(crate::reference::parse_pairs::<Vec<_>>(&[value.to_owned()])),
            "gw-priority" => {
                attachment.gateway_priority = value.parse().map_err(|_| invalid(format!("--network: `{option}` is not a number")))?
            }
            _ => {
                let known = "name, alias, ip, ip6, mac-address, link-local-ip, driver-opt and gw-priority";
                return Err(invalid(format!("--network: `{key}` is unknown; valid values: {known}")));
            }
        }
    }
    if attachment.network.is_empty() {
        return Err(invalid(format!("--network: `{text}` names no network")));
    }
    Ok(attachment)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_are_named_as_in_docker() {
        assert_eq!(attachment("backend").unwrap().network, "backend");
        let long = attachment("name=backend,alias=db,alias=db2,ip=10.0.0.9").unwrap();
        assert_eq!((long.network.as_str(), long.aliases.len(), &long.ipv4[..]), ("backend", 2, &[10, 0, 0, 9][..]));
        let colons = attachment("name=backend,ip6=fd00::9,mac-address=02:42:0a:00:00:09").unwrap();
        assert_eq!((colons.network.as_str(), colons.ipv6.len(), &colons.mac[..]), ("backend", 16, &[2, 0x42, 10, 0, 0, 9][..]));
        assert_eq!(attachment("backend:alias=db").unwrap().aliases, ["db"]);
        assert_eq!(attachment("container:web").unwrap().network, "container:web");
        assert_eq!(&attachment("backend:mac=02:42:0a:00:00:09").unwrap().mac[..], [2, 0x42, 10, 0, 0, 9]);
        assert!(attachment("alias=db").is_err());
        assert!(attachment("backend:colour=red").is_err());
        assert!(attachment("backend:ip=x").is_err());
    }
}
