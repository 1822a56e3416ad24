//! One ssh login to a host, which all of its scripts and daemon connections share.
//!
//! Scripts, their variables and sudo's password travel on standard input, so none of them is on a command line.

use std::{io, net::IpAddr, path::PathBuf};

use rcon_provision::{Login, Privilege, REPORT_BEGINS};
use rcon_rpc::ByteStream;
use rcon_types::{Failure, FailureKind, ssh::SshDestination};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    net::lookup_host,
    time::timeout,
};

use super::limits;
use crate::{
    connect::Agent,
    endpoint::ssh::{self, Call},
};

const COMMON: &str = include_str!("scripts/common.sh");
const LOGIN: &str = include_str!("scripts/login.sh");
/// `-k` makes sudo read the password every time, so that it never reaches the command instead.
const SUDO_WITH_PASSWORD: &str = "sudo -k -S -p '' ";
const CHECK_LOGIN: &str = "check that `ssh` alone logs in to that host and can run a command";

/// A shell script with the values of its variables.
#[derive(Clone, Copy)]
pub struct Script<'a>(pub &'a str, pub &'a [(&'a str, &'a str)]);

impl Script<'_> {
    /// The braces make a truncated script a syntax error.
    fn text(self) -> String {
        let assign = |(name, value): &(&str, &str)| format!("{name}='{}'\n", value.replace('\'', r"'\''"));
        format!("{{\n{}{COMMON}{}\n}}", self.1.iter().map(assign).collect::<String>(), self.0)
    }
}

/// Where to log in, and the control socket of that login.
#[derive(Clone)]
pub struct Target {
    /// As the user has written it, without `ssh://`.
    pub name: String,
    pub destination: SshDestination,
    pub control_socket: PathBuf,
}

/// The `ssh` that owns the control socket. It ends when this is dropped.
pub struct Master {
    _stream: Box<dyn ByteStream>,
}

impl Target {
    /// Logs in. Unless `may_ask`, ssh fails where it would ask for a password or about a host key.
    pub async fn log_in(&self, may_ask: bool) -> Result<Master, Failure> {
        let mut options = vec!["ControlMaster=yes", "ControlPersist=no", "ServerAliveInterval=15"];
        options.extend((!may_ask).then_some("BatchMode=yes"));
        let arguments = self.arguments(&options, &format!("echo {} && exec cat", ssh::READY.trim_end()));
        let call = Call { arguments, input: String::new(), shows_messages: true, during: format!("could not log in to {}", self.name) };
        // The other remedies of `open` are about rconctl and rcond, which a login does not run.
        let stream = Box::pin(ssh::open(call)).await.map_err(|failure| failure.hint(CHECK_LOGIN))?;
        Ok(Master { _stream: Box::new(stream) })
    }

    /// Whether ssh's configuration leads through a jump host or a proxy command. If ssh fails here, the login reports why.
    pub async fn has_proxy(&self) -> bool {
        names_proxy(&self.settings().await)
    }

    /// The address behind the name or alias; of IPv4 if it has one. A name behind a proxy means nothing here.
    async fn address(&self) -> Option<IpAddr> {
        let settings = self.settings().await;
        let name = settings.lines().find_map(|line| line.strip_prefix("hostname "));
        if let Ok(address) = name.unwrap_or(&self.destination.host).parse() {
            return Some(address);
        }
        let found = timeout(limits::LOOKUP, lookup_host((name.filter(|_| !names_proxy(&settings))?, 0))).await.ok()?.ok()?;
        found.map(|address| address.ip()).min_by_key(IpAddr::is_ipv6)
    }

    /// The output of `ssh -G`; empty if that fails.
    async fn settings(&self) -> String {
        let Ok(ssh) = ssh::spawn(&[vec!["-G".to_owned()], self.arguments(&[], "true")].concat()) else { return String::new() };
        let Ok(Ok(output)) = timeout(limits::SSH_SETTINGS, ssh.wait_with_output()).await else { return String::new() };
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn arguments(&self, options: &[&str], command: &str) -> Vec<String> {
        let path = format!("ControlPath={}", self.control_socket.display());
        ssh::command_line(&self.destination, &[&[path.as_str()], options].concat(), &[command])
    }
}

/// `settings` is the output of `ssh -G`.
fn names_proxy(settings: &str) -> bool {
    settings
        .lines()
        .filter_map(|line| line.split_once(' '))
        .any(|(key, value)| matches!(key, "proxyjump" | "proxycommand") && value != "none")
}

/// Runs commands through a login: as its user at first, then as root.
#[derive(Clone)]
struct Shell {
    target: Target,
    /// Precedes each command.
    sudo: &'static str,
    /// Precedes each input: empty, or a line.
    password: String,
}

impl Shell {
    fn arguments(&self, command: &str) -> Vec<String> {
        self.target.arguments(&["ControlMaster=no", "BatchMode=yes"], &format!("{}{command}", self.sudo))
    }

    /// Returns the standard output. A failure has the last lines of the standard error as its causes.
    async fn run(&self, command: &str, input: impl AsyncRead + Unpin) -> Result<String, Failure> {
        let failed = |error: io::Error| Failure::new(FailureKind::Internal, error.to_string()).during("could not run `ssh`");
        let mut ssh = ssh::spawn(&self.arguments(command)).map_err(failed)?;
        let (Some(mut stdin), Some(stdout), Some(stderr)) = (ssh.stdin.take(), ssh.stdout.take(), ssh.stderr.take()) else {
            return Err(failed(io::Error::other("it has no pipes")));
        };
        let mut input = AsyncReadExt::chain(self.password.as_bytes(), input);
        let send = async move {
            // A command that stops reading explains itself by its exit code, and an upload that ends early by its size.
            let _ = tokio::io::copy(&mut input, &mut stdin).await;
            let _ = stdin.shutdown().await;
        };
        let finished = timeout(limits::SCRIPT, Box::pin(async { tokio::join!(send, read_start(stdout), read_start(stderr), ssh.wait()) }));
        let late =
            |_| Failure::new(FailureKind::DeadlineExceeded, format!("the command has not ended within {} s", limits::SCRIPT.as_secs()));
        let ((), output, errors, status) = finished.await.map_err(late)?;
        let status = status.map_err(failed)?;
        if status.success() {
            return Ok(output);
        }
        let message =
            if status.code() == Some(255) { "the ssh connection was lost".to_owned() } else { format!("the command failed ({status})") };
        Err(Failure { causes: ssh::last_lines(&errors), ..Failure::new(FailureKind::FailedPrecondition, message) })
    }

    async fn script(&self, script: Script<'_>, upload: impl AsyncRead + Unpin) -> Result<String, Failure> {
        let text = script.text();
        // Every login shell reads this line alike, and dd leaves the rest of the input to the script.
        let command = format!("sh -c 'eval \"$(dd bs=1 count={} 2>/dev/null)\"'", text.len());
        self.run(&command, AsyncReadExt::chain(text.as_bytes(), upload)).await
    }
}

/// Keeps the start of an output, and drains the rest.
async fn read_start(mut source: impl AsyncRead + Unpin) -> String {
    let mut start = Vec::new();
    // A pipe that fails has ended; the exit code tells the rest.
    let _ = (&mut source).take(limits::MAX_OUTPUT_BYTES).read_to_end(&mut start).await;
    let _ = tokio::io::copy(&mut source, &mut tokio::io::sink()).await;
    String::from_utf8_lossy(&start).into_owned()
}

/// A host on which commands run as root.
pub struct Session {
    pub login: Login,
    /// The address that ssh has dialled.
    pub dialled: Option<IpAddr>,
    /// Its daemon, of this release or the previous one, through the host's own `rconctl`. The connection is opened again after a restart.
    pub agent: Agent,
    shell: Shell,
    _master: Master,
}

impl Session {
    /// Finds out how the user becomes root, and checks the password if sudo wants one.
    pub async fn new(target: Target, master: Master, password: Option<&str>) -> Result<Self, Failure> {
        let name = target.name.clone();
        let mut shell = Shell { target, sudo: "", password: String::new() };
        let output = shell.script(Script(LOGIN, &[("begins", REPORT_BEGINS)]), tokio::io::empty()).await;
        let login = output.and_then(|output| Login::parse(&output).ok_or_else(no_report));
        let login = login.map_err(|failure| failure.during(format!("could not run a shell script on {name}")))?;
        let denied = |why: &str| Failure::new(FailureKind::PermissionDenied, format!("{name}: the user {} {why}", login.user));
        match (login.privilege, password) {
            (Privilege::Root, _) => {}
            (Privilege::Sudo, _) => shell.sudo = "sudo -n ",
            (Privilege::None, _) => return Err(denied("is not root, and the host has no sudo").hint("log in as root")),
            (Privilege::SudoWithPassword, None) => {
                let checked = shell.run("sudo -k -n true", tokio::io::empty()).await;
                let causes = checked.err().map(|failure| failure.causes).unwrap_or_default();
                let hint = "add --ask-sudo-password, or log in as root; sudo must not require a terminal";
                return Err(Failure { causes, ..denied("cannot use sudo without a password").hint(hint) });
            }
            (Privilege::SudoWithPassword, Some(password)) => {
                (shell.sudo, shell.password) = (SUDO_WITH_PASSWORD, format!("{password}\n"));
                // Alone on the input: after a wrong password sudo would try the lines of a script.
                let checked = shell.run("true", tokio::io::empty()).await;
                let hint = "check the password, and that sudo lets the user run all commands";
                checked.map_err(|failure| Failure { causes: failure.causes, ..denied("was refused by sudo").hint(hint) })?;
            }
        }
        let (arguments, input) = (shell.arguments("rconctl system dial-stdio"), shell.password.clone());
        let call = Call { arguments, input, shows_messages: false, during: format!("could not reach rcond on {name}") };
        let agent = Agent::over(rcon_rpc::connect_stream(move || Box::pin(ssh::open(call.clone())))).for_any_format();
        let dialled = Box::pin(shell.target.address()).await;
        Ok(Self { login, dialled, agent, shell, _master: master })
    }

    /// As the user has written it.
    pub fn name(&self) -> &str {
        &self.shell.target.name
    }

    /// Runs a script, and returns its standard output.
    pub async fn run(&self, script: Script<'_>) -> Result<String, Failure> {
        self.upload(script, tokio::io::empty()).await
    }

    /// Runs a script that reads `file` from its standard input.
    pub async fn upload(&self, script: Script<'_>, file: impl AsyncRead + Unpin) -> Result<String, Failure> {
        Box::pin(self.shell.script(script, file)).await
    }
}

/// The failure of a script that has succeeded without printing its report.
pub fn no_report() -> Failure {
    Failure::new(FailureKind::Internal, "the script has printed no report")
        .hint("check that the login has a POSIX shell, and no forced command")
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_value_is_never_a_command_and_a_truncated_script_does_nothing() {
        let value = "it's $(echo) `echo` \\ \"\n";
        let text = Script("printf %s \"$value\"", &[("value", value)]).text();
        let output = |text: &str| Command::new("sh").args(["-c", text]).output().unwrap().stdout;
        assert_eq!(output(&text), value.as_bytes());
        assert_eq!(output(&text[..text.len() - 1]), b"");
    }

    #[test]
    fn a_jump_host_and_a_proxy_command_are_recognised_in_the_settings_of_ssh() {
        for (option, has_proxy) in [("ProxyJump=jump", true), ("ProxyCommand=nc %h %p", true), ("ProxyJump=none", false), ("Port=2", false)]
        {
            let Ok(output) = Command::new("ssh").args(["-G", "-F", "/dev/null", "-o", option, "host"]).output() else {
                eprintln!("SKIPPED: there is no ssh");
                return;
            };
            assert_eq!(names_proxy(&String::from_utf8_lossy(&output.stdout)), has_proxy, "{option}");
        }
    }

    #[test]
    fn apt_waits_for_another_apt_that_updates_the_lists() {
        if Command::new("apt-get").arg("--version").output().is_err() {
            eprintln!("SKIPPED: there is no apt-get");
            return;
        }
        // This apt has its own root and no sources. The other one holds the lock until ours pauses or ends.
        let scenario = r#"
            mkdir -p etc/apt var/lib/apt/lists/partial var/cache/apt/archives/partial var/lib/dpkg
            touch etc/apt/sources.list var/lib/dpkg/status
            printf 'Dir "%s/";\n' "$PWD" >apt.conf
            export APT_CONFIG="$PWD/apt.conf"
            trap 'touch release; wait' EXIT
            apt-get update -o "APT::Update::Pre-Invoke::=touch '$PWD/held'; until [ -e '$PWD/release' ]; do sleep 0.1; done" &
            until [ -e held ]; do kill -0 $!; sleep 0.1; done
            sleep() { touch release; wait; }
            if (apt_patience=0; apt_get update); then exit 1; fi
            is_apt_locked
            test ! -e release
            apt_get update
            test -e release
            if apt_get no-such-operation; then exit 1; fi"#;
        let directory = tempfile::tempdir().unwrap();
        let text = Script(&[include_str!("scripts/apt.sh"), scenario].concat(), &[]).text();
        let output = Command::new("sh").args(["-c", &text]).current_dir(directory.path()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}
