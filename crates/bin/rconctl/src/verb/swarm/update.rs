//! `rconctl swarm update`

use std::{fs::File, path::Path};

use clap::Args as ClapArgs;
use rcon_proto::{Bytes, certificates::MAX_PEM_BYTES, v1};
use rcon_types::text::{decode_lossy, read_bytes};

use super::{
    alerts,
    automatic_backups::{self, key_file},
    certificate_life, fixed_settings, floating,
    repository_file::read_login,
    unlock_key::explained,
};
use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    reference::parse_prefix,
    report::{ExitCode, Outcome, Report, invalid},
};

/// Example: rconctl swarm update --data-path-port 8472
#[derive(Debug, ClapArgs)]
#[group(required = true, multiple = true)]
pub struct Args {
    /// Encrypt the managers' keys at rest: a restarted manager needs the unlock key
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "true|false")]
    autolock: Option<bool>,
    /// Back up the cluster automatically for the age key in this file, which is created if it does not exist ('' turns that off)
    #[arg(long, value_name = "FILE")]
    backup_key: Option<String>,
    /// Back up services' data and the cluster to the restic repository that this file of variables names ('' turns that off)
    #[arg(long, value_name = "@FILE")]
    backup_repo: Option<String>,
    /// Time between two backups to the repository (default 1h)
    #[arg(long, value_name = "DURATION", value_parser = alerts::delay_ms)]
    backup_interval: Option<u64>,
    /// Number of daily backups that the repository keeps (default 30)
    #[arg(long, value_name = "NUMBER")]
    backup_keep_days: Option<u32>,
    /// Encrypt every new overlay network, unless it has the option encrypted=false
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "true|false")]
    encrypt_overlays: Option<bool>,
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
    /// UDP and TCP port of the relays for nodes behind NAT; if it is set, workers can also join there (default 51821)
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    relay_port: Option<u16>,
    /// Move the relay port although some workers reach the managers only there
    #[arg(long, requires = "relay_port")]
    force: bool,
    /// Add an address pool for the subnets of overlay networks (repeatable)
    #[arg(long, value_name = "SUBNET")]
    add_addr_pool: Vec<String>,
    /// Contact address for the ACME CA; accepts the CA's terms, and lets the cluster order certificates ('' stops that)
    #[arg(long, value_name = "ADDRESS")]
    acme_email: Option<String>,
    /// Directory of the ACME CA (default: Let's Encrypt)
    #[arg(long, value_name = "URL")]
    acme_directory: Option<String>,
    /// PEM file with the roots that the ACME directory's server is trusted by (default: the host's)
    #[arg(long, value_name = "FILE")]
    acme_ca: Option<String>,
    /// Certificate profile of the ACME CA, such as shortlived ('' for the CA's default)
    #[arg(long, value_name = "NAME")]
    acme_profile: Option<String>,
    /// Key ID for an ACME CA that needs external account binding ('' for none)
    #[arg(long, value_name = "ID")]
    acme_eab_id: Option<String>,
    /// Name of the secret with the HMAC key for --acme-eab-id
    #[arg(long, value_name = "SECRET")]
    acme_eab_secret: Option<String>,
    /// Certificate for clients that name no host, or one without a certificate ('' for none)
    #[arg(long, value_name = "NAME")]
    default_certificate: Option<String>,
    /// Serve routes only on nodes that satisfy a constraint, e.g. node.labels.edge==true (repeatable; replaces all; '' for every node)
    #[arg(long, value_name = "EXPRESSION")]
    ingress_constraint: Vec<String>,
    /// Accept X-Forwarded-* headers and the PROXY protocol from this address or subnet (repeatable; replaces all; '' for none)
    #[arg(long, value_name = "SUBNET")]
    trusted_proxy: Vec<String>,
    /// Address that one healthy ingress node holds, and that moves when it fails (one per IP family; replaces all; '' for none)
    #[arg(long, value_name = "ADDRESS")]
    floating_address: Vec<String>,
    /// Job to run when the holder changes, with RCON_HOLDER and RCON_HOLDER_ADDRESS in its environment ('' for none)
    #[arg(long, value_name = "SERVICE")]
    floating_address_job: Option<String>,
    /// Post alerts to this URL (@FILE or - reads it from a file or standard input; '' turns alerts off)
    #[arg(long, value_name = "URL")]
    alert_url: Option<String>,
    /// Format of alerts (default: by the host of the URL, else json)
    #[arg(long, value_name = "FORMAT")]
    alert_format: Option<alerts::Format>,
    /// How long a problem must last, or be gone, before that is reported (default 1m)
    #[arg(long, value_name = "DURATION", value_parser = alerts::delay_ms)]
    alert_after: Option<u64>,
    /// Send a test alert
    #[arg(long)]
    alert_test: bool,
    /// Call this URL every minute while the cluster has a quorum (@FILE, - and '' as for --alert-url)
    #[arg(long, value_name = "URL")]
    heartbeat_url: Option<String>,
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
    let (of_alerts, wants_test) = (args.alerts()?, args.alert_test);
    Box::pin(alerts::update(agent, of_alerts)).await?;
    let code = Box::pin(update_cluster(args, agent)).await?;
    // Last, so that a failed test hides no unlock key.
    if wants_test {
        Box::pin(alerts::test(agent)).await?;
    }
    Ok(code)
}

async fn update_cluster(args: Args, agent: &Agent) -> Outcome {
    let (ingress, repository) = (args.ingress()?, args.repository()?);
    let floating = floating::update(&args.floating_address, args.floating_address_job.clone())?;
    let before = if floating.is_some() { Some(automatic_backups::cluster(agent).await?.floating.unwrap_or_default()) } else { None };
    let pools = args.add_addr_pool.iter().map(|pool| parse_prefix("--add-addr-pool", pool)).collect::<Result<_, _>>()?;
    let asked = v1::UpdateClusterRequest {
        data_path_port: args.data_path_port.map(u32::from),
        encrypted_port: args.encrypted_port.map(u32::from),
        relay_port: args.relay_port.map(u32::from),
        force: args.force,
        add_address_pools: pools,
        autolock: args.autolock,
        backup_keys: backup_keys(args.backup_key.as_deref(), agent).await?,
        encrypt_overlays: args.encrypt_overlays,
        certificate_life_s: args.cert_expiry,
        task_history_limit: args.task_history_limit,
        ingress,
        floating,
        repository,
        ..Default::default()
    };
    let updated = answer(agent.control().update_cluster(asked)).await?;
    warnings(&updated.warnings);
    if !updated.behind.is_empty() {
        let nodes = updated.behind.join(", ");
        warnings(&[format!("these nodes have not applied the change yet: {nodes}; `rconctl network inspect` there shows why")]);
    }
    let holder = if let Some(before) = before { Box::pin(floating::wait_for_holder(agent, before)).await } else { Ok(None) };
    if holder.is_ok() {
        line("Swarm updated.")?;
    }
    if !updated.unlock_key.is_empty() {
        line(explained(&updated.unlock_key))?;
    }
    if let Some(holder) = holder? {
        line(format!("The holder of the floating address is {holder}."))?;
    }
    if args.backup_key.as_ref().is_some_and(|path| !path.is_empty()) {
        automatic_backups::show(agent, &automatic_backups::wait(agent).await?).await?;
    }
    if args.backup_repo.is_some_and(|file| !file.is_empty()) {
        Box::pin(crate::verb::volume::backup::create(agent, v1::BackUpRequest { only_state: true, ..Default::default() })).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// What `--backup-key` asks for. No key is created unless the managers answer.
async fn backup_keys(flag: Option<&str>, agent: &Agent) -> Result<Option<v1::BackupKeys>, Report> {
    let Some(path) = flag.map(Path::new) else { return Ok(None) };
    automatic_backups::cluster(agent).await?;
    if path.as_os_str().is_empty() {
        warnings(&["this turns automatic backups off".to_owned()]);
        return Ok(Some(v1::BackupKeys::default()));
    }
    key_file::read_or_create(path).map(Some)
}

impl Args {
    fn alerts(&self) -> Result<v1::UpdateAlertsRequest, Report> {
        Ok(v1::UpdateAlertsRequest {
            alert_url: self.alert_url.as_deref().map(|value| alerts::read_url("--alert-url", value)).transpose()?,
            heartbeat_url: self.heartbeat_url.as_deref().map(|value| alerts::read_url("--heartbeat-url", value)).transpose()?,
            format: self.alert_format.map(|format| v1::AlertFormat::from(format).into()),
            delay_ms: self.alert_after,
        })
    }

    fn repository(&self) -> Result<Option<v1::RepositoryUpdate>, Report> {
        let login = self.backup_repo.as_deref().map(|file| if file.is_empty() { Ok(Default::default()) } else { read_login(file) });
        let update =
            v1::RepositoryUpdate { login: login.transpose()?, interval_ms: self.backup_interval, keep_days: self.backup_keep_days };
        Ok(Some(update).filter(|update| *update != v1::RepositoryUpdate::default()))
    }

    /// The change of the settings for routes, if any. An empty value restores a default; the managers check the others.
    fn ingress(&self) -> Result<Option<v1::IngressUpdate>, Report> {
        let list = |flags: &[String]| {
            (!flags.is_empty()).then(|| v1::StringList { values: flags.iter().filter(|value| !value.is_empty()).cloned().collect() })
        };
        let update = v1::IngressUpdate {
            acme_email: self.acme_email.clone(),
            acme_directory: self.acme_directory.clone(),
            acme_ca_pem: self
                .acme_ca
                .as_deref()
                .map(|path| if path.is_empty() { Ok(Bytes::new()) } else { read_roots(path.as_ref()) })
                .transpose()?,
            acme_profile: self.acme_profile.clone(),
            acme_eab_id: self.acme_eab_id.clone(),
            acme_eab_secret: self.acme_eab_secret.clone(),
            default_certificate: self.default_certificate.clone(),
            constraints: list(&self.ingress_constraint),
            trusted_proxies: list(&self.trusted_proxy),
        };
        Ok(Some(update).filter(|update| *update != v1::IngressUpdate::default()))
    }
}

fn read_roots(path: &Path) -> Result<Bytes, Report> {
    match File::open(path).and_then(|file| read_bytes(file, MAX_PEM_BYTES)).map(|bytes| decode_lossy(&bytes)) {
        Ok(pem) if pem.is_empty() => Err(invalid(format!("--acme-ca: {} is empty", path.display()))),
        Ok(pem) => Ok(pem.into()),
        Err(error) => Err(invalid(format!("--acme-ca: could not read {}: {error}", path.display()))),
    }
}
