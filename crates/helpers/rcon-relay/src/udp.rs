//! Datagrams: taken on a held port, and sent to its door from a socket for each client, so that the answers find back.

use std::{
    collections::HashMap,
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use tokio::{
    net::UdpSocket,
    sync::{mpsc, watch},
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, timeout},
};

use crate::{
    budget::{Budget, Permit},
    limits,
    sockets::{self, Client},
};

/// Serves a held port until it is dropped. Who speaks IPv4 here was not redirected by nftables, and is not heard. Once it is `retired`, it
/// brings back the last answers.
pub(crate) async fn serve(socket: Arc<UdpSocket>, door: Option<SocketAddr>, budget: Budget, mut retired: watch::Receiver<bool>) {
    let mut clients = Clients { known: HashMap::new(), conversations: JoinSet::new(), begin: Instant::now(), budget };
    let mut buffer = vec![0; limits::DATAGRAM];
    loop {
        let received = tokio::select! {
            _ = retired.changed() => break,
            received = sockets::receive(&socket, &mut buffer) => received,
        };
        match received {
            Ok((length, client)) => {
                if let Some((client, door)) = client.zip(door) {
                    clients.hear(&socket, client, door, buffer[..length].to_vec());
                }
            }
            Err(error) => {
                tracing::debug!(%error, "could not receive a datagram; retrying");
                sleep(limits::REST).await;
            }
        }
    }
    let answers = async { while clients.conversations.join_next().await.is_some() {} };
    // Whoever is left asks again, and the successor hears it.
    let _ = timeout(limits::LAST_ANSWERS, answers).await;
}

/// Who has sent datagrams to a port.
struct Clients {
    known: HashMap<Client, Known>,
    conversations: JoinSet<()>,
    begin: Instant,
    budget: Budget,
}

struct Known {
    questions: mpsc::Sender<Vec<u8>>,
    conversation: AbortHandle,
    traces: Arc<Traces>,
    /// Held by the conversation, so that it is released when that ends.
    permit: Weak<Permit>,
}

/// What a conversation leaves behind.
#[derive(Default)]
struct Traces {
    /// The last datagram of either side, in milliseconds since the port is served.
    last_ms: AtomicU64,
    answered: AtomicBool,
}

impl Traces {
    fn leave(&self, begin: Instant) {
        self.last_ms.store(u64::try_from(begin.elapsed().as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}

impl Clients {
    fn hear(&mut self, socket: &Arc<UdpSocket>, client: Client, door: SocketAddr, datagram: Vec<u8>) {
        if self.known.get(&client).is_none_or(|known| known.questions.is_closed()) {
            self.meet(socket, client, door);
        }
        if let Some(known) = self.known.get(&client) {
            known.traces.leave(self.begin);
            // One too many is lost, as datagrams are.
            let _ = known.questions.try_send(datagram);
        }
    }

    fn meet(&mut self, socket: &Arc<UdpSocket>, client: Client, door: SocketAddr) {
        while self.conversations.try_join_next().is_some() {}
        let mut permit = self.budget.acquire().map(Arc::new);
        if permit.is_none() || self.known.len() >= limits::CLIENTS_A_PORT {
            self.known.retain(|_, known| !known.questions.is_closed());
        }
        if permit.is_none() || self.known.len() >= limits::CLIENTS_A_PORT {
            permit = self.forget_idlest().or(permit);
        }
        let Some(permit) = permit else { return };
        let held = Arc::downgrade(&permit);
        let (questions, asked) = mpsc::channel(limits::DATAGRAMS);
        let (traces, begin, socket) = (Arc::new(Traces::default()), self.begin, Arc::clone(socket));
        let left = Arc::clone(&traces);
        let conversation = self.conversations.spawn(async move {
            let _permit = permit;
            let answered = || {
                left.answered.store(true, Ordering::Relaxed);
                left.leave(begin);
            };
            if let Err(error) = converse(&socket, client, door, asked, answered).await {
                tracing::debug!(peer = %client.peer, %door, %error, "a client's datagrams are not relayed");
            }
        });
        self.known.insert(client, Known { questions, conversation, traces, permit: held });
    }

    /// A flood of strangers drives out each other before it drives out anybody who is served. Returns the forgotten client's permit.
    fn forget_idlest(&mut self) -> Option<Arc<Permit>> {
        let rank = |traces: &Traces| (traces.answered.load(Ordering::Relaxed), traces.last_ms.load(Ordering::Relaxed));
        let idlest = self.known.iter().min_by_key(|(_, known)| rank(&known.traces)).map(|(client, _)| *client);
        let known = self.known.remove(&idlest?)?;
        let permit = known.permit.upgrade();
        known.conversation.abort();
        permit
    }
}

/// What comes next in a conversation.
enum Next {
    Question(Vec<u8>),
    Answer,
}

/// One client's datagrams and the answers, until both sides were silent for long.
async fn converse(
    socket: &UdpSocket,
    client: Client,
    door: SocketAddr,
    mut questions: mpsc::Receiver<Vec<u8>>,
    answered: impl Fn(),
) -> io::Result<()> {
    let container = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
    container.connect(door).await?;
    loop {
        let next = async {
            tokio::select! {
                Some(question) = questions.recv() => Ok(Next::Question(question)),
                ready = container.readable() => ready.map(|()| Next::Answer),
            }
        };
        match timeout(limits::CLIENT_IDLE, next).await {
            Err(_) => return Ok(()),
            Ok(Ok(Next::Question(datagram))) => {
                // Nobody listens there yet, or any more: the next one may find somebody.
                let _ = container.send(&datagram).await;
            }
            Ok(Ok(Next::Answer)) => {
                // Room for the largest one, which a thousand silent clients do not need.
                let mut datagram = Vec::with_capacity(limits::DATAGRAM);
                match container.try_recv_buf(&mut datagram) {
                    Ok(_) => {
                        answered();
                        sockets::answer(socket, &client, &datagram).await?;
                    }
                    Err(error) if matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::WouldBlock) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(Err(error)) => return Err(error),
        }
    }
}
