//! A tunnel on a kernel without offloads for UDP and without steering: this program's own versions of three calls refuse them, and pass all else on.
#![allow(unsafe_code)]

mod lab;

use std::{net::UdpSocket, path::Path};

use lab::{CHILD, DEADLINE, Lab, noise, possible, transfer, use_ecn};
use libc::{c_int, c_uint, c_ulong, c_void};
use nix::errno::Errno;

/// Fails as such a kernel does, and leaves word of it in the tunnel's directory.
fn refuse(what: &str, errno: Errno) -> c_int {
    std::fs::write(Path::new(&std::env::var_os(CHILD).unwrap()).join(what), "").unwrap();
    errno.set();
    -1
}

#[unsafe(no_mangle)]
unsafe extern "C" fn setsockopt(socket: c_int, level: c_int, name: c_int, value: *const c_void, length: libc::socklen_t) -> c_int {
    if (level, name) == (libc::IPPROTO_UDP, libc::UDP_GRO) {
        return refuse("UDP_GRO", Errno::ENOPROTOOPT);
    }
    // SAFETY: the caller's arguments, to the call that it meant.
    unsafe { libc::syscall(libc::SYS_setsockopt, socket, level, name, value, length) as c_int }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn ioctl(file: c_int, request: c_ulong, argument: c_ulong) -> c_int {
    if request == libc::TUNSETOFFLOAD && argument & c_ulong::from(libc::TUN_F_USO4) != 0 {
        return refuse("TUN_F_USO4", Errno::EINVAL);
    }
    if request == libc::TUNSETSTEERINGEBPF {
        return refuse("TUNSETSTEERINGEBPF", Errno::EINVAL);
    }
    // SAFETY: the caller's arguments, to the call that it meant.
    unsafe { libc::syscall(libc::SYS_ioctl, file, request, argument) as c_int }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn sendmmsg(socket: c_int, messages: *mut libc::mmsghdr, _count: c_uint, flags: c_int) -> c_int {
    // SAFETY: the tunnel never sends an empty list.
    if unsafe { (*messages).msg_hdr.msg_controllen } > 0 {
        return refuse("UDP_SEGMENT", Errno::EIO);
    }
    // SAFETY: the caller's arguments; any call may send fewer messages than it was given.
    unsafe { libc::syscall(libc::SYS_sendmmsg, socket, messages, 1, flags) as c_int }
}

#[test]
fn streams_and_datagrams_arrive_where_the_kernel_neither_cuts_nor_merges_udp() {
    if !possible(&[]) {
        return;
    }
    let lab = Lab::with_tunnels(2);
    let [a, b] = &lab.hosts[..] else { unreachable!() };
    use_ecn(&lab);
    transfer(&a.container, &b.container, "10.0.0.2".parse().unwrap(), &noise(1, 8 << 20));
    let far = b.container.inside(|| UdpSocket::bind("10.0.0.2:7000").unwrap());
    far.set_read_timeout(Some(DEADLINE)).unwrap();
    let near = a.container.inside(|| UdpSocket::bind("10.0.0.1:0").unwrap());
    (0..32).for_each(|seed| assert_eq!(near.send_to(&noise(seed, 500), "10.0.0.2:7000").unwrap(), 500));
    for seed in 0..32 {
        let mut received = [0; 2000];
        let length = far.recv(&mut received).unwrap();
        assert!(received[..length] == noise(seed, 500));
    }
    for offload in ["UDP_GRO", "TUN_F_USO4", "UDP_SEGMENT", "TUNSETSTEERINGEBPF"] {
        assert!(a.directory.path().join(offload).exists(), "{offload} was never asked for");
    }
    let drops = &a.status().unwrap().peers[0].drops;
    assert_eq!(drops.values().sum::<u64>(), 0, "{drops:?}");
}
