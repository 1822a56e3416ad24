//! The flags of `rconctl swarm update` for alerts and the heartbeat. No message quotes a URL.

use std::{fs::File, io, time::Duration};

use rcon_proto::{
    alerts::MAX_URL_BYTES,
    v1::{self, AlertFormat},
};
use rcon_rpc::v1::alerts_client::AlertsClient;
use rcon_rules::when;
use rcon_types::text::{decode_lossy, read_bytes};

use crate::{
    connect::Agent,
    output::line,
    report::{Report, invalid},
};

/// The values of `--alert-format`.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub enum Format {
    Json,
    Slack,
    Discord,
    Ntfy,
}

impl From<Format> for AlertFormat {
    fn from(format: Format) -> Self {
        match format {
            Format::Json => Self::Json,
            Format::Slack => Self::Slack,
            Format::Discord => Self::Discord,
            Format::Ntfy => Self::Ntfy,
        }
    }
}

/// Parses `--alert-after`. The manager checks its range.
pub fn delay_ms(text: &str) -> Result<u64, String> {
    when::setting_ms(text).ok_or_else(|| "expected a duration such as 30s or 5m".to_owned())
}

/// The URL that the value of a flag stands for: itself, the content of `@FILE`, or standard input for `-`.
pub fn read_url(flag: &str, value: &str) -> Result<String, Report> {
    // Leaves room for UTF-16 and a line end.
    let limit = 4 * MAX_URL_BYTES;
    let (source, read) = match value.strip_prefix('@') {
        Some(path) => ("the file", File::open(path).and_then(|file| read_bytes(file, limit))),
        None if value == "-" => ("standard input", read_bytes(io::stdin(), limit)),
        None => return Ok(value.to_owned()),
    };
    let text = decode_lossy(&read.map_err(|error| invalid(format!("{flag}: could not read {source}: {error}")))?);
    match text.trim() {
        "" => Err(invalid(format!("{flag}: {source} is empty; to remove the URL, use {flag} ''"))),
        url => Ok(url.to_owned()),
    }
}

/// Changes the settings, and prints those that the request concerns.
pub async fn update(agent: &Agent, request: v1::UpdateAlertsRequest) -> Result<(), Report> {
    if request == v1::UpdateAlertsRequest::default() {
        return Ok(());
    }
    let status = AlertsClient::new(agent.channel()).update(request.clone()).await?.into_inner();
    if status.has_alert_url {
        let format = status.format().as_str_name().trim_start_matches("ALERT_FORMAT_").to_lowercase();
        line(format_args!(
            "Alerts are sent in the {format} format when a problem has lasted {:?}.",
            Duration::from_millis(status.delay_ms)
        ))?;
    } else {
        line("Alerts are off.")?;
    }
    if request.heartbeat_url.is_some() {
        line(if status.has_heartbeat_url { "The heartbeat URL is called every minute." } else { "The heartbeat is off." })?;
    }
    Ok(())
}

/// Has the leader send a test message.
pub async fn test(agent: &Agent) -> Result<(), Report> {
    AlertsClient::new(agent.channel()).test(v1::TestAlertRequest {}).await?;
    line("The receiver accepted the test alert.").map(drop)
}
