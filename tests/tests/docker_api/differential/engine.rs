//! One engine's containers, over its socket and without a process for each request.

use std::{
    fmt,
    io::{Read, Write},
    os::unix::net::UnixStream,
    path::PathBuf,
    time::Duration,
};

use anyhow::ensure;
use rcon_tests::{HttpResponse, eventually};
use serde_json::Value;

use super::{API_VERSION, recorder::Request};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);

/// Why a container does not run.
pub struct Refusal {
    /// `create` or `start`.
    step: &'static str,
    status: u16,
    pub message: String,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.step, self.status)
    }
}

pub struct Engine {
    socket: PathBuf,
}

/// A container, which is removed when this is dropped.
pub struct Container<'a> {
    engine: &'a Engine,
    path: String,
}

impl Engine {
    pub fn at(socket: PathBuf) -> Self {
        Self { socket }
    }

    pub fn create(&self, request: &Request) -> Result<Container<'_>, Refusal> {
        let response = self.step("create", &format!("/containers/create{}", request.query), &request.body.to_string())?;
        Ok(Container { engine: self, path: format!("/containers/{}", response.json()["Id"].as_str().unwrap()) })
    }

    fn step(&self, step: &'static str, target: &str, body: &str) -> Result<HttpResponse, Refusal> {
        match self.send("POST", target, body) {
            response if response.status < 300 => Ok(response),
            HttpResponse { status, body } => Err(Refusal { step, status, message: body.trim().to_owned() }),
        }
    }

    /// With HTTP/1.0, a response is not chunked and ends with its connection.
    fn send(&self, method: &str, target: &str, body: &str) -> HttpResponse {
        let mut stream = UnixStream::connect(&self.socket).unwrap();
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT)).unwrap();
        let headers = format!("Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{method} /v{API_VERSION}{target} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap_or_else(|error| panic!("{method} {target} {body}: {error}"));
        // An engine that closes the connection without a response has the status 999.
        let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
        HttpResponse { status: head.split(' ').nth(1).map_or(999, |status| status.parse().unwrap()), body: body.to_owned() }
    }
}

impl Container<'_> {
    pub fn start(&self) -> Result<(), Refusal> {
        self.engine.step("start", &format!("{}/start", self.path), "").map(drop)
    }

    /// `None` if it has removed itself.
    pub fn inspect(&self) -> Option<Value> {
        let response = self.engine.send("GET", &format!("{}/json", self.path), "");
        assert!(matches!(response.status, 200 | 404), "{response:?}");
        (response.status == 200).then(|| response.json())
    }
}

impl Drop for Container<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        // A container with `--rm` may be removing itself.
        eventually("the container is removed", || {
            let response = self.engine.send("DELETE", &format!("{}?force=1&v=1", self.path), "");
            ensure!(matches!(response.status, 204 | 404), "{response:?}");
            Ok(())
        });
    }
}
