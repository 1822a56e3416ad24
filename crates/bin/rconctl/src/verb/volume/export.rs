//! `rconctl volume export`

use std::path::{Path, PathBuf};

use clap::Args as ClapArgs;
use rcon_proto::v1;

use super::node::NodeFlag;
use crate::{
    archive::save,
    connect::{Agent, answer},
    report::Outcome,
};

/// Example: rconctl volume export --output data.tar.zst data
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name
    volume: String,
    /// File to write, compressed according to its extension: .tar, .tar.gz or .tar.zst; standard output if none is given
    #[arg(short, long)]
    output: Option<PathBuf>,
    /// Pause the containers that use the volume during the export, which fails if a file changes
    #[arg(long)]
    pause: bool,
    #[command(flatten)]
    node: NodeFlag,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let compression = compression(args.output.as_deref()).into();
    let asked = v1::ExportVolumeRequest { volume: args.volume, compression, pause: args.pause };
    let archive = match args.node.client(agent)? {
        Some(mut node) => Box::pin(answer(node.export(asked))).await?,
        None => answer(agent.volumes().export(asked)).await?,
    };
    save(archive, args.output).await
}

fn compression(output: Option<&Path>) -> v1::Compression {
    match output.and_then(Path::extension).and_then(|extension| extension.to_str()) {
        Some("zst" | "zstd" | "tzst") => v1::Compression::Zstd,
        Some("gz" | "tgz") => v1::Compression::Gzip,
        _ => v1::Compression::Unspecified,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_files_name_says_how_it_is_compressed() {
        for (name, expected) in [
            ("a.tar", v1::Compression::Unspecified),
            ("a.tar.zst", v1::Compression::Zstd),
            ("a.tgz", v1::Compression::Gzip),
            ("-", v1::Compression::Unspecified),
        ] {
            assert_eq!(compression(Some(Path::new(name))), expected, "{name}");
        }
    }
}
