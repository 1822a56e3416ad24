//! The container's side of a copy.

use rcon_proto::v1::{self, write_files_request::Part};
use rcon_rpc::tonic::{Request, Streaming};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{
    local::WAITING,
    place::{Destination, Source, own_name},
};
use crate::{
    archive::Pieces,
    connect::{Agent, answer},
    remote::{locate, split, with_container},
    report::{Report, invalid},
};

fn path(container: &str, path: &str, follow: bool) -> v1::FilePath {
    v1::FilePath { container: container.to_owned(), path: path.to_owned(), follow }
}

async fn stat(agent: &Agent, container: &str, file: &str, follow: bool) -> Result<v1::FileView, Report> {
    with_container(agent, container, async |agent, name| answer(agent.files().stat(path(&name, file, follow))).await).await
}

/// The reference with the container's id in place of its name, so that all calls of a copy reach the same container.
pub async fn resolve(agent: &Agent, reference: &str) -> Result<String, Report> {
    let inspect = async |agent: &Agent, container: String| answer(agent.containers().inspect(v1::ContainerReference { container })).await;
    let id = with_container(agent, reference, inspect).await?.id;
    Ok(match split(reference) {
        Some((node, _)) => format!("{node}/{id}"),
        None => id,
    })
}

/// What is to be copied out, and the container as [`resolve`] gives it.
pub async fn source(agent: &Agent, container: &str, from: &str, follow: bool) -> Result<(Source, String), Report> {
    let resolved = Box::pin(resolve(agent, container)).await?;
    let found = stat(agent, &resolved, from, follow).await?;
    if !found.exists {
        return Err(invalid(format!("there is no `{from}` in container `{container}`")));
    }
    Ok((Source { name: own_name(from), is_directory: found.kind() == v1::FileKind::Directory }, resolved))
}

/// What is where the copy is to go.
pub async fn destination(agent: &Agent, container: &str, to: &str) -> Result<Destination, Report> {
    let found = stat(agent, container, to, true).await?;
    let is_directory = found.exists.then(|| found.kind() == v1::FileKind::Directory);
    Ok(Destination::new(to, Some(found.link_target).filter(|target| !target.is_empty()), is_directory))
}

/// Files of a container as a tar stream.
pub async fn archive(agent: &Agent, container: &str, from: &str, follow: bool, name: &str) -> Result<Streaming<v1::TarPiece>, Report> {
    let (agent, container) = locate(agent, container)?;
    let asked = v1::ReadFilesRequest { from: Some(path(&container, from, follow)), name: name.to_owned() };
    answer(agent.files().read(asked)).await
}

/// The stream's messages, taken apart.
pub fn pieces(mut archive: Streaming<v1::TarPiece>) -> Pieces {
    let (sender, pieces) = mpsc::channel(WAITING);
    rcon_spawn::task(async move {
        loop {
            let piece = match archive.message().await {
                Ok(None) => return,
                Ok(Some(piece)) => Ok(piece.data),
                Err(status) => Err(status.into()),
            };
            if sender.send(piece).await.is_err() {
                return;
            }
        }
    });
    pieces
}

/// Unpacks a tar stream into a directory of a container.
pub async fn unpack(agent: &Agent, container: &str, directory: &str, keep_owners: bool, mut pieces: Pieces) -> Result<(), Report> {
    let (sender, messages) = mpsc::channel(WAITING);
    let (agent, container) = locate(agent, container)?;
    let head = v1::WriteFilesHead { into: Some(path(&container, directory, true)), keep_owners };
    let feeding = rcon_spawn::task(async move {
        let mut part = Part::Head(head);
        // A closed channel means that the agent has answered already: its answer says why.
        while sender.send(v1::WriteFilesRequest { part: Some(part) }).await.is_ok() {
            part = match pieces.recv().await {
                Some(Ok(data)) => Part::Data(data),
                // Without the last message the agent knows that it was broken off.
                Some(Err(report)) => return Err(report),
                None => {
                    let _ = sender.send(v1::WriteFilesRequest { part: Some(Part::Complete(true)) }).await;
                    return Ok(());
                }
            };
        }
        Ok(())
    });
    let written = answer(agent.files().write(Request::new(ReceiverStream::new(messages)))).await;
    if let Ok(fed) = feeding.await {
        fed?;
    }
    written.map(drop)
}
