//! MinIO as the lab's S3 server.
//!
//! It runs on the fabric at [`OUTSIDE_IPV4`], so it outlives every host. Needs `curl`.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;

use crate::network::OUTSIDE_IPV4;
use crate::record::FABRIC;
use crate::{Binaries, Lab, LabError, wait};

/// How long the server may take until it answers.
const READY: Duration = Duration::from_secs(60);

/// A running server. It ends when this is dropped, and its files go with the lab.
#[derive(Debug)]
pub struct Minio {
    lab: Lab,
    process: Child,
}

impl Minio {
    /// Its TCP port.
    pub const PORT: u16 = 9000;
    /// Its only user, as the manual writes it.
    pub const ACCESS_KEY: &'static str = "your-access-key";
    /// That user's secret.
    pub const SECRET_KEY: &'static str = "your-secret-key";

    /// The program. `./dev` installs it beside the programs of the build.
    ///
    /// # Errors
    /// [`LabError::Unsupported`] when there is none.
    pub fn find() -> Result<PathBuf, LabError> {
        Some(Binaries::find()?.directory().with_file_name("minio").join("bin/minio"))
            .filter(|program| program.is_file())
            .ok_or(LabError::Unsupported { reason: "there is no minio".into(), hint: "`./dev test` installs it with micromamba" })
    }

    /// Starts a server with these buckets. It has the objects of an earlier one in the same lab.
    ///
    /// # Errors
    /// When the program is missing or does not answer.
    pub fn start(lab: &Lab, buckets: &[&str]) -> Result<Self, LabError> {
        let (directory, log) = (lab.directory().join("minio"), lab.directory().join("minio.log"));
        let output = File::create(&log).map_err(|error| LabError::file("make", &log, error))?;
        let errors = output.try_clone().map_err(|error| LabError::file("open", &log, error))?;
        let mut command = lab.command(FABRIC, &Self::find()?.display().to_string())?;
        command
            .args(["server", "--address", &format!("{OUTSIDE_IPV4}:{}", Self::PORT)])
            .arg(directory.join("data"))
            .env("HOME", &directory)
            .envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")])
            .envs([("MINIO_ROOT_USER", Self::ACCESS_KEY), ("MINIO_ROOT_PASSWORD", Self::SECRET_KEY)])
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(errors);
        let process = command.spawn().map_err(|source| LabError::Spawn { command: "minio".to_owned(), source })?;
        let minio = Self { lab: lab.clone(), process };
        wait::until("minio answers", READY, || Ok(minio.request("GET", "").ok()))?;
        for bucket in buckets.iter().filter(|bucket| !directory.join("data").join(bucket).exists()) {
            minio.request("PUT", bucket)?;
        }
        Ok(minio)
    }

    /// Its URL, without a slash at the end.
    #[must_use]
    pub fn url() -> String {
        format!("http://{OUTSIDE_IPV4}:{}", Self::PORT)
    }

    /// The lines of a `restic.env` for a repository in a bucket.
    #[must_use]
    pub fn restic_env(bucket: &str, password: &str) -> String {
        let (url, user, secret) = (Self::url(), Self::ACCESS_KEY, Self::SECRET_KEY);
        format!(
            "RESTIC_REPOSITORY=s3:{url}/{bucket}\nRESTIC_PASSWORD={password}\nAWS_ACCESS_KEY_ID={user}\nAWS_SECRET_ACCESS_KEY={secret}\n"
        )
    }

    fn request(&self, method: &str, path: &str) -> Result<(), LabError> {
        let curl = ["curl", "--silent", "--show-error", "--fail", "--noproxy", "*", "--max-time", "10", "--request", method];
        let user = format!("{}:{}", Self::ACCESS_KEY, Self::SECRET_KEY);
        let signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &user, "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"];
        let url = format!("{}/{path}", Self::url());
        self.lab.run(FABRIC, &[&curl[..], &signed[..], &[url.as_str()]].concat())?.success().map(drop)
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        // It may have ended with the lab.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
