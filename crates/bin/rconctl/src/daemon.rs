//! The daemon that a command talks to. It is selected when first needed, so a verb that needs none works with a broken context.

use std::{
    cell::OnceCell,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
};

use rcon_types::{Failure, FailureKind};

use crate::{
    DEFAULT_HOST,
    connect::Agent,
    endpoint::{Endpoint, EndpointFlags, contexts::Contexts},
    os::Os,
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
        if Os::CURRENT == Os::Mac && path.as_os_str() == DEFAULT_HOST && report.kind() == FailureKind::Unavailable {
            return report.replaced_by(no_local_daemon(&Contexts::load().unwrap_or_default()));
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

/// The failure of a command that is sent to the default socket of a Mac.
fn no_local_daemon(contexts: &Contexts) -> Failure {
    let names: Vec<&str> = contexts.contexts.keys().map(String::as_str).collect();
    let hint = match names[..] {
        [] => "run `rconctl context create NAME --host ssh://USER@HOST`, or set up a cluster with `rconctl swarm provision`".to_owned(),
        [name] => format!("give `--context {name}`, or run `rconctl context use {name}`"),
        _ => format!("give `--context NAME`, or run `rconctl context use NAME`, with one of: {}", names.join(", ")),
    };
    Failure::new(FailureKind::Unavailable, "this command needs a daemon, and rcond does not run on macOS").hint(hint)
}

/// What is wrong with a path that no daemon listens on under that name.
fn wrong_socket(path: &Path, exists: bool) -> Option<Failure> {
    let text = path.to_string_lossy();
    let wrong = |why: &str, hint: String| Some(Failure::new(FailureKind::InvalidArgument, format!("`{text}` {why}")).hint(hint));
    if DOCKER_SOCKETS.iter().any(|name| path.ends_with(name)) {
        let socket = daemon_socket_beside(path).display().to_string();
        let hint = format!("that socket is for `docker` and its libraries; use `-H {}`", rcon_rules::text::shell_word(&socket));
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

/// The socket of the daemon that serves this Docker socket: both are in its `run_dir`. The default one, if there is none.
fn daemon_socket_beside(docker_socket: &Path) -> PathBuf {
    // `/var/run/docker.sock` is a symbolic link.
    let paths = docker_socket.canonicalize().into_iter().chain([docker_socket.to_owned()]);
    paths.map(|path| path.with_file_name("rcond.sock")).find(|socket| socket.exists()).unwrap_or_else(|| DEFAULT_HOST.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mac_is_told_which_context_to_use() {
        for (names, hint) in [("", "context create"), ("prod", "`rconctl context use prod`"), ("test prod", "one of: prod, test")] {
            let contexts = names.split_whitespace().map(|name| (name.to_owned(), Default::default())).collect();
            assert!(no_local_daemon(&Contexts { current: None, contexts }).hint.unwrap().contains(hint), "{names}");
        }
    }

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

    #[test]
    fn the_hint_for_a_docker_socket_names_the_socket_in_the_same_run_directory() {
        let directory = tempfile::tempdir().unwrap();
        let (link, run_dir) = (directory.path().join("docker.sock"), directory.path().canonicalize().unwrap().join("run"));
        std::fs::create_dir(&run_dir).unwrap();
        for name in ["docker.sock", "rcond.sock"] {
            std::fs::write(run_dir.join(name), "").unwrap();
        }
        std::os::unix::fs::symlink("run/docker.sock", &link).unwrap();
        for path in [run_dir.join("docker.sock"), run_dir.join("docker-ro.sock"), link] {
            let hint = wrong_socket(&path, path.exists()).unwrap().hint.unwrap();
            assert!(hint.ends_with(&format!("`-H {}/rcond.sock`", run_dir.display())), "{hint}");
        }
    }
}
