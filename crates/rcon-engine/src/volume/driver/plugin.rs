//! Docker volume plugins (docs.docker.com, "Docker volume plugins"): JSON over HTTP, mostly on a unix socket.
//!
//! A volume is mounted once, whoever many containers have it: the engine counts them, the plugin need not.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Request, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use rcon_types::VolumeName;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpStream, UnixStream},
    time::timeout,
};

use crate::error::EngineError;

/// Where plugins put their sockets.
const SOCKETS: &str = "/run/docker/plugins";
/// Where files say how plugins are reached.
const SPECS: [&str; 2] = ["/etc/docker/plugins", "/usr/lib/docker/plugins"];
/// How long a plugin may take: a mount may have to wait for a server far away.
const DEADLINE: Duration = Duration::from_secs(60);
/// Longest answer, bytes.
const ANSWER_BYTES: usize = 1024 * 1024;
const MEDIA_TYPE: &str = "application/vnd.docker.plugins.v1.1+json";

/// A plugin and the way to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Plugin {
    name: String,
    address: Address,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Address {
    Unix(PathBuf),
    /// `HOST:PORT`.
    Tcp(String),
}

/// What every answer may have.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Answer {
    err: String,
    mountpoint: String,
    implements: Vec<String>,
}

impl Plugin {
    /// The plugin of that name, as Docker finds it: its socket first, then what a file says.
    pub(crate) fn find(name: &str) -> Result<Self, EngineError> {
        Self::find_in(name, Path::new(SOCKETS), &SPECS.map(Path::new))
    }

    /// The names that [`Plugin::find`] finds.
    pub(crate) fn installed() -> BTreeSet<String> {
        let entries = [SOCKETS].into_iter().chain(SPECS).filter_map(|directory| fs::read_dir(directory).ok()).flatten().flatten();
        let names = entries.filter_map(|entry| {
            let path = entry.path();
            Some(if path.is_dir() { path.file_name() } else { path.file_stem() }?.to_str()?.to_owned())
        });
        names.filter(|name| Self::find(name).is_ok()).collect()
    }

    fn find_in(name: &str, sockets: &Path, specs: &[&Path]) -> Result<Self, EngineError> {
        let unknown = || EngineError::UnknownDriver(name.to_owned());
        // The name becomes a path.
        name.parse::<VolumeName>().map_err(|_| unknown())?;
        let found = |address| Ok(Self { name: name.to_owned(), address });
        for path in [sockets.join(format!("{name}.sock")), sockets.join(name).join(format!("{name}.sock"))] {
            if path.exists() {
                return found(Address::Unix(path));
            }
        }
        for dir in specs.iter().flat_map(|dir| [dir.to_path_buf(), dir.join(name)]) {
            let read = |extension: &str| fs::read_to_string(dir.join(format!("{name}.{extension}"))).ok();
            let url = read("spec").or_else(|| {
                let spec: Value = serde_json::from_str(&read("json")?).ok()?;
                spec["Addr"].as_str().map(str::to_owned)
            });
            if let Some(address) = url.and_then(|url| Address::parse(url.trim())) {
                return found(address);
            }
        }
        Err(unknown())
    }

    pub(crate) async fn create(&self, volume: &VolumeName, options: &BTreeMap<String, String>) -> Result<(), EngineError> {
        let offers = self.ask("Plugin.Activate", &json!({})).await?.implements;
        if !offers.iter().any(|interface| interface == "VolumeDriver") {
            return Err(self.failed("it keeps no volumes"));
        }
        self.ask("VolumeDriver.Create", &json!({"Name": volume, "Opts": options})).await.map(drop)
    }

    pub(crate) async fn remove(&self, volume: &VolumeName) -> Result<(), EngineError> {
        self.ask("VolumeDriver.Remove", &json!({"Name": volume})).await.map(drop)
    }

    /// Mounts the volume and says where.
    pub(crate) async fn mount(&self, volume: &VolumeName) -> Result<PathBuf, EngineError> {
        let answer = self.ask("VolumeDriver.Mount", &json!({"Name": volume, "ID": mount_id(volume)})).await?;
        let path = PathBuf::from(answer.mountpoint);
        if path.is_absolute() { Ok(path) } else { Err(self.failed("it says not where the volume is mounted")) }
    }

    pub(crate) async fn unmount(&self, volume: &VolumeName) -> Result<(), EngineError> {
        self.ask("VolumeDriver.Unmount", &json!({"Name": volume, "ID": mount_id(volume)})).await.map(drop)
    }

    fn failed(&self, reason: impl ToString) -> EngineError {
        EngineError::Plugin { plugin: self.name.clone(), reason: reason.to_string() }
    }

    async fn ask(&self, method: &str, question: &Value) -> Result<Answer, EngineError> {
        let asking = async {
            match &self.address {
                Address::Unix(path) => self.ask_over(UnixStream::connect(path).await.map_err(|e| self.failed(e))?, method, question).await,
                Address::Tcp(address) => {
                    self.ask_over(TcpStream::connect(address).await.map_err(|e| self.failed(e))?, method, question).await
                }
            }
        };
        let answer = timeout(DEADLINE, asking).await.map_err(|_| self.failed(format!("no answer within {} s", DEADLINE.as_secs())))??;
        if answer.err.is_empty() { Ok(answer) } else { Err(self.failed(answer.err)) }
    }

    async fn ask_over(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        method: &str,
        question: &Value,
    ) -> Result<Answer, EngineError> {
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(|error| self.failed(error))?;
        // Ends with the sender; what breaks it is seen there, too.
        let connection = tokio::spawn(connection);
        let request = Request::post(format!("/{method}"))
            .header(header::HOST, "plugin")
            .header(header::ACCEPT, MEDIA_TYPE)
            .header(header::CONTENT_TYPE, MEDIA_TYPE)
            .body(Full::new(Bytes::from(question.to_string())))
            .map_err(|error| self.failed(error))?;
        let response = sender.send_request(request).await.map_err(|error| self.failed(error))?;
        let status = response.status();
        let body = Limited::new(response.into_body(), ANSWER_BYTES).collect().await.map_err(|error| self.failed(error))?.to_bytes();
        connection.abort();
        match serde_json::from_slice::<Answer>(&body) {
            Ok(answer) if status.is_success() || !answer.err.is_empty() => Ok(answer),
            // An old plugin answers with nothing where all went well.
            _ if status.is_success() && body.iter().all(u8::is_ascii_whitespace) => Ok(Answer::default()),
            _ => Err(self.failed(format!("{status}: {}", String::from_utf8_lossy(&body[..body.len().min(200)]).trim()))),
        }
    }
}

impl Address {
    fn parse(url: &str) -> Option<Self> {
        match url.split_once("://")? {
            ("unix", path) if path.starts_with('/') => Some(Self::Unix(path.into())),
            ("tcp" | "http", host) if !host.is_empty() => Some(Self::Tcp(host.trim_end_matches('/').to_owned())),
            _ => None,
        }
    }
}

/// The same after a restart of the daemon, so that a mount of the one before can be taken back.
fn mount_id(volume: &VolumeName) -> String {
    format!("rcon-{volume}")
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[test]
    fn plugins_are_found_by_their_socket_or_by_a_file_that_names_it() {
        let dir = tempfile::tempdir().unwrap();
        let [sockets, specs] = ["run", "etc"].map(|name| dir.path().join(name));
        fs::create_dir_all(&sockets).unwrap();
        fs::create_dir_all(specs.join("deep")).unwrap();
        fs::write(sockets.join("here.sock"), "").unwrap();
        fs::write(specs.join("there.spec"), "unix:///run/there.sock\n").unwrap();
        fs::write(specs.join("deep/deep.json"), r#"{"Name": "deep", "Addr": "tcp://127.0.0.1:8080"}"#).unwrap();
        let found = |name: &str| Plugin::find_in(name, &sockets, &[&specs]).map(|plugin| plugin.address);
        assert_eq!(found("here").unwrap(), Address::Unix(sockets.join("here.sock")));
        assert_eq!(found("there").unwrap(), Address::Unix("/run/there.sock".into()));
        assert_eq!(found("deep").unwrap(), Address::Tcp("127.0.0.1:8080".into()));
        for name in ["nobody", "../run/here", ""] {
            assert!(matches!(found(name), Err(EngineError::UnknownDriver(_))), "{name}");
        }
    }

    /// A plugin that answers one request.
    async fn answer(status: &'static str, body: &'static str) -> Result<PathBuf, EngineError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("p.sock");
        let listener = tokio::net::UnixListener::bind(&path).unwrap();
        let serving = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = vec![0; 4096];
            let read = stream.read(&mut request).await.unwrap();
            let response = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(response.as_bytes()).await.unwrap();
            String::from_utf8_lossy(&request[..read]).into_owned()
        });
        let plugin = Plugin { name: "p".into(), address: Address::Unix(path) };
        let mounted = plugin.mount(&"data".parse().unwrap()).await;
        let request = serving.await.unwrap();
        assert!(request.starts_with("POST /VolumeDriver.Mount HTTP/1.1\r\n"), "{request}");
        assert!(request.contains(r#"{"ID":"rcon-data","Name":"data"}"#), "{request}");
        mounted
    }

    #[tokio::test]
    async fn a_plugin_says_where_a_volume_is_or_why_not() {
        assert_eq!(answer("200 OK", r#"{"Mountpoint": "/mnt/data", "Err": ""}"#).await.unwrap(), Path::new("/mnt/data"));
        let refused = answer("500 Internal Server Error", r#"{"Err": "no such bucket"}"#).await.unwrap_err();
        assert_eq!(refused.to_string(), "the volume plugin `p` failed: no such bucket");
        assert!(answer("200 OK", "{}").await.is_err());
        assert!(answer("404 Not Found", "nothing here").await.unwrap_err().to_string().contains("nothing here"));
    }
}
