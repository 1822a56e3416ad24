//! Where the images of a host's name are asked for, in which order, and how much is trusted there.

use std::{
    fmt,
    net::{IpAddr, ToSocketAddrs},
    path::PathBuf,
};

use ipnet::IpNet;

use crate::{error::ImageError, repository::DEFAULT_HOST, transfer::certificates::Certificates};

/// Docker Hub answers under another name than its images have.
const DOCKER_HUB: &str = "registry-1.docker.io";

/// What `rcond.toml` says of registries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegistrySettings {
    /// `http[s]://HOST[:PORT][/PATH]` of mirrors of Docker Hub, asked before it.
    pub mirrors: Vec<String>,
    /// HOST[:PORT] or networks in CIDR form whose certificates are not checked, and which may speak plain HTTP.
    pub insecure: Vec<String>,
    /// `DIR/HOST[:PORT]/*.crt` are further authorities for that host, and `*.cert` with `*.key` its client certificate, as in
    /// Docker's `/etc/docker/certs.d`.
    pub certificates: PathBuf,
}

/// An address of a registry.
#[derive(Clone)]
pub(crate) struct Endpoint {
    /// HOST[:PORT].
    pub(crate) host: String,
    /// What comes before `/v2/`: empty, or a path that starts with a slash.
    pub(crate) prefix: String,
    /// HTTP without TLS.
    pub(crate) plain: bool,
    /// Whether its certificate is checked.
    pub(crate) verify: bool,
    /// Another host's images: it gets no credentials.
    pub(crate) mirror: bool,
    /// Further authorities, and the certificate that we present.
    pub(crate) certificates: Certificates,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", if self.plain { "http" } else { "https" }, self.host, self.prefix)
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl RegistrySettings {
    /// Refuses what cannot be meant.
    ///
    /// # Errors
    /// With the first mirror or insecure registry that is none.
    pub fn check(&self) -> Result<(), String> {
        for mirror in &self.mirrors {
            if split_mirror(mirror).is_none() {
                return Err(format!("registry_mirrors: `{mirror}` is not a URL such as https://mirror.example.org"));
            }
        }
        for insecure in &self.insecure {
            let is_network = insecure.parse::<IpNet>().is_ok();
            if insecure.is_empty() || insecure.contains("://") || (insecure.contains('/') && !is_network) {
                return Err(format!("insecure_registries: `{insecure}` is neither HOST[:PORT] nor a network such as 10.0.0.0/8"));
            }
        }
        Ok(())
    }

    /// The addresses to try for a name's host, in order. Blocks.
    ///
    /// # Errors
    /// When the certificates of the host cannot be read.
    pub(crate) fn endpoints(&self, host: &str) -> Result<Vec<Endpoint>, ImageError> {
        self.endpoints_with(host, &|name| (name, 0).to_socket_addrs().into_iter().flatten().map(|address| address.ip()).collect())
    }

    fn endpoints_with(&self, host: &str, resolve: &Resolver) -> Result<Vec<Endpoint>, ImageError> {
        let endpoint = |host: &str| {
            let (verify, certificates) = (!self.is_insecure(host, resolve), Certificates::read(&self.certificates.join(host))?);
            Ok::<_, ImageError>(Endpoint {
                host: host.to_owned(),
                prefix: String::new(),
                plain: false,
                verify,
                mirror: false,
                certificates,
            })
        };
        let mut endpoints = Vec::new();
        if host == DEFAULT_HOST {
            for (plain, mirror, prefix) in self.mirrors.iter().filter_map(|mirror| split_mirror(mirror)) {
                endpoints.push(Endpoint { prefix: prefix.to_owned(), plain, mirror: true, ..endpoint(mirror)? });
            }
        }
        let secure = endpoint(if host == DEFAULT_HOST { DOCKER_HUB } else { host })?;
        let plain = (!secure.verify).then(|| Endpoint { plain: true, ..secure.clone() });
        endpoints.extend([secure].into_iter().chain(plain));
        Ok(endpoints)
    }

    /// This host itself is always allowed to be insecure, as with Docker. A network also covers the names that resolve into it.
    fn is_insecure(&self, host: &str, resolve: &Resolver) -> bool {
        let name = match host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            Some((address, _)) => address,
            None => host.split_once(':').map_or(host, |(name, _)| name),
        };
        let literal = name.parse::<IpAddr>().ok();
        let is_loopback = name == "localhost" || literal.is_some_and(|address| address.is_loopback());
        if is_loopback || self.insecure.iter().any(|text| text == host || text == name) {
            return true;
        }
        let networks: Vec<IpNet> = self.insecure.iter().filter_map(|text| text.parse().ok()).collect();
        if networks.is_empty() || host == DOCKER_HUB || super::lab_guard::check(name).is_err() {
            return false;
        }
        let addresses = literal.map_or_else(|| resolve(name), |address| vec![address]);
        addresses.iter().any(|address| networks.iter().any(|network| network.contains(address)))
    }
}

/// The addresses of a name; none if it does not resolve.
type Resolver = dyn Fn(&str) -> Vec<IpAddr>;

/// Whether a mirror speaks plain HTTP, its host, and its path.
fn split_mirror(text: &str) -> Option<(bool, &str, &str)> {
    let (plain, rest) = match text.split_once("://") {
        Some(("http", rest)) => (true, rest),
        Some(("https", rest)) => (false, rest),
        _ => return None,
    };
    let rest = rest.trim_end_matches('/');
    let (host, prefix) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    (!host.is_empty() && !rest.contains(['@', '?', '#', ' '])).then_some((plain, host, prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tried(settings: &RegistrySettings, host: &str) -> Vec<String> {
        let resolve = |name: &str| Vec::from_iter((name == "inside.test").then(|| IpAddr::from([192, 0, 2, 7])));
        settings.endpoints_with(host, &resolve).unwrap().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn mirrors_come_before_docker_hub_and_nowhere_else() {
        let settings = RegistrySettings { mirrors: vec!["http://10.0.0.1:5000/".into()], ..RegistrySettings::default() };
        assert_eq!(tried(&settings, "docker.io"), ["http://10.0.0.1:5000", "https://registry-1.docker.io"]);
        assert_eq!(tried(&settings, "quay.io"), ["https://quay.io"]);
        assert!(settings.endpoints("docker.io").unwrap()[0].mirror);
    }

    #[test]
    fn only_insecure_registries_may_speak_plain_http() {
        let insecure = vec!["registry.lan:5000".to_owned(), "10.0.0.0/8".to_owned()];
        let settings = RegistrySettings { insecure, ..RegistrySettings::default() };
        for host in ["registry.lan:5000", "10.1.2.3:5000", "127.0.0.1:5000", "localhost", "[::1]:5000"] {
            assert_eq!(tried(&settings, host), [format!("https://{host}"), format!("http://{host}")]);
            assert!(!settings.endpoints(host).unwrap()[0].verify);
        }
        for host in ["registry.lan:5001", "11.0.0.1", "example.org"] {
            assert_eq!(tried(&settings, host).len(), 1, "{host}");
        }
    }

    #[test]
    fn settings_that_cannot_be_meant_are_refused() {
        let check = |mirror: &str, insecure: &str| {
            let list = |text: &str| Vec::from_iter(Some(text.to_owned()).filter(|text| !text.is_empty()));
            RegistrySettings { mirrors: list(mirror), insecure: list(insecure), ..RegistrySettings::default() }.check()
        };
        assert!(check("https://mirror.lan", "10.0.0.0/8").is_ok());
        for (mirror, insecure) in [("mirror.lan", ""), ("ftp://x", ""), ("https://x/?query", ""), ("", "http://x"), ("", "10.0.0.0/99")] {
            assert!(check(mirror, insecure).is_err(), "{mirror} {insecure}");
        }
    }

    #[test]
    fn a_network_covers_the_names_that_resolve_into_it() {
        let settings = RegistrySettings { insecure: vec!["192.0.2.0/24".into()], ..RegistrySettings::default() };
        assert_eq!(tried(&settings, "inside.test:5000"), ["https://inside.test:5000", "http://inside.test:5000"]);
        assert_eq!(tried(&settings, "unknown.test:5000"), ["https://unknown.test:5000"]);
    }

    #[test]
    fn a_mirror_may_be_below_a_path() {
        let settings = RegistrySettings { mirrors: vec!["https://cache.test/docker/hub/".into()], ..RegistrySettings::default() };
        assert_eq!(tried(&settings, "docker.io")[0], "https://cache.test/docker/hub");
    }
}
