//! `rconctl certificate rm`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use super::client;
use crate::{
    connect::{Agent, answer},
    report::Outcome,
    verb::each::{MANY, each},
};

/// Examples: rconctl certificate rm wildcard
///
/// Routes that used an uploaded certificate get one from the CA. One from the CA can be removed only after its route. Nothing is revoked.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names
    #[arg(required = true, value_name = "NAME")]
    certificates: Vec<String>,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    each(args.certificates, MANY, async |name| Box::pin(answer(client(agent).remove(v1::CertificateName { name }))).await.map(drop)).await
}
