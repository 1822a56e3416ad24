//! A stand-in for `rcond tunnel`: a thread that copies unicast frames between TAP devices by their destination.

use std::{
    fs::{File, OpenOptions},
    io::{Read, Write},
    os::{
        fd::{AsFd, AsRawFd},
        unix::net::UnixStream,
    },
    path::PathBuf,
    thread,
};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rcon_types::MacAddr;

use super::inside;

nix::ioctl_write_ptr_bad!(tun_set_interface, libc::TUNSETIFF, libc::ifreq);

/// The length of `struct virtio_net_hdr`, which precedes each frame.
const VNET_HEADER: usize = 10;

/// Runs until it is dropped.
pub struct Switch {
    _stop: UnixStream,
}

impl Switch {
    /// Attaches to the TAP `name` in each namespace; behind each is one MAC address.
    pub fn connect(ports: impl Iterator<Item = (PathBuf, MacAddr)>, name: &str) -> Self {
        let ports: Vec<(File, MacAddr)> = ports.map(|(namespace, mac)| (inside(&namespace, || attach(name)), mac)).collect();
        let (stop, stopped) = UnixStream::pair().unwrap();
        thread::spawn(move || forward(&ports, &stopped));
        Self { _stop: stop }
    }
}

/// Ends when `stopped` is closed or a device is deleted.
fn forward(ports: &[(File, MacAddr)], stopped: &UnixStream) {
    let mut buffer = vec![0; 1 << 17];
    loop {
        let descriptors = ports.iter().map(|(tap, _)| tap.as_fd()).chain([stopped.as_fd()]);
        let mut polled: Vec<PollFd<'_>> = descriptors.map(|descriptor| PollFd::new(descriptor, PollFlags::POLLIN)).collect();
        let _ = poll(&mut polled, PollTimeout::NONE);
        for (index, _) in polled.iter().enumerate().filter(|(_, polled)| polled.any() == Some(true)) {
            let Some(length) = ports.get(index).and_then(|(tap, _)| (&*tap).read(&mut buffer).ok()) else { return };
            if let Some((tap, _)) = ports.iter().find(|(_, mac)| buffer[VNET_HEADER..].starts_with(&mac.0)) {
                let _ = (&*tap).write(&buffer[..length]);
            }
        }
    }
}

fn attach(name: &str) -> File {
    let device = OpenOptions::new().read(true).write(true).open("/dev/net/tun").unwrap();
    // SAFETY: `ifreq` is plain data, for which all zeros are valid.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    request.ifr_name.iter_mut().zip(name.bytes()).for_each(|(slot, byte)| *slot = libc::c_char::from_ne_bytes([byte]));
    request.ifr_ifru.ifru_flags = i16::try_from(libc::IFF_TAP | libc::IFF_NO_PI | libc::IFF_VNET_HDR | libc::IFF_MULTI_QUEUE).unwrap();
    // SAFETY: the descriptor is open, and `request` outlives the call.
    unsafe { tun_set_interface(device.as_raw_fd(), &raw const request) }.unwrap();
    device
}
