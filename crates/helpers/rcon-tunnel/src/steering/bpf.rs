//! The four commands of bpf(2) that steering needs. The libraries for eBPF load what a second compiler has made, which twenty instructions
//! are not worth. Numbers and layouts are those of `include/uapi/linux/bpf.h`; the kernel takes fields that are left out at the end for zeros.

#![allow(unsafe_code)]

use std::{
    io,
    os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd},
};

use super::program::{Instruction, Key};

const MAP_CREATE: libc::c_int = 0;
const MAP_UPDATE_ELEM: libc::c_int = 2;
const MAP_DELETE_ELEM: libc::c_int = 3;
const PROG_LOAD: libc::c_int = 5;
const MAP_TYPE_HASH: u32 = 1;
const F_NO_PREALLOC: u32 = 1;
const PROG_TYPE_SOCKET_FILTER: u32 = 1;

/// A hash map in the kernel, from stations to numbers.
#[derive(Debug)]
pub(super) struct Map(OwnedFd);

#[repr(C)]
struct NewMap {
    kind: u32,
    key_size: u32,
    value_size: u32,
    max_entries: u32,
    flags: u32,
}

#[repr(C)]
struct Element {
    map: libc::c_int,
    padding: u32,
    key: u64,
    value: u64,
}

#[repr(C)]
struct NewProgram {
    kind: u32,
    count: u32,
    instructions: u64,
    licence: u64,
}

impl Map {
    /// An empty one.
    pub(super) fn new(max_entries: u32) -> io::Result<Self> {
        let (key_size, value_size) = (size_of::<Key>() as u32, size_of::<u32>() as u32);
        let map = NewMap { kind: MAP_TYPE_HASH, key_size, value_size, max_entries, flags: F_NO_PREALLOC };
        // SAFETY: the attributes are this command's and point nowhere; it gives a new descriptor.
        Ok(Self(unsafe { OwnedFd::from_raw_fd(bpf(MAP_CREATE, &map)?) }))
    }

    /// Adds or replaces.
    pub(super) fn insert(&self, key: &Key, value: u32) -> io::Result<()> {
        let element = Element { map: self.0.as_raw_fd(), padding: 0, key: key.as_ptr() as u64, value: (&raw const value) as u64 };
        // SAFETY: key and value have the sizes that the map was made with, and live longer than the call.
        unsafe { bpf(MAP_UPDATE_ELEM, &element) }.map(drop)
    }

    /// Removes what is there.
    pub(super) fn remove(&self, key: &Key) -> io::Result<()> {
        let element = Element { map: self.0.as_raw_fd(), padding: 0, key: key.as_ptr() as u64, value: 0 };
        // SAFETY: the key has the size that the map was made with, and lives longer than the call.
        unsafe { bpf(MAP_DELETE_ELEM, &element) }.map(drop)
    }
}

impl AsFd for Map {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Has the kernel verify and compile a program that looks at packets.
pub(super) fn load(instructions: &[Instruction]) -> io::Result<OwnedFd> {
    let program = NewProgram {
        kind: PROG_TYPE_SOCKET_FILTER,
        count: instructions.len() as u32,
        instructions: instructions.as_ptr() as u64,
        // It calls nothing that asks for one.
        licence: c"".as_ptr() as u64,
    };
    // SAFETY: so many instructions, and a terminated string, live longer than the call; it gives a new descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(bpf(PROG_LOAD, &program)?) })
}

/// # Safety
/// `attributes` must begin as the command's member of `union bpf_attr` does, and what they point to must be readable.
unsafe fn bpf<T>(command: libc::c_int, attributes: &T) -> io::Result<libc::c_int> {
    // SAFETY: by the caller's word; these commands write to no field that lies within the given size.
    let result = unsafe { libc::syscall(libc::SYS_bpf, command, std::ptr::from_ref(attributes), size_of::<T>()) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result as libc::c_int) }
}
