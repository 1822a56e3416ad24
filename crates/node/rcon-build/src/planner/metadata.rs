//! The instructions that change no file. Each returns its entry in the image's history, in BuildKit's format.

use std::{net::IpAddr, ops::RangeInclusive, time::Duration};

use rcon_rules::text::quoted;
use rcon_types::{Failure, duration::duration_text};

use super::builder::StageBuilder;
use crate::{
    configuration::{Empty, Healthcheck},
    excerpt, invalid,
    syntax::{self, Arg, Command},
};

impl StageBuilder<'_, '_> {
    pub fn arg(&mut self, declarations: &[Arg]) -> Result<String, Failure> {
        let mut history = "ARG".to_owned();
        for declaration in declarations {
            history.extend([" ", &declaration.name]);
            if let Some(value) = self.state.scope.declare(declaration, Some(self.stages.globals))? {
                history.extend(["=", &value]);
            }
        }
        Ok(history)
    }

    pub fn env(&mut self, pairs: &[(String, String)]) -> Result<String, Failure> {
        let pairs = self.expand_pairs(pairs)?;
        for (name, value) in &pairs {
            self.state.scope.set(name, value)?;
            self.stages.budget.charge(self.defaults().env.len())?;
            let (env, variable) = (&mut self.defaults_mut().env, format!("{name}={value}"));
            match env.iter_mut().find(|old| *old == name || old.starts_with(&variable[..=name.len()])) {
                Some(old) => *old = variable,
                None => env.push(variable),
            }
        }
        Ok(pairs_history("ENV", &pairs))
    }

    pub fn label(&mut self, pairs: &[(String, String)]) -> Result<String, Failure> {
        let pairs = self.expand_pairs(pairs)?;
        let history = pairs_history("LABEL", &pairs);
        self.defaults_mut().labels.extend(pairs);
        Ok(history)
    }

    pub fn cmd(&mut self, command: &Command) -> Result<String, Failure> {
        self.defaults_mut().cmd = self.arguments(command)?;
        self.defaults_mut().args_escaped = true;
        self.has_command = true;
        Ok(format!("CMD {}", quoted_list(&self.defaults().cmd)))
    }

    pub fn entrypoint(&mut self, command: &Command) -> Result<String, Failure> {
        self.defaults_mut().entrypoint = self.arguments(command)?;
        // The base's command was meant for the base's entrypoint.
        if !self.has_command {
            self.defaults_mut().cmd.clear();
        }
        Ok(format!("ENTRYPOINT {}", quoted_list(&self.defaults().entrypoint)))
    }

    pub fn expose(&mut self, items: &[String]) -> Result<String, Failure> {
        let mut all = Vec::new();
        for item in items {
            for word in self.state.scope.expand(|expander| expander.words(item), |words| words.iter().map(String::len).sum())? {
                let ports = exposed_ports(&word).ok_or_else(|| {
                    invalid(format!("invalid containerPort: {}", excerpt(&word))).hint("give a port such as 80, 53/udp or 7000-7002")
                })?;
                self.stages.budget.charge_strings(&ports)?;
                all.extend(ports);
            }
        }
        let history = format!("EXPOSE [{}]", all.join(" "));
        self.defaults_mut().exposed_ports.extend(all.into_iter().map(|port| (port, Empty {})));
        Ok(history)
    }

    pub fn healthcheck(&mut self, check: &syntax::Healthcheck) -> String {
        let durations = [check.interval, check.timeout, check.start_period, check.start_interval];
        let [interval, timeout, start_period, start_interval] = durations.map(|span| i64::try_from(span.as_nanos()).unwrap_or(i64::MAX));
        self.defaults_mut().healthcheck =
            Some(Healthcheck { test: check.test.clone(), interval, timeout, start_period, start_interval, retries: check.retries.into() });
        let text = |span: Duration| quoted(&duration_text(u64::try_from(span.as_millis()).unwrap_or(u64::MAX)));
        format!("HEALTHCHECK &{{{} {} '{}'}}", quoted_list(&check.test), durations.map(text).join(" "), go_character(check.retries))
    }

    pub fn maintainer(&mut self, name: &str) -> String {
        name.clone_into(&mut self.state.configuration.document.author);
        format!("MAINTAINER {name}")
    }

    pub fn shell(&mut self, words: &[String]) -> String {
        self.defaults_mut().shell = words.to_vec();
        format!("SHELL [{}]", words.join(" "))
    }

    pub fn stop_signal(&mut self, word: &str) -> Result<String, Failure> {
        let signal = self.state.scope.word(word)?;
        if rcon_oci::signal::parse(&signal).is_err() {
            return Err(invalid(format!("invalid signal: {}", excerpt(&signal))).hint("give a name such as SIGTERM, or its number"));
        }
        self.defaults_mut().stop_signal = signal;
        Ok(format!("STOPSIGNAL {}", self.defaults().stop_signal))
    }

    pub fn user(&mut self, word: &str) -> Result<String, Failure> {
        self.defaults_mut().user = self.state.scope.word(word)?;
        Ok(format!("USER {}", self.defaults().user))
    }

    pub fn volume(&mut self, words: &[String]) -> Result<String, Failure> {
        let paths = words.iter().map(|word| self.state.scope.word(word)).collect::<Result<Vec<_>, _>>()?;
        if paths.iter().any(String::is_empty) {
            return Err(invalid("VOLUME specified can not be an empty string"));
        }
        let history = format!("VOLUME [{}]", paths.join(" "));
        self.defaults_mut().volumes.extend(paths.into_iter().map(|path| (path, Empty {})));
        Ok(history)
    }

    /// All pairs see the variables from before the instruction.
    fn expand_pairs(&self, pairs: &[(String, String)]) -> Result<Vec<(String, String)>, Failure> {
        let scope = &self.state.scope;
        pairs.iter().map(|(name, value)| Ok((scope.word(name)?, scope.word(value)?))).collect()
    }
}

fn pairs_history(keyword: &str, pairs: &[(String, String)]) -> String {
    pairs.iter().fold(keyword.to_owned(), |history, (name, value)| history + " " + name + "=" + value)
}

fn quoted_list(words: &[String]) -> String {
    format!("[{}]", Vec::from_iter(words.iter().map(|word| quoted(word))).join(" "))
}

/// A number as Go's `%q` prints it, without the quotes.
fn go_character(number: u32) -> String {
    match char::from_u32(number).unwrap_or(char::REPLACEMENT_CHARACTER) {
        '\x07'..='\r' => format!("\\{}", char::from(b"abtnvfr"[number as usize - 7])),
        character @ ('\'' | '\\') => format!("\\{character}"),
        character if character.is_ascii_control() => format!("\\x{number:02x}"),
        character if character.is_control() => format!("\\u{number:04x}"),
        character => character.to_string(),
    }
}

/// `PORT/PROTOCOL` for each port of `[[ADDRESS:][HOST_PORTS]:]PORTS[/PROTOCOL]`. The host's side is checked and ignored.
fn exposed_ports(word: &str) -> Option<Vec<String>> {
    let (host, container) = word.rsplit_once(':').unwrap_or(("", word));
    let (address, host_ports) = host.rsplit_once(':').unwrap_or(("", host));
    let (ports, protocol) = container.split_once('/').unwrap_or((container, ""));
    let protocol = if protocol.is_empty() { "tcp".to_owned() } else { protocol.to_ascii_lowercase() };
    let ports = port_range(ports)?;
    let is_valid = ["tcp", "udp", "sctp"].contains(&protocol.as_str())
        && (address.is_empty() || address.trim_matches(['[', ']']).parse::<IpAddr>().is_ok())
        && (host_ports.is_empty() || [1, port_range(host_ports)?.len()].contains(&ports.len()));
    is_valid.then(|| ports.map(|port| format!("{port}/{protocol}")).collect())
}

fn port_range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range: RangeInclusive<u16> = first.parse().ok()?..=last.parse().ok()?;
    (!range.is_empty() && !text.contains('+')).then_some(range)
}
