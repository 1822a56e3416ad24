//! What an event of the relay's loop is about.

use nix::sys::epoll::{EpollEvent, EpollFlags};

use crate::wire::datagram::SessionId;

/// A socket, or a set of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Token {
    ControlListener,
    Control(u32),
    Listener,
    /// All connections whose handshake is in progress, which share one turn.
    Handshakes,
    Lane(usize),
    Session(SessionId),
}

impl Token {
    pub(super) fn of(event: &EpollEvent) -> Option<Self> {
        let number = event.data() as u32;
        match event.data() >> 32 {
            0 => Some(Self::ControlListener),
            1 => Some(Self::Control(number)),
            2 => Some(Self::Listener),
            3 => Some(Self::Handshakes),
            4 => Some(Self::Lane(number as usize)),
            5 => Some(Self::Session(SessionId::new(number))),
            _ => None,
        }
    }

    /// The interest in reading, and also in writing if the socket is `blocked`.
    pub(super) fn interest(self, blocked: bool) -> EpollEvent {
        let (kind, number): (u64, u32) = match self {
            Self::ControlListener => (0, 0),
            Self::Control(number) => (1, number),
            Self::Listener => (2, 0),
            Self::Handshakes => (3, 0),
            Self::Lane(lane) => (4, lane as u32),
            Self::Session(id) => (5, id.get()),
        };
        EpollEvent::new(flags(blocked), (kind << 32) | u64::from(number))
    }
}

pub(super) fn flags(blocked: bool) -> EpollFlags {
    if blocked { EpollFlags::EPOLLIN | EpollFlags::EPOLLOUT } else { EpollFlags::EPOLLIN }
}
