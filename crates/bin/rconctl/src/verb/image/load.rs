//! `rconctl image load`

use clap::Args as ClapArgs;
use rcon_proto::v1::{self, load_request::Part};
use rcon_rpc::tonic::Request;

use super::upload;
use crate::{
    connect::{Agent, answer},
    output::line,
    report::{Outcome, invalid},
};

/// Example: docker save busybox | rconctl load
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Read from this file instead of standard input
    #[arg(short, long, default_value = "-")]
    input: String,
    /// Load only the images for this platform, e.g. linux/arm64
    #[arg(long, default_value = "")]
    platform: String,
    /// Accepted for compatibility: only the loaded images are printed anyway
    #[arg(short, long)]
    quiet: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if args.input == "-" && std::io::IsTerminal::is_terminal(&std::io::stdin()) {
        return Err(invalid("nothing to load: name an archive with --input, or pipe one in"));
    }
    let source = upload::open(&args.input).await?;
    let part = |part| v1::LoadRequest { part: Some(part) };
    let head = v1::LoadHead { platform: args.platform };
    let (messages, feeder) = upload::begin(source, part(Part::Head(head)), move |data| part(Part::Data(data)));
    let loaded = answer(agent.images().load(Request::new(messages))).await?;
    upload::end(feeder).await?;
    for image in loaded.images {
        for reference in &image.references {
            line(format_args!("Loaded image: {reference}"))?;
        }
        if image.references.is_empty() {
            line(format_args!("Loaded image ID: {}", image.id))?;
        }
    }
    Ok(crate::report::ExitCode::SUCCESS)
}
