//! Copies between a byte stream and a pair of gRPC streams.

use std::io;

use futures::{Stream, StreamExt};
use rcon_proto::v1::ConnectionData;
use rcon_rpc::{ByteStream, tonic::Status};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::mpsc,
};

/// The most bytes in a message.
pub const CHUNK_BYTES: usize = 64 * 1024;
/// The messages that may wait to be sent.
pub const QUEUE: usize = 4;

/// Copies in both directions until one of them ends.
pub async fn pipe(
    stream: impl ByteStream,
    mut incoming: impl Stream<Item = Result<ConnectionData, Status>> + Unpin,
    outgoing: mpsc::Sender<ConnectionData>,
) -> io::Result<()> {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let receive = async {
        while let Some(message) = incoming.next().await {
            writer.write_all(&message.map_err(io::Error::other)?.data).await?;
        }
        io::Result::Ok(())
    };
    let send = async {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let length = reader.read(&mut buffer).await?;
            if length == 0 || outgoing.send(ConnectionData { data: buffer[..length].to_vec().into() }).await.is_err() {
                return io::Result::Ok(());
            }
        }
    };
    tokio::select! {
        ended = receive => ended,
        ended = send => ended,
    }
}
