//! `ssh://[USER@]HOST[:PORT][/SOCKET]`: a daemon that is reached through ssh.

use std::{net::Ipv6Addr, str::FromStr};

use crate::{Failure, FailureKind};

/// The longest URL, in bytes.
pub const MAX_URL_BYTES: usize = 512;

/// Where to log in. No part begins with `-` or has a character that a shell treats specially: ssh itself puts host and user into
/// shell commands, such as a `ProxyCommand`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SshDestination {
    /// A host name, an alias of ssh's configuration, or an IP address without brackets.
    pub host: String,
    /// The login name.
    pub user: Option<String>,
    /// The TCP port.
    pub port: Option<u16>,
    /// The absolute path of the daemon's socket on that host.
    pub socket: Option<String>,
}

impl FromStr for SshDestination {
    type Err = Failure;

    fn from_str(url: &str) -> Result<Self, Failure> {
        // The URL is not repeated: it may have a password.
        let invalid = |why: &str| {
            Failure::new(FailureKind::InvalidArgument, format!("invalid ssh address: {why}"))
                .hint("write ssh://[USER@]HOST[:PORT][/SOCKET]")
        };
        if url.len() > MAX_URL_BYTES {
            return Err(invalid(&format!("it is longer than {MAX_URL_BYTES} bytes")));
        }
        let rest = url.strip_prefix("ssh://").ok_or_else(|| invalid("it does not begin with ssh://"))?;
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (user, address) = authority.rsplit_once('@').map_or((None, authority), |(user, address)| (Some(user), address));
        if user.is_some_and(|user| user.contains(':')) {
            return Err(invalid("it cannot have a password; use a key, or let ssh ask"));
        }
        if user.is_some_and(|user| !is_plain(user, "@")) {
            return Err(invalid("a user has letters, digits, `.`, `_`, `@` and `-`, and does not begin with `-`"));
        }
        let (host, port) = match address.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            Some((host, port)) if host.parse::<Ipv6Addr>().is_ok() => (host, port),
            _ => Some(address.split_at(address.find(':').unwrap_or(address.len()))).filter(|(host, _)| is_plain(host, "")).ok_or_else(
                || invalid("a host is an IPv6 address in brackets, or has letters, digits, `.`, `_` and `-`, and does not begin with `-`"),
            )?,
        };
        let number = |port: &str| port.strip_prefix(':')?.parse::<u16>().ok().filter(|number| *number != 0);
        let port = if port.is_empty() { None } else { Some(number(port).ok_or_else(|| invalid("a port is a number from 1 to 65535"))?) };
        let socket = Some(path).filter(|path| path.len() > 1);
        if socket.is_some_and(|path| !is_plain(path, "/")) {
            return Err(invalid("the path of a socket has letters, digits, `/`, `.`, `_` and `-`"));
        }
        Ok(Self { host: host.to_owned(), user: user.map(str::to_owned), port, socket: socket.map(str::to_owned) })
    }
}

fn is_plain(text: &str, also: &str) -> bool {
    !text.is_empty() && !text.starts_with('-') && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c) || also.contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_a_host_and_perhaps_a_user_a_port_and_a_socket() {
        for (url, host, user, port, socket) in [
            ("ssh://prod", "prod", None, None, None),
            ("ssh://admin@10.0.0.1/", "10.0.0.1", Some("admin"), None, None),
            ("ssh://a@corp.example@m-1.lan:2222/run/r.sock", "m-1.lan", Some("a@corp.example"), Some(2222), Some("/run/r.sock")),
            ("ssh://[fd00::1]:22", "fd00::1", None, Some(22), None),
        ] {
            let expected = SshDestination { host: host.into(), user: user.map(Into::into), port, socket: socket.map(Into::into) };
            assert_eq!(url.parse(), Ok(expected));
        }
    }

    #[test]
    fn nothing_can_become_an_option_or_a_shell_command() {
        let refused = [
            "",
            "-oProxyCommand=x",
            "-l@h",
            "u@-v",
            "h;id",
            "$(id)@h",
            "`id`",
            "h x",
            "h\n",
            "h/a;id",
            "h/a'b",
            "h?x",
            "@h",
            "h:0",
            "h:",
            "fd00::1",
            "[x]",
        ];
        for rest in refused {
            assert!(format!("ssh://{rest}").parse::<SshDestination>().is_err(), "{rest:?}");
        }
        let with_password = "ssh://admin:hunter2@h".parse::<SshDestination>().unwrap_err().to_string();
        assert!(with_password.contains("password") && !with_password.contains("hunter2"), "{with_password}");
    }
}
