//! Sends a task the HEAD requests of its routes, from inside its network namespace, until it answers them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    future::pending,
    io,
    time::Duration,
};

use rcon_proto::v1::{self, RouteTls};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::inputs::{Answer, Reply};
use crate::limits::{CHECK, CHECK_BYTES, CHECK_CLOSE, CHECK_PAUSE};

/// The user agent, and the first label of the host for a wildcard route. The proxies use the same.
const NAME: &str = "rcon-route-check";

/// The requests to one run of a task.
#[derive(Default)]
pub struct Checks {
    open: JoinSet<(u32, Answer)>,
    /// The ports of those.
    asked: BTreeSet<u32>,
    /// When each port was first asked.
    began: BTreeMap<u32, Instant>,
}

impl Checks {
    /// Asks for each route, unless its port has an open request. Without routes, it resets all connections, which a drain would wait for.
    pub fn ask(&mut self, pid: u32, routes: &[&v1::Route]) {
        if routes.is_empty() && !self.began.is_empty() {
            *self = Self::default();
        }
        for route in routes.iter().filter(|route| self.asked.insert(route.port)) {
            let pause = self.began.get(&route.port).map(|began| (began.elapsed() / 16).clamp(CHECK_PAUSE.0, CHECK_PAUSE.1));
            let began = *self.began.entry(route.port).or_insert_with(Instant::now);
            self.open.spawn(check(pid, route.port, request(route), pause.unwrap_or_default(), began));
        }
    }

    /// The next request that ends, with its port. May be cancelled.
    pub async fn ended(&mut self) -> (u32, Answer) {
        while let Some(joined) = self.open.join_next().await {
            if let Ok((port, answer)) = joined {
                self.asked.remove(&port);
                return (port, answer);
            }
        }
        pending().await
    }
}

fn request(route: &v1::Route) -> String {
    let (path, host) = (if route.strip { "/" } else { route.path.as_str() }, route.host.replacen('*', NAME, 1));
    let scheme = if route.tls() == RouteTls::Auto { "https" } else { "http" };
    format!("HEAD {path} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: {NAME}\r\nX-Forwarded-Proto: {scheme}\r\nConnection: close\r\n\r\n")
}

async fn check(pid: u32, port: u32, request: String, pause: Duration, began: Instant) -> (u32, Answer) {
    sleep(pause).await;
    let reply =
        timeout(CHECK, send(pid, port, &request)).await.map_or(Reply::Silence, |status| status.map_or(Reply::Invalid, Reply::Status));
    (port, Answer { reply, after: began.elapsed() })
}

async fn send(pid: u32, port: u32, request: &str) -> io::Result<u16> {
    let (namespace, port) = (File::open(format!("/proc/{pid}/ns/net"))?, u16::try_from(port).map_err(io::Error::other)?);
    exchange(rcon_net::connect_in_namespace(namespace, port).await?, request).await
}

/// The status of the final response.
async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> io::Result<u16> {
    stream.write_all(request.as_bytes()).await?;
    let (mut response, mut line) = (BufReader::new(stream.take(CHECK_BYTES)), Vec::new());
    while response.read_until(b'\n', &mut line).await? > 0 {
        if let Some(status) = status_of(&line).filter(|status| *status >= 200) {
            // A server may log the reset of a connection that it still writes to.
            let _ = timeout(CHECK_CLOSE, response.read_to_end(&mut line)).await;
            return Ok(status);
        }
        line.clear();
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

fn status_of(line: &[u8]) -> Option<u16> {
    String::from_utf8_lossy(line.strip_prefix(b"HTTP/1.")?).split_whitespace().nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_status_is_that_of_the_final_response() {
        for (response, expected) in [
            ("HTTP/1.0 503 Busy\r\n\r\n", Some(503)),
            ("HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200\r\n\r\n", Some(200)),
            ("SSH-2.0\r\n", None),
            ("", None),
        ] {
            let (client, mut server) = tokio::io::duplex(1024);
            server.write_all(response.as_bytes()).await.unwrap();
            server.shutdown().await.unwrap();
            assert_eq!(exchange(client, "HEAD").await.ok(), expected, "{response}");
        }
    }
}
