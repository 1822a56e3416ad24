//! Asking the upstreams, from the container's namespace or the host's.
//!
//! The question goes out as it came, under a random id and from a random port; the answer comes back as it is, under the
//! asker's id. What DNS may learn tomorrow passes through untouched.

use std::{
    collections::HashMap,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
    sync::Mutex,
    time::Instant,
};

use hickory_proto::op::ResponseCode;
use rcon_types::MutexExt;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, UdpSocket},
    time::timeout,
};

use crate::{
    answer::{Question, Transport},
    limits,
    opener::Opener,
    zone::View,
};

/// Upstreams that did not answer one container in time a moment ago: one that is down would otherwise cost every query its seconds.
///
/// Never shared: a container that asks for a slow name would send the others' private names to the next upstream.
#[derive(Debug, Default)]
pub(crate) struct Silent(Mutex<HashMap<SocketAddr, Last>>);

/// What an upstream did last.
#[derive(Debug)]
struct Last {
    at: Instant,
    answered: bool,
}

impl Silent {
    /// What came of a question that was asked at `begin`. Where others were answered since, the name is slow and not the upstream.
    fn note(&self, upstream: SocketAddr, begin: Instant, answered: bool) {
        let mut known = self.0.locked();
        if answered || !known.get(&upstream).is_some_and(|last| last.answered && last.at >= begin) {
            known.insert(upstream, Last { at: Instant::now(), answered });
        }
    }

    /// Those that may answer, then those that did not; otherwise as they were.
    fn last(&self, upstreams: &[SocketAddr]) -> Vec<SocketAddr> {
        let mut known = self.0.locked();
        known.retain(|_, last| last.at.elapsed() < limits::SILENCE_REMEMBERED);
        let mut ordered = upstreams.to_vec();
        ordered.sort_by_key(|upstream| known.get(upstream).is_some_and(|last| !last.answered));
        ordered
    }
}

/// An upstream's answer, under the id that it was asked with.
struct Answer {
    bytes: Vec<u8>,
    code: ResponseCode,
}

/// The reply to a question: of the first upstream that answers; of one that failed or refused where none does better.
pub(crate) async fn ask(question: &Question, view: &View, opener: &Opener, silent: &Silent, transport: Transport) -> Vec<u8> {
    let mut unhappy = None;
    for upstream in silent.last(&view.upstreams) {
        let namespace = view.inside.contains(&upstream).then_some(view.namespace.as_path());
        let asking = async {
            match transport {
                Transport::Udp => ask_udp(question, upstream, opener, namespace).await,
                Transport::Tcp => ask_tcp(question, upstream, opener, namespace).await,
            }
        };
        let begin = Instant::now();
        let asked = timeout(limits::UPSTREAM_TIMEOUT, asking).await;
        // A firewall may swallow TCP alone.
        if matches!(transport, Transport::Udp) {
            silent.note(upstream, begin, asked.is_ok());
        }
        match asked {
            Ok(Ok(answer)) if matches!(answer.code, ResponseCode::ServFail | ResponseCode::Refused) => {
                unhappy.get_or_insert(answer);
            }
            Ok(Ok(answer)) => return relay(question, answer),
            Ok(Err(error)) => tracing::debug!(%upstream, %error, "could not query an upstream DNS server"),
            Err(_) => tracing::debug!(%upstream, "an upstream DNS server did not answer"),
        }
    }
    unhappy.map_or_else(|| question.failed(), |answer| relay(question, answer))
}

fn relay(question: &Question, mut answer: Answer) -> Vec<u8> {
    if answer.bytes.len() > question.limit {
        return question.too_large();
    }
    answer.bytes[..2].copy_from_slice(&question.bytes[..2]);
    answer.bytes
}

fn renumbered(question: &Question) -> (u16, Vec<u8>) {
    let id: u16 = rand::random();
    let mut bytes = question.bytes.clone();
    bytes[..2].copy_from_slice(&id.to_be_bytes());
    (id, bytes)
}

async fn ask_udp(question: &Question, upstream: SocketAddr, opener: &Opener, namespace: Option<&Path>) -> io::Result<Answer> {
    let any: IpAddr = if upstream.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = opener.open(namespace, move || std::net::UdpSocket::bind((any, 0))).await?;
    socket.set_nonblocking(true)?;
    let socket = UdpSocket::from_std(socket)?;
    socket.connect(upstream).await?;
    let (id, bytes) = renumbered(question);
    socket.send(&bytes).await?;
    // One byte more than is ever relayed shows an answer that was cut.
    let mut buffer = vec![0; limits::UDP_MOST + 1];
    loop {
        let length = socket.recv(&mut buffer).await?;
        if let Some(code) = question.answered_by(&buffer[..length], id) {
            buffer.truncate(length);
            return Ok(Answer { bytes: buffer, code });
        }
    }
}

async fn ask_tcp(question: &Question, upstream: SocketAddr, opener: &Opener, namespace: Option<&Path>) -> io::Result<Answer> {
    let socket = opener.open(namespace, move || if upstream.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }).await?;
    let mut stream = socket.connect(upstream).await?;
    let (id, bytes) = renumbered(question);
    let length = u16::try_from(bytes.len()).map_err(|_| io::Error::from(io::ErrorKind::InvalidInput))?;
    let framed = [&length.to_be_bytes()[..], &bytes].concat();
    stream.write_all(&framed).await?;
    let length = stream.read_u16().await?;
    let mut bytes = vec![0; usize::from(length)];
    stream.read_exact(&mut bytes).await?;
    let code = question
        .answered_by(&bytes, id)
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the response does not match the query"))?;
    Ok(Answer { bytes, code })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upstream_that_answers_other_questions_keeps_its_place() {
        let [first, second] = ["192.0.2.1:53", "192.0.2.2:53"].map(|address| address.parse().unwrap());
        let (silent, begin) = (Silent::default(), Instant::now());
        silent.note(first, begin, false);
        assert_eq!(silent.last(&[first, second]), [second, first]);
        silent.note(first, begin, true);
        silent.note(first, begin, false);
        assert_eq!(silent.last(&[first, second]), [first, second]);
    }
}
