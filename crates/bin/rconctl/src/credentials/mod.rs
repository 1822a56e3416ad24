//! Who the user is to registries, as Docker's tools have it: `config.json`, and the credential helpers that it names.
//!
//! A login with one tool is a login with the other. The agent gets credentials with each request and keeps none.

mod file;
mod helper;

use std::collections::BTreeSet;

use rcon_proto::v1::RegistryCredentials;
use rcon_types::registry::registry_host;

use crate::{
    output,
    report::{Report, invalid},
};
use file::{DockerConfig, LOGINS_VARIABLE};

/// What Docker's configuration calls Docker Hub.
const DOCKER_HUB: &str = "https://index.docker.io/v1/";

/// What Docker's tools, and the agent, call the user where the secret is an identity token.
const TOKEN_USER: &str = "<token>";

/// The credentials for a registry's host; none where there was no login.
pub async fn find(host: &str) -> Result<Option<RegistryCredentials>, Report> {
    look_up(&DockerConfig::load()?, key_of(host), Err).await
}

/// The credentials for the registry of an image. A helper that fails does not stop what needs no login, such as the pull of a public image.
pub async fn for_image(image: &str) -> Result<Option<RegistryCredentials>, Report> {
    for_registry(registry_host(image)).await
}

/// As [`for_image`], for a registry's host.
pub async fn for_registry(host: &str) -> Result<Option<RegistryCredentials>, Report> {
    look_up(&DockerConfig::load()?, key_of(host), go_on_anonymously).await
}

/// The hosts of the registries that there may be a login for.
pub fn registries() -> Result<BTreeSet<String>, Report> {
    let of_variable = std::env::var(LOGINS_VARIABLE).ok().and_then(|text| DockerConfig::from_variable(&text).ok());
    let stored = DockerConfig::load()?;
    let hosts = of_variable.iter().chain([&stored]).flat_map(DockerConfig::registries).map(|key| bare(key));
    Ok(hosts.map(|host| if is_docker_hub(host) { "docker.io" } else { host }.to_owned()).collect())
}

type Found = Result<Option<RegistryCredentials>, Report>;

async fn look_up(config: &DockerConfig, key: &str, on_helper_failure: fn(Report) -> Found) -> Found {
    if let Some(credentials) = from_variable(key) {
        return Ok(Some(credentials));
    }
    let Some(helper) = config.helper(key) else { return config.entry(key) };
    helper::get(&helper, key).await.or_else(on_helper_failure)
}

fn go_on_anonymously(report: Report) -> Found {
    output::warnings(&[format!("going on without a login: {report}")]);
    Ok(None)
}

/// The login in `DOCKER_AUTH_CONFIG`, which wins over the stored ones. A malformed value is ignored with a warning, as by Docker.
fn from_variable(key: &str) -> Option<RegistryCredentials> {
    let text = std::env::var(LOGINS_VARIABLE).ok()?;
    DockerConfig::from_variable(&text).and_then(|config| config.entry(key)).unwrap_or_else(|report| {
        output::warnings(&[format!("{LOGINS_VARIABLE} is ignored: {report}")]);
        None
    })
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
    warn_if_overridden(key);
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
    warn_if_overridden(key);
    if let Some(helper) = config.helper(key) {
        return helper::erase(&helper, key).await;
    }
    let was_there = config.remove_entry(key);
    if was_there {
        config.save()?;
    }
    Ok(was_there)
}

fn warn_if_overridden(key: &str) {
    if from_variable(key).is_some() {
        output::warnings(&[format!("the login for {key} in {LOGINS_VARIABLE} is used as long as that variable is set")]);
    }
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

    #[tokio::test]
    async fn a_helper_that_is_not_installed_fails_only_what_asks_for_the_login() {
        let config = DockerConfig::from_variable(r#"{"credsStore": "not-installed"}"#).unwrap();
        assert!(look_up(&config, "r.lan", go_on_anonymously).await.unwrap().is_none());
        assert!(look_up(&config, "r.lan", Err).await.is_err());
    }

    #[test]
    fn keys_mean_the_same_registry_however_they_are_written() {
        assert!(same("https://index.docker.io/v1/", "docker.io") && same("http://registry.lan:5000/v2/", "registry.lan:5000"));
        assert!(!same("registry.lan", "registry.lan:5000"));
        assert_eq!(host("https://registry.lan:5000/").unwrap(), "registry.lan:5000");
        assert!(host("").is_err());
    }
}
