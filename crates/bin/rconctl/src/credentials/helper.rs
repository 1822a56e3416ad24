//! Docker's credential helpers: programs `docker-credential-NAME` that keep secrets elsewhere
//! (github.com/docker/docker-credential-helpers, "Development").

use std::process::{Output, Stdio};

use rcon_proto::v1::RegistryCredentials;
use serde_json::{Value, json};
use tokio::{io::AsyncWriteExt, process::Command};

use crate::report::{Report, invalid, local};

/// What helpers say when they have nothing; a convention of all of them.
const NOTHING: &str = "credentials not found";

/// Asks a helper for a registry's credentials.
pub async fn get(name: &str, key: &str) -> Result<Option<RegistryCredentials>, Report> {
    let output = run(name, "get", key.to_owned()).await?;
    if has_nothing(&output) {
        return Ok(None);
    }
    let answer: Value = serde_json::from_slice(&succeeded(name, output)?)
        .map_err(|error| invalid(format!("the credential helper `{name}` returned invalid JSON: {error}")))?;
    let text = |field: &str| {
        let found = answer.as_object().into_iter().flatten().find(|(key, _)| key.eq_ignore_ascii_case(field));
        found.and_then(|(_, value)| value.as_str()).unwrap_or_default().to_owned()
    };
    Ok(Some(RegistryCredentials { user: text("Username"), secret: text("Secret") }))
}

/// Has a helper keep credentials.
pub async fn store(name: &str, key: &str, credentials: &RegistryCredentials) -> Result<(), Report> {
    let message = json!({"ServerURL": key, "Username": credentials.user, "Secret": credentials.secret});
    succeeded(name, run(name, "store", message.to_string()).await?).map(drop)
}

/// Has a helper forget them; whether there were some.
pub async fn erase(name: &str, key: &str) -> Result<bool, Report> {
    let output = run(name, "erase", key.to_owned()).await?;
    if has_nothing(&output) {
        return Ok(false);
    }
    succeeded(name, output).map(|_| true)
}

async fn run(name: &str, action: &str, input: String) -> Result<Output, Report> {
    let program = format!("docker-credential-{name}");
    let failed = |error: std::io::Error| local(format!("could not run the credential helper `{program}`"), &error);
    let mut command = Command::new(&program);
    command.arg(action).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(failed)?;
    if let Some(mut stdin) = child.stdin.take() {
        // A helper that does not read says why in its output.
        let _ = stdin.write_all(input.as_bytes()).await;
    }
    child.wait_with_output().await.map_err(failed)
}

fn has_nothing(output: &Output) -> bool {
    !output.status.success() && [&output.stdout, &output.stderr].iter().any(|said| String::from_utf8_lossy(said).contains(NOTHING))
}

fn succeeded(name: &str, output: Output) -> Result<Vec<u8>, Report> {
    if output.status.success() {
        return Ok(output.stdout);
    }
    let said = String::from_utf8_lossy(if output.stdout.is_empty() { &output.stderr } else { &output.stdout }).trim().to_owned();
    Err(invalid(format!("the credential helper `{name}` failed: {said}")))
}
