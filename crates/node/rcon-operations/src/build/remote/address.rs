//! The address of a remote source, and which of the build's secrets authenticates to it. The ids of those secrets are BuildKit's.

use std::{collections::BTreeMap, fmt};

use base64::{Engine, engine::general_purpose::STANDARD};
use rcon_proto::v1;
use zeroize::Zeroizing;

/// An `http` or `https` URL. It is displayed without its login and query, which may be secret.
pub struct WebAddress<'a> {
    pub scheme: &'a str,
    /// `USER[:PASSWORD]`.
    pub login: Option<&'a str>,
    /// With the port, if the URL has one.
    pub host: &'a str,
    path: &'a str,
}

impl<'a> WebAddress<'a> {
    pub fn of(url: &'a str) -> Option<Self> {
        let (scheme, rest) = url.split(['?', '#']).next()?.split_once("://").filter(|(scheme, _)| matches!(*scheme, "http" | "https"))?;
        // The HTTP client also ends the host at a backslash, and both must agree on who gets a secret.
        let (authority, path) = rest.split_at(rest.find(['/', '\\']).unwrap_or(rest.len()));
        let (login, host) = authority.rsplit_once('@').map_or((None, authority), |(login, host)| (Some(login), host));
        Some(Self { scheme, login, host, path })
    }

    fn host_name(&self) -> &str {
        let name = self.host.rsplit_once(':').filter(|_| !self.host.ends_with(']')).map_or(self.host, |(name, _)| name);
        name.trim_matches(['[', ']'])
    }
}

impl fmt::Display for WebAddress<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}://{}{}", self.scheme, self.host, self.path)
    }
}

/// The name in `known_hosts` of the server of a Git remote. That of a web address is for its submodules.
pub fn known_host(remote: &str) -> String {
    let (scheme, rest) = remote.split_once("://").unwrap_or(("", remote));
    let host = rest.split('/').next().and_then(|authority| authority.rsplit('@').next()).unwrap_or_default().to_lowercase();
    let bracketed = host.strip_prefix('[').and_then(|host| host.split_once(']'));
    let (name, port) = bracketed.or_else(|| host.split_once(':')).unwrap_or((host.as_str(), ""));
    let port = port.trim_start_matches(':');
    if scheme == "ssh" && !["", "22"].contains(&port) { format!("[{name}]:{port}") } else { name.to_owned() }
}

/// The secrets of a build that are meant for servers, by id.
pub struct Credentials(BTreeMap<String, Zeroizing<String>>);

impl Credentials {
    pub fn new(head: &v1::BuildHead) -> Self {
        let secrets = head.secrets.iter().filter(|(id, _)| id.starts_with("GIT_AUTH_") || id.starts_with("HTTP_AUTH_"));
        Self(secrets.map(|(id, value)| (id.clone(), Zeroizing::new(String::from_utf8_lossy(value).trim().to_owned()))).collect())
    }

    /// The `Authorization` header of a download.
    pub fn for_download(&self, address: &WebAddress<'_>) -> Option<String> {
        let secret = |kind| self.0.get(&format!("HTTP_AUTH_{kind}_{}", address.host_name())).map(|value| value.as_str());
        secret("TOKEN").map(|token| format!("Bearer {token}")).or_else(|| secret("HEADER").map(str::to_owned))
    }

    /// The `Authorization` header for a repository.
    pub fn for_git(&self, address: &WebAddress<'_>) -> Option<String> {
        [format!(".{}", address.host), String::new()].iter().find_map(|suffix| {
            let secret = |kind| self.0.get(&format!("GIT_AUTH_{kind}{suffix}")).map(|value| value.as_str());
            let basic = |token| format!("basic {}", STANDARD.encode(format!("x-access-token:{token}")));
            secret("HEADER").map(str::to_owned).or_else(|| secret("TOKEN").map(basic))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_known_host_has_a_port_only_if_ssh_uses_another_than_22() {
        for (remote, expected) in [
            ("git@A.test:2222/app.git", "a.test"),
            ("ssh://git@a.test:22/app.git", "a.test"),
            ("ssh://git@a.test:2222/app@1.git", "[a.test]:2222"),
            ("ssh://[::1]:2222/app.git", "[::1]:2222"),
            ("git@[::1]:app.git", "::1"),
            ("https://u:p@a.test:8443/app.git", "a.test"),
        ] {
            assert_eq!(known_host(remote), expected);
        }
    }

    #[test]
    fn a_secret_goes_to_the_host_that_its_id_names() {
        let secrets =
            [("HTTP_AUTH_TOKEN_a.test", "t\n"), ("HTTP_AUTH_HEADER_::1", "h"), ("GIT_AUTH_HEADER.a.test:8", "g"), ("GIT_AUTH_TOKEN", "t")];
        let secrets = secrets.into_iter().map(|(id, value)| (id.to_owned(), value.into())).collect();
        let credentials = Credentials::new(&v1::BuildHead { secrets, ..Default::default() });
        let general = "basic eC1hY2Nlc3MtdG9rZW46dA==";
        for (url, shown, download, git) in [
            ("https://u:p@a.test:8/x@1?signature=s", "https://a.test:8/x@1", Some("Bearer t"), "g"),
            ("http://[::1]", "http://[::1]", Some("h"), general),
            ("http://a.test@b.test/", "http://b.test/", None, general),
        ] {
            let address = WebAddress::of(url).unwrap();
            assert_eq!(address.to_string(), shown);
            assert_eq!((credentials.for_download(&address).as_deref(), credentials.for_git(&address).as_deref()), (download, Some(git)));
        }
    }
}
