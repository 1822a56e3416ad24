//! `rconctl certificate renew`

use std::time::Duration;

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};
use tokio::time::{Instant, sleep};

use super::client;
use crate::{
    connect::Agent,
    report::{Outcome, Report},
    verb::each::{MANY, each},
};

const POLL: Duration = Duration::from_millis(200);
/// Longer than the leader's attempt, which ends with a certificate or a problem.
const DEADLINE: Duration = Duration::from_secs(300);

/// Examples: rconctl certificate renew shop.example.org
///
/// Renewal is automatic. This is for a new key, or to retry at once after a repair. It is refused where it could use up a rate limit of the CA.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names
    #[arg(required = true, value_name = "NAME")]
    certificates: Vec<String>,
    /// Do not wait for the new certificate
    #[arg(short, long)]
    detach: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let detach = args.detach;
    each(args.certificates, MANY, async |name| renew(agent, name, detach).await).await
}

async fn renew(agent: &Agent, name: String, detach: bool) -> Result<(), Report> {
    let before = Box::pin(client(agent).renew(v1::CertificateName { name: name.clone() })).await?.into_inner();
    if detach {
        return Ok(());
    }
    let fingerprint = |view: &v1::CertificateView| view.issued.as_ref().map(|issued| issued.fingerprint.clone());
    let failed = |kind, why: &str| Failure::new(kind, format!("certificate `{name}` was not renewed: {why}"));
    let deadline = Instant::now() + DEADLINE;
    while Instant::now() < deadline {
        sleep(POLL).await;
        let view = match super::view(agent, name.clone()).await {
            // A new leader continues the order.
            Err(report) if report.kind() == FailureKind::Unavailable => continue,
            result => result?,
        };
        if fingerprint(&view) != fingerprint(&before) {
            return Ok(());
        }
        if let Some(problem) = view.status.and_then(|status| status.problem) {
            return Err(failed(FailureKind::FailedPrecondition, &problem.message).hint(problem.hint).into());
        }
        if !view.ordering {
            return Err(failed(FailureKind::FailedPrecondition, "no route uses it any more").into());
        }
    }
    Err(failed(FailureKind::Unavailable, "the order is still open").hint("the leader goes on; see `rconctl certificate ls`").into())
}
