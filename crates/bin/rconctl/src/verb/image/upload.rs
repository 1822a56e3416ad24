//! Sending an archive to the agent.

use rcon_proto::Bytes;
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    sync::mpsc,
    task::JoinHandle,
};
use tokio_stream::wrappers::ReceiverStream;

use crate::report::{Report, local};

/// Size of the pieces an archive travels in.
const PIECE_BYTES: usize = 256 * 1024;

/// Opens a file, or standard input for `-`.
pub async fn open(file: &str) -> Result<Box<dyn AsyncRead + Send + Unpin>, Report> {
    if file == "-" {
        return Ok(Box::new(tokio::io::stdin()));
    }
    Ok(Box::new(tokio::fs::File::open(file).await.map_err(|e| local(format!("could not open archive `{file}`"), &e))?))
}

/// The task that reads an archive; [`end`] asks it for its failure.
pub type Feeder = JoinHandle<Result<(), Report>>;

/// Begins to send a head and then the pieces of an archive.
pub fn begin<M: Send + 'static>(
    mut source: Box<dyn AsyncRead + Send + Unpin>,
    head: M,
    piece: impl Fn(Bytes) -> M + Send + 'static,
) -> (ReceiverStream<M>, Feeder) {
    let (sender, receiver) = mpsc::channel(4);
    let feeder = rcon_spawn::task(async move {
        // A closed channel means that the agent has answered already: its answer says why.
        if sender.send(head).await.is_err() {
            return Ok(());
        }
        let mut buffer = vec![0; PIECE_BYTES];
        loop {
            let length = source.read(&mut buffer).await.map_err(|e| local("could not read the archive", &e))?;
            if length == 0 || sender.send(piece(Bytes::copy_from_slice(&buffer[..length]))).await.is_err() {
                return Ok(());
            }
        }
    });
    (ReceiverStream::new(receiver), feeder)
}

/// Tells why an archive could not be read, where that was it, once the agent has answered.
pub async fn end(feeder: Feeder) -> Result<(), Report> {
    feeder.await.unwrap_or(Ok(()))
}
