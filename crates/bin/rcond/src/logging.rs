//! Logs go to standard error, for the journal: text, or JSON with `--log-format json`.

use std::sync::Arc;

use clap::ValueEnum;
use rcon_operations::SetLogFilter;
use tracing_subscriber::{EnvFilter, fmt, reload::Handle};

use crate::log_limit::LimitedStderr;

/// Format of a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum LogFormat {
    /// Human-readable text
    #[default]
    Text,
    /// One JSON object per line
    Json,
}

/// What is logged when `RCON_LOG` is not set: what changed. openraft warns of a peer that is down several times a second; that a manager
/// is down is said once, by the manager's own liveness. It also complains of requests that come while it is told to stop.
const DEFAULT_FILTER: &str = "info,openraft=error,openraft::raft::raft_inner=off,raft_log=warn,chunked_wal=warn";

/// Starts logging; `RCON_LOG` holds a filter such as `debug` or `rcon_networking=debug,info`. What is returned sets another one.
pub fn start(format: LogFormat) -> SetLogFilter {
    let filter = EnvFilter::try_from_env("RCON_LOG").unwrap_or_else(|_| EnvFilter::new(DEFAULT_FILTER));
    // A failed write would be reported with `eprintln!`, which panics when the log is a file on a full disk.
    let builder = fmt().log_internal_errors(false);
    let builder = builder.with_writer(LimitedStderr::new(format == LogFormat::Json)).with_ansi(false).with_env_filter(filter);
    match format {
        LogFormat::Text => {
            let builder = builder.with_filter_reloading();
            let set = setter(builder.reload_handle());
            builder.init();
            set
        }
        LogFormat::Json => {
            let builder = builder.json().with_filter_reloading();
            let set = setter(builder.reload_handle());
            builder.init();
            set
        }
    }
}

fn setter<S: 'static>(handle: Handle<EnvFilter, S>) -> SetLogFilter {
    Arc::new(move |text| {
        let filter = match text {
            "" => EnvFilter::new(DEFAULT_FILTER),
            text => EnvFilter::try_new(text).map_err(|error| error.to_string())?,
        };
        handle.reload(filter).map_err(|error| error.to_string())
    })
}
