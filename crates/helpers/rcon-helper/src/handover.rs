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
/// The most bytes that the names of a batch take.
const MAX_BATCH_BYTES: usize = 64 * 1024;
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
    let mut stream = match UnixStream::connect(path) {
        Ok(stream) => stream,
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => return Ok(None),
        Err(error) => return Err(error),
    };
    bound(&stream)?;
    let mut request = serde_json::to_vec(request)?;
    request.push(b'\n');
    stream.write_all(&request)?;
    receive(stream).map(Some)
}

/// Takes the sockets that the other end [`give`]s. Blocks, for a bounded time.
///
/// # Errors
/// When they do not come, or not in this format.
pub fn receive<K: DeserializeOwned, const N: usize>(mut stream: UnixStream) -> io::Result<(TakingOver, Vec<Handed<K, N>>)> {
    stream.set_nonblocking(false)?;
    bound(&stream)?;
    let mut taken = Vec::new();
    loop {
        let (batch, descriptors) = receive_batch::<K>(&mut stream)?;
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
    stream.set_nonblocking(false)?;
    bound(&stream)?;
    let size = MAX_DESCRIPTORS / N.max(1);
    let batches = all.len().div_ceil(size).max(1);
    for number in 0..batches {
        let some = &all[number * size..all.len().min((number + 1) * size)];
        send_batch(&mut stream, some, number + 1 < batches)?;
    }
    let mut answer = [0];
    stream.read_exact(&mut answer)?;
    if answer == [CONFIRMED] { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
}

fn bound(stream: &UnixStream) -> io::Result<()> {
    stream.set_read_timeout(Some(STEP))?;
    stream.set_write_timeout(Some(STEP))
}

fn send_batch<K: Serialize, const N: usize>(stream: &mut UnixStream, some: &[Handed<K, N>], more: bool) -> io::Result<()> {
    let batch = Batch { names: some.iter().map(|(name, _)| name).collect(), more };
    let text = serde_json::to_vec(&batch)?;
    let length = u32::try_from(text.len()).map_err(|_| io::Error::from(io::ErrorKind::InvalidInput))?;
    let message = [&length.to_be_bytes()[..], &text].concat();
    let descriptors: Vec<BorrowedFd<'_>> = some.iter().flat_map(|(_, sockets)| sockets.iter().map(AsFd::as_fd)).collect();
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_DESCRIPTORS))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !descriptors.is_empty() && !control.push(SendAncillaryMessage::ScmRights(&descriptors)) {
        return Err(io::Error::other("the file descriptors do not fit into a message"));
    }
    let sent = sendmsg(stream.as_fd(), &[IoSlice::new(&message)], &mut control, SendFlags::NOSIGNAL)?;
    stream.write_all(&message[sent..])
}

fn receive_batch<K: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<(Batch<K>, Vec<OwnedFd>)> {
    let mut length = [0; 4];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_DESCRIPTORS))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let received = recvmsg(stream.as_fd(), &mut [IoSliceMut::new(&mut length)], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let rights = control.drain().filter_map(|message| match message {
        RecvAncillaryMessage::ScmRights(rights) => Some(rights),
        _ => None,
    });
    let descriptors: Vec<OwnedFd> = rights.flatten().collect();
    if received.flags.contains(ReturnFlags::CTRUNC) {
        return Err(invalid("file descriptors were lost in transit"));
    }
    if received.bytes == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    stream.read_exact(&mut length[received.bytes..])?;
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_BATCH_BYTES {
        return Err(invalid("the batch is too large"));
    }
    let mut text = vec![0; length];
    stream.read_exact(&mut text)?;
    Ok((serde_json::from_slice(&text)?, descriptors))
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
