//! TAP interfaces: opened by name in the overlay namespace, then read and written as files.

#![allow(unsafe_code)]

use std::{
    fs::{File, OpenOptions},
    io::{self, IoSlice, Read, Write},
    ops::Range,
    os::{
        fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd},
        unix::fs::OpenOptionsExt,
    },
    sync::{
        OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use rcon_packet::{
    flow,
    merge::{MAX_SLICES, Output},
    virtio::VnetHeader,
};
use rcon_types::Vni;

use crate::{TunnelError, lane::LANES, limits::MAX_SENDERS};

/// `TUNSETOFFLOAD` flags of `include/uapi/linux/if_tun.h`.
const TUN_F_CSUM: libc::c_uint = 0x01;
const TUN_F_TSO4: libc::c_uint = 0x02;
const TUN_F_TSO6: libc::c_uint = 0x04;
const TUN_F_TSO_ECN: libc::c_uint = 0x08;
const TUN_F_USO4: libc::c_uint = 0x20;
const TUN_F_USO6: libc::c_uint = 0x40;

/// Of the same header, since Linux 7.3; earlier ones pass it over. What finds the TAP's ring full waits in its qdisc, still charged to the socket
/// that sent it, which is thus held up.
const IFF_BACKPRESSURE: libc::c_int = 0x80;

/// Offers to the kernel, the best first; those with USO need Linux 6.2.
const OFFLOADS: [libc::c_uint; 2] =
    [TUN_F_CSUM | TUN_F_TSO4 | TUN_F_TSO6 | TUN_F_TSO_ECN | TUN_F_USO4 | TUN_F_USO6, TUN_F_CSUM | TUN_F_TSO4 | TUN_F_TSO6 | TUN_F_TSO_ECN];

/// One TAP with its queues.
#[derive(Debug)]
pub(crate) struct Tap {
    pub(crate) vni: Vni,
    pub(crate) name: String,
    /// Filled from the start, in the kernel's order, while others read those that are there; the first always is.
    queues: Box<[OnceLock<File>]>,
    is_steered: AtomicBool,
    /// Whether the kernel cuts what was merged of datagrams.
    pub(crate) cuts_datagrams: bool,
    pub(crate) frames_out: AtomicU64,
    pub(crate) frames_in: AtomicU64,
}

impl Tap {
    /// Attaches to the interface, or makes it, with one queue. Must run in the overlay namespace: elsewhere the
    /// same name would silently be another interface.
    ///
    /// One that was made without multiple queues is taken as it is.
    pub(crate) fn open(vni: Vni, name: &str) -> Result<Self, TunnelError> {
        let file = match attach(name, true) {
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => attach(name, false),
            attached => attached,
        };
        Self::from_files(vni, name, vec![file.map_err(failure(name, "attach to"))?])
    }

    /// The same from descriptors that a predecessor has passed on.
    pub(crate) fn adopt(vni: Vni, name: &str, queues: Vec<OwnedFd>) -> Result<Self, TunnelError> {
        Self::from_files(vni, name, queues.into_iter().map(File::from).collect())
    }

    fn from_files(vni: Vni, name: &str, queues: Vec<File>) -> Result<Self, TunnelError> {
        let first = queues.first().ok_or_else(|| failure(name, "attach to")(io::ErrorKind::NotFound.into()))?;
        let cuts_datagrams = set_up(first).map_err(failure(name, "set up"))?;
        let mut queues: Vec<OnceLock<File>> = queues.into_iter().map(OnceLock::from).collect();
        queues.resize_with(LANES * MAX_SENDERS, OnceLock::new);
        Ok(Self {
            vni,
            name: name.to_owned(),
            queues: queues.into(),
            is_steered: AtomicBool::new(false),
            cuts_datagrams,
            frames_out: AtomicU64::new(0),
            frames_in: AtomicU64::new(0),
        })
    }

    /// Whether the interface is still there: one that was deleted leaves its descriptors behind.
    pub(crate) fn is_attached(&self) -> bool {
        // SAFETY: `ifreq` is plain data, for which all zeros is a value.
        let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
        // SAFETY: the descriptor is open, TUNGETIFF writes one `ifreq`, which lives longer than the call.
        check(unsafe { libc::ioctl(self.file(0).as_raw_fd(), libc::TUNGETIFF as _, &raw mut request) }).is_ok()
    }

    /// How many queues there are.
    pub(crate) fn queues(&self) -> usize {
        self.queues.iter().map_while(OnceLock::get).count()
    }

    /// The descriptor of a queue, if there is that one.
    pub(crate) fn queue(&self, queue: usize) -> Option<BorrowedFd<'_>> {
        self.queues.get(queue)?.get().map(AsFd::as_fd)
    }

    fn file(&self, queue: usize) -> &File {
        self.queues[queue].get().expect("only queues that are there are read and written")
    }

    /// Attaches queues until there are so many. Must run in the overlay namespace, on one thread at a time.
    pub(crate) fn widen(&self, queues: usize) -> Result<(), TunnelError> {
        for slot in self.queues.iter().take(queues).filter(|slot| slot.get().is_none()) {
            let file = attach(&self.name, true).map_err(failure(&self.name, "add a queue to"))?;
            // Where the interface has just been deleted, that has made another, which goes with this file.
            if self.is_attached() {
                slot.get_or_init(|| file);
            }
        }
        Ok(())
    }

    /// Has a program choose the queue of each frame, in place of the kernel's hash or of a predecessor's program.
    pub(crate) fn steer(&self, program: BorrowedFd<'_>) -> io::Result<()> {
        let program = program.as_raw_fd();
        // SAFETY: the descriptor is open, TUNSETSTEERINGEBPF reads one int, which lives longer than the call.
        check(unsafe { libc::ioctl(self.file(0).as_raw_fd(), libc::TUNSETSTEERINGEBPF as _, &raw const program) })?;
        self.is_steered.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Whether this process has done so.
    pub(crate) fn is_steered(&self) -> bool {
        self.is_steered.load(Ordering::Relaxed)
    }

    /// Takes one frame with its virtio header; `WouldBlock` where none waits.
    pub(crate) fn read(&self, queue: usize, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file(queue).read(buffer)?;
        self.frames_out.fetch_add(1, Ordering::Relaxed);
        Ok(read)
    }

    /// Hands merged or single frames to the kernel.
    pub(crate) fn write_output(&self, output: &Output, buffer: &[u8]) -> io::Result<()> {
        let slice = |range: &Range<usize>| IoSlice::new(&buffer[range.clone()]);
        let queue = self.queue_for(output, buffer);
        let header = IoSlice::new(output.header());
        if let [only] = output.slices() {
            return self.write_vectored(queue, &[header, slice(only)]);
        }
        let mut slices = [IoSlice::new(&[]); MAX_SLICES + 1];
        slices[0] = header;
        for (slot, range) in slices[1..].iter_mut().zip(output.slices()) {
            *slot = slice(range);
        }
        self.write_vectored(queue, &slices[..=output.slices().len()])
    }

    /// Hands one frame to the kernel, complete as it is.
    pub(crate) fn write_frame(&self, frame: &[u8]) -> io::Result<()> {
        self.write_vectored(0, &[IoSlice::new(&VnetHeader::default().encode()), IoSlice::new(frame)])
    }

    fn write_vectored(&self, queue: usize, slices: &[IoSlice<'_>]) -> io::Result<()> {
        let written = self.file(queue).write_vectored(slices)?;
        // A TAP takes a frame whole or not at all.
        debug_assert_eq!(written, slices.iter().map(|slice| slice.len()).sum::<usize>());
        self.frames_in.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Unless it is steered, the kernel sends a flow out by the queue that its other direction came in by, so flows are spread here.
    fn queue_for(&self, output: &Output, buffer: &[u8]) -> usize {
        if self.is_steered() {
            return 0;
        }
        let merged = &output.header()[rcon_packet::virtio::LEN..];
        let headers = if merged.is_empty() { output.slices().first().map_or(merged, |range| &buffer[range.clone()]) } else { merged };
        usize::from(flow::symmetric(headers)) % self.queues()
    }
}

fn failure(name: &str, operation: &'static str) -> impl FnOnce(io::Error) -> TunnelError {
    move |source| TunnelError::Tap { name: name.to_owned(), operation, source }
}

/// One more queue of the interface.
fn attach(name: &str, multi_queue: bool) -> io::Result<File> {
    let file = OpenOptions::new().read(true).write(true).custom_flags(libc::O_NONBLOCK | libc::O_CLOEXEC).open("/dev/net/tun")?;
    let mut flags = libc::IFF_TAP | libc::IFF_NO_PI | libc::IFF_VNET_HDR | IFF_BACKPRESSURE;
    if multi_queue {
        flags |= libc::IFF_MULTI_QUEUE;
    }
    // SAFETY: `ifreq` is plain data, for which all zeros is a value.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    // The name has at most IFNAMSIZ - 1 bytes (`ValidTables`), so a zero stays behind it.
    for (slot, byte) in request.ifr_name[..libc::IFNAMSIZ - 1].iter_mut().zip(name.bytes()) {
        *slot = libc::c_char::from_ne_bytes(byte.to_ne_bytes());
    }
    request.ifr_ifru.ifru_flags = i16::try_from(flags).map_err(|_| io::ErrorKind::InvalidInput)?;
    // SAFETY: the descriptor is open, TUNSETIFF reads and writes one `ifreq`, which lives longer than the call.
    check(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF as _, &raw mut request) })?;
    Ok(file)
}

/// Persistence, the length of the virtio header, and what the kernel may leave to us. Gives whether datagrams are among that: such a kernel
/// also cuts those that it is given.
fn set_up(file: &File) -> io::Result<bool> {
    let fd = file.as_raw_fd();
    let header_len = libc::c_int::try_from(rcon_packet::virtio::LEN).map_err(|_| io::ErrorKind::InvalidInput)?;
    // SAFETY: the descriptor is an attached TAP, TUNSETPERSIST takes its argument by value.
    check(unsafe { libc::ioctl(fd, libc::TUNSETPERSIST as _, 1 as libc::c_ulong) })?;
    // SAFETY: the same, TUNSETVNETHDRSZ reads one int, which lives longer than the call.
    check(unsafe { libc::ioctl(fd, libc::TUNSETVNETHDRSZ as _, &raw const header_len) })?;
    let mut result = Ok(false);
    for offload in OFFLOADS {
        // SAFETY: the same, TUNSETOFFLOAD takes its argument by value.
        let taken = check(unsafe { libc::ioctl(fd, libc::TUNSETOFFLOAD as _, libc::c_ulong::from(offload)) });
        result = taken.map(|()| offload & TUN_F_USO4 != 0);
        if result.is_ok() {
            break;
        }
    }
    result
}

fn check(result: libc::c_int) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
