//! Which daemon a command talks to: the flags, the environment, and saved contexts.

mod address;
pub mod contexts;
pub mod failover;
pub mod same_host;
pub mod ssh;

use std::{env, ffi::OsStr, path::Path};

use clap::{Arg, Args, Command, builder::TypedValueParser, parser::ValueSource};

pub use address::Endpoint;
use contexts::{Contexts, DEFAULT_CONTEXT};

use crate::{
    DEFAULT_HOST,
    report::{Report, invalid},
};

// No doc comment: clap would make it the description of the program.
#[derive(Debug, Args)]
pub struct EndpointFlags {
    /// Daemon to talk to: the path of its socket, unix:///PATH or ssh://[USER@]HOST[:PORT]
    #[arg(short = 'H', long, env = "RCON_HOST", default_value = DEFAULT_HOST, global = true, value_parser = WithSource)]
    host: Host,
    /// Context to use instead of RCON_HOST, RCON_CONTEXT and the current one
    #[arg(long, value_name = "NAME", global = true)]
    context: Option<String>,
    /// Short for --context, before the command
    #[arg(short = 'c', value_name = "NAME", hide = true)]
    short_context: Option<String>,
    /// Whether the command must not fail over to another manager of the context.
    #[arg(skip)]
    pub is_for_one_host: bool,
}

/// The value of `--host`, and whether it was typed, taken from the environment, or is the default.
#[derive(Debug, Clone)]
struct Host(String, ValueSource);

#[derive(Clone)]
struct WithSource;

impl TypedValueParser for WithSource {
    type Value = Host;

    fn parse_ref(&self, command: &Command, flag: Option<&Arg>, value: &OsStr) -> Result<Host, clap::Error> {
        self.parse_ref_(command, flag, value, ValueSource::CommandLine)
    }

    fn parse_ref_(&self, command: &Command, flag: Option<&Arg>, value: &OsStr, source: ValueSource) -> Result<Host, clap::Error> {
        Ok(Host(clap::builder::StringValueParser::new().parse_ref(command, flag, value)?, source))
    }
}

/// What the flags and the environment select.
#[derive(Debug, PartialEq, Eq)]
enum Selection<'a> {
    Host(&'a str),
    Context(&'a str),
    /// Nothing: the current context applies.
    Current,
}

impl EndpointFlags {
    /// The flags in a command line that is still being typed.
    pub fn of_words(words: &[String]) -> Self {
        let value = |names: &[&str]| words.windows(2).find(|pair| names.contains(&pair[0].as_str())).map(|pair| pair[1].clone());
        let typed = value(&["-H", "--host"]).map(|host| Host(host, ValueSource::CommandLine));
        let host = typed.or_else(|| env::var("RCON_HOST").ok().map(|host| Host(host, ValueSource::EnvVariable)));
        let host = host.unwrap_or_else(|| Host(DEFAULT_HOST.to_owned(), ValueSource::DefaultValue));
        Self { host, context: value(&["--context"]), short_context: None, is_for_one_host: false }
    }

    /// The value of `--host` or `RCON_HOST`, or the default socket.
    pub fn host(&self) -> &str {
        &self.host.0
    }

    /// The value of `--host`, if it is on the command line.
    pub fn typed_host(&self) -> Option<&str> {
        (self.host.1 == ValueSource::CommandLine).then_some(self.host())
    }

    /// The name of the context in effect: `default` where a host is given.
    pub fn context_name(&self, contexts: &Contexts) -> Result<String, Report> {
        let name = match self.selection(context_variable().as_deref())? {
            Selection::Host(_) => DEFAULT_CONTEXT.to_owned(),
            Selection::Context(name) => name.to_owned(),
            Selection::Current => contexts.current().unwrap_or(DEFAULT_CONTEXT).to_owned(),
        };
        Ok(name)
    }

    /// The daemon to talk to.
    pub fn endpoint(&self) -> Result<Endpoint, Report> {
        let variable = context_variable();
        let selection = self.selection(variable.as_deref())?;
        if let Selection::Host(host) = selection {
            return Endpoint::parse(host);
        }
        let contexts = Contexts::load()?;
        if selection == Selection::Current && contexts.current().is_none() {
            warn_of_docker_host();
        }
        match self.context_name(&contexts)?.as_str() {
            DEFAULT_CONTEXT => Endpoint::parse(self.host()),
            name => contexts.get(name)?.endpoint(name, !self.is_for_one_host),
        }
    }

    fn selection<'a>(&'a self, variable: Option<&'a str>) -> Result<Selection<'a>, Report> {
        Ok(match (self.context.as_deref().or(self.short_context.as_deref()), self.host.1) {
            (Some(_), ValueSource::CommandLine) => return Err(invalid("--host and --context both select a daemon: give one of them")),
            (Some(name), _) => Selection::Context(name),
            (None, ValueSource::DefaultValue) => variable.map_or(Selection::Current, Selection::Context),
            (None, _) => Selection::Host(self.host()),
        })
    }
}

fn context_variable() -> Option<String> {
    env::var("RCON_CONTEXT").ok().filter(|name| !name.is_empty())
}

/// Whoever has set `DOCKER_HOST` may believe that the command goes there.
fn warn_of_docker_host() {
    let Some(value) = env::var_os("DOCKER_HOST").filter(|value| !value.is_empty()) else { return };
    let socket = value.to_str().and_then(|value| value.strip_prefix("unix://")).map(Path::new);
    if socket.and_then(Path::parent) != Path::new(DEFAULT_HOST).parent() {
        eprintln!("warning: DOCKER_HOST is not used; set RCON_HOST, or run `rconctl context use default` to stay on this host");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_win_over_the_environment_and_a_host_over_a_context() {
        use ValueSource::{CommandLine, DefaultValue, EnvVariable};
        for (source, flag, variable, expected) in [
            (DefaultValue, None, None, Some(Selection::Current)),
            (DefaultValue, None, Some("v"), Some(Selection::Context("v"))),
            (EnvVariable, None, Some("v"), Some(Selection::Host("h"))),
            (EnvVariable, Some("f"), Some("v"), Some(Selection::Context("f"))),
            (CommandLine, None, Some("v"), Some(Selection::Host("h"))),
            (CommandLine, Some("f"), None, None),
        ] {
            let flags = EndpointFlags {
                host: Host("h".into(), source),
                context: flag.map(String::from),
                short_context: None,
                is_for_one_host: false,
            };
            assert_eq!(flags.selection(variable).ok(), expected, "{flags:?} {variable:?}");
        }
    }
}
