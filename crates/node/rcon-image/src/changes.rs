//! Dockerfile instructions applied to an image's defaults.
//!
//! The forms are those of Docker's `import --change` and `commit --change`.

mod healthcheck;
mod words;

use std::collections::HashSet;

use thiserror::Error;

use crate::{image::Defaults, limits::CHANGES};
use words::Expander;

/// Why an instruction cannot be applied.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ChangeError {
    /// An instruction that an import does not know.
    #[error(
        "`{0}` is not a supported Dockerfile instruction: CMD, ENTRYPOINT, ENV, EXPOSE, HEALTHCHECK, LABEL, ONBUILD, STOPSIGNAL, USER, VOLUME, WORKDIR"
    )]
    Unknown(String),
    /// An instruction with arguments that do not fit.
    #[error("`{instruction}`: {reason}")]
    Arguments {
        /// The instruction as given.
        instruction: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// More instructions than are allowed.
    #[error("at most {CHANGES} changes are allowed, not {0}")]
    TooMany(usize),
}

/// Applies instructions in order.
///
/// # Errors
/// At the first that is unknown or whose arguments do not fit.
pub fn apply(defaults: &mut Defaults, changes: &[String]) -> Result<(), ChangeError> {
    if changes.len() > CHANGES {
        return Err(ChangeError::TooMany(changes.len()));
    }
    let mut has_command = false;
    for change in changes {
        let lines = instructions(change);
        if lines.is_empty() {
            return Err(ChangeError::Unknown(change.clone()));
        }
        for line in &lines {
            let (instruction, rest) = line.split_once(char::is_whitespace).unwrap_or((line.as_str(), ""));
            let keyword = instruction.to_ascii_uppercase();
            has_command |= keyword == "CMD";
            if keyword == "ENTRYPOINT" && !has_command {
                // The command was meant for the entrypoint before.
                defaults.command.clear();
            }
            let applied = apply_one(defaults, &keyword, rest.trim());
            if !applied.map_err(|reason| ChangeError::Arguments { instruction: line.clone(), reason })? {
                return Err(ChangeError::Unknown(instruction.to_owned()));
            }
        }
    }
    Ok(())
}

/// The instructions in a text: one a line, continued by a backslash, without comments.
fn instructions(text: &str) -> Vec<String> {
    let lines: Vec<&str> = text.lines().map(str::trim_end).filter(|line| !line.is_empty() && !line.trim_start().starts_with('#')).collect();
    lines.join("\n").replace("\\\n", "").lines().map(|line| line.trim().to_owned()).collect()
}

/// Returns false for an unknown keyword.
fn apply_one(defaults: &mut Defaults, keyword: &str, rest: &str) -> Result<bool, &'static str> {
    // Variables have the values from before the instruction.
    let expander = Expander(&defaults.env);
    let argument = || if rest.is_empty() { Err("it needs an argument") } else { Ok(rest) };
    match keyword {
        "CMD" => defaults.command = command(rest)?,
        "ENTRYPOINT" => defaults.entrypoint = command(rest)?,
        "ENV" => {
            for (key, value) in pairs(argument()?, expander)? {
                defaults.env.retain(|old| old.split_once('=').is_none_or(|(old, _)| old != key));
                defaults.env.push(format!("{key}={value}"));
            }
            if defaults.env.iter().map(String::len).sum::<usize>() > words::MAX_BYTES {
                return Err("the variables together are longer than 1 MiB");
            }
        }
        "LABEL" => defaults.labels.extend(pairs(argument()?, expander)?),
        "EXPOSE" => {
            let mut known: HashSet<String> = defaults.exposed_ports.iter().cloned().collect();
            for word in expander.join(argument()?)?.split_whitespace() {
                let ports = ports_of(word).ok_or("expected a port such as 80, 53/udp or 7000-7002")?;
                defaults.exposed_ports.extend(ports.into_iter().filter(|port| known.insert(port.clone())));
            }
        }
        "VOLUME" => {
            let listed = || json_words(rest)?.iter().map(|word| expander.join(word)).collect::<Result<Vec<_>, _>>();
            for volume in if rest.starts_with('[') { listed()? } else { expander.split(argument()?)? } {
                if !volume.starts_with('/') {
                    return Err("a volume must be an absolute path");
                }
                if !defaults.volumes.contains(&volume) {
                    defaults.volumes.push(volume);
                }
            }
        }
        "WORKDIR" => {
            let dir = expander.join(argument()?)?;
            defaults.workdir = if dir.starts_with('/') { dir } else { format!("{}/{dir}", defaults.workdir.trim_end_matches('/')) };
        }
        "USER" => defaults.user = expander.join(argument()?)?,
        "STOPSIGNAL" => defaults.stop_signal = expander.join(argument()?)?,
        "HEALTHCHECK" => defaults.health = healthcheck::parse(argument()?)?,
        "ONBUILD" => defaults.on_build.push(argument()?.to_owned()),
        _ => return Ok(false),
    }
    Ok(true)
}

/// `["program", "argument"]`, or a line for the shell, which may begin with the program `[`.
fn command(text: &str) -> Result<Vec<String>, &'static str> {
    if text.is_empty() {
        return Ok(Vec::new());
    }
    let is_list = text.starts_with('[') && !text.starts_with("[ ") && !text.starts_with("[[ ");
    match json_words(text) {
        Err(_) if !is_list => Ok(vec!["/bin/sh".into(), "-c".into(), text.to_owned()]),
        words => words,
    }
}

fn json_words(text: &str) -> Result<Vec<String>, &'static str> {
    serde_json::from_str(text).map_err(|_| "a value that begins with `[` must be a JSON array of strings")
}

/// `KEY=VALUE…` with quotes, or the old `KEY VALUE`.
fn pairs(text: &str, expander: Expander<'_>) -> Result<Vec<(String, String)>, &'static str> {
    let first = text.split_whitespace().next().unwrap_or_default();
    if !first.contains('=') && !first.starts_with(['"', '\'']) {
        let (key, value) = text.split_once(char::is_whitespace).ok_or("expected KEY=VALUE")?;
        return Ok(vec![(expander.join(key)?, expander.join(value.trim())?)]);
    }
    let pair = |word: String| match word.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE"),
    };
    expander.split(text)?.into_iter().map(pair).collect()
}

/// `PORT[-PORT][/PROTOCOL]` as one `PORT/PROTOCOL` each.
fn ports_of(text: &str) -> Option<Vec<String>> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let protocol = protocol.to_ascii_lowercase();
    let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
    let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
    let is_valid = matches!(protocol.as_str(), "tcp" | "udp" | "sctp") && (1..=last).contains(&first);
    is_valid.then(|| (first..=last).map(|port| format!("{port}/{protocol}")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied(changes: &[&str]) -> Result<Defaults, ChangeError> {
        let mut defaults = Defaults::default();
        apply(&mut defaults, &changes.iter().map(|&change| change.to_owned()).collect::<Vec<_>>())?;
        Ok(defaults)
    }

    #[test]
    fn a_command_is_a_json_list_or_a_line_for_the_shell() {
        assert_eq!(applied(&[r#"CMD ["httpd", "-f"]"#]).unwrap().command, ["httpd", "-f"]);
        assert_eq!(applied(&["cmd httpd -f"]).unwrap().command, ["/bin/sh", "-c", "httpd -f"]);
        assert_eq!(applied(&["ENTRYPOINT [\"/init\"]", "ENTRYPOINT []"]).unwrap().entrypoint, Vec::<String>::new());
    }

    #[test]
    fn variables_and_labels_take_quotes_and_the_last_one_wins() {
        let defaults = applied(&[r#"ENV A=1 B="two words" C=a\ b"#, "ENV A 2 and more", "LABEL x=y 'k k'='v'"]).unwrap();
        assert_eq!(defaults.env, ["B=two words", "C=a b", "A=2 and more"]);
        assert_eq!(defaults.labels["k k"], "v");
    }

    #[test]
    fn the_other_instructions_set_what_they_name() {
        let defaults =
            applied(&["WORKDIR /srv", "WORKDIR www", "USER www-data", "EXPOSE 80 53/udp", "STOPSIGNAL SIGINT", "VOLUME /data"]).unwrap();
        assert_eq!(defaults.workdir, "/srv/www");
        assert_eq!((defaults.user.as_str(), defaults.stop_signal.as_str()), ("www-data", "SIGINT"));
        assert_eq!(defaults.exposed_ports, ["80/tcp", "53/udp"]);
        assert_eq!(defaults.volumes, ["/data"]);
    }

    #[test]
    fn variables_have_the_values_from_before_the_instruction() {
        let defaults =
            applied(&["ENV A=1", "ENV A=2 B=$A", "WORKDIR /$A", "EXPOSE ${A}0-21/UDP", r#"VOLUME ["/v$B"]"#, "CMD echo $A"]).unwrap();
        assert_eq!(defaults.env, ["A=2", "B=1"]);
        assert_eq!(defaults.exposed_ports, ["20/udp", "21/udp"]);
        assert_eq!([&defaults.workdir, &defaults.volumes[0], &defaults.command[2]], ["/2", "/v1", "echo $A"]);
    }

    #[test]
    fn a_change_may_have_several_lines() {
        let defaults = applied(&["# a comment\r\nENV A=1 \\\r\n  B=2\r\n\r\nCMD [ -f x ]\r\nONBUILD RUN true"]).unwrap();
        assert_eq!(defaults.env, ["A=1", "B=2"]);
        assert_eq!([&defaults.command[2], &defaults.on_build[0]], ["[ -f x ]", "RUN true"]);
    }

    #[test]
    fn a_new_entrypoint_drops_only_an_inherited_command() {
        let mut defaults = applied(&[r#"CMD ["own"]"#, r#"ENTRYPOINT ["a"]"#]).unwrap();
        assert_eq!(defaults.command, ["own"]);
        apply(&mut defaults, &[r#"ENTRYPOINT ["b"]"#.to_owned()]).unwrap();
        assert!(defaults.command.is_empty());
    }

    #[test]
    fn instructions_that_make_no_sense_are_refused() {
        for change in [
            "RUN true",
            "",
            "ENV",
            "ENV A",
            "ENV =x",
            "CMD [\"x\"",
            "CMD [1]",
            "EXPOSE 0",
            "EXPOSE x",
            "VOLUME data",
            "LABEL a=\"b",
            "USER",
        ] {
            assert!(applied(&[change]).is_err(), "{change}");
        }
    }
}
