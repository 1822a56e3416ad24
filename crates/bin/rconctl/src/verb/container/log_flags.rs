//! `--log-driver` and `--log-opt`.

use clap::Args;
use rcon_proto::v1;
use rcon_rules::container::options::log_settings;

use crate::report::{Report, invalid};

/// What is kept of the container's output.
#[derive(Debug, Args)]
pub struct LogFlags {
    /// Log driver: json-file (or its alias local), journald, syslog, gelf, fluentd or none
    #[arg(long, value_name = "DRIVER", default_value = "json-file")]
    pub log_driver: String,
    /// Log driver option: max-size=10m, max-file=3, labels=KEY,…, env=KEY,…, tag={{.Name}}, mode=non-blocking, syslog-address=URL, gelf-address=URL, fluentd-address=HOST:PORT and Docker's others (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    pub log_opt: Vec<String>,
}

impl LogFlags {
    /// The settings that were asked for.
    pub fn settings(self) -> Result<v1::LogSettings, Report> {
        let pairs = self
            .log_opt
            .iter()
            .map(|option| option.split_once('=').ok_or_else(|| invalid(format!("--log-opt: `{option}` is not KEY=VALUE"))));
        Ok(log_settings(&self.log_driver, pairs.collect::<Result<Vec<_>, _>>()?)?)
    }
}

#[cfg(test)]
mod tests {
    use rcon_compat::container::host_config::log_config as object;
    use serde_json::json;

    use super::*;

    fn settings(options: &[&str]) -> Result<v1::LogSettings, Report> {
        let log_opt = options.iter().map(|&option| option.to_owned()).collect();
        LogFlags { log_driver: "json-file".into(), log_opt }.settings()
    }

    #[test]
    fn options_are_written_as_in_docker() {
        let all = settings(&["max-size=5m", "max-file=2", "labels=a,b", "env=C"]).unwrap();
        assert_eq!((all.max_bytes, all.max_files, all.labels.len(), all.env.len()), (Some(5 << 20), 2, 2, 1));
        assert_eq!(settings(&["max-size=-1"]).unwrap().max_bytes, Some(0));
        assert_eq!(settings(&[]).unwrap().max_bytes, None);
        let journal = |option: &str| LogFlags { log_driver: "journald".into(), log_opt: vec![option.into()] }.settings();
        assert_eq!(object(&journal("tag={{.Name}}").unwrap()), json!({"Type": "journald", "Config": {"tag": "{{.Name}}"}}));
        assert!(journal("max-size=1m").is_err());
        assert!(settings(&["mode=non-blocking", "max-buffer-size=4m", "compress=true", "tag={{.Name}}"]).is_ok());
        let buffer = |options: &[&str]| settings(options).unwrap().buffer_bytes;
        assert_eq!((buffer(&["mode=blocking"]), buffer(&["mode=non-blocking"])), (0, 1 << 20));
        let quick = settings(&["max-buffer-size=4m", "mode=non-blocking"]).unwrap();
        let shown = object(&v1::LogSettings { driver: "journald".into(), ..quick });
        assert_eq!(shown["Config"], json!({"mode": "non-blocking", "max-buffer-size": "4194304"}));
        for bad in ["max-size", "max-size=much", "max-file=0", "colour=red", "mode=fast", "max-buffer-size=1m"] {
            assert!(settings(&[bad]).is_err(), "{bad}");
        }
    }
}
