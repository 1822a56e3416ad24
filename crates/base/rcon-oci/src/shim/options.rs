//! The command line of `rcon-shim run`, made by the daemon and read by the shim.

use std::{ffi::OsString, path::PathBuf};

use thiserror::Error;

use crate::log::Rotation;

/// What a shim is started with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShimOptions {
    /// The container's id.
    pub id: String,
    /// The OCI bundle: a directory with `config.json`.
    pub bundle: PathBuf,
    /// The run directory, which exists.
    pub run_dir: PathBuf,
    /// Where its output is kept.
    pub log: LogTarget,
    /// How much of it is kept.
    pub rotation: Rotation,
    /// How much output may wait for a log that is slow, bytes; what comes on top is lost. 0: the container waits.
    pub log_buffer_bytes: u64,
    /// The sequence number of the first record in a log file; `None`: records are not numbered.
    pub log_sequence: Option<u64>,
    /// Another OCI runtime than the shim itself, e.g. `/usr/sbin/runc`.
    pub runtime: Option<PathBuf>,
    /// Keep standard input open for attachments; else it is empty.
    pub stdin: bool,
    /// Close standard input when the first attachment with input leaves, as `docker run -i` does.
    pub stdin_once: bool,
}

/// Where a container's output is kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogTarget {
    /// Nowhere.
    Nowhere,
    /// In a file, which is also the stem of its rotated ones.
    File(PathBuf),
    /// In the host's journal.
    Journal(JournalOptions),
}

/// How entries come into a journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalOptions {
    /// A file with the fields that every entry has, as the journal takes them.
    pub fields: PathBuf,
    /// The journal's socket.
    pub socket: PathBuf,
}

/// A command line that `rcon-shim run` does not understand.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum OptionsError {
    /// An unknown word.
    #[error("`{argument}` is not an option of rcon-shim run")]
    Unknown {
        /// The word.
        argument: String,
    },
    /// An option at the end, without its value.
    #[error("`{option}` needs a value")]
    NoValue {
        /// The option.
        option: &'static str,
    },
    /// A value that is no number.
    #[error("`{option}` needs a number, not `{value}`")]
    NoNumber {
        /// The option.
        option: &'static str,
        /// What came instead.
        value: String,
    },
    /// An option that must be there.
    #[error("`{option}` is missing")]
    Missing {
        /// The option.
        option: &'static str,
    },
}

impl ShimOptions {
    /// The arguments after the program's name: `run --id …`.
    #[must_use]
    pub fn to_args(&self) -> Vec<OsString> {
        let mut args: Vec<OsString> = vec!["run".into(), "--id".into(), self.id.clone().into()];
        let mut path = |option: &str, value: &PathBuf| args.extend([OsString::from(option), value.clone().into_os_string()]);
        path("--bundle", &self.bundle);
        path("--run-dir", &self.run_dir);
        match &self.log {
            LogTarget::Nowhere => {}
            LogTarget::File(log) => {
                path("--log", log);
                path("--log-max-bytes", &self.rotation.max_bytes.to_string().into());
                path("--log-max-files", &self.rotation.max_files.to_string().into());
            }
            LogTarget::Journal(JournalOptions { fields, socket }) => {
                path("--journal-fields", fields);
                path("--journal-socket", socket);
            }
        }
        if self.log_buffer_bytes > 0 {
            path("--log-buffer-bytes", &self.log_buffer_bytes.to_string().into());
        }
        if let Some(first) = self.log_sequence {
            path("--log-sequence", &first.to_string().into());
        }
        if let Some(runtime) = &self.runtime {
            path("--runtime", runtime);
        }
        if self.stdin {
            args.push("--stdin".into());
        }
        if self.stdin_once {
            args.push("--stdin-once".into());
        }
        args
    }

    /// The options from the arguments after `run`.
    ///
    /// # Errors
    /// When a word is unknown, or one that is needed is not there.
    pub fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Self, OptionsError> {
        let (mut id, mut bundle, mut run_dir, mut log, mut runtime) = (None, None, None, None, None);
        let (mut fields, mut socket) = (None, None);
        let (mut stdin, mut stdin_once) = (false, false);
        let (mut rotation, mut log_buffer_bytes, mut log_sequence) = (Rotation::default(), 0, None);
        let mut args = args.into_iter();
        while let Some(argument) = args.next() {
            let mut value = |option| args.next().ok_or(OptionsError::NoValue { option });
            match argument.to_str() {
                Some("--id") => id = Some(value("--id")?),
                Some("--bundle") => bundle = Some(PathBuf::from(value("--bundle")?)),
                Some("--run-dir") => run_dir = Some(PathBuf::from(value("--run-dir")?)),
                Some("--log") => log = Some(PathBuf::from(value("--log")?)),
                Some("--log-max-bytes") => rotation.max_bytes = number("--log-max-bytes", value("--log-max-bytes")?)?,
                Some("--log-max-files") => rotation.max_files = number("--log-max-files", value("--log-max-files")?)?,
                Some("--log-buffer-bytes") => log_buffer_bytes = number("--log-buffer-bytes", value("--log-buffer-bytes")?)?,
                Some("--log-sequence") => log_sequence = Some(number("--log-sequence", value("--log-sequence")?)?),
                Some("--journal-fields") => fields = Some(PathBuf::from(value("--journal-fields")?)),
                Some("--journal-socket") => socket = Some(PathBuf::from(value("--journal-socket")?)),
                Some("--runtime") => runtime = Some(PathBuf::from(value("--runtime")?)),
                Some("--stdin") => stdin = true,
                Some("--stdin-once") => stdin_once = true,
                _ => return Err(OptionsError::Unknown { argument: argument.to_string_lossy().into_owned() }),
            }
        }
        let log = match (log, fields) {
            (Some(log), _) => LogTarget::File(log),
            (None, Some(fields)) => {
                let socket = socket.ok_or(OptionsError::Missing { option: "--journal-socket" })?;
                LogTarget::Journal(JournalOptions { fields, socket })
            }
            (None, None) => LogTarget::Nowhere,
        };
        Ok(Self {
            id: id.ok_or(OptionsError::Missing { option: "--id" })?.to_string_lossy().into_owned(),
            bundle: bundle.ok_or(OptionsError::Missing { option: "--bundle" })?,
            run_dir: run_dir.ok_or(OptionsError::Missing { option: "--run-dir" })?,
            log,
            rotation,
            log_buffer_bytes,
            log_sequence,
            runtime,
            stdin,
            stdin_once,
        })
    }
}

fn number<T: std::str::FromStr>(option: &'static str, value: OsString) -> Result<T, OptionsError> {
    let text = value.to_string_lossy();
    text.parse().map_err(|_| OptionsError::NoNumber { option, value: text.clone().into_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_survive_the_command_line() {
        let full = ShimOptions {
            id: "abc".into(),
            bundle: "/b".into(),
            run_dir: "/r".into(),
            log: LogTarget::File("/l".into()),
            rotation: Rotation { max_bytes: 5, max_files: 6 },
            log_buffer_bytes: 7,
            log_sequence: Some(8),
            runtime: Some("/usr/sbin/runc".into()),
            stdin: true,
            stdin_once: true,
        };
        let bare = ShimOptions {
            log: LogTarget::Nowhere,
            rotation: Rotation::default(),
            log_buffer_bytes: 0,
            log_sequence: None,
            runtime: None,
            stdin: false,
            stdin_once: false,
            ..full.clone()
        };
        let journal = JournalOptions { fields: "/f".into(), socket: "/s".into() };
        let journal = ShimOptions { log: LogTarget::Journal(journal), ..bare.clone() };
        for options in [full, bare, journal] {
            let args = options.to_args();
            assert_eq!(args[0], "run");
            assert_eq!(ShimOptions::parse(args.into_iter().skip(1)).unwrap(), options);
        }
    }

    #[test]
    fn a_wrong_command_line_is_refused() {
        let parse = |words: &[&str]| ShimOptions::parse(words.iter().map(OsString::from)).unwrap_err();
        assert_eq!(parse(&["--id"]), OptionsError::NoValue { option: "--id" });
        assert!(matches!(parse(&["--log-max-files", "x"]), OptionsError::NoNumber { .. }));
        assert_eq!(parse(&["--fly"]), OptionsError::Unknown { argument: "--fly".into() });
        assert_eq!(parse(&["--id", "x", "--bundle", "/b"]), OptionsError::Missing { option: "--run-dir" });
    }
}
