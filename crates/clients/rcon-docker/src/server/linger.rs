//! Lingering close (RFC 9112, section 9.6). Many clients read no response before they have sent their whole request. If the socket were
//! closed after an early refusal, they would report a broken pipe in place of its reason.

use std::{io, time::Duration};

use tokio::{net::UnixStream, time::timeout};

use crate::limits;

/// The most that is discarded in one read.
const READ_BYTES: usize = 64 * 1024;

/// Discards what a client still sends, until it closes its side, stalls, or `longest` has passed. Our side must be shut down already.
pub async fn discard_input(socket: &UnixStream, longest: Duration) {
    let discard = async {
        let mut buffer = Vec::with_capacity(READ_BYTES);
        while let Ok(Ok(())) = timeout(limits::LINGER_IDLE_TIMEOUT, socket.readable()).await {
            buffer.clear();
            match socket.try_read_buf(&mut buffer) {
                Ok(1..) => tokio::task::yield_now().await,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => return,
            }
        }
    };
    let _ = timeout(longest, discard).await;
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn a_client_can_send_more_than_the_socket_holds() {
        let (mut client, server) = UnixStream::pair().unwrap();
        let send = async move { client.write_all(&vec![0; 4 << 20]).await };
        let (sent, ()) = tokio::join!(send, async move { discard_input(&server, limits::LINGER_TIMEOUT).await });
        sent.unwrap();
    }

    #[tokio::test]
    async fn a_client_that_stays_is_not_waited_for_beyond_the_limit() {
        let (_client, server) = UnixStream::pair().unwrap();
        timeout(limits::LINGER_IDLE_TIMEOUT / 2, discard_input(&server, Duration::from_millis(1))).await.unwrap();
    }
}
