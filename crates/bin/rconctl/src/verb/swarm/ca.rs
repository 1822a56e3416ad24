//! `rconctl swarm ca`

use std::{
    io::IsTerminal,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args as ClapArgs;
use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use rcon_proto::{Bytes, v1};
use rcon_types::{
    FailureKind,
    text::{FILE_LIMIT_BYTES, read_text},
};
use tokio::time::{Instant, sleep};

use super::{certificate_life, fixed_settings};
use crate::{
    connect::{Agent, answer},
    output::{line, print},
    report::{ExitCode, Outcome, Report, local},
};

/// Between two looks at how far the nodes are.
const LOOK: Duration = Duration::from_millis(200);
/// How long no manager may answer meanwhile: the leader may change.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long nothing may change until the nodes are named that are waited for.
const STANDSTILL: Duration = Duration::from_secs(5);

/// Example: rconctl swarm ca --rotate
///
/// Without --rotate it prints the cluster's root certificate.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Rotate the root CA without downtime; existing join tokens become invalid
    #[arg(long)]
    rotate: bool,
    /// New root CA certificate (PEM), with the cluster's id as its organization; generated if none is given
    #[arg(long, value_name = "FILE", requires = "rotate", requires = "ca_key")]
    ca_cert: Option<PathBuf>,
    /// Private key of the new root CA (PEM)
    #[arg(long, value_name = "FILE", requires = "ca_cert")]
    ca_key: Option<PathBuf>,
    /// Validity period of node certificates: 720h, or a number of hours
    #[arg(long, value_name = "DURATION", value_parser = certificate_life, requires = "rotate")]
    cert_expiry: Option<u64>,
    /// Return at once instead of waiting for the rotation to complete
    #[arg(short, long, requires = "rotate")]
    detach: bool,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
    /// Not supported: managers sign certificates themselves
    #[arg(long, hide = true, value_name = "SPEC", value_parser = fixed_settings::external_ca)]
    external_ca: Option<()>,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if !args.rotate {
        let roots = answer(agent.swarm().root_certificates(v1::RootCertificatesRequest {})).await?;
        return line(text(&roots.pem).trim_end());
    }
    let asked = v1::RotateAuthorityRequest {
        root_certificate_pem: file(args.ca_cert.as_deref())?,
        key_pem: file(args.ca_key.as_deref())?,
        certificate_life_s: args.cert_expiry.unwrap_or(0),
    };
    let begun = answer(agent.control().rotate_authority(asked)).await?;
    if args.detach {
        return Ok(ExitCode::SUCCESS);
    }
    let done = follow(begun, agent, Screen::new(args.quiet)).await;
    let done = done.map_err(|report| {
        report.with_hint("the rotation continues in the background; `rconctl swarm ca` prints the root certificates in use".into())
    })?;
    print(&text(&done.root_certificate_pem))
}

/// PEM as other tools write it here: nodes end its lines as RFC 7468 allows it, for any system.
fn text(pem: &[u8]) -> String {
    String::from_utf8_lossy(pem).replace("\r\n", "\n")
}

fn file(path: Option<&Path>) -> Result<Bytes, Report> {
    let Some(path) = path else { return Ok(Bytes::new()) };
    let text = std::fs::File::open(path).and_then(|file| read_text(file, FILE_LIMIT_BYTES));
    text.map(Bytes::from).map_err(|error| local(format!("could not read `{}`", path.display()), &error))
}

/// Shows how far the nodes are until all of them trust the new root alone. The cluster goes on with it also when nobody looks.
async fn follow(begun: v1::AuthorityView, agent: &Agent, mut screen: Screen) -> Result<v1::AuthorityView, Report> {
    let root = begun.root_sha256.clone();
    let (mut view, mut heard) = (begun, Instant::now());
    loop {
        screen.show(&view);
        // Another one may have begun in the meantime; ours is done then.
        if view.root_sha256 != root || (!view.rotating && view.trusting >= view.nodes) {
            screen.finish();
            return Ok(view);
        }
        sleep(LOOK).await;
        match answer(agent.control().get_authority(v1::GetAuthorityRequest {})).await {
            Ok(now) => (view, heard) = (now, Instant::now()),
            Err(report) if heard.elapsed() >= PATIENCE || !is_passing(report.kind()) => return Err(report),
            Err(_) => {}
        }
    }
}

const fn is_passing(kind: FailureKind) -> bool {
    matches!(kind, FailureKind::Unavailable | FailureKind::DeadlineExceeded)
}

/// Two bars on a terminal, a line a change elsewhere; on standard error, since the certificate goes to standard output.
struct Screen {
    quiet: bool,
    bars: Option<[ProgressBar; 2]>,
    last: Option<(u32, u32, u32)>,
    changed: Instant,
    named: Vec<String>,
}

impl Screen {
    fn new(quiet: bool) -> Self {
        let bars = (!quiet && std::io::stderr().is_terminal()).then(|| {
            let all = MultiProgress::with_draw_target(ProgressDrawTarget::stderr());
            let look = ProgressStyle::with_template("  {prefix:26} [{bar:50}] {pos}/{len} nodes");
            let look = look.unwrap_or_else(|_| ProgressStyle::default_bar()).progress_chars("=> ");
            ["rotated TLS certificates:", "rotated CA certificates:"]
                .map(|name| all.add(ProgressBar::new(0).with_style(look.clone()).with_prefix(name)))
        });
        Self { quiet, bars, last: None, changed: Instant::now(), named: Vec::new() }
    }

    fn show(&mut self, view: &v1::AuthorityView) {
        if self.quiet {
            return;
        }
        if self.last.is_none() {
            self.say(&format!("desired root digest: sha256:{}", hex::encode(&view.root_sha256)));
        }
        let now = (view.certified, view.trusting, view.nodes);
        if self.last != Some(now) {
            (self.last, self.changed) = (Some(now), Instant::now());
            match &self.bars {
                Some(bars) => {
                    for (bar, done) in bars.iter().zip([view.certified, view.trusting]) {
                        bar.set_length(view.nodes.into());
                        bar.set_position(done.into());
                    }
                }
                None => eprintln!("  rotated TLS certificates: {}/{}, CA certificates: {}/{} nodes", now.0, now.2, now.1, now.2),
            }
        } else if self.changed.elapsed() >= STANDSTILL && self.named != view.waiting {
            self.named.clone_from(&view.waiting);
            self.say(&format!("waiting for {}; `rconctl node rm --force` removes a node that will not come back", view.waiting.join(", ")));
        }
    }

    fn say(&self, text: &str) {
        match &self.bars {
            Some([first, _]) => first.suspend(|| eprintln!("{text}")),
            None => eprintln!("{text}"),
        }
    }

    fn finish(&self) {
        for bar in self.bars.iter().flatten() {
            bar.abandon();
        }
    }
}
