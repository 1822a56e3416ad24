//! `rconctl image save`

use std::{
    io::{IsTerminal, Write},
    path::{Path, PathBuf},
};

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_rpc::tonic::Streaming;

use crate::{
    connect::{Agent, answer},
    report::{Outcome, Report, invalid, local},
};

/// Example: rconctl save -o images.tar web busybox:1.36
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids; a name without a tag means all its tags
    #[arg(required = true)]
    images: Vec<String>,
    /// Write to this file instead of standard output
    #[arg(short, long)]
    output: Option<PathBuf>,
    /// Fail unless each image is for one of these platforms, e.g. linux/arm64 (repeatable)
    #[arg(long, value_delimiter = ',')]
    platform: Vec<String>,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    if args.output.is_none() && std::io::stdout().is_terminal() {
        return Err(invalid("refusing to write an archive to a terminal: use --output FILE, or redirect the output"));
    }
    for name in args.images.iter().filter(|_| !args.platform.is_empty()) {
        for image in super::push::tags(agent, name).await.unwrap_or_else(|_| vec![name.clone()]) {
            super::platform::require(agent, &image, &args.platform).await?;
        }
    }
    let pieces = answer(agent.images().save(v1::SaveRequest { images: args.images })).await?;
    match &args.output {
        None => copy(pieces, &mut std::io::stdout().lock(), "standard output").await?,
        Some(path) => write_file(pieces, path).await?,
    }
    Ok(std::process::ExitCode::SUCCESS)
}

/// The file appears when it is whole.
async fn write_file(pieces: Streaming<v1::ArchivePiece>, path: &Path) -> Result<(), Report> {
    let name = path.display().to_string();
    if !path.is_file() && path.exists() {
        // A device or a pipe is written to as it is.
        let mut file = std::fs::File::options().write(true).open(path).map_err(|e| local(format!("could not open `{name}`"), &e))?;
        return copy(pieces, &mut file, &name).await;
    }
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(format!(".{}.part", std::process::id()));
    let mut file = std::fs::File::create(&temporary).map_err(|e| local(format!("could not write `{name}`"), &e))?;
    let written = match copy(pieces, &mut file, &name).await {
        Ok(()) => std::fs::rename(&temporary, path).map_err(|e| local(format!("could not write `{name}`"), &e)),
        Err(report) => Err(report),
    };
    if written.is_err() {
        // The failure above is the one to tell.
        let _ = std::fs::remove_file(&temporary);
    }
    written
}

async fn copy(mut pieces: Streaming<v1::ArchivePiece>, output: &mut dyn Write, name: &str) -> Result<(), Report> {
    while let Some(piece) = pieces.message().await? {
        output.write_all(&piece.data).map_err(|e| local(format!("could not write the archive to {name}"), &e))?;
    }
    output.flush().map_err(|e| local(format!("could not write the archive to {name}"), &e))
}
