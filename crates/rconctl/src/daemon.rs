//! The daemon that a command talks to. It is selected when first needed, so a verb that needs none works with a broken context.

use std::{
    cell::OnceCell,
    net::{IpAddr, SocketAddr},
    path::Path,
};

use rcon_types::{Failure, FailureKind};

use crate::{
    DEFAULT_HOST,
    connect::Agent,
    endpoint::{Endpoint, EndpointFlags},
    report::Report,
};

/// The names of the sockets that serve the Docker Engine API.
const DOCKER_SOCKETS: [&str; 2] = ["docker.sock", "docker-ro.sock"];

/// The flags that select a daemon, and the connection to it.
pub struct Daemon {
    /// As they were typed.
    pub flags: EndpointFlags,
    selected: OnceCell<(Endpoint, Agent)>,
}

impl Daemon {
    /// Reads and opens nothing yet.
    pub const fn new(flags: EndpointFlags) -> Self {
        Self { flags, selected: OnceCell::new() }
    }

    /// Where it listens.
    pub fn endpoint(&self) -> Result<&Endpoint, Report> {
        Ok(&self.select()?.0)
    }

    /// Its clients.
    pub fn agent(&self) -> Result<&Agent, Report> {
        Ok(&self.select()?.1)
    }

    /// Corrects the failure of a command that was sent to something other than the socket of a daemon.
    pub fn explain(&self, report: Report) -> Report {
        let Some((Endpoint::Socket(path), _)) = self.selected.get() else { return report };
        if !matches!(report.kind(), FailureKind::Unavailable | FailureKind::Unimplemented | FailureKind::Internal) {
            return report;
        }
        match wrong_socket(path, path.exists()) {
            Some(failure) => report.replaced_by(failure),
            None => report,
        }
    }

    fn select(&self) -> Result<&(Endpoint, Agent), Report> {
        if let Some(selected) = self.selected.get() {
            return Ok(selected);
        }
        let endpoint = self.flags.endpoint()?;
        let agent = Agent::new(&endpoint);
        Ok(self.selected.get_or_init(|| (endpoint, agent)))
    }
}

/// What is wrong with a path that no daemon listens on under that name.
fn wrong_socket(path: &Path, exists: bool) -> Option<Failure> {
    let text = path.to_string_lossy();
    let wrong = |why: &str, hint: String| Some(Failure::new(FailureKind::InvalidArgument, format!("`{text}` {why}")).hint(hint));
    if DOCKER_SOCKETS.iter().any(|name| path.ends_with(name)) {
        let hint = format!("that socket is for `docker` and its libraries; use `-H {DEFAULT_HOST}`");
        return wrong("is a socket of the Docker Engine API, which rconctl does not use", hint);
    }
    if exists || text.contains('/') || text.ends_with(".sock") {
        return None;
    }
    let host = match (text.parse::<IpAddr>().or_else(|_| text.parse::<SocketAddr>().map(|address| address.ip())), text.split_once(':')) {
        (Ok(IpAddr::V6(address)), _) => format!("[{address}]"),
        (_, Some((_, address))) if address.parse::<IpAddr>().is_ok() => {
            let hint = format!(
                "here --host selects the daemon; a line for /etc/hosts is `--add-host {text}`, or in `service update` `--host-add {text}`"
            );
            return wrong("is not a daemon socket", hint);
        }
        // The port is rcond's or Docker's, not that of ssh.
        (_, Some((host, _))) => host.to_owned(),
        (_, None) => text.to_string(),
    };
    wrong("is not a daemon socket, and rconctl reaches other hosts only over ssh", format!("use `-H ssh://{host}`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_or_a_docker_socket_in_place_of_the_daemons_socket_gets_the_right_form() {
        let hint = |path: &str, exists| wrong_socket(Path::new(path), exists).and_then(|failure| failure.hint).unwrap_or_default();
        for (path, exists, form) in [
            ("10.0.0.2", false, "`-H ssh://10.0.0.2`"),
            ("10.0.0.2:2377", false, "`-H ssh://10.0.0.2`"),
            ("fd00::2", false, "`-H ssh://[fd00::2]`"),
            ("[fd00::2]:2377", false, "`-H ssh://[fd00::2]`"),
            ("ann@gateway", false, "`-H ssh://ann@gateway`"),
            ("db:10.0.0.2", false, "`--host-add db:10.0.0.2`"),
            ("/var/run/docker.sock", true, "`-H /run/rcond/rcond.sock`"),
        ] {
            assert!(hint(path, exists).contains(form), "{path}: {}", hint(path, exists));
        }
        assert_eq!([hint(DEFAULT_HOST, false), hint("rcond.sock", false), hint("socket", true)], [""; 3]);
    }
}
