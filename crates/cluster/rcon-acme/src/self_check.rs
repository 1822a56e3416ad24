//! Fetches a challenge by a host's public name, as the CA would. [`crate::verdict`] judges the answers.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use futures::future::join_all;
use rustls::RootCertStore;
use tokio::{net::lookup_host, time::timeout};

use crate::{
    error::root_cause,
    http,
    limits::{CHECKED_ADDRESSES, LOOKUP, SELF_CHECK},
    verdict::Answer,
};

/// The port of HTTP-01 (RFC 8555, section 8.3).
const PORT: u16 = 80;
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
    let client = http::builder(RootCertStore::empty()).map_err(|error| error.to_string()).and_then(|builder| {
        builder.no_proxy().connect_timeout(SELF_CHECK.0).timeout(SELF_CHECK.1).build().map_err(|error| root_cause(&error))
    });
    let request = match client {
        Ok(client) => client.get(format!("http://{address}/.well-known/acme-challenge/{TOKEN}")).header(hyper::header::HOST, host),
        Err(why) => return Answer::Silence(why),
    };
    let silence = |error: reqwest::Error| Answer::Silence(if error.is_timeout() { "timed out".to_owned() } else { root_cause(&error) });
    let mut response = match request.send().await {
        Ok(response) => response,
        Err(error) => return silence(error),
    };
    let status = response.status().as_u16();
    match http::read_body(&mut response, BODY_BYTES).await {
        Ok(Some(body)) if status == 200 && body.trim_ascii_end() == format!("{TOKEN}.{thumbprint}").as_bytes() => Answer::Proxy,
        Err(error) if status == 200 => silence(error),
        _ => Answer::Other(status),
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
        net::TcpListener,
    };

    use super::*;

    #[tokio::test]
    async fn only_the_exact_response_is_the_clusters() {
        let own = format!("{TOKEN}.print\n");
        for (status, body, expected) in [
            (200, own.as_str(), Answer::Proxy),
            (200, "welcome", Answer::Other(200)),
            (200, "x".repeat(5_000).as_str(), Answer::Other(200)),
            (301, own.as_str(), Answer::Other(301)),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let server = async {
                let (mut stream, mut head) = (BufReader::new(listener.accept().await.unwrap().0), String::new());
                while !head.ends_with("\r\n\r\n") {
                    assert!(stream.read_line(&mut head).await.unwrap() > 0);
                }
                let response = format!("HTTP/1.1 {status} X\r\nlocation: /\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                stream.write_all(response.as_bytes()).await.unwrap();
                head
            };
            let (head, answer) = tokio::join!(server, fetch("shop.test", address, "print"));
            assert_eq!(answer, expected);
            assert!(head.contains("host: shop.test\r\n"), "{head}");
        }
    }
}
