//! Downloads from a published release. The system's `curl` does them, so its proxies and certificates apply.

use std::{fmt::Display, io, path::Path, process::Stdio, time::Duration};

use rcon_provision::ReleaseFile;
use rcon_rules::text::printable;
use rcon_types::{Failure, FailureKind, text::decode_lossy};
use sha2::{Digest, Sha256};
use tokio::{io::AsyncReadExt, process::Command};

use super::limits;
use crate::output::warnings;

pub const CHECKSUMS: &str = "SHA256SUMS";

/// A directory on a web server, with the files of `./dev release`.
#[derive(Clone)]
pub struct Release(String);

impl Release {
    /// `None` unless the text is an HTTP or HTTPS URL.
    pub fn at(url: &str) -> Option<Self> {
        (url.starts_with("https://") || url.starts_with("http://")).then(|| Self(url.trim_end_matches('/').to_owned()))
    }

    /// The release that this program was built for.
    pub fn own() -> Option<Self> {
        option_env!("RCON_BUILD_RELEASE_URL").and_then(Self::at)
    }

    /// The mirror that `install.sh` also uses.
    pub fn mirror() -> Result<Option<Self>, Failure> {
        let Some(url) = std::env::var("RCON_RELEASE_URL").ok().filter(|url| !url.is_empty()) else { return Ok(None) };
        let invalid = || Failure::new(FailureKind::InvalidArgument, "RCON_RELEASE_URL does not begin with https:// or http://");
        Self::at(&url).map(Some).ok_or_else(|| invalid().hint("correct it, or give --package"))
    }

    /// Its packages, at least one.
    pub async fn packages(&self) -> Result<Vec<ReleaseFile>, Failure> {
        if self.0.starts_with("http:") {
            warnings(&["the release is downloaded without TLS, so its checksums do not protect against tampering".to_owned()]);
        }
        let mut text = Vec::new();
        let fetched = self.fetch(CHECKSUMS, limits::MAX_CHECKSUMS_BYTES, limits::CHECKSUMS, &mut text).await;
        fetched.map_err(|error| self.failure(CHECKSUMS, error))?;
        let files = ReleaseFile::list(&decode_lossy(&text));
        if files.is_empty() { Err(self.failure(CHECKSUMS, "it lists no package of rcon")) } else { Ok(files) }
    }

    /// Creates `to` only if the checksum matches.
    pub async fn download(&self, file: &ReleaseFile, to: &Path) -> Result<(), Failure> {
        let failure = |error: io::Error| self.failure(&file.name, error);
        let draft = to.with_extension("partial");
        let mut output = std::fs::File::create(&draft).map_err(failure)?;
        let digest = self.fetch(&file.name, limits::MAX_PACKAGE_BYTES, limits::DOWNLOAD, &mut output).await.map_err(failure)?;
        if digest != file.sha256 {
            return Err(self.failure(&file.name, format!("its checksum is {digest}, and {CHECKSUMS} lists {}", file.sha256)));
        }
        std::fs::rename(draft, to).map_err(failure)
    }

    /// Returns the SHA-256 digest of what it has written.
    async fn fetch(&self, name: &str, max_bytes: u64, deadline: Duration, to: &mut impl io::Write) -> io::Result<String> {
        // A redirect must not leave TLS.
        let protocols = if self.0.starts_with("https:") { "=https" } else { "=http,https" };
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--fail", "--silent", "--show-error", "--location", "--globoff", "--proto", protocols]);
        for (flag, limit) in [("--connect-timeout", limits::STALL), ("--speed-time", limits::STALL), ("--max-time", deadline)] {
            curl.arg(flag).arg(limit.as_secs().to_string());
        }
        // Object stores read a plus sign as a space.
        curl.arg(format!("{}/{}", self.0, name.replace('+', "%2B")));
        let spawned = curl.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn();
        let mut child = spawned.map_err(|error| io::Error::other(format!("could not run curl: {error}")))?;
        let mut body = child.stdout.take().ok_or_else(|| io::Error::other("curl has no output"))?;
        let (mut digest, mut buffer, mut total) = (Sha256::new(), vec![0; 64 * 1024], 0);
        while let length @ 1.. = body.read(&mut buffer).await? {
            total += length as u64;
            if total > max_bytes {
                return Err(io::Error::other(format!("it has more than {max_bytes} bytes")));
            }
            digest.update(&buffer[..length]);
            to.write_all(&buffer[..length])?;
        }
        let ended = child.wait_with_output().await?;
        if !ended.status.success() {
            return Err(io::Error::other(printable(String::from_utf8_lossy(&ended.stderr).lines().next().unwrap_or("curl was killed"))));
        }
        Ok(hex::encode(digest.finalize()))
    }

    /// The URL for messages, which end up in the logs of CI.
    fn without_login(&self) -> String {
        let (scheme, rest) = self.0.split_once("://").unwrap_or_default();
        let host = rest.split('/').next().and_then(|authority| authority.rfind('@')).map_or(0, |at| at + 1);
        format!("{scheme}://{}", &rest[host..])
    }

    fn failure(&self, name: &str, why: impl Display) -> Failure {
        Failure::new(FailureKind::FailedPrecondition, why.to_string())
            .during(format!("could not download {}/{name}", self.without_login()))
            .hint("give --package the URL under which a release has its SHA256SUMS, or a local directory with its packages")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_download_does_not_show_the_login_of_its_mirror() {
        for url in ["https://me:hunter2@mirror.test/rcon@1", "https://mirror.test/rcon@1/"] {
            let shown = format!("{:?}", Release::at(url).unwrap().failure("file", "404"));
            assert!(shown.contains("https://mirror.test/rcon@1/file") && !shown.contains("hunter2"), "{shown}");
        }
    }
}
