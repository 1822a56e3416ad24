//! `rconctl certificate`

mod create;
mod inspect;
mod ls;
mod renew;
mod rm;

use clap::Subcommand;
use rcon_proto::v1;
use rcon_rpc::{Channel, batches::collect, v1::certificates_client::CertificatesClient};

use crate::{
    connect::Agent,
    report::{Outcome, Report},
};

/// The verbs of `rconctl certificate`.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Certificate {
    /// Upload a certificate of your own for routes
    Create(create::Args),
    /// List certificates, with their expiry and problems
    #[command(alias = "list")]
    Ls(ls::Args),
    /// Show details of certificates; a private key is never shown
    Inspect(inspect::Args),
    /// Order certificates from the CA now
    Renew(renew::Args),
    /// Remove certificates
    #[command(alias = "remove")]
    Rm(rm::Args),
}

impl Certificate {
    /// Runs the verb.
    pub async fn run(self, agent: &Agent) -> Outcome {
        match self {
            Self::Create(args) => Box::pin(create::run(args, agent)).await,
            Self::Ls(args) => Box::pin(ls::run(args, agent)).await,
            Self::Inspect(args) => Box::pin(inspect::run(args, agent)).await,
            Self::Renew(args) => Box::pin(renew::run(args, agent)).await,
            Self::Rm(args) => Box::pin(rm::run(args, agent)).await,
        }
    }
}

/// All certificates, by name.
async fn list(agent: &Agent) -> Result<Vec<v1::CertificateView>, Report> {
    Ok(Box::pin(collect(client(agent).list(v1::ListCertificatesRequest {}))).await?.certificates)
}

async fn view(agent: &Agent, name: String) -> Result<v1::CertificateView, Report> {
    Ok(Box::pin(client(agent).inspect(v1::CertificateName { name })).await?.into_inner())
}

fn client(agent: &Agent) -> CertificatesClient<Channel> {
    CertificatesClient::new(agent.channel())
}
