//! The arguments of `rconctl port-forward`.

use crate::{Failure, FailureKind};

/// The most ports of one command.
pub const MAX_PORTS: usize = 64;

/// A port of this machine, and the container's port that it leads to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ForwardedPort {
    /// 0: a free one.
    pub local: u16,
    /// Never 0.
    pub remote: u16,
}

/// Reads `[LOCAL:]PORT... TARGET`, or `TARGET [LOCAL:]PORT...` where the words cannot be the former.
///
/// # Errors
/// When there is no port, more than one target, or a number that is no port.
pub fn parse(words: &[String]) -> Result<(Vec<ForwardedPort>, &str), Failure> {
    let usage = |message: String| Failure::new(FailureKind::InvalidArgument, message).hint("rconctl port-forward [LOCAL:]PORT... TARGET");
    let are_ports = |words: &[String]| !words.is_empty() && words.iter().all(|word| looks_like_a_port(word));
    let (ports, target) = match words {
        [ports @ .., target] if are_ports(ports) => (ports, target),
        [target, ports @ ..] if are_ports(ports) => (ports, target),
        _ => return Err(usage("expected TCP ports and one service, slot or container".to_owned())),
    };
    if target.is_empty() || target.contains(':') {
        return Err(usage(format!("`{target}` is not the name of a service, slot or container")));
    }
    if ports.len() > MAX_PORTS {
        return Err(usage(format!("one command forwards at most {MAX_PORTS} ports")));
    }
    let read = |word: &String| port(word).ok_or_else(|| usage(format!("invalid port `{word}`: expected [LOCAL:]PORT, from 1 to 65535")));
    Ok((ports.iter().map(read).collect::<Result<_, _>>()?, target))
}

fn looks_like_a_port(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit() || byte == b':')
}

fn port(word: &str) -> Option<ForwardedPort> {
    let (local, remote) = word.split_once(':').unwrap_or((word, word));
    let local = if local.is_empty() { 0 } else { local.parse().ok()? };
    Some(ForwardedPort { local, remote: remote.parse().ok().filter(|port| *port != 0)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Option<String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let (ports, target) = parse(&words).ok()?;
        Some(ports.iter().fold(target.to_owned(), |text, port| format!("{text} {}>{}", port.local, port.remote)))
    }

    #[test]
    fn the_target_of_a_port_forward_is_last_or_else_first() {
        for (line, expected) in [
            ("5432 db", "db 5432>5432"),
            ("db 5432", "db 5432>5432"),
            ("8080:80 :443 0:22 h2/web", "h2/web 8080>80 0>443 0>22"),
            ("web.2 8080:80 443", "web.2 8080>80 443>443"),
            ("80 1234", "1234 80>80"),
        ] {
            assert_eq!(parsed(line).as_deref(), Some(expected), "{line}");
        }
    }

    #[test]
    fn malformed_ports_and_missing_targets_are_refused() {
        for line in ["db", "80", "db web", "80 db web", "80 db 81", "0 db", "80: db", "65536 db", "1:2:3 db", "53/udp db", "80 1:2", "80 "]
        {
            assert_eq!(parsed(line), None, "{line}");
        }
        assert_eq!(parsed(&format!("{}db", "80 ".repeat(MAX_PORTS + 1))), None);
    }
}
