//! What is said on the control socket.

use std::io;

use rcon_netplan::relay::{RelayReply, RelayRequest};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::UnixStream,
};

use crate::limits;

/// The one question of a client; `None` where it only wanted to see whether anybody is here.
pub(crate) async fn question(stream: &mut BufReader<UnixStream>) -> io::Result<Option<RelayRequest>> {
    let mut line = Vec::new();
    stream.take(limits::CONTROL_LINE).read_until(b'\n', &mut line).await?;
    if line.is_empty() { Ok(None) } else { Ok(Some(serde_json::from_slice(&line)?)) }
}

/// The answer to it.
pub(crate) async fn answer(stream: &mut BufReader<UnixStream>, reply: &RelayReply) -> io::Result<()> {
    let mut text = serde_json::to_vec(reply)?;
    text.push(b'\n');
    stream.write_all(&text).await
}
