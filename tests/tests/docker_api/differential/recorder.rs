//! Turns flags into the request that Docker's CLI sends for them, so that both engines get the same bytes from one run of the CLI.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    os::unix::net::{UnixListener, UnixStream},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::mpsc::{self, Receiver, SyncSender},
    thread,
};

use rcon_tests::IMAGE;
use serde_json::Value;

use super::API_VERSION;

/// A request to create a container.
pub struct Request {
    /// Empty, or `?` and the parameters.
    pub query: String,
    pub body: Value,
}

pub struct Recorder {
    cli: PathBuf,
    socket: PathBuf,
    files: PathBuf,
    requests: Receiver<Request>,
}

impl Recorder {
    /// Listens in `directory`. The flags know the directory `files` as `$FILES`.
    pub fn start(cli: PathBuf, directory: &Path, files: PathBuf) -> Self {
        let socket = directory.join("recorder.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        let (sender, requests) = mpsc::sync_channel(1);
        thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(answer(&stream, &sender))));
        Self { cli, socket, files, requests }
    }

    /// The request for these flags, or the CLI's reason to send none. An entry that is a JSON object is merged into the body.
    pub fn request(&self, entries: &[&str]) -> Result<Request, String> {
        let (patches, flags): (Vec<&str>, Vec<&str>) = entries.iter().partition(|entry| entry.starts_with('{'));
        let output = Command::new("/bin/sh")
            .args(["-fc", &format!("exec \"$0\" create --pull never {} {IMAGE} sleep 100", flags.join(" "))])
            .arg(&self.cli)
            .env_clear()
            .envs([("FILES", self.files.clone()), ("DOCKER_CONFIG", self.files.join("config"))])
            .envs([("DOCKER_HOST", format!("unix://{}", self.socket.display())), ("DOCKER_API_VERSION", API_VERSION.to_owned())])
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let mut request = self.requests.try_recv().map_err(|_| String::from_utf8_lossy(&output.stderr).into_owned())?;
        for patch in patches {
            let patch = patch.replace("$FILES", &self.files.to_string_lossy());
            merge(&mut request.body, serde_json::from_str(&patch).unwrap_or_else(|error| panic!("{patch}: {error}")));
        }
        Ok(request)
    }
}

fn merge(document: &mut Value, patch: Value) {
    match (document, patch) {
        (Value::Object(fields), Value::Object(changes)) => {
            changes.into_iter().for_each(|(name, change)| merge(fields.entry(name).or_insert(Value::Null), change));
        }
        (document, patch) => *document = patch,
    }
}

/// Answers a ping, and refuses everything else after recording it.
fn answer(mut stream: &UnixStream, requests: &SyncSender<Request>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let head: Vec<String> = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let target = head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or_default();
    if let Some((_, query)) = target.split_once("/containers/create") {
        let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok()).unwrap_or(0);
        let body = serde_json::from_reader(reader.take(length))?;
        requests.send(Request { query: query.to_owned(), body }).map_err(io::Error::other)?;
    }
    let status = if target.ends_with("/_ping") { "200 OK" } else { "501 Not Implemented" };
    write!(stream, "HTTP/1.1 {status}\r\nApi-Version: {API_VERSION}\r\nOstype: linux\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
}
