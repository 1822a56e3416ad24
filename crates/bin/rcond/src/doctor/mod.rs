//! `rcond doctor`, which `rconctl doctor` runs: whether a host is fit for an agent, what is not, and how to mend it. Needs no agent that runs, and looks
//! with the same eyes as one.

mod builder;
mod conntrack;
mod daemon;
mod facts;
mod judge;
mod standby;

use std::{
    ffi::OsString,
    io::{self, Write},
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Parser, ValueEnum};
use rcon_types::text::{escape_controls, escape_controls_json};
use serde_json::json;

use self::{
    daemon::Daemon,
    facts::Facts,
    judge::{Finding, Verdict, judge},
};
use crate::config::{Config, Flags};

const DEFAULT_CONFIG: &str = "/etc/rcond/rcond.toml";
const DEFAULT_DATA_DIR: &str = "/var/lib/rcond";

/// Check this host for problems, and show how to fix them
#[derive(Debug, Parser)]
#[command(name = "rconctl doctor", version = rcon_version::VERSION)]
pub struct DoctorFlags {
    /// The daemon's configuration file
    #[arg(long, default_value = DEFAULT_CONFIG)]
    config: PathBuf,
    /// The daemon's socket, if it is not in the configured run directory
    #[arg(long)]
    socket: Option<PathBuf>,
    /// Output format: a table, or one JSON object per line
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    /// The control, VXLAN and WireGuard ports of the cluster that this host is about to join
    // `swarm provision` sets the variable.
    #[arg(long, hide = true, env = "RCON_CLUSTER_PORTS", value_delimiter = ',')]
    cluster_ports: Vec<u16>,
}

#[derive(Debug, Clone, Copy, Default, ValueEnum)]
enum Format {
    #[default]
    Table,
    Json,
}

/// Looks, prints what it found, and fails where an agent cannot do its work.
pub fn run(flags: &DoctorFlags) -> ExitCode {
    let findings = examine(&flags.config, flags.socket.as_deref(), &flags.cluster_ports);
    // A reader that has seen enough, as `head` has, is no failure.
    if let Err(error) = print(&findings, flags.format)
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        eprintln!("error: could not print the findings: {error}");
        return ExitCode::FAILURE;
    }
    let unfit = findings.iter().any(|finding| finding.verdict == Verdict::Error);
    ExitCode::from(u8::from(unfit))
}

fn print(findings: &[Finding], format: Format) -> io::Result<()> {
    let mut out = io::stdout().lock();
    for Finding { subject, verdict, message, fix } in findings {
        match format {
            Format::Table => {
                writeln!(out, "{verdict:<8} {subject:<11} {}", escape_controls(&message.replace('\n', " ")))?;
                if let Some(fix) = fix {
                    writeln!(out, "{:<20} fix: {}", "", escape_controls(fix))?;
                }
            }
            Format::Json => {
                let object = json!({"Subject": subject, "Verdict": verdict.to_string(), "Message": message, "Fix": fix});
                writeln!(out, "{}", escape_controls_json(&object.to_string()))?;
            }
        }
    }
    Ok(())
}

fn examine(file: &Path, socket: Option<&Path>, ports: &[u16]) -> Vec<Finding> {
    if !nix::unistd::geteuid().is_root() {
        let message = "only root can check this host";
        return vec![Finding::bad("user", Verdict::Error, message, "`sudo rconctl doctor`")];
    }
    let flags = ["rcond".into(), "--config".into(), OsString::from(file)];
    match Config::load(&Flags::parse_from(flags)) {
        Ok(config) => examine_with(config, file != Path::new(DEFAULT_CONFIG), socket, ports),
        Err(error) => {
            let message = format!("{error:#}").trim().to_owned();
            vec![Finding::bad("settings", Verdict::Error, message, format!("correct `{}`", file.display()))]
        }
    }
}

/// A running daemon knows its data directory best, as flags may override the file. Only a file that was named on purpose goes before it.
fn examine_with(mut config: Config, is_named: bool, socket: Option<&Path>, ports: &[u16]) -> Vec<Finding> {
    let socket = socket.map_or_else(|| config.run_dir.join("rcond.sock"), Path::to_path_buf);
    if let Some(directory) = socket.parent() {
        config.run_dir = directory.to_path_buf();
    }
    let daemon = Daemon::ask(&socket, &config.data_dir);
    let is_chosen = is_named && config.data_dir != Path::new(DEFAULT_DATA_DIR);
    if let Some(info) = daemon.info().filter(|_| !is_chosen) {
        config.data_dir = PathBuf::from(&info.data_dir);
    }
    let mut findings = judge(&Facts::gather(&config, &daemon, ports));
    if matches!(daemon, Daemon::Silent(_)) && !is_chosen && !config.data_dir.exists() {
        let message = format!("`{}` does not exist, and rcond did not report its data directory", config.data_dir.display());
        findings.retain(|finding| finding.subject != "disk");
        findings.push(Finding::unknown("disk", message));
    }
    findings.push(conntrack::finding());
    findings.push(standby::finding(&config.data_dir));
    findings.push(builder::finding());
    for finding in daemon.findings() {
        // The daemon warns of a firewall once for each network.
        if findings.iter().all(|known| known.message != finding.message) {
            findings.push(finding);
        }
    }
    findings
}
