//! Builds cases with rcon or with BuildKit, and reads the results.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{Case, Description};
use crate::{Binaries, DockerEngine, Finished, Lab, LabError, rootfs};

/// One build or export on a starved machine.
const DEADLINE: Duration = Duration::from_secs(240);
/// Where `./dev` unpacks Buildx and the current Engine, beside the directory of the programs.
const BUILDX: &str = "buildx/usr/libexec/docker/cli-plugins/docker-buildx";
const DOCKERD: &str = "docker/usr/sbin/dockerd";
const APPS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/apps");
const BASES: &str = include_str!("bases.sh");

/// How a build has ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Outcome {
    /// With this image.
    Built(Description),
    /// With this error output.
    Failed(String),
}

impl Outcome {
    /// Empty if both builds have failed, or their images are equal.
    pub fn differences(&self, reference: &Self) -> Vec<String> {
        match (self, reference) {
            (Self::Built(ours), Self::Built(theirs)) => ours.differences(theirs),
            (Self::Failed(_), Self::Failed(_)) => Vec::new(),
            (Self::Failed(error), Self::Built(_)) => vec![format!("expected an image, but the build failed: {error}")],
            (Self::Built(_), Self::Failed(error)) => vec![format!("built an image, expected this failure: {error}")],
        }
    }
}

/// An engine on a host of a lab, with the base images and the servers of `bases.sh`.
#[derive(Debug)]
pub struct ImageBuilder<'a> {
    lab: &'a Lab,
    host: &'a str,
    /// The start of a command line that understands Docker's words.
    client: String,
    /// The same for `build` and `prune` of the builder.
    builder: String,
    /// Serves Docker's API.
    socket: PathBuf,
    /// By image id, since the last prune.
    described: Mutex<BTreeMap<String, Description>>,
}

impl<'a> ImageBuilder<'a> {
    /// The `rcond` of a host.
    pub fn rcon(lab: &'a Lab, host: &'a str) -> Result<Self, LabError> {
        let socket = lab.status()?.hosts.into_iter().find(|status| status.name == host).and_then(|status| status.socket);
        let socket = socket.ok_or_else(|| LabError::Invalid(format!("host `{host}` is not running")))?.with_file_name("docker.sock");
        Self { lab, host, client: "rconctl".to_owned(), builder: "rconctl builder".to_owned(), socket, described: Mutex::default() }
            .with_bases()
    }

    /// The BuildKit of an Engine on a host; none unless `./dev` has fetched Buildx and the current Engine.
    pub fn buildkit(lab: &'a Lab, host: &'a str, engine: &DockerEngine) -> Result<Option<Self>, LabError> {
        let binaries = Binaries::find()?;
        let [buildx, dockerd] = [BUILDX, DOCKERD].map(|path| binaries.directory().with_file_name(path));
        if !buildx.is_file() || !dockerd.is_file() {
            return Ok(None);
        }
        // Called directly: through `docker`, the search for plugins would cost more than a small build.
        let builder = format!("DOCKER_HOST=unix://{} BUILDX_GIT_INFO=0 {}", engine.socket().display(), buildx.display());
        Self { lab, host, client: engine.client().to_owned(), builder, socket: engine.socket().to_owned(), described: Mutex::default() }
            .with_bases()
            .map(Some)
    }

    /// Adds the images that the written cases need besides.
    pub fn with_toolchains(self) -> Result<Self, LabError> {
        self.set_up(include_str!("toolchains.sh"))
    }

    /// Writes the context of a written case, with the files of `context.sh`, and returns its path.
    pub fn write_context(&self, case: &Case) -> Result<PathBuf, LabError> {
        let context = self.directory().join("cases").join(&case.name).join("context");
        case.write(&context)?;
        let copy_app = case.name.strip_prefix("apps-").map(|app| format!("cp -r '{APPS}/{app}/source/.' ."));
        self.shell(&context, copy_app.as_deref().unwrap_or(include_str!("context.sh")))?.success()?;
        Ok(context)
    }

    /// Runs `build --quiet` with these flags in `context`.
    pub fn run_build(&self, context: &Path, flags: &str) -> Result<Finished, LabError> {
        self.shell(context, &format!("{} build --quiet {flags} .", self.builder))
    }

    /// Builds `context`, and reads the image.
    pub fn build(&self, context: &Path, flags: &str) -> Result<Outcome, LabError> {
        let finished = self.run_build(context, flags)?;
        if finished.status.code() != Some(1) {
            let id = finished.success()?;
            let known = self.described().get(&id).cloned();
            let description = known.map_or_else(|| self.describe(&id), Ok)?;
            self.described().insert(id, description.clone());
            return Ok(Outcome::Built(description));
        }
        // The loss of the daemon is no verdict on the Dockerfile.
        self.get("/_ping")?;
        Ok(Outcome::Failed(finished.stderr.trim().to_owned()))
    }

    /// Reads an image, by name or id.
    pub fn describe(&self, image: &str) -> Result<Description, LabError> {
        let archive = self.get(&format!("/images/{image}/get"))?;
        Description::of_saved(&archive).map_err(|error| LabError::system(format!("read image `{image}` of `{}`", self.host), error))
    }

    /// Removes the build cache, and the images without a tag.
    pub fn prune(&self) -> Result<(), LabError> {
        self.described().clear();
        let script = format!("{} image prune --force; {} prune --all --force", self.client, self.builder);
        self.shell(&self.directory(), &script)?.success().map(drop)
    }

    /// The engine's version, and a hash of all else that an [`Outcome`] depends on besides its case.
    pub fn fingerprint(&self) -> Result<String, LabError> {
        let output = |script: String| self.shell(&self.directory(), &script)?.success();
        let version = output(format!("{} version --format '{{{{.Server.Version}}}}'", self.client))?;
        let programs = output(format!("{} version; sha256sum base/bin/busybox", self.builder))?;
        let hash = Sha256::digest([programs.as_str(), BASES, include_str!("case.rs"), include_str!("description.rs")].concat());
        Ok(format!("{version}-{}", hex::encode(&hash[..8])))
    }

    /// Runs a script in a directory, on the engine's host.
    pub fn shell(&self, directory: &Path, script: &str) -> Result<Finished, LabError> {
        let variables = format!("DOCKER_CONFIG={0}/docker-config SSH_AUTH_SOCK=/run/build-agent.sock", self.directory().display());
        let script = format!("set -eo pipefail; cd '{}'; export {variables}\n{script}", directory.display());
        // `Lab::run` polls, which would add up to 20 ms to a measured build.
        let mut command = self.lab.command(self.host, "timeout")?;
        command.args(["--signal=KILL", &DEADLINE.as_secs().to_string(), "bash", "-c", &script]).stdin(Stdio::null());
        let output = command.output().map_err(|source| LabError::Spawn { command: script.clone(), source })?;
        let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        Ok(Finished { line: script, status: output.status, stdout, stderr })
    }

    fn with_bases(self) -> Result<Self, LabError> {
        rootfs::make(&self.directory().join("base"), "a page\n")?;
        self.set_up(BASES)
    }

    fn set_up(self, script: &str) -> Result<Self, LabError> {
        self.shell(&self.directory(), &format!("client() {{ {} \"$@\"; }}\n{script}", self.client))?.success()?;
        Ok(self)
    }

    fn described(&self) -> MutexGuard<'_, BTreeMap<String, Description>> {
        self.described.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn directory(&self) -> PathBuf {
        self.lab.directory().join(format!("dockerfiles-{}", self.host))
    }

    /// The body of a response. With HTTP/1.0, it is all that follows the header.
    fn get(&self, path: &str) -> Result<Vec<u8>, LabError> {
        let exchange = || -> io::Result<Vec<u8>> {
            let (mut stream, mut response) = (UnixStream::connect(&self.socket)?, Vec::new());
            stream.set_read_timeout(Some(DEADLINE))?;
            stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: docker\r\n\r\n").as_bytes())?;
            stream.read_to_end(&mut response)?;
            match response.windows(4).position(|bytes| bytes == b"\r\n\r\n") {
                Some(end) if response.starts_with(b"HTTP/1.0 200") => Ok(response.split_off(end + 4)),
                _ => Err(io::Error::other(String::from_utf8_lossy(&response).into_owned())),
            }
        };
        exchange().map_err(|error| LabError::system(format!("get `{path}` from `{}`", self.host), error))
    }
}
