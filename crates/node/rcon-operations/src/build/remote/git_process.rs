//! Runs the node's `git` without the node's configuration or keys, so that a checkout is the same on every node.

use std::{
    fs::{self, File},
    io,
    os::fd::AsRawFd,
    path::Path,
    process::Stdio,
    time::Duration,
};

use rcon_types::{Failure, FailureKind};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    process::Command,
};

use super::{
    super::{
        blocking, internal,
        ssh::{Access, SshSocket},
    },
    Remotes,
    address::{WebAddress, known_host},
    file_error, invalid,
};

/// The most output of a command that is kept.
const OUTPUT_BYTES: u64 = 1 << 20;
/// The most lines of Git's that a failure shows, and the most characters of each.
const SHOWN: (usize, usize) = (6, 300);
/// How often the size of a repository is checked while Git runs.
const MEASURE_INTERVAL: Duration = Duration::from_secs(2);
/// The id of the SSH agent that Git uses.
const AGENT: &str = "default";

/// Sets the umask, and kills Git with its helpers when standard input closes. That happens also if `rcond` is killed.
const SUPERVISOR: &str = r#"umask 022
exec 3<&0 </dev/null
(read -r _ <&3; kill -s KILL 0) >/dev/null 2>&1 &
git "$@" 3<&-
status=$?
kill -s KILL $!
wait 2>/dev/null
exit $status"#;

/// Variables of the daemon that Git gets, in upper or lower case.
const INHERITED: [&str; 7] = ["PATH", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"];

const ENVIRONMENT: [(&str, &str); 7] = [
    ("HOME", "/dev/null"),
    ("GIT_CONFIG_NOSYSTEM", "1"),
    ("GIT_TERMINAL_PROMPT", "0"),
    // A submodule must not name a path or a command of the node.
    ("GIT_ALLOW_PROTOCOL", "http:https:git:ssh"),
    ("GIT_HTTP_LOW_SPEED_LIMIT", "1"),
    ("GIT_HTTP_LOW_SPEED_TIME", "120"),
    // The server's key must be in the client's known hosts, or in /etc/ssh/ssh_known_hosts.
    (
        "GIT_SSH_COMMAND",
        "ssh -F /dev/null -o BatchMode=yes -o IdentityFile=none -o StrictHostKeyChecking=yes \
         -o UserKnownHostsFile=${KNOWN_HOSTS:-/dev/null} -o ConnectTimeout=30 -o ServerAliveInterval=40 -o LogLevel=ERROR",
    ),
];

/// The Git commands for one repository.
pub struct Git<'a> {
    remotes: &'a Remotes,
    directory: &'a Path,
    known_host: String,
    /// Passed in the environment, so that a secret is in no file and on no command line.
    settings: Vec<(String, String)>,
}

impl<'a> Git<'a> {
    /// `directory` is private to the repository.
    pub fn new(remote: &str, directory: &'a Path, remotes: &'a Remotes) -> Self {
        let fixed = [("gc.auto", "0"), ("maintenance.auto", "false"), ("core.logAllRefUpdates", "false"), ("init.defaultBranch", "master")];
        let mut settings = Vec::from(fixed.map(|(key, value)| (key.to_owned(), value.to_owned())));
        if let Some(address @ WebAddress { scheme, login, host, .. }) = WebAddress::of(remote) {
            // Both apply to submodules on the same server, and to no others.
            let server = format!("{scheme}://{host}/");
            if let Some(login) = login {
                settings.push((format!("url.{scheme}://{login}@{host}/.insteadOf"), server));
            } else if let Some(header) = remotes.credentials.for_git(&address) {
                settings.push((format!("http.{server}.extraHeader"), format!("Authorization: {header}")));
            }
        }
        Self { remotes, directory, known_host: known_host(remote), settings }
    }

    /// Runs a command in `working_directory`, and returns its output. A failure of Git itself has the kind `InvalidArgument`.
    pub async fn run(&self, working_directory: &Path, arguments: &[&str]) -> Result<String, Failure> {
        let mut command = self.command(arguments);
        let _agent = Box::pin(self.forward_agent(&mut command)).await?;
        let mut child = command.current_dir(working_directory).spawn().map_err(internal("could not start Git"))?;
        let (input, output, errors) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let finished = tokio::select! {
            finished = self.remotes.bounded(async { tokio::try_join!(read(output), read(errors), child.wait()) }) => finished,
            failure = self.outgrows_limit() => Err(failure),
        };
        drop(input);
        // Git must have stopped before its directory is removed.
        child.wait().await.map_err(internal("could not wait for Git"))?;
        let (output, errors, status) = finished?.map_err(internal("could not read the output of Git"))?;
        match status.code() {
            Some(0) => Ok(output),
            Some(127) => {
                Err(Failure::new(FailureKind::FailedPrecondition, "this node has no `git`").hint("install the package `git` on it"))
            }
            _ => {
                let mut failure = invalid(format!("`git {}` failed with {status}", arguments[0]));
                let printable = |line: &str| line.chars().filter(|character| !character.is_control()).take(SHOWN.1).collect::<String>();
                failure.causes.extend(errors.lines().filter(|line| !line.is_empty()).take(SHOWN.0).map(printable));
                Err(failure.hint(if errors.contains("Host key verification failed") {
                    "verify the server's host key by logging in with `ssh` from the machine where rconctl runs, and build with \
                     `--ssh default`; or put the key into /etc/ssh/ssh_known_hosts on the node"
                } else {
                    "check the address; a private repository needs `--ssh default` or the secret `GIT_AUTH_TOKEN`"
                }))
            }
        }
    }

    /// Fails if the repository takes more disk space than a download may.
    pub async fn check_size(&self) -> Result<(), Failure> {
        let directory = self.directory.to_owned();
        self.remotes.check_size(blocking(move || Ok(rcon_engine::directory_bytes(&directory))).await?)
    }

    async fn outgrows_limit(&self) -> Failure {
        loop {
            tokio::time::sleep(MEASURE_INTERVAL).await;
            if let Err(failure) = self.check_size().await {
                return failure;
            }
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let inherited = std::env::vars_os().filter(|(name, _)| INHERITED.iter().any(|known| name.eq_ignore_ascii_case(known)));
        let mut command = Command::new("/bin/sh");
        // The supervisor kills its whole process group.
        command.args(["-c", SUPERVISOR, "git"]).args(arguments).process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.env_clear().envs(inherited).envs(ENVIRONMENT).env("GIT_CEILING_DIRECTORIES", &self.remotes.parts.scratch);
        command.env("GIT_CONFIG_COUNT", self.settings.len().to_string());
        for (index, (key, value)) in self.settings.iter().enumerate() {
            command.env(format!("GIT_CONFIG_KEY_{index}"), key).env(format!("GIT_CONFIG_VALUE_{index}"), value);
        }
        command
    }

    /// Gives a command the client's SSH agent and its keys of the server, until the result is dropped.
    async fn forward_agent(&self, command: &mut Command) -> Result<Option<(SshSocket, File)>, Failure> {
        let agents = &self.remotes.parts.ssh;
        if !agents.has(AGENT) {
            return Ok(None);
        }
        let known_hosts = self.directory.join("known_hosts");
        if !known_hosts.exists() {
            let lines = agents.known_hosts(AGENT, self.known_host.clone()).await.unwrap_or_default();
            fs::write(&known_hosts, lines).map_err(file_error("write", &known_hosts))?;
        }
        let socket = agents.listen(AGENT, &self.directory.join("agent"), Access { uid: 0, gid: 0, mode: 0o600 })?;
        // The real path may be longer than the 107 bytes of a socket address.
        let directory = File::open(self.directory).map_err(file_error("open", self.directory))?;
        let descriptors = fs::canonicalize("/proc/self/fd").map_err(internal("could not read /proc"))?;
        command.env("SSH_AUTH_SOCK", descriptors.join(format!("{}/agent", directory.as_raw_fd())));
        command.env("KNOWN_HOSTS", descriptors.join(format!("{}/known_hosts", directory.as_raw_fd())));
        Ok(Some((socket, directory)))
    }
}

/// Reads a pipe to its end, and keeps the start.
async fn read(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(mut pipe) = pipe {
        (&mut pipe).take(OUTPUT_BYTES).read_to_end(&mut bytes).await?;
        tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await?;
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
