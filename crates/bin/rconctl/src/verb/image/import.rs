//! `rconctl image import`

use clap::Args as ClapArgs;
use rcon_proto::v1::{self, import_request::Part};
use rcon_rpc::tonic::Request;

use super::upload;
use crate::{
    connect::{Agent, answer},
    output::line,
    report::{Outcome, invalid},
};

/// Example: tar -C rootfs -c . | rconctl image import --change 'CMD ["/bin/sh"]' - busybox
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// A tar archive (plain, gzip, zstd, bzip2 or xz), or - for standard input
    file: String,
    /// NAME[:TAG] of the new image
    #[arg(default_value = "")]
    reference: String,
    /// Dockerfile instruction to apply (repeatable)
    #[arg(short, long, value_name = "INSTRUCTION")]
    change: Vec<String>,
    /// Commit message, stored in the image's history
    #[arg(short, long, default_value = "")]
    message: String,
    /// Platform of the image, e.g. linux/arm64; the host's if none is given
    #[arg(long, default_value = "")]
    platform: String,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if args.file.starts_with("http://") || args.file.starts_with("https://") {
        return Err(invalid("importing from a URL is not supported: use `curl -fL URL | rconctl import - NAME`"));
    }
    let source = upload::open(&args.file).await?;
    let part = |part| v1::ImportRequest { part: Some(part) };
    let head =
        v1::ImportHead { reference: args.reference, changes: args.change, message: args.message, platform: args.platform, is_seed: false };
    let (messages, feeder) = upload::begin(source, part(Part::Head(head)), move |data| part(Part::Data(data)));
    let imported = answer(agent.images().import(Request::new(messages))).await?;
    upload::end(feeder).await?;
    line(imported.id)
}
