//! The relay's side of the control socket. Requests are read without blocking, so that a silent client does not stop forwarding.

use std::{
    collections::VecDeque,
    io::{self, Read, Write},
    os::unix::net::{UnixListener, UnixStream},
};

use nix::sys::epoll::Epoll;
use rcon_helper::{control, handover::STEP};
use rcon_types::{Failure, FailureKind};

use super::token::Token;
use crate::{
    control::{Reply, Request},
    limits::{CONTROL_LINE, MAX_CONTROL_CONNECTIONS},
    tls::is_transient,
};

/// The listener, and the connections whose request is incomplete.
pub(super) struct ControlSocket {
    listener: UnixListener,
    /// The oldest first.
    clients: VecDeque<Client>,
    accepted: u32,
}

struct Client {
    number: u32,
    stream: UnixStream,
    line: Vec<u8>,
}

impl ControlSocket {
    pub(super) fn new(listener: UnixListener, epoll: &Epoll) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        epoll.add(&listener, Token::ControlListener.interest(false))?;
        Ok(Self { listener, clients: VecDeque::new(), accepted: 0 })
    }

    pub(super) fn accept(&mut self, epoll: &Epoll) {
        self.accepted = self.accepted.wrapping_add(1);
        let accepted = self.listener.accept().and_then(|(stream, _)| {
            stream.set_nonblocking(true)?;
            epoll.add(&stream, Token::Control(self.accepted).interest(false))?;
            Ok(stream)
        });
        match accepted {
            Ok(stream) => self.clients.push_back(Client { number: self.accepted, stream, line: Vec::new() }),
            Err(error) if is_transient(&error) => {}
            Err(error) => tracing::warn!(%error, "could not accept on the control socket"),
        }
        if self.clients.len() > MAX_CONTROL_CONNECTIONS {
            self.clients.pop_front();
        }
    }

    /// Reads from a connection, and returns it with its request once that is complete.
    pub(super) fn read(&mut self, number: u32, epoll: &Epoll) -> Option<(UnixStream, Request)> {
        let index = self.clients.iter().position(|client| client.number == number)?;
        let client = &mut self.clients[index];
        let room = CONTROL_LINE.saturating_sub(client.line.len());
        let read = (&client.stream).take(room as u64).read_to_end(&mut client.line);
        if read.is_err_and(|error| is_transient(&error)) && !client.line.ends_with(b"\n") {
            return None;
        }
        let Client { stream, line, .. } = self.clients.remove(index)?;
        // A connection without a request only asks whether the process runs.
        epoll.delete(&stream).ok().filter(|()| !line.is_empty())?;
        match serde_json::from_slice(&line) {
            Ok(request) => Some((stream, request)),
            Err(error) => {
                answer(stream, &Reply::Failed(Failure::from_error(FailureKind::InvalidArgument, &error)));
                None
            }
        }
    }
}

/// Sends the reply. Only exported tables can exceed the socket's buffer, and a successor reads them at once.
pub(super) fn answer(mut stream: UnixStream, reply: &Reply) {
    let written = control::to_line(reply).and_then(|line| {
        stream.set_nonblocking(false)?;
        stream.set_write_timeout(Some(STEP))?;
        stream.write_all(&line)
    });
    if let Err(error) = written {
        tracing::debug!(%error, "a client of the control socket left before the reply");
    }
}
