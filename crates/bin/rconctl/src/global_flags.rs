//! Docker's flags before the verb, other than those that choose the daemon.

use std::{path::PathBuf, sync::OnceLock};

use clap::{Args, ValueEnum};
use rcon_types::{Failure, FailureKind, text::escape_controls};

use crate::{client_config, report::Report};

static LEVEL: OnceLock<LogLevel> = OnceLock::new();

/// What is logged to standard error. Errors always are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum LogLevel {
    Debug,
    Info,
    #[value(alias = "warning")]
    Warn,
    Error,
    Fatal,
}

// No doc comment: clap would take it for the description of `rconctl`.
#[derive(Debug, Args)]
pub struct GlobalFlags {
    /// Directory of config.json, which holds registry logins and proxies; $DOCKER_CONFIG or ~/.docker if not given
    #[arg(long, value_name = "DIRECTORY")]
    config: Option<PathBuf>,
    /// The same as --log-level debug
    #[arg(short = 'D', long)]
    debug: bool,
    /// `debug` adds diagnostics to standard error; `error` and `fatal` hide warnings
    #[arg(short, long, value_name = "LEVEL", value_enum, default_value = "info")]
    log_level: LogLevel,
    #[arg(long, hide = true, alias = "tlsverify")]
    tls: bool,
    #[arg(long, hide = true, aliases = ["tlscert", "tlskey"])]
    tlscacert: Option<PathBuf>,
}

impl GlobalFlags {
    /// Makes the flags hold for the rest of the process.
    pub fn apply(&self) -> Result<(), Report> {
        if self.tls || self.tlscacert.is_some() {
            let message =
                "--tls, --tlsverify, --tlscacert, --tlscert and --tlskey are not supported: rcond serves clients on a unix socket only";
            let hint = "reach another host through ssh: `rconctl -H ssh://USER@HOST …`";
            return Err(Report::from(Failure::new(FailureKind::Unimplemented, message).hint(hint)).of_run());
        }
        if let Some(directory) = &self.config {
            client_config::set_directory(directory.clone());
        }
        LEVEL.get_or_init(|| if self.debug { LogLevel::Debug } else { self.log_level });
        debug(&format!("rconctl {}, configuration in `{}`", rcon_version::VERSION, client_config::directory().display()));
        Ok(())
    }
}

/// Whether messages of this level are written.
pub fn shows(level: LogLevel) -> bool {
    level >= LEVEL.get().copied().unwrap_or(LogLevel::Info)
}

/// Writes a diagnostic line, if `--debug` asks for these.
pub fn debug(message: &str) {
    if shows(LogLevel::Debug) {
        eprintln!("debug: {}", escape_controls(message));
    }
}
