//! One run of one plugin (CNI specification 1.0, section 2): its configuration goes in, a result or a refusal comes out, in bounded time and
//! of bounded size.

use std::{
    io,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use rcon_types::{Failure, FailureKind};
use serde::Deserialize;
use serde_json::Value;
use thiserror::Error;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    process::Command,
    time::timeout,
};

/// The longest answer that is read, in bytes.
const ANSWER_BYTES: u64 = 1024 * 1024;
/// What is kept of a complaint, in bytes.
const COMPLAINT_BYTES: u64 = 4096;
/// Where plugins find the programs that they run, if the daemon was told of no place.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// What is asked of a plugin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    Add,
    Check,
    Del,
}

impl Verb {
    fn as_str(self) -> &'static str {
        match self {
            Self::Add => "ADD",
            Self::Check => "CHECK",
            Self::Del => "DEL",
        }
    }
}

/// What a plugin is asked for, and for whose place.
#[derive(Debug, Clone)]
pub(super) struct Order<'a> {
    pub verb: Verb,
    pub deadline: Duration,
    pub container: String,
    pub interface: &'a str,
    /// Gone already: none.
    pub namespace: Option<&'a Path>,
}

/// Why a plugin did not do what it was asked for.
#[derive(Debug, Error)]
pub(super) enum CallError {
    #[error("this host has no CNI plugin `{plugin}`")]
    Missing { plugin: String, directories: String },
    #[error("could not run the CNI plugin `{plugin}`")]
    Run { plugin: String, source: io::Error },
    #[error("the CNI plugin `{plugin}` did not finish {verb} within {seconds} s")]
    Slow { plugin: String, verb: &'static str, seconds: u64 },
    #[error("the CNI plugin `{plugin}` answered {verb} with more than {ANSWER_BYTES} bytes")]
    Long { plugin: String, verb: &'static str },
    #[error("the CNI plugin `{plugin}` refused {verb}: {why}")]
    Refused { plugin: String, verb: &'static str, why: String },
    #[error("the CNI plugin `{plugin}` answered {verb} with invalid JSON: {why}")]
    Nonsense { plugin: String, verb: &'static str, why: String },
}

impl CallError {
    pub(super) fn failure(&self) -> Failure {
        match self {
            Self::Missing { directories, .. } => Failure::from_error(FailureKind::FailedPrecondition, self)
                .hint(format!("plugins are searched in {directories}; Debian has them in the package containernetworking-plugins")),
            Self::Slow { .. } => Failure::from_error(FailureKind::DeadlineExceeded, self),
            _ => Failure::from_error(FailureKind::Internal, self),
        }
    }
}

/// How a plugin says what went wrong.
#[derive(Deserialize)]
struct Refusal {
    #[serde(default)]
    msg: String,
    #[serde(default)]
    details: String,
}

/// The plugin's processes: those that it leaves behind when it is given up go, too.
struct Group(Option<Pid>);

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            let _ = killpg(group, Signal::SIGKILL);
        }
    }
}

/// Runs a plugin that is in one of `directories`; returns its answer, or nothing where it has none.
pub(super) async fn call(directories: &[PathBuf], plugin: &str, order: &Order<'_>, config: &Value) -> Result<Option<Value>, CallError> {
    let (plugin, word, deadline) = (plugin.to_owned(), order.verb.as_str(), order.deadline);
    let all = std::env::join_paths(directories).unwrap_or_default();
    let Some(program) = directories.iter().map(|directory| directory.join(&plugin)).find(|path| path.is_file()) else {
        return Err(CallError::Missing { plugin, directories: all.to_string_lossy().replace(':', ", ") });
    };
    let mut command = Command::new(program);
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_else(|| PATH.into()));
    command.env("CNI_COMMAND", word).env("CNI_CONTAINERID", &order.container).env("CNI_IFNAME", order.interface).env("CNI_PATH", all);
    command.env("CNI_NETNS", order.namespace.unwrap_or(Path::new("")));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0).kill_on_drop(true);
    match timeout(deadline, talk(command, config)).await {
        Err(_) => Err(CallError::Slow { plugin, verb: word, seconds: deadline.as_secs() }),
        Ok(Err(error)) if error.kind() == io::ErrorKind::FileTooLarge => Err(CallError::Long { plugin, verb: word }),
        Ok(Err(source)) => Err(CallError::Run { plugin, source }),
        Ok(Ok(said)) if !said.success => Err(CallError::Refused { plugin, verb: word, why: said.why() }),
        Ok(Ok(Said { answer, .. })) if answer.trim_ascii().is_empty() => Ok(None),
        Ok(Ok(Said { answer, .. })) => {
            serde_json::from_slice(&answer).map(Some).map_err(|error| CallError::Nonsense { plugin, verb: word, why: error.to_string() })
        }
    }
}

/// What a plugin has said.
struct Said {
    success: bool,
    status: String,
    answer: Vec<u8>,
    complaint: Vec<u8>,
}

impl Said {
    /// In its own words, fit for a terminal.
    fn why(&self) -> String {
        let refusal = serde_json::from_slice::<Refusal>(&self.answer).ok().filter(|refusal| !refusal.msg.is_empty());
        let text = match refusal {
            Some(Refusal { msg, details }) if details.is_empty() => msg,
            Some(Refusal { msg, details }) => format!("{msg} ({details})"),
            None => String::from_utf8_lossy(&self.complaint).into_owned(),
        };
        let text: String = text.trim().chars().take(COMPLAINT_BYTES as usize).map(|c| if c.is_control() { ' ' } else { c }).collect();
        if text.is_empty() { self.status.clone() } else { text }
    }
}

async fn talk(mut command: Command, config: &Value) -> io::Result<Said> {
    let mut child = command.spawn()?;
    let mut group = Group(child.id().and_then(|id| i32::try_from(id).ok()).map(Pid::from_raw));
    let (input, output, errors) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let config = serde_json::to_vec(config)?;
    let write = async {
        if let Some(mut input) = input {
            // One that does not read says itself what is wrong.
            let _ = input.write_all(&config).await;
        }
        io::Result::Ok(())
    };
    let ((), answer, complaint) =
        tokio::try_join!(write, read(output, ANSWER_BYTES, Beyond::IsAnError), read(errors, COMPLAINT_BYTES, Beyond::IsDropped))?;
    let status = child.wait().await?;
    group.0 = None;
    Ok(Said { success: status.success(), status: status.to_string(), answer, complaint })
}

/// What becomes of bytes that nobody wants any more.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Beyond {
    IsAnError,
    IsDropped,
}

/// Reads to the end, and keeps up to `most` bytes.
async fn read(stream: Option<impl AsyncRead + Unpin>, most: u64, beyond: Beyond) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let Some(mut stream) = stream else { return Ok(bytes) };
    (&mut stream).take(most).read_to_end(&mut bytes).await?;
    match beyond {
        Beyond::IsAnError if stream.read(&mut [0]).await? > 0 => Err(io::ErrorKind::FileTooLarge.into()),
        Beyond::IsAnError => Ok(bytes),
        Beyond::IsDropped => tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(|_| bytes),
    }
}
