//! Exec instances: the bodies that create and start one, and its document.

use base64::{Engine, engine::general_purpose::STANDARD};
use rcon_proto::v1;
use rcon_types::Failure;
use serde::Deserialize;
use serde_json::{Value, json};

use super::window_size;
use crate::{container::detach_keys::DetachKeys, invalid};

/// The body of `POST /containers/ID/exec`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ExecConfig {
    attach_stdin: bool,
    attach_stdout: bool,
    attach_stderr: bool,
    console_size: Vec<u32>,
    detach_keys: String,
    tty: bool,
    env: Vec<String>,
    cmd: Vec<String>,
    privileged: bool,
    user: String,
    working_dir: String,
}

/// The body of `POST /exec/ID/start`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ExecStart {
    /// Answer once the process runs, and discard its output.
    pub detach: bool,
    /// Send the output without frames.
    pub tty: bool,
    console_size: Vec<u32>,
}

/// A command that was registered for a container.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ExecInstance {
    /// 64 hexadecimal digits.
    pub id: String,
    /// The container and the process.
    pub head: v1::ExecHead,
    /// Whether the client gets standard output.
    pub stdout: bool,
    /// Whether it gets standard error.
    pub stderr: bool,
    /// Empty: the default keys.
    pub detach_keys: String,
    /// Where it is in its life.
    pub state: ExecState,
    /// In the host's namespace; 0 before the start.
    pub pid: u32,
}

/// The state of an exec instance; it only advances.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ExecState {
    /// Not started.
    #[default]
    Created,
    /// Starting or running.
    Running,
    /// With this exit code.
    Exited(i32),
}

impl ExecConfig {
    /// An instance for `container`, still without an id.
    ///
    /// # Errors
    /// When there is no command, or the detach keys are malformed.
    pub fn instance(self, container: String) -> Result<ExecInstance, Failure> {
        if self.cmd.is_empty() {
            return Err(invalid("No exec command specified"));
        }
        if !self.detach_keys.is_empty() && DetachKeys::from_api(&self.detach_keys).is_none() {
            return Err(invalid(format!("Invalid escape keys ({}) provided", self.detach_keys)));
        }
        let head = v1::ExecHead {
            container,
            command: self.cmd,
            env: self.env,
            user: self.user,
            workdir: self.working_dir,
            tty: self.tty,
            stdin: self.attach_stdin,
            size: window_size(&self.console_size),
            privileged: self.privileged,
        };
        Ok(ExecInstance {
            head,
            stdout: self.attach_stdout,
            stderr: self.attach_stderr,
            detach_keys: self.detach_keys,
            ..Default::default()
        })
    }
}

impl ExecStart {
    /// The size that the terminal starts with.
    #[must_use]
    pub fn size(&self) -> Option<v1::WindowSize> {
        window_size(&self.console_size)
    }
}

impl ExecInstance {
    /// The command as events have it: the program, a space, and the arguments.
    #[must_use]
    pub fn command_line(&self) -> String {
        self.head.command.split_first().map(|(program, arguments)| format!("{program} {}", arguments.join(" "))).unwrap_or_default()
    }

    /// The document of `GET /exec/ID/json`.
    #[must_use]
    pub fn document(&self) -> Value {
        let v1::ExecHead { container, command, user, tty, stdin, privileged, .. } = &self.head;
        let arguments = command.get(1..).unwrap_or_default();
        let mut process = json!({"tty": tty, "entrypoint": command.first(), "arguments": arguments, "privileged": privileged});
        if !user.is_empty() {
            process["user"] = user.as_str().into();
        }
        let exit_code = if let ExecState::Exited(code) = self.state { Some(code) } else { None };
        let keys = self.detach_keys.parse::<DetachKeys>().map(|keys| STANDARD.encode(keys.bytes())).unwrap_or_default();
        json!({
            "ID": self.id,
            "Running": self.state == ExecState::Running,
            "ExitCode": exit_code,
            "ProcessConfig": process,
            "OpenStdin": stdin,
            "OpenStdout": self.stdout,
            "OpenStderr": self.stderr,
            "CanRemove": false,
            "ContainerID": container,
            "DetachKeys": keys,
            "Pid": self.pid,
        })
    }
}
