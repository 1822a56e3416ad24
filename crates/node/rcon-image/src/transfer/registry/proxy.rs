//! Which proxy a request takes, by the rules of Go's `httpproxy` package, so that settings written for Docker mean the same here.

use std::net::IpAddr;

use ipnet::IpNet;
use reqwest::Url;

/// `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
#[derive(Clone)]
pub(super) struct Proxies {
    http: Option<String>,
    https: Option<String>,
    exemptions: Vec<Exemption>,
}

/// An entry of `NO_PROXY`. Without a port it is for all ports.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Exemption {
    All,
    Network(IpNet),
    Address(IpAddr, Option<u16>),
    /// The domain itself and its subdomains.
    Domain(String, Option<u16>),
    /// `.domain` or `*.domain`.
    Subdomains(String, Option<u16>),
}

impl Proxies {
    /// Each variable is read in upper case first, then in lower case.
    pub(super) fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Self {
        let read =
            |name: &str| [name.to_owned(), name.to_lowercase()].iter().filter_map(|name| variable(name)).find(|value| !value.is_empty());
        let exemptions = read("NO_PROXY").unwrap_or_default().to_lowercase().split(',').filter_map(Exemption::parse).collect();
        Self { http: read("HTTP_PROXY"), https: read("HTTPS_PROXY"), exemptions }
    }

    /// The proxy for a URL; none for a direct connection.
    ///
    /// # Errors
    /// When the variable that applies has no usable URL. The message does not quote it, because it may hold a password.
    pub(super) fn for_url(&self, url: &Url) -> Result<Option<Url>, String> {
        let (variable, proxy) = if url.scheme() == "https" { ("HTTPS_PROXY", &self.https) } else { ("HTTP_PROXY", &self.http) };
        let Some(proxy) = proxy.as_deref().map(str::trim).filter(|_| !self.is_exempt(url)) else { return Ok(None) };
        let parsed = if proxy.contains("://") { proxy.parse::<Url>() } else { format!("http://{proxy}").parse() };
        match parsed {
            Ok(proxy) if matches!(proxy.scheme(), "http" | "https") => Ok(Some(proxy)),
            _ => Err(format!("{variable} in rcond's environment is not a URL such as http://HOST:PORT or https://HOST:PORT")),
        }
    }

    fn is_exempt(&self, url: &Url) -> bool {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let is_loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.to_canonical().is_loopback());
        is_loopback || self.exemptions.iter().any(|exemption| exemption.covers(host, url.port_or_known_default()))
    }
}

impl Exemption {
    fn parse(entry: &str) -> Option<Self> {
        let entry = entry.trim();
        if entry == "*" {
            return Some(Self::All);
        }
        if let Ok(network) = entry.parse() {
            return Some(Self::Network(network));
        }
        if let Ok(address) = entry.trim_matches(['[', ']']).parse() {
            return Some(Self::Address(address, None));
        }
        let (host, port) = match entry.rsplit_once(':') {
            Some((host, port)) => (host, Some(port.parse().ok()?)),
            None => (entry, None),
        };
        if let Ok(address) = host.trim_matches(['[', ']']).parse() {
            return Some(Self::Address(address, port));
        }
        match host.strip_prefix("*.").or_else(|| host.strip_prefix('.')) {
            Some(domain) => Some(Self::Subdomains(domain.to_owned(), port)),
            None => (!host.is_empty()).then(|| Self::Domain(host.to_owned(), port)),
        }
    }

    /// Names are not resolved: networks and addresses cover only hosts that are written as addresses.
    fn covers(&self, host: &str, port: Option<u16>) -> bool {
        let address = host.parse::<IpAddr>().ok();
        let is_port = |wanted: &Option<u16>| wanted.is_none() || *wanted == port;
        let is_below = |domain: &str| address.is_none() && host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'));
        match self {
            Self::All => true,
            Self::Network(network) => address.is_some_and(|address| network.contains(&address)),
            Self::Address(wanted, port) => address == Some(*wanted) && is_port(port),
            Self::Domain(domain, port) => (host == domain || is_below(domain)) && is_port(port),
            Self::Subdomains(domain, port) => is_below(domain) && is_port(port),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn proxy(variables: &[(&str, &str)], url: &str) -> Result<Option<String>, String> {
        let proxies = Proxies::from_variables(|name| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned()));
        Ok(proxies.for_url(&url.parse().unwrap())?.map(String::from))
    }

    #[test]
    fn no_proxy_means_what_it_means_to_docker() {
        for (no_proxy, host, is_direct) in [
            ("", "localhost:5000", true),
            ("", "127.1.2.3", true),
            ("", "[::1]:5000", true),
            ("", "registry.test", false),
            ("*", "registry.test", true),
            ("corp.test", "corp.test", true),
            ("other, CORP.test ,", "a.corp.test:5000", true),
            ("corp.test", "notcorp.test", false),
            ("*.corp.test", "a.b.corp.test", true),
            ("*.corp.test", "corp.test", false),
            (".corp.test", "corp.test", false),
            ("registry.test:5000", "registry.test:5000", true),
            ("registry.test:5000", "registry.test", false),
            ("registry.test:443", "registry.test", true),
            ("10.0.0.0/8", "10.1.2.3:5000", true),
            ("10.1.2.3:5000", "10.1.2.3:5001", false),
            ("2.3", "10.1.2.3", false),
            ("fd00::1", "[fd00::1]:5000", true),
            ("[fd00::1]:5000", "[fd00::1]:5000", true),
        ] {
            let found = proxy(&[("HTTPS_PROXY", "proxy.test:3128"), ("no_proxy", no_proxy)], &format!("https://{host}/v2/")).unwrap();
            assert_eq!(found.is_none(), is_direct, "{host} with NO_PROXY={no_proxy}");
        }
    }

    #[test]
    fn each_scheme_has_its_own_variable() {
        let variables = [("HTTP_PROXY", ""), ("http_proxy", "plain.test:3128"), ("ALL_PROXY", "http://all.test")];
        assert_eq!(proxy(&variables, "http://registry.test").unwrap().unwrap(), "http://plain.test:3128/");
        assert_eq!(proxy(&variables, "https://registry.test"), Ok(None));
    }

    #[test]
    fn an_unusable_proxy_is_refused_without_its_password() {
        let variables = [("HTTPS_PROXY", "socks5://ann:secret@proxy.test")];
        let refusal = proxy(&variables, "https://registry.test").unwrap_err();
        assert!(refusal.contains("HTTPS_PROXY") && !refusal.contains("secret"), "{refusal}");
        assert_eq!(proxy(&variables, "https://localhost"), Ok(None));
    }

    proptest! {
        #[test]
        fn the_loopback_is_reached_directly_whatever_the_variables_say(value in ".*", no_proxy in "[\\]\\[*.:,/ a-f0-9]*") {
            prop_assert_eq!(proxy(&[("HTTPS_PROXY", &value), ("NO_PROXY", &no_proxy)], "https://127.0.0.1"), Ok(None));
        }
    }
}
