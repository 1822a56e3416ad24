//! Saved contexts: names for daemons, in `contexts.json` of the user's configuration directory.

use std::{
    collections::BTreeMap,
    env,
    fs::{DirBuilder, File},
    io::{self, ErrorKind},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use rcon_disk::Replace;
use rcon_types::{
    Failure, FailureKind,
    text::{FILE_LIMIT_BYTES, read_text},
};
use serde::{Deserialize, Serialize};

use super::{Endpoint, failover::Managers};
use crate::report::{Report, invalid, local};

/// The context that always exists: `RCON_HOST`, or the socket of this host.
pub const DEFAULT_CONTEXT: &str = "default";
const FILE: &str = "contexts.json";

/// The contents of the file.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Contexts {
    /// What `context use` has chosen.
    pub current: Option<String>,
    /// By name.
    pub contexts: BTreeMap<String, Context>,
}

/// A daemon with a name.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Context {
    /// As for `--host`.
    pub host: String,
    /// For people.
    #[serde(default)]
    pub description: String,
    /// Other managers, for when `host` does not answer. Each is `ssh://…`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fallback_hosts: Vec<String>,
    /// The id of their cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster: String,
}

impl Context {
    /// The daemon for a command, which `may_fail_over` to another manager or not.
    pub fn endpoint(&self, name: &str, may_fail_over: bool) -> Result<Endpoint, Report> {
        if self.fallback_hosts.is_empty() {
            return Endpoint::parse(&self.host);
        }
        let cluster = self.cluster.parse().map_err(|_| invalid(format!("the context `{name}` has no valid cluster id: remove it")))?;
        let hosts = std::iter::once(&self.host).chain(&self.fallback_hosts).map(|host| Ok((host.clone(), host.parse()?)));
        Ok(Endpoint::Managers(Managers { context: name.to_owned(), cluster, may_fail_over, hosts: hosts.collect::<Result<_, Failure>>()? }))
    }

    /// One of the other managers changes places with the present host. Any other address replaces them all.
    pub fn set_host(&mut self, host: String) {
        let previous = std::mem::replace(&mut self.host, host);
        match self.fallback_hosts.iter_mut().find(|other| **other == self.host) {
            Some(other) => *other = previous,
            None => (self.fallback_hosts, self.cluster) = Default::default(),
        }
    }
}

impl Contexts {
    /// Reads the file. Without one there are no contexts.
    pub fn load() -> Result<Self, Report> {
        let Some(path) = directory().map(|directory| directory.join(FILE)) else { return Ok(Self::default()) };
        // After `su` or `setpriv`, HOME may still be that of another user.
        if !path.exists() {
            return Ok(Self::default());
        }
        let unreadable = |why: String| {
            let failure = Failure::new(FailureKind::InvalidArgument, why).during(format!("could not read `{}`", path.display()));
            Report::from(failure.hint("correct or remove the file; --host works without it"))
        };
        let text = File::open(&path).and_then(|file| read_text(file, FILE_LIMIT_BYTES));
        match text.map_err(|error| unreadable(error.to_string()))?.trim() {
            "" => Ok(Self::default()),
            text => serde_json::from_str(text).map_err(|error| unreadable(error.to_string())),
        }
    }

    /// Reads, changes and replaces the file while no other process does. Nothing is written if `change` fails.
    pub fn edit<T>(change: impl FnOnce(&mut Self) -> Result<T, Report>) -> Result<T, Report> {
        let directory = directory().ok_or_else(|| invalid("there is no home directory for contexts: set RCON_CONFIG to a directory"))?;
        let unwritable = |error: io::Error| local(format!("could not write `{}`", directory.join(FILE).display()), &error);
        DirBuilder::new().recursive(true).mode(0o700).create(&directory).map_err(unwritable)?;
        let lock = File::open(&directory).map_err(unwritable)?;
        lock.lock().map_err(unwritable)?;
        let mut contexts = Self::load()?;
        let result = change(&mut contexts)?;
        contexts.save(&directory).map_err(unwritable)?;
        Ok(result)
    }

    /// The name that `context use` has chosen.
    pub fn current(&self) -> Option<&str> {
        self.current.as_deref()
    }

    /// A saved context.
    pub fn get(&self, name: &str) -> Result<&Context, Report> {
        let missing =
            || Failure::new(FailureKind::NotFound, format!("there is no context `{name}`")).hint("`rconctl context ls` lists them");
        Ok(self.contexts.get(name).ok_or_else(missing)?)
    }

    fn save(&self, directory: &Path) -> io::Result<()> {
        let text = serde_json::to_string_pretty(self)? + "\n";
        if text.len() > FILE_LIMIT_BYTES {
            return Err(io::Error::new(ErrorKind::FileTooLarge, format!("it would have more than {FILE_LIMIT_BYTES} bytes")));
        }
        Replace::file(&directory.join(FILE)).mode(0o666).write(text.as_bytes())
    }
}

/// `$RCON_CONFIG`, `$XDG_CONFIG_HOME/rcon` or `~/.config/rcon`.
pub fn directory() -> Option<PathBuf> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let of_all_programs = || variable("XDG_CONFIG_HOME").or_else(|| Some(env::home_dir()?.join(".config")));
    variable("RCON_CONFIG").or_else(|| Some(of_all_programs()?.join("rcon")))
}
