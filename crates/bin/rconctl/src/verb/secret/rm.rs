//! `rconctl secret rm` and `rconctl config rm`

use clap::Args as ClapArgs;
use rcon_proto::v1::SecretKind;

use super::client;
use crate::{
    connect::Agent,
    report::Outcome,
    verb::each::{MANY, each},
};

/// Examples: rconctl secret rm db_password; rconctl config rm site.conf
///
/// All versions are removed, including those that a rollback would need.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true, value_name = "NAME")]
    secrets: Vec<String>,
}

/// Runs the verb.
pub async fn run(args: Args, kind: SecretKind, agent: &Agent) -> Outcome {
    each(args.secrets, MANY, async |name| client::remove(agent, kind, name).await).await
}
