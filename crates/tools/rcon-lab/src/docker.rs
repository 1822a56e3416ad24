//! A Docker Engine on a host, where one is installed: others' idea of what we do, and a peer to be measured beside.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use crate::binaries::Binaries;
use crate::error::LabError;
use crate::lab::Lab;
use crate::{registry_guard, wait};

/// How long it may take until it answers.
const READY: Duration = Duration::from_secs(30);

/// What an engine without networks of its own is started with.
const WITHOUT_NETWORKS: [&str; 3] = ["--bridge", "none", "--iptables=false"];

const INSECURE_REGISTRY: &str = "--insecure-registry";

/// An engine. Its files are in the lab's directory, and go with it; the engine ends when this is dropped.
#[derive(Debug)]
pub struct DockerEngine {
    process: Child,
    client: String,
    socket: PathBuf,
}

impl DockerEngine {
    /// Starts one without networks of its own and waits until it answers; none where it is not installed.
    pub fn start(lab: &Lab, host: &str) -> Result<Option<Self>, LabError> {
        Self::start_with(lab, host, &WITHOUT_NETWORKS)
    }

    /// The same as people have it, with a bridge, ports and a firewall: the host's own from then on.
    pub fn start_with_networks(lab: &Lab, host: &str) -> Result<Option<Self>, LabError> {
        Self::start_with(lab, host, &[])
    }

    /// Starts one with networks that pulls from a registry without TLS at `HOST:PORT`, also for the tasks of a swarm.
    pub fn start_with_registry(lab: &Lab, host: &str, registry: &str) -> Result<Option<Self>, LabError> {
        Self::start_with(lab, host, &[INSECURE_REGISTRY, registry])
    }

    /// Starts one without networks of its own that reads the CDI specifications of `directory` only; none where it is older than 28.
    pub fn start_with_cdi(lab: &Lab, host: &str, directory: &Path) -> Result<Option<Self>, LabError> {
        let version = lab.run(host, &["sh", "-c", "PATH=$0$PATH exec dockerd --version", &current_engine_path()])?.stdout;
        let major = version.split([' ', '.']).find_map(|word| word.parse::<u32>().ok());
        if major.is_none_or(|major| major < 28) {
            return Ok(None);
        }
        Self::start_with(lab, host, &[&WITHOUT_NETWORKS[..], &["--cdi-spec-dir", &directory.display().to_string()]].concat())
    }

    fn start_with(lab: &Lab, host: &str, options: &[&str]) -> Result<Option<Self>, LabError> {
        if !lab.run(host, &["sh", "-c", "command -v dockerd docker"])?.status.success() {
            return Ok(None);
        }
        let directory = lab.directory().join(format!("docker-{host}"));
        fs::create_dir_all(&directory).map_err(|error| LabError::file("make", &directory, error))?;
        let (config, log) = (directory.join("daemon.json"), directory.join("log"));
        fs::write(&config, "{}").map_err(|error| LabError::file("write", &config, error))?;
        let output = File::create(&log).map_err(|error| LabError::file("make", &log, error))?;
        let errors = output.try_clone().map_err(|error| LabError::file("open", &log, error))?;
        let place = directory.display();
        // The engine finds its containerd, shim and proxy by the same path.
        let mut command = lab.command(host, "sh")?;
        command.args(["-c", r#"PATH=$0$PATH exec dockerd "$@""#, &current_engine_path()]);
        command.arg("--config-file").arg(&config).args(["--data-root", &format!("{place}/root"), "--exec-root", &format!("{place}/exec")]);
        command.args(["-H", &format!("unix://{place}/docker.sock"), "-p", &format!("{place}/pid")]);
        // Else Swarm asks Docker Hub before each task, which the lab refuses.
        if !options.contains(&INSECURE_REGISTRY) {
            command.env("DOCKER_SERVICE_PREFER_OFFLINE_IMAGE", "1");
        }
        command.args(options).envs(registry_guard::OTHER_DAEMONS).stdin(Stdio::null()).stdout(output).stderr(errors);
        let process = command.spawn().map_err(|source| LabError::Spawn { command: "dockerd".to_owned(), source })?;
        let mut engine = Self { process, client: format!("docker -H unix://{place}/docker.sock"), socket: directory.join("docker.sock") };
        let answers = format!("{} version", engine.client);
        wait::until("dockerd answers", READY, || {
            if engine.process.try_wait().is_ok_and(|status| status.is_some()) {
                let output = crate::daemon::last_lines(&log);
                return Err(LabError::Command { command: format!("dockerd on {host}"), status: "an early end".into(), output });
            }
            Ok(lab.run(host, &["sh", "-c", &answers])?.status.success().then_some(()))
        })?;
        Ok(Some(engine))
    }

    /// The start of its client's command line, for a shell of that host.
    pub fn client(&self) -> &str {
        &self.client
    }

    /// Its socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }
}

/// The directories of the current Engine that `./dev` has unpacked, to be put before `PATH`. Empty without one: the installed Engine is used.
fn current_engine_path() -> String {
    let place = Binaries::find().map(|binaries| binaries.directory().with_file_name("docker"));
    let unpacked = place.ok().filter(|place| place.join("usr/sbin/dockerd").is_file());
    unpacked.map(|place| format!("{0}/usr/sbin:{0}/usr/bin:", place.display())).unwrap_or_default()
}

impl Drop for DockerEngine {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
