//! Handing sockets to a successor.
//!
//! The successor connects to the predecessor's control socket and asks for it in the words of that process. It gets batches: four bytes of
//! length, JSON that names what comes, and the descriptors beside the first byte. It serves them, takes the control socket's path over, and
//! confirms with one byte; only then does the predecessor stop reading. Between, both read: each datagram and each connection goes to one of
//! them, so none is lost or answered twice. A successor that dies before it confirms changes nothing.

use std::{
    io::{self, IoSlice, IoSliceMut, Read, Write},
    mem::MaybeUninit,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::net::UnixStream,
    },
    path::Path,
    time::Duration,
};

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, ReturnFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, recvmsg,
    sendmsg,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// How long a step may take.
pub const STEP: Duration = Duration::from_secs(3);
/// The most bytes of a message.
const MAX_MESSAGE_BYTES: usize = 8 << 20;
/// The most descriptors of a message: the kernel takes 253 (`SCM_MAX_FD` in `include/net/scm.h`).
pub const MAX_DESCRIPTORS: usize = 128;
/// What the successor says when it serves.
const CONFIRMED: u8 = b'!';

/// Sockets on their way, by what they are called: `N` of them each.
pub type Handed<K, const N: usize> = (K, [OwnedFd; N]);

#[derive(Serialize, Deserialize)]
struct Batch<K> {
    // What it was called when only name servers did this.
    #[serde(rename = "containers")]
    names: Vec<K>,
    more: bool,
}

/// A successor's side of a handover that it has not confirmed yet.
#[derive(Debug)]
pub struct TakingOver {
    stream: UnixStream,
}

impl TakingOver {
    /// Tells the predecessor to stop.
    ///
    /// # Errors
    /// When it is gone.
    pub fn confirm(mut self) -> io::Result<()> {
        self.stream.write_all(&[CONFIRMED])
    }
}

/// Asks the process at `path` for its sockets; none where nobody listens there. Blocks, for a bounded time.
///
/// # Errors
/// When it does not answer, or not in these words.
pub fn take<K: DeserializeOwned, const N: usize>(
    path: &Path,
    request: &impl Serialize,
) -> io::Result<Option<(TakingOver, Vec<Handed<K, N>>)>> {
    let Some(mut stream) = connect(path, STEP)? else { return Ok(None) };
    stream.write_all(&crate::control::to_line(request)?)?;
    receive(stream).map(Some)
}

/// A blocking connection to a predecessor, with `deadline` for each read and write; `None` where nobody listens.
pub fn connect(path: &Path, deadline: Duration) -> io::Result<Option<UnixStream>> {
    match UnixStream::connect(path) {
        Ok(stream) => bound(&stream, deadline).map(|()| Some(stream)),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Takes the sockets that the other end [`give`]s. Blocks, for a bounded time.
///
/// # Errors
/// When they do not come, or not in this format.
pub fn receive<K: DeserializeOwned, const N: usize>(stream: UnixStream) -> io::Result<(TakingOver, Vec<Handed<K, N>>)> {
    bound(&stream, STEP)?;
    let mut taken = Vec::new();
    loop {
        let (batch, descriptors) = receive_message::<Batch<K>>(&stream)?;
        let mut descriptors = descriptors.into_iter();
        for name in batch.names {
            let sockets: Vec<OwnedFd> = descriptors.by_ref().take(N).collect();
            let sockets = <[OwnedFd; N]>::try_from(sockets);
            taken.push((name, sockets.map_err(|_| invalid("received fewer file descriptors than announced"))?));
        }
        if !batch.more {
            return Ok((TakingOver { stream }, taken));
        }
    }
}

/// Gives sockets to the successor at the other end, and waits until it serves them. Blocks, for a bounded time.
///
/// # Errors
/// When it does not confirm: then everything is as it was.
pub fn give<K: Serialize, const N: usize>(mut stream: UnixStream, all: &[Handed<K, N>]) -> io::Result<()> {
    bound(&stream, STEP)?;
    let size = MAX_DESCRIPTORS / N.max(1);
    let batches = all.len().div_ceil(size).max(1);
    for number in 0..batches {
        let some = &all[number * size..all.len().min((number + 1) * size)];
        let descriptors: Vec<BorrowedFd<'_>> = some.iter().flat_map(|(_, sockets)| sockets.iter().map(AsFd::as_fd)).collect();
        send_message(&stream, &Batch { names: some.iter().map(|(name, _)| name).collect(), more: number + 1 < batches }, &descriptors)?;
    }
    let mut answer = [0];
    stream.read_exact(&mut answer)?;
    if answer == [CONFIRMED] { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// Answers a successor's request with [`give`], and logs the outcome. Returns whether it has taken over.
pub async fn answer<K: Serialize + Send + 'static, const N: usize>(client: crate::Client, all: io::Result<Vec<Handed<K, N>>>) -> bool {
    let stream = client.into_inner().into_std();
    let given = tokio::task::spawn_blocking(move || give(stream?, &all?)).await.map_err(io::Error::other).flatten();
    match &given {
        Ok(()) => tracing::info!("a successor has taken over"),
        Err(error) => tracing::warn!(%error, "a successor did not take over"),
    }
    given.is_ok()
}

fn bound(stream: &UnixStream, deadline: Duration) -> io::Result<()> {
    stream.set_nonblocking(false)?;
    stream.set_read_timeout(Some(deadline))?;
    stream.set_write_timeout(Some(deadline))
}

/// Sends four bytes of length and JSON, with descriptors.
pub fn send_message(stream: &UnixStream, message: &impl Serialize, descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
    let text = serde_json::to_vec(message)?;
    let length = u32::try_from(text.len()).map_err(|_| io::Error::from(io::ErrorKind::InvalidInput))?;
    send_bytes(stream, &[&length.to_be_bytes()[..], &text].concat(), descriptors)
}

/// Sends bytes, with at most [`MAX_DESCRIPTORS`] beside the first.
pub fn send_bytes(mut stream: &UnixStream, message: &[u8], descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_DESCRIPTORS))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !descriptors.is_empty() && !control.push(SendAncillaryMessage::ScmRights(descriptors)) {
        return Err(io::Error::other("the file descriptors do not fit into a message"));
    }
    let sent = sendmsg(stream.as_fd(), &[IoSlice::new(message)], &mut control, SendFlags::NOSIGNAL)?;
    stream.write_all(&message[sent..])
}

/// Fills `bytes`, and returns the descriptors that came beside the first.
pub fn receive_bytes(mut stream: &UnixStream, bytes: &mut [u8]) -> io::Result<Vec<OwnedFd>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_DESCRIPTORS))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let received = recvmsg(stream.as_fd(), &mut [IoSliceMut::new(bytes)], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let rights = control.drain().filter_map(|message| match message {
        RecvAncillaryMessage::ScmRights(rights) => Some(rights),
        _ => None,
    });
    let descriptors: Vec<OwnedFd> = rights.flatten().collect();
    if received.flags.contains(ReturnFlags::CTRUNC) {
        return Err(invalid("file descriptors were lost in transit"));
    }
    stream.read_exact(&mut bytes[received.bytes..])?;
    Ok(descriptors)
}

/// Receives what [`send_message`] has sent.
pub fn receive_message<T: DeserializeOwned>(mut stream: &UnixStream) -> io::Result<(T, Vec<OwnedFd>)> {
    let mut length = [0; 4];
    let descriptors = receive_bytes(stream, &mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_MESSAGE_BYTES {
        return Err(invalid("the message is too large"));
    }
    let mut text = vec![0; length];
    stream.read_exact(&mut text)?;
    Ok((serde_json::from_slice(&text)?, descriptors))
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
