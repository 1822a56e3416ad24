//! An HTTP server on a host of the lab that records its requests.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

use anyhow::Context;
use rcon_tests::{Cluster, eventually_within, inside};
use rcon_types::MutexExt;
use serde_json::Value;

/// The secret part of every URL.
pub const TOKEN: &str = "hunter2";

#[derive(Debug, Clone)]
pub struct Request {
    /// The request line and the headers.
    pub head: String,
    pub body: String,
}

impl Request {
    pub fn json(&self) -> Value {
        assert!(self.head.starts_with("POST ") && self.head.contains("content-type: application/json"), "{self:?}");
        serde_json::from_str(&self.body).unwrap()
    }
}

pub struct Receiver {
    pub url: String,
    /// The status of its answers, and the requests that it has answered with 200.
    state: Arc<Mutex<(Option<u16>, Vec<Request>)>>,
}

impl Receiver {
    /// Listens on host `h<number>`.
    pub fn start(cluster: &Cluster, number: usize) -> Self {
        let namespace = cluster.lab.status().unwrap().hosts[number - 1].netns.clone().unwrap();
        let listener = inside(&namespace, || TcpListener::bind(format!("10.99.0.1{number}:0"))).unwrap();
        let receiver = Self {
            url: format!("http://{}/{TOKEN}", listener.local_addr().unwrap()),
            state: Arc::new(Mutex::new((Some(200), Vec::new()))),
        };
        let state = Arc::clone(&receiver.state);
        thread::spawn(move || {
            for mut client in listener.incoming().flatten() {
                let Ok(request) = read(&client) else { continue };
                let Some(status) = state.locked().0 else {
                    _ = io::copy(&mut client, &mut io::sink());
                    continue;
                };
                state.locked().1.extend((status == 200).then_some(request));
                _ = write!(client, "HTTP/1.1 {status} {TOKEN}\r\nlocation: /{TOKEN}\r\nconnection: close\r\n\r\n{TOKEN}");
            }
        });
        receiver
    }

    /// With `None`, it keeps connections open and does not answer.
    pub fn answer(&self, status: Option<u16>) {
        self.state.locked().0 = status;
    }

    /// The number of accepted requests.
    pub fn count(&self) -> usize {
        self.state.locked().1.len()
    }

    /// Waits for the request with this index among the accepted ones.
    #[track_caller]
    pub fn request(&self, index: usize) -> Request {
        eventually_within(Duration::from_secs(60), "a request arrives", || {
            let requests = self.state.locked().1.clone();
            requests.get(index).cloned().with_context(|| format!("{requests:?}"))
        })
    }
}

fn read(client: &TcpStream) -> anyhow::Result<Request> {
    let (mut reader, mut head) = (BufReader::new(client), String::new());
    while reader.read_line(&mut head)? > 2 {}
    anyhow::ensure!(head.ends_with("\r\n\r\n"));
    let mut body = vec![0; head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap_or("0").parse()?];
    reader.read_exact(&mut body)?;
    Ok(Request { head, body: String::from_utf8(body)? })
}
