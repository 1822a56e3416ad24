//! Registry credentials as Docker's clients send them.

use std::{collections::BTreeMap, fmt};

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use rcon_proto::v1;
use rcon_types::{go_json, registry::DOCKER_HUB};
use serde::Deserialize;

/// The header `X-Registry-Auth`, and the body of `POST /auth`.
#[derive(Default, Clone, Deserialize)]
#[serde(default)]
pub struct AuthConfig {
    /// The account.
    pub username: String,
    password: String,
    /// `USER:PASSWORD` in base64, as in a client's configuration file.
    auth: String,
    /// The registry, as a host or a URL.
    #[serde(rename = "serveraddress")]
    pub server_address: String,
    #[serde(rename = "identitytoken")]
    identity_token: String,
    #[serde(rename = "registrytoken")]
    registry_token: String,
}

impl fmt::Debug for AuthConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthConfig").field("username", &self.username).field("server_address", &self.server_address).finish_non_exhaustive()
    }
}

impl AuthConfig {
    /// Decodes the header. As in Docker, a malformed one means no credentials.
    #[must_use]
    pub fn from_header(header: &str) -> Self {
        decode(header).and_then(|bytes| go_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    /// Decodes the header `X-Registry-Config` of a build: the credentials by `HOST[:PORT]`, with `docker.io` for Docker Hub.
    #[must_use]
    pub fn by_host(header: &str) -> BTreeMap<String, v1::RegistryCredentials> {
        let all: BTreeMap<String, Self> = decode(header).and_then(|bytes| go_json::from_slice(&bytes).ok()).unwrap_or_default();
        let entry = |(server_address, config): (String, Self)| {
            let config = Self { server_address, ..config };
            let host = config.host();
            Some((if host == "index.docker.io" { DOCKER_HUB.to_owned() } else { host }, config.credentials()?))
        };
        all.into_iter().filter_map(entry).collect()
    }

    /// The credentials, if there are any. Tokens take precedence over a password.
    #[must_use]
    pub fn credentials(&self) -> Option<v1::RegistryCredentials> {
        let credentials = |user: &str, secret: &str| Some(v1::RegistryCredentials { user: user.to_owned(), secret: secret.to_owned() });
        if !self.registry_token.is_empty() {
            return credentials("", &self.registry_token);
        }
        if !self.identity_token.is_empty() {
            return credentials("<token>", &self.identity_token);
        }
        let pair = decode(&self.auth).and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
        let mut accounts = [(self.username.as_str(), self.password.as_str())].into_iter().chain(pair.split_once(':'));
        // Without a user, the password would be sent as a bearer token.
        let (user, password) = accounts.find(|(user, password)| !user.is_empty() && !password.is_empty())?;
        credentials(user, password)
    }

    /// The registry's `HOST[:PORT]`; Docker Hub's if none is named.
    #[must_use]
    pub fn host(&self) -> String {
        let address = self.server_address.split_once("://").map_or(self.server_address.as_str(), |(_, rest)| rest);
        address.split('/').next().filter(|host| !host.is_empty()).unwrap_or("index.docker.io").to_owned()
    }
}

/// Clients use both alphabets of base64, with and without padding.
fn decode(text: &str) -> Option<Vec<u8>> {
    STANDARD_NO_PAD.decode(text.trim().trim_end_matches('=').replace('-', "+").replace('_', "/")).ok()
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::{STANDARD, URL_SAFE, URL_SAFE_NO_PAD};

    use super::*;

    fn account(header: &str) -> Option<String> {
        AuthConfig::from_header(header).credentials().map(|found| format!("{} {}", found.user, found.secret))
    }

    #[test]
    fn the_logins_of_a_build_are_found_by_host() {
        let header = r#"{"https://index.docker.io/v1/": {"username": "a", "password": "b"}, "r.test:5000": {"auth": "Yzpk"}, "x": {}}"#;
        let users: Vec<_> =
            AuthConfig::by_host(&URL_SAFE.encode(header)).into_iter().map(|(host, login)| host + " " + &login.user).collect();
        assert_eq!(users, ["docker.io a", "r.test:5000 c"]);
    }

    #[test]
    fn every_variant_of_base64_is_read() {
        let document = r#"{"Username": "ann", "password": "???>>>~"}"#;
        for header in [STANDARD.encode(document), URL_SAFE.encode(document), URL_SAFE_NO_PAD.encode(document)] {
            assert_eq!(account(&header).as_deref(), Some("ann ???>>>~"), "{header}");
        }
    }

    #[test]
    fn tokens_win_and_incomplete_accounts_are_anonymous() {
        for (document, expected) in [
            (r#"{"username": "ann", "password": "p", "identitytoken": "i"}"#, Some("<token> i")),
            (r#"{"registrytoken": "r"}"#, Some(" r")),
            (r#"{"auth": "YW5uOmE6Yg=="}"#, Some("ann a:b")),
            (r#"{"password": "p"}"#, None),
            (r#"{"username": "ann", "password": null}"#, None),
            ("null", None),
            ("not JSON", None),
        ] {
            assert_eq!(account(&URL_SAFE.encode(document)).as_deref(), expected, "{document}");
        }
    }

    #[test]
    fn the_host_is_taken_from_a_url() {
        for (address, host) in
            [("", "index.docker.io"), ("https://index.docker.io/v1/", "index.docker.io"), ("r.test:5000/v2", "r.test:5000")]
        {
            assert_eq!(AuthConfig { server_address: address.to_owned(), ..Default::default() }.host(), host);
        }
    }
}
