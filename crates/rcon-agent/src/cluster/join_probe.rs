//! While a host joins, it answers on its control port with a greeting, by which the managers check that they can reach it.

use std::{convert::Infallible, net::SocketAddr, time::Duration};

use rcon_types::{Failure, FailureKind};
use tokio::{io::AsyncWriteExt, net::TcpListener, time::sleep};

use super::settings::NodeSettings;

/// The pause after a failed `accept`.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// Random bytes that tell this host from another one with the same private address. Empty if the host was told to join through its
/// own port, where an answer would only obscure the error.
pub fn greeting(settings: &NodeSettings) -> Vec<u8> {
    let is_own =
        |manager: SocketAddr| manager == settings.advertised || manager.ip().is_loopback() && manager.port() == settings.listen.port();
    let mut greeting = vec![0; 16];
    if settings.managers.iter().filter_map(|manager| manager.parse().ok()).any(is_own) || getrandom::fill(&mut greeting).is_err() {
        greeting.clear();
    }
    greeting
}

/// Runs `join`, and meanwhile sends `greeting`, unless it is empty, to whoever connects to `listen`.
pub async fn answering<T>(listen: SocketAddr, greeting: &[u8], join: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    if greeting.is_empty() {
        return join.await;
    }
    let listener = TcpListener::bind(listen).await;
    let listener = listener
        .map_err(|error| Failure::from_error(FailureKind::FailedPrecondition, &error).during(format!("could not listen on {listen}")))?;
    tokio::select! {
        joined = join => joined,
        never = answer(&listener, greeting) => match never {},
    }
}

async fn answer(listener: &TcpListener, greeting: &[u8]) -> Infallible {
    loop {
        match listener.accept().await {
            // So few bytes never wait. A failure is the caller's to report.
            Ok((mut stream, _)) => _ = stream.write_all(greeting).await,
            Err(_) => sleep(ACCEPT_RETRY).await,
        }
    }
}
