//! Finds a plugin's address in the directories that Docker searches.

use std::{
    collections::BTreeSet,
    fmt,
    fs::{self, File},
    path::{Path, PathBuf},
};

use rcon_types::{VolumeName, go_json, text::read_text};
use serde::Deserialize;

use crate::plugin::PluginError;

/// Longest `.spec` or `.json` file, bytes.
const SPEC_BYTES: usize = 64 * 1024;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Address {
    Unix(PathBuf),
    /// `HOST:PORT`.
    Tcp(String),
}

/// Where plugins put their sockets, and where files name the addresses of others.
pub(super) struct Directories {
    sockets: PathBuf,
    specs: Vec<PathBuf>,
}

/// A `.json` file.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct JsonSpec {
    addr: String,
}

impl Directories {
    pub(super) fn standard() -> Self {
        Self { sockets: "/run/docker/plugins".into(), specs: vec!["/etc/docker/plugins".into(), "/usr/lib/docker/plugins".into()] }
    }

    pub(super) fn find(&self, name: &str) -> Result<Address, PluginError> {
        if !is_valid_name(name) {
            return Err(PluginError::NotFound(name.to_owned()));
        }
        let candidates = |dir: &Path, extension: &str| [dir.to_owned(), dir.join(name)].map(|dir| dir.join(format!("{name}.{extension}")));
        if let Some(socket) = candidates(&self.sockets, "sock").into_iter().find(|path| path.exists()) {
            return Ok(Address::Unix(socket));
        }
        let mut specs = self.specs.iter().flat_map(|dir| [candidates(dir, "spec"), candidates(dir, "json")].concat());
        let path = specs.find(|path| path.is_file()).ok_or_else(|| PluginError::NotFound(name.to_owned()))?;
        read_spec(&path).map_err(|reason| PluginError::Spec { path, reason })
    }

    pub(super) fn names(&self) -> BTreeSet<String> {
        let entries = [&self.sockets].into_iter().chain(&self.specs).filter_map(|dir| fs::read_dir(dir).ok()).flatten().flatten();
        let names = entries.filter_map(|entry| {
            let path = entry.path();
            Some(if path.is_dir() { path.file_name() } else { path.file_stem() }?.to_str()?.to_owned())
        });
        names.filter(|name| self.find(name).is_ok()).collect()
    }
}

/// Whether a name is safe as a component of a path.
pub(super) fn is_valid_name(name: &str) -> bool {
    name.parse::<VolumeName>().is_ok()
}

fn read_spec(path: &Path) -> Result<Address, String> {
    let text = File::open(path).and_then(|file| read_text(file, SPEC_BYTES)).map_err(|error| error.to_string())?;
    if path.extension().is_some_and(|extension| extension == "json") {
        let spec: JsonSpec = go_json::from_slice(text.as_bytes()).map_err(|error| error.to_string())?;
        return Address::parse(&spec.addr);
    }
    Address::parse(text.trim())
}

impl Address {
    fn parse(url: &str) -> Result<Self, String> {
        match url.split_once("://") {
            Some(("unix", path)) if path.starts_with('/') && !path.contains('\n') => Ok(Self::Unix(path.into())),
            Some(("tcp" | "http", host)) if !host.is_empty() && !host.contains(char::is_whitespace) => {
                let host = host.trim_end_matches('/');
                let has_port = host.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
                Ok(Self::Tcp(if has_port { host.to_owned() } else { format!("{host}:80") }))
            }
            Some(("https", _)) => Err("plugins behind TLS are not supported; use unix://PATH or tcp://HOST:PORT".to_owned()),
            _ => Err("expected one URL, unix://PATH or tcp://HOST:PORT".to_owned()),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix://{}", path.display()),
            Self::Tcp(host) => write!(f, "tcp://{host}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directories(files: &[(&str, &str)]) -> (tempfile::TempDir, Directories) {
        let root = tempfile::tempdir().unwrap();
        for (path, content) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        let directories = Directories { sockets: root.path().join("run"), specs: vec![root.path().join("etc")] };
        (root, directories)
    }

    #[test]
    fn plugins_are_found_by_their_socket_or_by_a_file_that_names_it() {
        let (root, directories) = directories(&[
            ("run/here.sock", ""),
            ("etc/there.spec", "unix:///run/there.sock\n"),
            ("etc/deep/deep.json", r#"{"Name": "deep", "Addr": "tcp://127.0.0.1:8080"}"#),
        ]);
        assert_eq!(directories.find("here").unwrap(), Address::Unix(root.path().join("run/here.sock")));
        assert_eq!(directories.find("there").unwrap(), Address::Unix("/run/there.sock".into()));
        assert_eq!(directories.find("deep").unwrap(), Address::Tcp("127.0.0.1:8080".into()));
        assert_eq!(Vec::from_iter(directories.names()), ["deep", "here", "there"]);
        for name in ["nobody", "../run/here", ""] {
            assert!(matches!(directories.find(name), Err(PluginError::NotFound(_))), "{name}");
        }
    }

    #[test]
    fn spec_files_are_read_as_editors_save_them() {
        let (_root, directories) = directories(&[
            ("etc/one.spec", "\u{feff}tcp://127.0.0.1:8080\r\n\r\n"),
            ("etc/two.json", "\u{feff}{\"addr\": \"tcp://127.0.0.1:8080\",\r\n\"TLSConfig\": null}"),
        ]);
        for name in ["one", "two"] {
            assert_eq!(directories.find(name).unwrap(), Address::Tcp("127.0.0.1:8080".into()));
        }
    }

    #[test]
    fn an_unusable_spec_file_is_named() {
        let files = [("etc/empty.spec", ""), ("etc/bare.spec", "/run/p.sock"), ("etc/cut.json", "{"), ("etc/tls.spec", "https://p:1")];
        let (_root, directories) = directories(&files);
        for name in ["empty", "bare", "cut", "tls"] {
            let error = directories.find(name).unwrap_err().to_string();
            assert!(error.contains(&format!("etc/{name}.")), "{error}");
        }
    }
}
