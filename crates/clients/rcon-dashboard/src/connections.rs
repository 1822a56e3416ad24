//! Accepts HTTP connections. Every local user can open them, so their number and the time for a request's headers are limited.

use std::time::Duration;

use axum::Router;
use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use tokio::{net::TcpListener, task::JoinSet, time::sleep};

use crate::limits;

/// Serves `routes` until the future is dropped, which closes all connections. Clients beyond `max_connections` wait in the listen backlog.
pub async fn serve(listener: TcpListener, routes: Router, max_connections: usize, header_timeout: Duration) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= max_connections {
            connections.join_next().await;
        }
        // The errors of `accept` pass: the client has gone, or file descriptors are short.
        let Ok((socket, _)) = listener.accept().await else {
            sleep(limits::RETRY).await;
            continue;
        };
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(header_timeout).max_buf_size(limits::HEADER_BYTES);
        let connection = builder.serve_connection(TokioIo::new(socket), TowerToHyperService::new(routes.clone()));
        connections.spawn(async move {
            // A failed connection concerns only its client.
            _ = connection.await;
        });
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
        time::{Instant, timeout},
    };

    use super::*;

    #[tokio::test]
    async fn a_client_beyond_the_limit_is_served_when_idle_ones_have_timed_out() {
        let header_timeout = Duration::from_millis(300);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut clients = Vec::new();
        for request in ["", "GET / HTTP/1.1\r\nHost:", "GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"] {
            let mut client = TcpStream::connect(address).await.unwrap();
            client.write_all(request.as_bytes()).await.unwrap();
            clients.push(client);
        }
        let begin = Instant::now();
        tokio::spawn(serve(listener, Router::new().route("/", get(|| async { "served" })), 2, header_timeout));

        let mut answers = Vec::new();
        for client in clients.iter_mut().rev() {
            let mut answer = String::new();
            timeout(Duration::from_secs(60), client.read_to_string(&mut answer)).await.unwrap().unwrap();
            assert!(begin.elapsed() >= header_timeout, "{answer}");
            answers.push(answer.ends_with("served"));
        }
        assert_eq!(answers, [true, false, false]);
    }
}
