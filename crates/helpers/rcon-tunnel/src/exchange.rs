//! One control message at a time over a unix socket, and the descriptors of a handover.

use std::{
    io::{self, Read, Write},
    os::{
        fd::{BorrowedFd, OwnedFd},
        unix::net::UnixStream,
    },
};

use rcon_helper::handover;
use rcon_packet::control::{self, DESCRIPTORS_PER_MESSAGE, HEADER_BYTES, Reply, Request};
use serde::{Serialize, de::DeserializeOwned};

use crate::TunnelError;

/// Writes one message.
pub(crate) fn write<T: Serialize>(stream: &mut UnixStream, message: &T) -> Result<(), TunnelError> {
    let bytes = control::encode(message).map_err(TunnelError::Message)?;
    stream.write_all(&bytes).map_err(TunnelError::Exchange)
}

/// Reads one message; `None` when the other side has closed instead.
pub(crate) fn read<T: DeserializeOwned>(stream: &mut UnixStream) -> Result<Option<T>, TunnelError> {
    let mut header = [0; HEADER_BYTES];
    match stream.read_exact(&mut header) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(TunnelError::Exchange(error)),
    }
    let len = control::body_length(header).map_err(TunnelError::Message)?;
    let mut body = Vec::new();
    // Grows with what really comes, not with what the header promises.
    let read = stream.take(len as u64).read_to_end(&mut body).map_err(TunnelError::Exchange)?;
    if read < len {
        return Err(TunnelError::Exchange(io::ErrorKind::UnexpectedEof.into()));
    }
    control::decode(&body).map(Some).map_err(TunnelError::Message)
}

/// Asks and waits for the answer.
pub(crate) fn ask(stream: &mut UnixStream, request: &Request) -> Result<Reply, TunnelError> {
    write(stream, request)?;
    read(stream)?.ok_or_else(|| TunnelError::Exchange(io::ErrorKind::UnexpectedEof.into()))
}

/// Passes descriptors on, some with each byte.
pub(crate) fn send_descriptors(stream: &UnixStream, descriptors: &[BorrowedFd<'_>]) -> Result<(), TunnelError> {
    const { assert!(DESCRIPTORS_PER_MESSAGE <= handover::MAX_DESCRIPTORS) };
    let mut chunks = descriptors.chunks(DESCRIPTORS_PER_MESSAGE);
    chunks.try_for_each(|chunk| handover::send_bytes(stream, &[0], chunk)).map_err(TunnelError::Exchange)
}

/// Takes `count` descriptors.
pub(crate) fn receive_descriptors(stream: &UnixStream, count: usize) -> Result<Vec<OwnedFd>, TunnelError> {
    let mut received: Vec<OwnedFd> = Vec::new();
    while received.len() < count {
        let before = received.len();
        received.extend(handover::receive_bytes(stream, &mut [0]).map_err(TunnelError::Exchange)?);
        if received.len() == before {
            return Err(TunnelError::Handover { what: "received fewer file descriptors than announced".to_owned() });
        }
    }
    Ok(received)
}
