//! Fetches a challenge by a host's public name, as the CA would. [`crate::verdict`] judges the answers.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use futures::future::join_all;
use hyper::header::LOCATION;
use rcon_identity::AnyCertificate;
use reqwest::{Response, Url};
use rustls::RootCertStore;
use tokio::{net::lookup_host, time::timeout};

use crate::{
    error::root_cause,
    http,
    limits::{CHECKED_ADDRESSES, LOOKUP, REDIRECTS, SELF_CHECK},
    verdict::Answer,
};

/// The port of HTTP-01 (RFC 8555, section 8.3).
const PORT: u16 = 80;
const TIMED_OUT: &str = "timed out";
/// No order has this token; the proxy derives the response from the account's thumbprint.
const TOKEN: &str = "rcon-self-check-of-this-name";
const BODY_BYTES: usize = 1_024;

/// The addresses of a host by this machine's resolver, at least one.
///
/// # Errors
/// Why there are none.
pub async fn resolve(host: &str) -> Result<Vec<IpAddr>, String> {
    let found = timeout(LOOKUP, lookup_host((host, PORT))).await.map_err(|_| "the resolver does not answer".to_owned())?;
    let found = found.map_err(|error| error.to_string().replace("failed to lookup address information: ", ""))?;
    let addresses: BTreeSet<IpAddr> = found.map(|address| address.ip().to_canonical()).collect();
    if addresses.is_empty() {
        return Err("it has no address".to_owned());
    }
    Ok(addresses.into_iter().take(CHECKED_ADDRESSES).collect())
}

/// Asks port 80 of all addresses at once.
pub async fn fetch_all(host: &str, addresses: &[IpAddr], thumbprint: &str) -> Vec<(IpAddr, Answer)> {
    let answers: Vec<_> = addresses.iter().map(|address| fetch(host, SocketAddr::new(*address, PORT), thumbprint)).collect();
    addresses.iter().copied().zip(join_all(answers).await).collect()
}

async fn fetch(host: &str, address: SocketAddr, thumbprint: &str) -> Answer {
    let answer = async {
        let mut response = match follow(host, address).await {
            Ok(response) => response,
            Err(answer) => return answer,
        };
        let status = response.status().as_u16();
        match http::read_body(&mut response, BODY_BYTES).await {
            Ok(Some(body)) if status == 200 && body.trim_ascii_end() == format!("{TOKEN}.{thumbprint}").as_bytes() => Answer::Proxy,
            Err(error) if status == 200 => Answer::Silence(root_cause(&error)),
            _ => Answer::Other(status),
        }
    };
    timeout(SELF_CHECK.1, answer).await.unwrap_or_else(|_| Answer::Silence(TIMED_OUT.to_owned()))
}

/// The first response that is no redirect. Requests for the host itself stay at the address that is being checked.
async fn follow(host: &str, address: SocketAddr) -> Result<Response, Answer> {
    let url = Url::parse(&format!("http://{host}/.well-known/acme-challenge/{TOKEN}")).map_err(|why| Answer::Silence(why.to_string()))?;
    let (mut response, mut redirects) = (get(&url, &[address]).await.map_err(Answer::Silence)?, 0);
    while response.status().is_redirection() {
        let Some(location) = response.headers().get(LOCATION).and_then(|location| location.to_str().ok()) else { break };
        redirects += 1;
        if redirects > REDIRECTS {
            return Err(Answer::BadRedirect(format!("there are more than {REDIRECTS} redirects")));
        }
        let (url, name, port) = redirect_target(response.url(), location)
            .ok_or_else(|| Answer::BadRedirect("a CA follows only HTTP and HTTPS to a host name, on ports 80 and 443".to_owned()))?;
        let failed = |why: String| match why.as_str() {
            TIMED_OUT => Answer::Silence(why),
            _ => Answer::BadRedirect(format!("port {port} of {name:.253} does not answer: {why}")),
        };
        let addresses = match (name == host, port) {
            (true, PORT) => vec![address],
            (true, _) => vec![SocketAddr::new(address.ip(), port)],
            (false, _) => remote_addresses(&name, port).await.map_err(failed)?,
        };
        response = get(&url, &addresses).await.map_err(failed)?;
    }
    Ok(response)
}

/// The URL, host name and port of a redirect, if Let's Encrypt would follow it.
fn redirect_target(from: &Url, location: &str) -> Option<(Url, String, u16)> {
    let url = from.join(location).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    let (name, port) = (url.domain()?.to_owned(), url.port_or_known_default()?);
    matches!(port, 80 | 443).then_some((url, name, port))
}

/// Another server must not send the leader to its own loopback or to a cloud's metadata service.
async fn remote_addresses(name: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    let is_link_local = |address: &IpAddr| match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    let addresses = resolve(name).await?;
    if addresses.iter().any(|address| address.is_loopback() || address.is_unspecified() || is_link_local(address)) {
        return Err("it has a loopback or link-local address".to_owned());
    }
    Ok(addresses.into_iter().map(|address| SocketAddr::new(address, port)).collect())
}

async fn get(url: &Url, addresses: &[SocketAddr]) -> Result<Response, String> {
    let mut tls = http::tls(RootCertStore::empty()).map_err(|error| error.to_string())?;
    // After a redirect to HTTPS a CA accepts any certificate, since the name may have none yet. So does this check, which sends no secret.
    tls.dangerous().set_certificate_verifier(Arc::new(AnyCertificate));
    let builder = http::builder(tls).no_proxy().connect_timeout(SELF_CHECK.0);
    let client = builder.resolve_to_addrs(url.host_str().unwrap_or_default(), addresses).build().map_err(|error| root_cause(&error))?;
    client.get(url.clone()).send().await.map_err(|error| if error.is_timeout() { TIMED_OUT.to_owned() } else { root_cause(&error) })
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
        net::TcpListener,
    };

    use super::*;

    #[tokio::test]
    async fn only_the_exact_response_is_the_clusters_after_at_most_ten_redirects() {
        let own = format!("{TOKEN}.print\n");
        for (redirects, status, body, expected) in [
            (0, 200, own.as_str(), Answer::Proxy),
            (0, 200, "welcome", Answer::Other(200)),
            (0, 200, "x".repeat(5_000).as_str(), Answer::Other(200)),
            (1, 404, own.as_str(), Answer::Other(404)),
            (10, 200, own.as_str(), Answer::Proxy),
            (10, 301, own.as_str(), Answer::BadRedirect("there are more than 10 redirects".to_owned())),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let server = async {
                for status in std::iter::repeat_n(308, redirects).chain([status]) {
                    let (mut stream, mut head) = (BufReader::new(listener.accept().await.unwrap().0), String::new());
                    while !head.ends_with("\r\n\r\n") {
                        assert!(stream.read_line(&mut head).await.unwrap() > 0);
                    }
                    assert!(head.contains("host: shop.test\r\n"), "{head}");
                    let response = format!("HTTP/1.1 {status} X\r\nlocation: /\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                    stream.write_all(response.as_bytes()).await.unwrap();
                }
            };
            tokio::join!(server, async { assert_eq!(fetch("shop.test", address, "print").await, expected) });
        }
    }

    #[test]
    fn only_redirects_that_a_ca_follows_have_a_target() {
        let from = Url::parse("http://shop.test/a").unwrap();
        let target = |location| redirect_target(&from, location).map(|(_, name, port)| format!("{name}:{port}"));
        assert_eq!(["/b", "https://WWW.shop.test/a"].map(|location| target(location).unwrap()), ["shop.test:80", "www.shop.test:443"]);
        for location in ["https://shop.test:8443/", "ftp://shop.test:80/", "http://192.0.2.1/", "http://[2001:db8::1]/", "http://"] {
            assert_eq!(target(location), None, "{location}");
        }
    }
}
