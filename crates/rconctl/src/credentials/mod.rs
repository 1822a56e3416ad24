//! Who the user is to registries, as Docker's tools have it: `config.json`, and the credential helpers that it names.
//!
//! A login with one tool is a login with the other. The agent gets credentials with each request and keeps none.

mod file;
mod helper;

use rcon_proto::v1::RegistryCredentials;
use rcon_types::registry::registry_host;

use crate::report::{Report, invalid};
use file::DockerConfig;

/// What Docker's configuration calls Docker Hub.
const DOCKER_HUB: &str = "https://index.docker.io/v1/";

/// What Docker's tools, and the agent, call the user where the secret is an identity token.
const TOKEN_USER: &str = "<token>";

/// The credentials for a registry's host; none where there was no login.
pub async fn find(host: &str) -> Result<Option<RegistryCredentials>, Report> {
    let config = DockerConfig::load()?;
    let key = key_of(host);
    if let Some(helper) = config.helper(key) {
        return helper::get(&helper, key).await;
    }
    config.entry(key)
}

/// The credentials for the registry of an image.
pub async fn for_image(image: &str) -> Result<Option<RegistryCredentials>, Report> {
    find(registry_host(image)).await
}

/// The variables for proxies that every new container gets. A configuration that cannot be read keeps nobody from making one.
pub fn proxies() -> Vec<String> {
    DockerConfig::load().map_or_else(
        |report| {
            eprintln!("warning: no proxies are set for containers: {report}");
            Vec::new()
        },
        |config| config.proxies(),
    )
}

/// Keeps credentials, or the identity token that the registry gave for them; where, for people.
pub async fn keep(host: &str, credentials: &RegistryCredentials, token: Option<&str>) -> Result<String, Report> {
    let mut config = DockerConfig::load()?;
    let key = key_of(host);
    if let Some(helper) = config.helper(key) {
        let of_token = token.map(|token| RegistryCredentials { user: TOKEN_USER.to_owned(), secret: token.to_owned() });
        helper::store(&helper, key, of_token.as_ref().unwrap_or(credentials)).await?;
        return Ok(format!("the credential helper `{helper}`"));
    }
    config.set_entry(key, credentials, token);
    config.save()?;
    Ok(format!("{}, readable only by you but not encrypted", config.path().display()))
}

/// Forgets credentials; whether there were some.
pub async fn forget(host: &str) -> Result<bool, Report> {
    let mut config = DockerConfig::load()?;
    let key = key_of(host);
    if let Some(helper) = config.helper(key) {
        return helper::erase(&helper, key).await;
    }
    let was_there = config.remove_entry(key);
    if was_there {
        config.save()?;
    }
    Ok(was_there)
}

/// The host that a user typed, without what people add to it.
pub fn host(text: &str) -> Result<&str, Report> {
    let host = bare(text);
    if host.is_empty() || host.contains(char::is_whitespace) {
        return Err(invalid(format!("`{text}` is not the HOST[:PORT] of a registry")));
    }
    Ok(host)
}

fn key_of(host: &str) -> &str {
    if is_docker_hub(host) { DOCKER_HUB } else { host }
}

fn is_docker_hub(host: &str) -> bool {
    matches!(host, "docker.io" | "index.docker.io" | "registry-1.docker.io")
}

/// Keys are written with and without scheme and path.
fn bare(key: &str) -> &str {
    let rest = key.split_once("://").map_or(key, |(_, rest)| rest);
    rest.split('/').next().unwrap_or(rest)
}

/// Whether a key of a configuration means the same registry.
fn same(key: &str, other: &str) -> bool {
    let (key, other) = (bare(key), bare(other));
    key == other || (is_docker_hub(key) && is_docker_hub(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_mean_the_same_registry_however_they_are_written() {
        assert!(same("https://index.docker.io/v1/", "docker.io") && same("http://registry.lan:5000/v2/", "registry.lan:5000"));
        assert!(!same("registry.lan", "registry.lan:5000"));
        assert_eq!(host("https://registry.lan:5000/").unwrap(), "registry.lan:5000");
        assert!(host("").is_err());
    }
}
