//! A NAT router on the loopback, between one client and the relay: it can block UDP, and change its public address.

use std::{
    io::{Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    sync::{Arc, Mutex},
    time::Duration,
};

use crate::client::Target;

/// Its thread ends when it is dropped.
pub(super) struct Router {
    /// The relay, as the client must dial it.
    pub(super) target: Target,
    state: Arc<Mutex<State>>,
}

struct State {
    relay: SocketAddr,
    listener: TcpListener,
    inside: UdpSocket,
    outside: UdpSocket,
    client: Option<SocketAddr>,
    passes_udp: bool,
    /// Each direction of each connection.
    streams: Vec<(TcpStream, TcpStream)>,
    /// Connections that stay open and carry nothing.
    forgotten: Vec<(TcpStream, TcpStream)>,
}

fn bind_udp(port: u16) -> Option<UdpSocket> {
    UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok().inspect(|socket| socket.set_nonblocking(true).unwrap())
}

impl Router {
    pub(super) fn new(relay: Target, passes_udp: bool) -> Self {
        let mut listeners = (0..100).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
        let (inside, listener) = listeners.find_map(|listener| Some((bind_udp(listener.local_addr().unwrap().port())?, listener))).unwrap();
        listener.set_nonblocking(true).unwrap();
        let target = Target { address: listener.local_addr().unwrap(), ..relay };
        let (outside, streams, forgotten) = (bind_udp(0).unwrap(), Vec::new(), Vec::new());
        let state =
            Arc::new(Mutex::new(State { relay: relay.address, listener, inside, outside, client: None, passes_udp, streams, forgotten }));
        let weak = Arc::downgrade(&state);
        std::thread::spawn(move || {
            while let Some(state) = weak.upgrade() {
                state.lock().unwrap().step();
                std::thread::park_timeout(Duration::from_millis(1));
            }
        });
        Self { target, state }
    }

    pub(super) fn pass_udp(&self, passes: bool) {
        self.state.lock().unwrap().passes_udp = passes;
    }

    /// Datagrams leave from another port, and the TCP connections go silent.
    pub(super) fn change_address(&self) {
        let state = &mut *self.state.lock().unwrap();
        state.outside = bind_udp(0).unwrap();
        state.forgotten.append(&mut state.streams);
    }
}

impl State {
    fn step(&mut self) {
        let mut buffer = vec![0; 1 << 16];
        if let Ok((inner, _)) = self.listener.accept() {
            let outer = TcpStream::connect(self.relay).unwrap();
            self.streams.extend([(inner.try_clone().unwrap(), outer.try_clone().unwrap()), (outer, inner)]);
        }
        for (from, to) in &mut self.streams {
            from.set_nonblocking(true).unwrap();
            if let Ok(len) = from.read(&mut buffer) {
                to.set_nonblocking(false).unwrap();
                let _ = to.write_all(&buffer[..len]);
            }
        }
        while let Ok((len, client)) = self.inside.recv_from(&mut buffer) {
            self.client = Some(client);
            if self.passes_udp {
                let _ = self.outside.send_to(&buffer[..len], self.relay);
            }
        }
        while let Ok(len) = self.outside.recv(&mut buffer) {
            if let Some(client) = self.client.filter(|_| self.passes_udp) {
                let _ = self.inside.send_to(&buffer[..len], client);
            }
        }
    }
}
