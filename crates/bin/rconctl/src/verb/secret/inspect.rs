//! `rconctl secret inspect` and `rconctl config inspect`

use clap::Args as ClapArgs;
use rcon_compat::secret;
use rcon_proto::v1::SecretKind;
use serde_json::Value;

use super::client;
use crate::{
    connect::Agent,
    output::{InspectFormat, inspect_each},
    report::{Outcome, Report},
    verb::each::each_said,
};

/// Examples: rconctl secret inspect db_password; rconctl config inspect --pretty site.conf
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true, value_name = "NAME")]
    secrets: Vec<String>,
    #[command(flatten)]
    format: InspectFormat,
    /// Print a human-readable summary
    #[arg(long, conflicts_with = "format")]
    pretty: bool,
}

/// Runs the verb.
pub async fn run(args: Args, kind: SecretKind, agent: &Agent) -> Outcome {
    if args.pretty || args.format.format.as_deref() == Some("pretty") {
        return each_said(args.secrets, 1, async |name: String| Ok(secret::pretty(&client::inspect(agent, kind, name).await?))).await;
    }
    inspect_each(&args.format, args.secrets, async |name| object(kind, name, agent).await).await
}

/// The document of a secret or config.
pub async fn object(kind: SecretKind, name: String, agent: &Agent) -> Result<Value, Report> {
    Ok(secret::object(&client::inspect(agent, kind, name).await?))
}
