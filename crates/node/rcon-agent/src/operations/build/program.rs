//! Finding the host's Buildah.

use std::{io, path::PathBuf, process::Stdio, time::Duration};

use rcon_build::Version;
use rcon_types::{Failure, FailureKind};
use tokio::{process::Command, time::timeout};

/// How long `buildah --version` may take on a busy host.
const VERSION_DEADLINE: Duration = Duration::from_secs(60);
/// Where programs are looked for if the daemon has no PATH.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The daemon's variables that `ADD URL` needs. `RUN` steps do not get them.
const PASSED_VARIABLES: [&str; 8] =
    ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy", "SSL_CERT_FILE", "SSL_CERT_DIR"];

/// A Buildah that runs, and is recent enough.
#[derive(Debug, Clone)]
pub struct Buildah {
    /// A path, or a name on the PATH.
    pub program: PathBuf,
    /// What it says that it is.
    pub version: Version,
}

impl Buildah {
    /// Asks a program for its version. It may have been installed or upgraded since the daemon started.
    ///
    /// # Errors
    /// When it is missing, is not Buildah, or is too old.
    pub async fn find(program: PathBuf) -> Result<Self, Failure> {
        let unusable = |reason: String| {
            Failure::new(FailureKind::Unimplemented, reason)
                .during(format!("this node cannot build images with `{}`", program.display()))
                .hint(format!("install Buildah {} or later (`apt install buildah`), or name it in the setting `builder`", Version::OLDEST))
        };
        let mut command = Command::new(&program);
        // It reads its configuration even for this, and the host's is not the one that builds use.
        command
            .arg("--version")
            .env_clear()
            .envs(environment())
            .env("CONTAINERS_CONF", "/dev/null")
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let output = match timeout(VERSION_DEADLINE, command.output()).await {
            Ok(Ok(output)) => output,
            Ok(Err(error)) if error.kind() == io::ErrorKind::NotFound => return Err(unusable("it is not installed".to_owned())),
            Ok(Err(error)) => return Err(unusable(error.to_string())),
            Err(_) => return Err(unusable("it did not print its version in time".to_owned())),
        };
        match Version::parse(&String::from_utf8_lossy(&output.stdout)) {
            Some(version) if version >= Version::OLDEST => Ok(Self { program, version }),
            Some(version) => Err(unusable(format!("version {version} is too old"))),
            None => {
                let error = String::from_utf8_lossy(&output.stderr);
                Err(unusable(error.lines().next().unwrap_or("it did not print a version").to_owned()))
            }
        }
    }
}

/// What Buildah gets of the daemon's environment.
pub(super) fn environment() -> Vec<(&'static str, String)> {
    let passed = PASSED_VARIABLES.into_iter().filter_map(|name| Some((name, std::env::var(name).ok()?)));
    passed.chain([("PATH", std::env::var("PATH").unwrap_or_else(|_| DEFAULT_PATH.to_owned()))]).collect()
}
