//! `rcond doctor`, which `rconctl doctor` runs: whether a host is fit for an agent, what is not, and how to mend it. Needs no agent that runs, and looks
//! with the same eyes as one.

mod facts;
mod judge;

use std::{
    ffi::OsString,
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
};

use clap::{Parser, ValueEnum};
use serde_json::json;

use self::{
    facts::Facts,
    judge::{Finding, Verdict, judge},
};
use crate::config::{Config, Flags};

/// Whether this host is fit for rcon, what is not, and how to mend it
#[derive(Debug, Parser)]
#[command(name = "rconctl doctor", version)]
pub struct DoctorFlags {
    /// The agent's configuration file
    #[arg(long, default_value = "/etc/rcond/rcond.toml")]
    config: PathBuf,
    /// For people, or one JSON object a line
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

#[derive(Debug, Clone, Copy, Default, ValueEnum)]
enum Format {
    #[default]
    Table,
    Json,
}

/// Looks, prints what it found, and fails where an agent cannot do its work.
pub fn run(flags: &DoctorFlags) -> ExitCode {
    let findings = examine(&flags.config);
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
                writeln!(out, "{verdict:<8} {subject:<11} {}", message.replace('\n', " "))?;
                if let Some(fix) = fix {
                    writeln!(out, "{:<20} fix: {fix}", "")?;
                }
            }
            Format::Json => {
                writeln!(out, "{}", json!({"Subject": subject, "Verdict": verdict.to_string(), "Message": message, "Fix": fix}))?
            }
        }
    }
    Ok(())
}

fn examine(file: &PathBuf) -> Vec<Finding> {
    if !nix::unistd::geteuid().is_root() {
        let message = "only root can find out what this host can do";
        return vec![Finding::bad("user", Verdict::Error, message, "`sudo rconctl doctor`")];
    }
    let flags = ["rcond".into(), "--config".into(), OsString::from(file)];
    match Config::load(&Flags::parse_from(flags)) {
        Ok(config) => judge(&Facts::gather(&config)),
        Err(error) => {
            let message = format!("{error:#}").trim().to_owned();
            vec![Finding::bad("settings", Verdict::Error, message, format!("correct `{}`", file.display()))]
        }
    }
}
