//! The typed instructions of a Dockerfile.
//!
//! Strings are as written, with their quotes and variables: the planner passes them to an [`Expander`](rcon_expand::Expander).
//! A field that is never expanded says so.

use std::time::Duration;

use super::MountFlag;

/// A parsed Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dockerfile {
    /// The escape character: `\`, or the one of `# escape=`.
    pub escape: char,
    /// The frontend of `# syntax=`.
    pub frontend: Option<String>,
    /// The value of `# check=`.
    pub check: Option<String>,
    /// The `ARG` instructions before the first `FROM`.
    pub global_args: Vec<(Location, Vec<Arg>)>,
    /// At least one.
    pub stages: Vec<Stage>,
    /// Messages about text that is valid but probably saved by mistake.
    pub warnings: Vec<String>,
}

/// Where an instruction is, and how it was written.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Location {
    /// The first line, counted from 1.
    pub line: usize,
    /// The last line, including here-documents.
    pub end_line: usize,
    /// The instruction with continued lines joined, without the bodies of here-documents.
    pub text: String,
}

/// A `FROM` and the instructions up to the next one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stage {
    /// The location of `FROM`.
    pub location: Location,
    /// An image, an earlier stage or `scratch`.
    pub base: String,
    /// The name after `AS`, in lower case. Never expanded. Two stages may have the same name.
    pub name: Option<String>,
    /// The value of `--platform`.
    pub platform: Option<String>,
    /// The instructions after `FROM`.
    pub instructions: Vec<Instruction>,
}

/// An instruction of a stage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instruction {
    /// Its lines and text.
    pub location: Location,
    /// Its keyword and arguments.
    pub kind: Kind,
}

/// The keyword and arguments of an instruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// `ADD`.
    Add(Add),
    /// `ARG`, with at least one variable.
    Arg(Vec<Arg>),
    /// `CMD`.
    Cmd(Command),
    /// `COPY`.
    Copy(CopyFrom),
    /// `ENTRYPOINT`.
    Entrypoint(Command),
    /// `ENV`: names and values.
    Env(Vec<(String, String)>),
    /// `EXPOSE`, sorted as text. Each item may expand to several ports.
    Expose(Vec<String>),
    /// `HEALTHCHECK`.
    Healthcheck(Healthcheck),
    /// `LABEL`: names and values.
    Label(Vec<(String, String)>),
    /// `MAINTAINER`. Never expanded.
    Maintainer(String),
    /// `ONBUILD`: the trigger as an image stores it, for [`parse_trigger`](super::parse_trigger).
    Onbuild(String),
    /// `RUN`.
    Run(Run),
    /// `SHELL`, not empty. Never expanded.
    Shell(Vec<String>),
    /// `STOPSIGNAL`.
    StopSignal(String),
    /// `USER`.
    User(String),
    /// `VOLUME`.
    Volume(Vec<String>),
    /// `WORKDIR`.
    Workdir(String),
}

/// A variable that `ARG` declares.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Arg {
    /// The text before `=`.
    pub name: String,
    /// The text after `=`, if there is one.
    pub default: Option<String>,
}

/// The command of `RUN`, `CMD` or `ENTRYPOINT`. Never expanded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// A JSON array, which may be empty.
    Exec(Vec<String>),
    /// One argument for the stage's shell, which may be empty.
    Shell(String),
}

/// The arguments of `RUN`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// The command. Here-documents are already part of it.
    pub command: Command,
    /// A lone here-document that starts with `#!`. It is mounted with mode 0755 in [`SCRIPT_DIRECTORY`](super::SCRIPT_DIRECTORY),
    /// and `command` is its path.
    pub script: Option<InlineFile>,
    /// The values of `--mount`.
    pub mounts: Vec<MountFlag>,
    /// The value of `--network`.
    pub network: Network,
}

/// The network of a `RUN` step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Network {
    /// The network of the build.
    #[default]
    Default,
    /// Only a loopback interface.
    None,
    /// The host's network namespace.
    Host,
}

/// A file that a here-document defines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InlineFile {
    /// The delimiter without quotes. It may contain `/` and `..`.
    pub name: String,
    /// The body, without leading tabs after `<<-`.
    pub content: String,
    /// Whether the body is passed to [`Expander::heredoc`](rcon_expand::Expander::heredoc).
    pub expand: bool,
}

/// The arguments that `COPY` and `ADD` share. A flag with an empty value is `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Transfer {
    /// Paths, patterns or URLs.
    pub sources: Vec<String>,
    /// Here-documents, which are copied after `sources`.
    pub inline: Vec<InlineFile>,
    /// The last argument.
    pub destination: String,
    /// The value of `--chown`.
    pub chown: Option<String>,
    /// The value of `--chmod`, for [`Chmod::parse`](super::Chmod::parse).
    pub chmod: Option<String>,
    /// The value of `--link`.
    pub link: bool,
    /// The values of `--exclude`. Never expanded.
    pub exclude: Vec<String>,
}

/// The arguments of `COPY`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyFrom {
    /// Sources, destination and common flags.
    pub transfer: Transfer,
    /// The value of `--from`. Never expanded.
    pub from: Option<String>,
    /// The value of `--parents`.
    pub parents: bool,
}

/// The arguments of `ADD`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Add {
    /// Sources, destination and common flags.
    pub transfer: Transfer,
    /// The value of `--checksum`.
    pub checksum: Option<String>,
    /// The value of `--keep-git-dir`.
    pub keep_git_dir: Option<bool>,
    /// The value of `--unpack`.
    pub unpack: Option<bool>,
}

/// The arguments of `HEALTHCHECK`. Never expanded. Zero selects the default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Healthcheck {
    /// As in an image's configuration: `NONE`, `CMD` and arguments, or `CMD-SHELL` and a command.
    pub test: Vec<String>,
    /// The value of `--interval`.
    pub interval: Duration,
    /// The value of `--timeout`.
    pub timeout: Duration,
    /// The value of `--start-period`.
    pub start_period: Duration,
    /// The value of `--start-interval`.
    pub start_interval: Duration,
    /// The value of `--retries`.
    pub retries: u32,
}
