//! One `rconctl` command. It is a child of the test and uses a manager's socket, so killing it leaves no process behind.

use std::{
    fs::{self, File},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{self, Child, Stdio},
    thread::park_timeout,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use rcon_lab::Lab;

use super::{
    release::{STACK, USERS},
    steps::{Call, Command},
};

/// Shorter than the time between two writes of a client.
const POLL: Duration = Duration::from_millis(2);

/// Dropping it kills the process, and prints its output.
pub struct Client {
    process: Child,
    directory: PathBuf,
    call: Call,
}

impl Client {
    /// Starts the command in the lab's directory `name`.
    pub fn start(lab: &Lab, rconctl: &Path, (name, call): (&str, Call), witness: SocketAddr) -> anyhow::Result<Self> {
        let ((command, host), directory) = (call, lab.directory().join(name));
        fs::create_dir_all(&directory)?;
        let words = match command {
            Command::Deploy(release) => {
                fs::write(directory.join("compose.yaml"), release.compose_file(witness))?;
                fs::write(directory.join("users"), USERS)?;
                "stack deploy --detach=false --prune --resolve-image never -c compose.yaml"
            }
            Command::Rollback => "stack rollback",
            Command::Remove => "stack rm",
        };
        let socket = lab.status()?.hosts.into_iter().find(|known| known.name == host).and_then(|known| known.socket);
        let output = File::create(directory.join("output"))?;
        let mut process = process::Command::new(rconctl);
        process.arg("--host").arg(socket.context("the host is off")?).args(words.split(' ')).arg(STACK);
        process.current_dir(&directory).env("RCON_CONFIG", &directory).env("DOCKER_CONFIG", &directory);
        let process = process.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).spawn()?;
        Ok(Self { process, directory, call })
    }

    /// Also returns when it has ended.
    pub fn wait_until_it_names_a_service(&mut self, deadline: Duration) -> anyhow::Result<()> {
        self.wait(deadline, |client| client.output().contains("service"))
    }

    /// Waits for its end, and returns whether it has exited with 0.
    pub fn succeeds(&mut self, deadline: Duration) -> anyhow::Result<bool> {
        self.wait(deadline, |_| false)?;
        Ok(self.process.wait()?.success())
    }

    /// A command that has ended already keeps its exit code.
    pub fn kill(&mut self) {
        let _ = self.process.kill();
    }

    fn wait(&mut self, deadline: Duration, is_enough: impl Fn(&Self) -> bool) -> anyhow::Result<()> {
        let begin = Instant::now();
        while self.process.try_wait()?.is_none() && !is_enough(self) {
            ensure!(begin.elapsed() < deadline, "{:?} has not ended within {deadline:?}", self.call);
            park_timeout(POLL.max(begin.elapsed() / 100));
        }
        Ok(())
    }

    fn output(&self) -> String {
        fs::read_to_string(self.directory.join("output")).unwrap_or_default()
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.kill();
        let status = self.process.wait().map_or_else(|error| error.to_string(), |status| status.to_string());
        println!("  {:?}: {status}", self.call);
        self.output().lines().for_each(|line| println!("    {line}"));
    }
}
