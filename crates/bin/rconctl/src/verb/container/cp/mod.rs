//! `rconctl cp`: a tar stream from one side to the other; a side is a container, this host, or standard input and output.

mod local;
pub mod pack;
mod place;
mod remote;
mod unpack;

use clap::Args as ClapArgs;

use crate::{
    archive::Pieces,
    connect::Agent,
    report::{ExitCode, Outcome, Report, invalid},
};
use place::{Destination, Place};

/// Example: rconctl cp web:/etc/nginx/nginx.conf ./nginx.conf
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// CONTAINER:PATH, a local path, or - for a tar archive on standard input
    source: String,
    /// CONTAINER:PATH, a local path, or - for a tar archive on standard output
    destination: String,
    /// Preserve owners and groups
    #[arg(short, long)]
    archive: bool,
    /// Follow a symbolic link in the source path
    #[arg(short = 'L', long)]
    follow_link: bool,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

/// One end of a copy.
#[derive(Debug, PartialEq, Eq)]
enum Side {
    Stream,
    Host(String),
    Container { container: String, path: String },
}

impl Side {
    /// Docker's rule: what begins with a slash or a dot is a path of this host, colon or not.
    fn parse(text: &str) -> Self {
        match text.split_once(':') {
            _ if text == "-" => Self::Stream,
            Some((container, path)) if !text.starts_with(['/', '.']) && !container.is_empty() => {
                Self::Container { container: container.to_owned(), path: path.to_owned() }
            }
            _ => Self::Host(text.to_owned()),
        }
    }
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let (source, mut destination) = (Side::parse(&args.source), Side::parse(&args.destination));
    if let Side::Container { container, .. } = &mut destination {
        *container = Box::pin(remote::resolve(agent, container)).await?;
    }
    if args.quiet {
        crate::archive::hide_progress();
    }
    let follow = args.follow_link || args.source.ends_with(['/', '.']);
    match (source, destination) {
        (Side::Container { container, path }, Side::Stream) => {
            let (found, container) = remote::source(agent, &container, &path, follow).await?;
            let archive = remote::archive(agent, &container, &path, follow, &found.name).await?;
            return crate::archive::save(archive, None).await;
        }
        (Side::Stream, Side::Container { container, path }) => {
            remote::unpack(agent, &container, &path, true, crate::archive::read("-").await?).await?
        }
        (Side::Container { container, path }, destination) => {
            let (found, container) = remote::source(agent, &container, &path, follow).await?;
            let place = found.place(&end(agent, &destination).await?)?;
            let pieces = remote::pieces(remote::archive(agent, &container, &path, follow, &place.name).await?);
            unpack(agent, destination, place, args.archive, pieces).await?;
        }
        (Side::Host(path), destination @ Side::Container { .. }) => {
            let found = local::source(&path, follow)?;
            let place = found.place(&end(agent, &destination).await?)?;
            let pieces = local::pack(path, follow, place.name.clone());
            unpack(agent, destination, place, args.archive, pieces).await?;
        }
        _ => return Err(invalid("the source or the destination must be a container: CONTAINER:PATH")),
    }
    Ok(ExitCode::SUCCESS)
}

async fn end(agent: &Agent, side: &Side) -> Result<Destination, Report> {
    match side {
        Side::Container { container, path } => remote::destination(agent, container, path).await,
        Side::Host(path) => Ok(local::destination(path)),
        Side::Stream => Err(invalid("only an archive from a container can be written to standard output")),
    }
}

async fn unpack(agent: &Agent, side: Side, place: Place, keep_owners: bool, pieces: Pieces) -> Result<(), Report> {
    match side {
        Side::Container { container, .. } => remote::unpack(agent, &container, &place.directory, keep_owners, pieces).await,
        _ => local::unpack(place.directory, keep_owners, pieces).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_side_is_a_container_unless_it_looks_like_a_path() {
        let container = |container: &str, path: &str| Side::Container { container: container.into(), path: path.into() };
        for (text, side) in [
            ("web:/etc", container("web", "/etc")),
            ("web:etc", container("web", "etc")),
            ("-", Side::Stream),
            ("file", Side::Host("file".into())),
            ("./a:b", Side::Host("./a:b".into())),
            ("/a:b", Side::Host("/a:b".into())),
        ] {
            assert_eq!(Side::parse(text), side, "{text}");
        }
    }
}
