//! Container engines with networks and files of their own, which go with the lab. All of them understand Docker's words.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use rcon_lab::DockerEngine;

use super::path::Endpoint;
use super::site::{IMAGE, Site};

/// The host of the Docker Engine among [`Engine::all`].
pub const DOCKER_HOST: &str = "h2";
/// The host of podman there.
pub const PODMAN_HOST: &str = "h3";
/// What podman reads instead of the machine's configuration: the newer of its two kinds of networks.
const PODMAN_CONFIGURATION: &str = "[network]\nnetwork_backend = \"netavark\"\n";

/// An engine that is measured.
pub struct Engine {
    /// In the rows.
    pub name: &'static str,
    /// Where it runs.
    pub host: &'static str,
    /// The start of its command line, for a shell of that host.
    pub client: String,
    /// Ends with this.
    daemon: Option<DockerEngine>,
}

impl Engine {
    /// Ours, then the peers that are installed: each on a host of its own, since two of them would meet in one firewall.
    pub fn all(site: &Site) -> anyhow::Result<Vec<Self>> {
        Self::all_on(site, DOCKER_HOST, PODMAN_HOST)
    }

    /// The same with the peers on these hosts. Each has [`IMAGE`].
    pub fn all_on(site: &Site, docker: &'static str, podman: &'static str) -> anyhow::Result<Vec<Self>> {
        let mut engines = vec![Self::ours(site, "h1")?];
        for peer in [Self::docker(site, docker), Self::podman(site, podman)] {
            engines.extend(peer.inspect_err(|error| eprintln!("peer: {error:#}")));
        }
        Ok(engines)
    }

    /// The daemon that this host has.
    pub fn ours(site: &Site, host: &'static str) -> anyhow::Result<Self> {
        site.import_image(host)?;
        Ok(Self { name: "rcon", host, client: "rconctl".into(), daemon: None })
    }

    /// Starts a Docker Engine; after [`Engine::ours`], whose image it gets.
    pub fn docker(site: &Site, host: &'static str) -> anyhow::Result<Self> {
        let daemon = DockerEngine::start_with_networks(&site.lab, host)?.context("docker is not installed")?;
        let client = daemon.client().to_owned();
        Self { name: "docker", host, client, daemon: Some(daemon) }.with_image(site, "version --format '{{.Server.Version}}'")
    }

    /// Its runtime is runc, for crun refuses hosts that have both versions of cgroups.
    fn podman(site: &Site, host: &'static str) -> anyhow::Result<Self> {
        let storage = site.lab.directory().join("podman");
        fs::create_dir_all(storage.join("networks"))?;
        fs::write(storage.join("containers.conf"), PODMAN_CONFIGURATION)?;
        let client = format!(
            "env CONTAINERS_CONF={0}/containers.conf podman --root {0}/root --runroot {0}/run --network-config-dir {0}/networks \
             --storage-driver overlay --runtime runc --cgroup-manager cgroupfs --events-backend file",
            storage.display()
        );
        Self { name: "podman", host, client, daemon: None }.with_image(site, "--version")
    }

    fn with_image(self, site: &Site, version_command: &str) -> anyhow::Result<Self> {
        let version = self.run(site, version_command).with_context(|| format!("{} is not installed", self.name))?;
        eprintln!("peer {}: {version}", self.name);
        self.shell(site, &format!("tar -C {} -c . | {} import - {IMAGE}", site.rootfs().display(), self.client))?;
        Ok(self)
    }

    /// The address of its host.
    pub fn address(&self, site: &Site) -> anyhow::Result<String> {
        let host = site.lab.status()?.hosts.into_iter().find(|host| host.name == self.host);
        Ok(host.with_context(|| format!("there is no host `{}`", self.host))?.address.to_string())
    }

    /// The socket of its daemon, as the machine sees it. Not for podman, which has none.
    pub fn socket(&self, site: &Site) -> anyhow::Result<PathBuf> {
        match &self.daemon {
            Some(docker) => Ok(docker.socket().to_owned()),
            None => site.host(self.host)?.socket.with_context(|| format!("`{}` is off", self.host)),
        }
    }

    /// Its client, for a socket that leads to its daemon. Not for podman.
    pub fn through(&self, socket: &Path) -> Self {
        let flag = if self.is_ours() { "rconctl --host " } else { "docker -H unix://" };
        Self { name: self.name, host: self.host, client: format!("{flag}{}", socket.display()), daemon: None }
    }

    /// Whether it is the one that the others are compared with.
    pub fn is_ours(&self) -> bool {
        self.name == "rcon"
    }

    fn shell(&self, site: &Site, script: &str) -> anyhow::Result<String> {
        Ok(site.lab.run(self.host, &["bash", "-c", script])?.success()?.trim_end().to_owned())
    }

    /// Runs its command line, and gives what that printed.
    pub fn run(&self, site: &Site, words: &str) -> anyhow::Result<String> {
        self.shell(site, &format!("{} {words} </dev/null", self.client)).with_context(|| format!("{} {words}", self.name))
    }

    /// Seconds of its command line, timed by the shell that starts it.
    pub fn seconds(&self, site: &Site, words: &str) -> anyhow::Result<f64> {
        let command = format!("{} {words}", self.client);
        let script = format!("a=${{EPOCHREALTIME/./}}; {command} </dev/null >/dev/null || exit; echo $((${{EPOCHREALTIME/./}} - a))");
        let printed = self.shell(site, &script)?;
        Ok(printed.parse::<f64>().with_context(|| format!("`{printed}` is no time"))? / 1e6)
    }

    /// Milliseconds of a whole `run --rm` with these flags, timed by the shell that starts it.
    pub fn start(&self, site: &Site, flags: &str) -> anyhow::Result<f64> {
        Ok(self.seconds(site, &format!("run --rm {flags} {IMAGE} true"))? * 1e3)
    }

    /// A container that does nothing, with these flags, and where it is on its first network.
    pub fn container(&self, site: &Site, name: &str, flags: &str) -> anyhow::Result<Endpoint> {
        self.run(site, &format!("run -d --name {name} {flags} {}", idler()))?;
        self.endpoint(site, name)
    }

    /// Where a running container is on its first network.
    pub fn endpoint(&self, site: &Site, name: &str) -> anyhow::Result<Endpoint> {
        let format = "{{.State.Pid}} {{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}";
        let told = self.run(site, &format!("inspect --format '{format}' {name}"))?;
        let (pid, addresses) = told.split_once(' ').with_context(|| format!("`{told}` is no place"))?;
        let address = addresses.split(' ').next().unwrap_or_default().to_owned();
        Ok(Endpoint { host: self.host, namespace: format!("/proc/{pid}/ns/net"), address })
    }
}

/// The last words of a `run` whose container does nothing. A first process takes no notice of SIGTERM, and `podman rm -f` would wait ten
/// seconds for each.
pub fn idler() -> String {
    format!("--stop-timeout 0 {IMAGE} sleep 100000")
}
