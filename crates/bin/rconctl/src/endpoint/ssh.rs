//! A daemon on another host, through the system's `ssh` and `rconctl system dial-stdio` at its far end.

use std::{
    convert::Infallible,
    io,
    process::Stdio,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use nix::sys::signal::{SigHandler, Signal, signal};
use rcon_rpc::{ByteStream, Channel};
use rcon_types::{Failure, FailureKind, MutexExt, ssh::SshDestination, text::escape_controls_multiline};
use tokio::{
    io::{AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader},
    process::Child,
    time::timeout,
};

use crate::os::Os;

/// What `dial-stdio` prints before the daemon's first byte. Whatever a login script has printed ends there.
pub const READY: &str = "rcon-dial-stdio 1\n";
/// How long logging in may take, a password and a second factor included.
const LOGIN: Duration = Duration::from_secs(120);
/// A login that takes longer than this may be waiting for the user, so the messages of `ssh` are shown. A quicker one prints no banner.
const QUIET_LOGIN: Duration = Duration::from_secs(2);
/// How long the last messages of a failed `ssh` are waited for.
const LAST_WORDS: Duration = Duration::from_secs(2);
/// The pause after a failed reconnection. A firewall may admit only six connections in 30 s.
const RECONNECT_PAUSE: Duration = Duration::from_secs(6);
/// The most that is read of a login script's output, and kept of the errors of `ssh`.
const MAX_OUTPUT_BYTES: u64 = 64 * 1024;
/// The last lines of those errors that are shown.
const SHOWN_LINES: usize = 20;

/// A remote command that prints [`READY`] and then carries a stream.
#[derive(Clone)]
pub struct Call {
    /// From [`command_line`].
    pub arguments: Vec<String>,
    /// What is written to it first. It may be a password.
    pub input: String,
    /// Whether the messages of `ssh` are shown while it takes long, as the login may be waiting for the user.
    pub shows_messages: bool,
    /// The message of its failure.
    pub during: String,
}

/// What became of the logins of one command.
#[derive(Default)]
pub struct Logins {
    has_succeeded: bool,
    failure: Option<(Instant, Failure)>,
}

impl Logins {
    /// Whether the next login may ask the user, or the failure that stands for it. A failed first login is final, and so is a refused
    /// one. Any other is tried again without questions, as the host may be rebooting.
    pub fn may_ask(&self, now: Instant) -> Result<bool, Failure> {
        match &self.failure {
            None => Ok(true),
            Some((time, failure)) if self.has_succeeded && !has_question(failure) && now >= *time + RECONNECT_PAUSE => Ok(false),
            Some((_, failure)) => Err(failure.clone()),
        }
    }

    /// Notes how a login has ended.
    pub fn note(&mut self, failure: Option<&Failure>) {
        self.has_succeeded |= failure.is_none();
        self.failure = failure.map(|failure| (Instant::now(), failure.clone()));
    }
}

/// A channel to the daemon there. `ssh` starts with the first call.
pub fn connect(destination: SshDestination) -> Channel {
    let shared = Arc::new((destination, Mutex::new(Logins::default())));
    rcon_rpc::connect_stream(move || {
        let shared = shared.clone();
        async move {
            let (destination, logins) = &*shared;
            let may_ask = logins.locked().may_ask(Instant::now())?;
            let opened = Box::pin(open(dial(destination, may_ask, &[]))).await;
            logins.locked().note(opened.as_ref().err());
            opened
        }
    })
}

/// The call of `dial-stdio` there, after the words of `prefix`.
pub fn dial(destination: &SshDestination, may_ask: bool, prefix: &[&str]) -> Call {
    let arguments = arguments(destination, if may_ask { &[] } else { &["BatchMode=yes"] }, prefix);
    let during = format!("could not reach rcond on `{}` through ssh", destination.host);
    Call { arguments, input: String::new(), shows_messages: may_ask, during }
}

/// The arguments of `ssh` that run `dial-stdio` there, after the words of `prefix`.
pub fn arguments(destination: &SshDestination, options: &[&str], prefix: &[&str]) -> Vec<String> {
    let mut command = [prefix, &["rconctl"]].concat();
    command.extend(destination.socket.iter().flat_map(|socket| ["-H", socket.as_str()]));
    command.extend(["system", "dial-stdio"]);
    command_line(destination, options, &command)
}

/// The arguments with which `ssh` has the user's login shell run `command`.
pub fn command_line(destination: &SshDestination, options: &[&str], command: &[&str]) -> Vec<String> {
    let SshDestination { host, user, port, .. } = destination;
    let mut words = vec!["-T".to_owned()];
    // Settings for interactive logins to the same host must not break this one.
    for option in ["ConnectTimeout=30", "RemoteCommand=none", "ClearAllForwardings=yes"].iter().chain(options) {
        words.extend(["-o", *option].map(str::to_owned));
    }
    words.extend(user.iter().flat_map(|user| ["-l".to_owned(), user.clone()]));
    words.extend(port.iter().flat_map(|port| ["-p".to_owned(), port.to_string()]));
    words.extend(["--", host.as_str()].iter().chain(command).map(|word| (*word).to_owned()));
    words
}

/// Starts the command, and returns its input and output once it is ready.
pub async fn open(call: Call) -> Result<impl ByteStream + use<>, Failure> {
    let Call { arguments, input: first_input, shows_messages, during } = call;
    let failed = |why: String| Failure::new(FailureKind::Unavailable, why).during(during.clone());
    let mut ssh = spawn(&arguments).map_err(|error| failed(format!("could not run `ssh`: {error}")).hint("install OpenSSH's client"))?;
    let (Some(mut input), Some(output), Some(errors)) = (ssh.stdin.take(), ssh.stdout.take(), ssh.stderr.take()) else {
        return Err(failed("`ssh` has no pipes".to_owned()));
    };
    // If `ssh` has ended already, its messages say why.
    let _ = input.write_all(first_input.as_bytes()).await;
    let show = move |text: &str| {
        if shows_messages {
            eprint!("{}", escape_controls_multiline(text));
        }
    };
    let mut errors = Messages { source: errors, text: Vec::new() };
    let mut output = BufReader::new(output);
    let login = tokio::select! {
        login = timeout(LOGIN, skip_to_ready(&mut output)) => login,
        never = errors.show_after(QUIET_LOGIN, show) => match never {},
    };
    match login {
        Ok(Ok(())) => {
            rcon_spawn::task(async move { errors.read_all().await });
            // It ends when its input does.
            rcon_spawn::task(async move { ssh.wait().await });
            Ok(tokio::io::join(output, input))
        }
        Ok(Err(printed)) => {
            let status = timeout(LAST_WORDS, ssh.wait()).await.ok().and_then(Result::ok);
            // A process that `ssh` started may keep the pipe open; what was read until then is shown.
            let _ = timeout(LAST_WORDS, errors.read_all()).await;
            let errors = String::from_utf8_lossy(&errors.text);
            let mut failure = Failure::new(FailureKind::Unavailable, during);
            failure.causes = last_lines(&format!("{printed}\n{errors}"));
            Err(failure.hint(remedy(status.and_then(|status| status.code()))))
        }
        Err(_) => Err(failed(format!("no login within {} s", LOGIN.as_secs())).hint(remedy(None))),
    }
}

/// Starts `ssh` in our process group, where it can ask for a password. Ctrl-C is meant for the container and must not end it.
#[allow(unsafe_code)]
pub fn spawn(arguments: &[String]) -> io::Result<Child> {
    let mut command = Os::CURRENT.dependent_command("ssh");
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    // SAFETY: between fork and exec the closure makes two async-signal-safe system calls, and installs no handler.
    unsafe {
        command.pre_exec(|| {
            signal(Signal::SIGINT, SigHandler::SigIgn)?;
            signal(Signal::SIGQUIT, SigHandler::SigIgn)?;
            Ok(())
        });
    }
    command.spawn()
}

/// Reads up to and including [`READY`]. If the output ends without it, that output is the error.
async fn skip_to_ready(output: &mut (impl AsyncBufRead + Unpin)) -> Result<(), String> {
    let (mut limited, mut read) = (output.take(MAX_OUTPUT_BYTES), Vec::new());
    while limited.read_until(b'\n', &mut read).await.is_ok_and(|length| length > 0) {
        if read.ends_with(READY.as_bytes()) {
            return Ok(());
        }
    }
    Err(String::from_utf8_lossy(&read).into_owned())
}

/// The standard error of `ssh`. Its start is kept; the rest is read too, so that `ssh` never blocks on it.
struct Messages<R> {
    source: R,
    text: Vec<u8>,
}

impl<R: AsyncRead + Unpin> Messages<R> {
    /// Reads once; false at the end, or after a failure.
    async fn read_some(&mut self) -> bool {
        let mut buffer = [0; 1024];
        let length = self.source.read(&mut buffer).await.unwrap_or(0);
        if (self.text.len() as u64) < MAX_OUTPUT_BYTES {
            self.text.extend_from_slice(&buffer[..length]);
        }
        length > 0
    }

    async fn read_all(&mut self) {
        while self.read_some().await {}
    }

    /// Reads until it is cancelled. If `ssh` still runs after `quiet`, all that it has written and writes is passed to `show`.
    async fn show_after(&mut self, quiet: Duration, mut show: impl FnMut(&str)) -> Infallible {
        let (mut open, mut shown) = (timeout(quiet, self.read_all()).await.is_err(), 0);
        while open {
            show(&String::from_utf8_lossy(&self.text[shown..]).replace('\r', ""));
            shown = self.text.len();
            open = self.read_some().await;
        }
        std::future::pending().await
    }
}

/// Whether a login with `BatchMode` has failed where ssh would have asked the user.
pub fn has_question(failure: &Failure) -> bool {
    failure.causes.iter().any(|line| line.contains("Permission denied") || line.contains("Host key verification failed"))
}

/// The end of a remote command's errors, as the causes of a failure.
pub fn last_lines(errors: &str) -> Vec<String> {
    let line = |line: &str| line.trim().trim_start_matches("error: ").trim_start_matches("caused by: ").to_owned();
    let lines: Vec<String> = errors.lines().map(line).filter(|line| !line.is_empty() && !line.starts_with("hint: ")).collect();
    lines[lines.len().saturating_sub(SHOWN_LINES)..].to_vec()
}

/// By the exit code of `ssh`, which is the remote command's unless the login failed.
const fn remedy(code: Option<i32>) -> &'static str {
    match code {
        Some(1) => "check that rcond runs there, and that the user is root or in the group that may use its socket",
        Some(125) => "upgrade rconctl on that host",
        Some(126 | 127) => "install rconctl on that host, in the PATH of a non-interactive login",
        _ => "check that `ssh` alone logs in to that host and can run a command",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_follows_the_end_of_the_options() {
        let words = arguments(&"ssh://admin@[fd00::1]:2222/run/r.sock".parse().unwrap(), &[], &[]).join(" ");
        assert!(words.ends_with(" -l admin -p 2222 -- fd00::1 rconctl -H /run/r.sock system dial-stdio"), "{words}");
    }

    #[test]
    fn only_a_reconnection_that_was_not_refused_is_tried_again_and_it_asks_nothing() {
        for (was_connected, cause, expected) in
            [(true, "Connection refused", Some(false)), (false, "Connection refused", None), (true, "Permission denied", None)]
        {
            let mut logins = Logins { has_succeeded: was_connected, failure: None };
            assert_eq!(logins.may_ask(Instant::now()), Ok(true));
            let before = Instant::now();
            logins.note(Some(&Failure::new(FailureKind::Unavailable, cause).during("no login")));
            assert_eq!([before, Instant::now() + RECONNECT_PAUSE].map(|now| logins.may_ask(now).ok()), [None, expected], "{cause}");
        }
    }

    #[tokio::test]
    async fn the_messages_of_a_login_that_waits_are_shown_while_it_waits() {
        let (mut ssh, source) = tokio::io::duplex(64);
        let mut messages = Messages { source, text: Vec::new() };
        let (sender, mut shown) = tokio::sync::mpsc::channel(8);
        ssh.write_all(b"visit https://login.example\r\n").await.unwrap();
        tokio::select! {
            never = messages.show_after(Duration::from_millis(10), |text| sender.try_send(text.to_owned()).unwrap()) => match never {},
            () = async {
                assert_eq!(shown.recv().await.unwrap(), "visit https://login.example\n");
                ssh.write_all(b"done\n").await.unwrap();
                assert_eq!(shown.recv().await.unwrap(), "done\n");
            } => {}
        }
    }

    #[tokio::test]
    async fn the_output_of_a_login_script_is_skipped() {
        let text = format!("Welcome\nno newline{READY}frames");
        let mut output = text.as_bytes();
        assert_eq!(skip_to_ready(&mut output).await, Ok(()));
        assert_eq!(output, b"frames");
        assert_eq!(skip_to_ready(&mut &b"No shell\n"[..]).await, Err("No shell\n".to_owned()));
    }
}
