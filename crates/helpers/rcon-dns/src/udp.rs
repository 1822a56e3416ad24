//! A container's queries by UDP.

use std::{
    collections::HashMap,
    io::{self, ErrorKind},
    sync::Arc,
};

use tokio::{net::UdpSocket, sync::watch, task::JoinSet};

use crate::{
    answer::Transport,
    burst::Burst,
    container::{Asker, Outcome},
    limits,
    zone::View,
};

/// Answers until told to stop, then until every query that was taken is answered. What waits for upstreams waits beside.
pub(crate) async fn serve(asker: Arc<Asker>, socket: Arc<UdpSocket>, mut stop: watch::Receiver<bool>) {
    let mut service = Service { asker, socket, answers: Answers::default(), waiting: JoinSet::new() };
    // One byte more than is looked at shows a query that was cut.
    let mut buffer = vec![0; limits::MAX_QUERY + 1];
    loop {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => break,
            Some(_) = service.waiting.join_next(), if !service.waiting.is_empty() => continue,
            // What is wrong with the socket is told by the attempt.
            _ = service.socket.readable() => {}
        }
        match service.turn(&mut buffer) {
            // There are more, and other containers have some, too.
            Ok(()) => tokio::task::yield_now().await,
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => {
                tracing::warn!(%error, "could not receive queries; retrying");
                tokio::time::sleep(limits::REST).await;
            }
        }
    }
    while service.waiting.join_next().await.is_some() {}
}

/// What one container's socket is served with.
struct Service {
    asker: Arc<Asker>,
    socket: Arc<UdpSocket>,
    answers: Answers,
    /// Queries that upstreams are asked for.
    waiting: JoinSet<()>,
}

impl Service {
    /// Answers a turn's worth of queries; ends with `WouldBlock` where there are fewer.
    fn turn(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        let mut replies = Burst::new(&self.socket);
        for _ in 0..limits::UDP_TURN {
            let (length, from) = self.socket.try_recv_from(buffer)?;
            let query = &buffer[..length];
            // Each time: whoever was told that there are new names may ask in the next moment.
            self.answers.are_of(self.asker.view());
            if let Some(reply) = self.answers.get(query) {
                replies.push(reply, from);
                continue;
            }
            match self.asker.handle(query, Transport::Udp) {
                Outcome::Answer(reply) => {
                    replies.push(&reply, from);
                    self.answers.keep(query, reply);
                }
                Outcome::Busy(reply) => replies.push(&reply, from),
                Outcome::Pending(pending) => {
                    let socket = Arc::clone(&self.socket);
                    self.waiting.spawn(async move {
                        let reply = pending.reply().await;
                        drop(socket.send_to(&reply, from).await);
                    });
                }
                Outcome::Silence => {}
            }
        }
        Ok(())
    }
}

/// Our own answers, by all of a query but its id: what a container asks once it mostly asks again, and they hold as long as its view does.
#[derive(Debug, Default)]
struct Answers {
    view: Arc<View>,
    known: HashMap<Vec<u8>, Vec<u8>>,
}

/// Length of a message's id, which it begins with (RFC 1035 §4.1.1).
const ID: usize = 2;
/// Where the number of answers is.
const COUNT: std::ops::Range<usize> = 6..8;

impl Answers {
    /// From now on this view counts.
    fn are_of(&mut self, view: Arc<View>) {
        if !Arc::ptr_eq(&self.view, &view) {
            *self = Self { view, known: HashMap::new() };
        }
    }

    fn get(&mut self, query: &[u8]) -> Option<&[u8]> {
        let reply = self.known.get_mut(query.get(ID..)?)?;
        reply[..ID].copy_from_slice(&query[..ID]);
        Some(reply)
    }

    /// Several addresses are shuffled each time.
    fn keep(&mut self, query: &[u8], reply: Vec<u8>) {
        let is_one = reply.get(COUNT).is_some_and(|count| count <= &[0, 1][..]);
        if is_one && query.len() <= limits::KNOWN_QUERY {
            if self.known.len() >= limits::KNOWN_QUERIES {
                self.known.clear();
            }
            self.known.insert(query[ID..].to_vec(), reply);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_known_for_the_same_question_under_any_id_as_long_as_the_view_holds() {
        let mut answers = Answers::default();
        let (view, reply) = (Arc::new(View::default()), |count| vec![1, 1, 0x80, 0, 0, 1, 0, count]);
        answers.are_of(Arc::clone(&view));
        answers.keep(&[1, 1, 7], reply(1));
        answers.keep(&[1, 1, 8], reply(2));
        answers.are_of(view);
        assert_eq!(answers.get(&[2, 3, 7]), Some(&[2, 3, 0x80, 0, 0, 1, 0, 1][..]));
        for unknown in [&[2, 3, 8][..], &[2, 3], &[2]] {
            assert_eq!(answers.get(unknown), None);
        }
        answers.are_of(Arc::default());
        assert_eq!(answers.get(&[2, 3, 7]), None);
    }

    #[test]
    fn whoever_asks_for_ever_new_names_fills_no_memory() {
        let mut answers = Answers::default();
        for number in 0..3 * limits::KNOWN_QUERIES as u32 {
            answers.keep(&[&[0, 0][..], &number.to_be_bytes()].concat(), vec![0; 12]);
            assert!(answers.known.len() <= limits::KNOWN_QUERIES);
        }
        answers.keep(&[1; limits::KNOWN_QUERY + 1], vec![0; 12]);
        assert!(answers.get(&[1; limits::KNOWN_QUERY + 1]).is_none());
    }
}
