//! The client of Docker's plugin API: finds a plugin by name, activates it, and calls its methods with JSON over HTTP.
//!
//! It knows no particular interface. Volume, network and IPAM drivers are built on it.

mod discovery;
mod http;

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use rcon_types::go_json;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use thiserror::Error;
use tokio::time::{Instant, sleep};

use discovery::{Address, Directories};
use http::HttpError;

/// How long a plugin that is not installed is waited for: at boot it may start after the daemon. Docker waits as long.
const DISCOVERY_WAIT: Duration = Duration::from_secs(15);
/// How long a plugin that refuses connections is tried again.
const CONNECT_WAIT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A plugin and its address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plugin {
    name: String,
    address: Address,
}

/// A plugin that cannot be found, or a call that failed.
#[derive(Debug, Error)]
pub enum PluginError {
    /// No socket and no spec file has this name.
    #[error("there is no plugin `{0}`")]
    NotFound(String),
    /// The plugin's `.spec` or `.json` file is unusable.
    #[error("`{}` does not contain a plugin address: {reason}", path.display())]
    Spec {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The plugin answered 404: it lacks the method, which is allowed for optional ones.
    #[error("the plugin `{plugin}` does not implement {method}")]
    NotImplemented {
        /// The plugin's name.
        plugin: String,
        /// The method or the interface.
        method: String,
    },
    /// The plugin answered with an error.
    #[error("the plugin `{plugin}` failed: {reason}")]
    Refused {
        /// The plugin's name.
        plugin: String,
        /// Its message.
        reason: String,
    },
    /// There was no answer, or a malformed one.
    #[error("the plugin `{plugin}` failed: {reason}")]
    Transport {
        /// The plugin's name.
        plugin: String,
        /// What went wrong.
        reason: String,
    },
}

/// The error field of any answer. IPAM drivers call it `Error`, all others `Err`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Outcome {
    err: String,
    error: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Manifest {
    implements: Vec<String>,
}

impl Plugin {
    /// Looks a plugin up as Docker does: its socket first, then its spec file. Does not wait or connect.
    ///
    /// # Errors
    /// When there is none, or its spec file is unusable.
    pub fn find(name: &str) -> Result<Self, PluginError> {
        Ok(Self { name: name.to_owned(), address: Directories::standard().find(name)? })
    }

    /// The names that [`Plugin::find`] finds, whatever these plugins implement.
    #[must_use]
    pub fn installed() -> BTreeSet<String> {
        Directories::standard().names()
    }

    /// Finds a plugin, waiting up to 15 s for it to appear, and checks that it implements an interface such as `VolumeDriver`.
    ///
    /// # Errors
    /// As [`Plugin::find`] and [`Plugin::call`]; [`PluginError::NotImplemented`] for a plugin of another kind.
    pub async fn activate(name: &str, interface: &str) -> Result<Self, PluginError> {
        let deadline = Instant::now() + DISCOVERY_WAIT;
        let plugin = loop {
            match Self::find(name) {
                Err(PluginError::NotFound(_)) if discovery::is_valid_name(name) && Instant::now() < deadline => sleep(RETRY_INTERVAL).await,
                other => break other?,
            }
        };
        let manifest: Manifest = plugin.call("Plugin.Activate", &Value::Object(serde_json::Map::new())).await?;
        if manifest.implements.iter().any(|implemented| implemented == interface) {
            return Ok(plugin);
        }
        Err(PluginError::NotImplemented { plugin: plugin.name, method: interface.to_owned() })
    }

    /// The name that it was found by.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Calls a method such as `VolumeDriver.Mount`. Connecting is retried for 30 s; a request that was sent is never repeated.
    /// The answer is read with [`go_json`], and an empty body counts as `{}`.
    ///
    /// # Errors
    /// When the plugin does not answer within 60 s, or answers with an error or with something else than `T`.
    pub async fn call<T: DeserializeOwned>(&self, method: &str, request: &Value) -> Result<T, PluginError> {
        let deadline = Instant::now() + CONNECT_WAIT;
        loop {
            match http::post(&self.address, method, request.to_string()).await {
                Ok((status, body)) => return self.read_answer(method, status, &body),
                Err(HttpError::Connect(_)) if Instant::now() < deadline => sleep(RETRY_INTERVAL).await,
                Err(HttpError::Connect(error)) => return Err(self.transport(format!("could not connect to {}: {error}", self.address))),
                Err(HttpError::Exchange(reason)) => return Err(self.transport(reason)),
            }
        }
    }

    fn read_answer<T: DeserializeOwned>(&self, method: &str, status: u16, body: &[u8]) -> Result<T, PluginError> {
        let body = if body.trim_ascii().is_empty() { b"{}".as_slice() } else { body };
        let plugin = self.name.clone();
        let Outcome { err, error } = go_json::from_slice(body).unwrap_or_default();
        if let Some(reason) = [err, error].into_iter().find(|reason| !reason.is_empty()) {
            return Err(PluginError::Refused { plugin, reason });
        }
        match status {
            200..=299 => go_json::from_slice(body).map_err(|error| self.transport(format!("its answer to {method} is malformed: {error}"))),
            404 => Err(PluginError::NotImplemented { plugin, method: method.to_owned() }),
            _ => {
                let text = String::from_utf8_lossy(&body[..body.len().min(200)]);
                Err(PluginError::Refused { plugin, reason: format!("HTTP status {status}: {}", text.trim()) })
            }
        }
    }

    fn transport(&self, reason: String) -> PluginError {
        PluginError::Transport { plugin: self.name.clone(), reason }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::UnixListener,
    };

    use super::*;

    #[derive(Debug, Default, Deserialize)]
    #[serde(rename_all = "PascalCase", default)]
    struct Mounted {
        mountpoint: String,
    }

    fn plugin(socket: PathBuf) -> Plugin {
        Plugin { name: "p".into(), address: Address::Unix(socket) }
    }

    fn read(status: u16, body: &str) -> Result<String, String> {
        let answer = plugin("/unused".into()).read_answer::<Mounted>("VolumeDriver.Mount", status, body.as_bytes());
        answer.map(|mounted| mounted.mountpoint).map_err(|error| error.to_string())
    }

    #[test]
    fn answers_are_read_as_go_reads_them() {
        for body in [r#"{"Mountpoint": "/m", "Err": ""}"#, r#"{"Mountpoint": "/m", "Err": null}"#, r#"{"mountPoint": "/m"}"#] {
            assert_eq!(read(200, body).unwrap(), "/m", "{body}");
        }
        for body in ["", "\n", "null"] {
            assert_eq!(read(200, body).unwrap(), "", "{body:?}");
        }
    }

    #[test]
    fn errors_carry_the_message_of_the_plugin() {
        for (status, body, expected) in [
            (500, r#"{"Err": "no such bucket"}"#, "the plugin `p` failed: no such bucket"),
            (200, r#"{"err": "no such bucket"}"#, "the plugin `p` failed: no such bucket"),
            (200, r#"{"Error": "pool is full"}"#, "the plugin `p` failed: pool is full"),
            (502, "bad gateway", "the plugin `p` failed: HTTP status 502: bad gateway"),
            (404, "nothing here", "the plugin `p` does not implement VolumeDriver.Mount"),
        ] {
            assert_eq!(read(status, body).unwrap_err(), expected);
        }
        assert!(read(200, "<html>").unwrap_err().contains("malformed"));
    }

    #[tokio::test]
    async fn a_call_waits_for_a_plugin_that_does_not_listen_yet() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("p.sock");
        let (plugin, request) = (plugin(socket.clone()), json!({"Name": "data"}));
        let mut call = std::pin::pin!(plugin.call::<Mounted>("VolumeDriver.Mount", &request));
        assert!(futures::poll!(&mut call).is_pending(), "the first attempt has failed");
        let serve = async {
            let (mut stream, _) = UnixListener::bind(&socket).unwrap().accept().await.unwrap();
            let mut received = Vec::new();
            while !received.ends_with(b"}") {
                assert_ne!(stream.read_buf(&mut received).await.unwrap(), 0);
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 19\r\n\r\n{\"Mountpoint\":\"/m\"}").await.unwrap();
            String::from_utf8(received).unwrap()
        };
        let (answer, received) = tokio::join!(call, serve);
        assert_eq!(answer.unwrap().mountpoint, "/m");
        assert!(received.starts_with("POST /VolumeDriver.Mount HTTP/1.1\r\n") && received.ends_with(r#"{"Name":"data"}"#), "{received}");
    }
}
