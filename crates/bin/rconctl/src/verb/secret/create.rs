//! `rconctl secret create` and `rconctl config create`

use std::path::PathBuf;

use clap::Args as ClapArgs;
use rcon_proto::{
    secrets::{SecretIdKind, check_name},
    v1::{self, SecretKind},
};
use rcon_rules::text::id_text;

use super::{client, data};
use crate::{
    connect::Agent,
    output::line,
    reference::parse_pairs,
    report::{Outcome, invalid},
};

/// Examples: rconctl secret create db_password password.txt; rconctl config create site.conf - <site.conf
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name: at most 64 letters, digits, `-`, `_` and `.`
    name: String,
    /// File with the data, or - for standard input
    file: PathBuf,
    /// Set a label: KEY=VALUE (repeatable)
    #[arg(short, long, value_name = "KEY=VALUE")]
    label: Vec<String>,
    /// Template driver: golang expands the data as a template for each task
    #[arg(long, value_name = "DRIVER")]
    template_driver: Option<String>,
    /// Not supported: rcon has no secret plugins
    #[arg(short, long, hide = true)]
    driver: Option<String>,
}

/// Runs the verb.
pub async fn run(args: Args, kind: SecretKind, agent: &Agent) -> Outcome {
    if args.driver.is_some_and(|driver| !driver.is_empty()) {
        return Err(invalid("--driver: there are no secret plugins; pipe the value from the external store to `create NAME -`"));
    }
    check_name(kind, &args.name).map_err(invalid)?;
    let request = v1::PutSecretRequest {
        kind: kind.into(),
        name: args.name,
        mode: v1::PutMode::Create.into(),
        data: Some(data::read(kind, &args.file)?),
        template_driver: args.template_driver,
        labels: parse_pairs(&args.label),
        ..Default::default()
    };
    line(id_text::<SecretIdKind>(&client::put(agent, request).await?.secret.unwrap_or_default().id))
}
