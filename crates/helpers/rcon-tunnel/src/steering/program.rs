//! The steering program, in the instructions of RFC 9669. Pure.

use std::os::fd::{AsRawFd, BorrowedFd};

use rcon_types::{MacAddr, Vni};

/// A station, as the program lays it out on its stack: the network, and four and two bytes of the address as numbers.
pub(super) type Key = [u32; 3];

/// `struct bpf_insn` of `include/uapi/linux/bpf.h`.
#[derive(Debug, Clone, Copy)]
#[repr(C)]
pub(super) struct Instruction {
    opcode: u8,
    registers: u8,
    offset: i16,
    immediate: i32,
}

// Opcodes (RFC 9669, appendix A); `_K` takes the immediate where the other takes a register.
const MOV: u8 = 0xbf;
const ADD: u8 = 0x0f;
const ADD_K: u8 = 0x07;
const XOR: u8 = 0xaf;
const MOD32_K: u8 = 0x94;
const LOAD32: u8 = 0x61;
const STORE32: u8 = 0x63;
const STORE32_K: u8 = 0x62;
/// Takes the room of two instructions.
const LOAD64_K: u8 = 0x18;
/// These two load from the packet that r6 stands for into r0, and end the program with 0 where it is too short.
const PACKET32: u8 = 0x20;
const PACKET16: u8 = 0x28;
const JEQ_K: u8 = 0x15;
const CALL: u8 = 0x85;
const EXIT: u8 = 0x95;

/// `BPF_PSEUDO_MAP_FD`, `BPF_FUNC_map_lookup_elem` and the place of `hash` in `struct __sk_buff`, of the same header.
const MAP_BY_DESCRIPTOR: u8 = 1;
const MAP_LOOKUP: i32 = 1;
const FLOW_HASH: i16 = 68;

/// What the program looks up for a frame to this station.
pub(super) const fn key(vni: Vni, MacAddr([a, b, c, d, e, f]): MacAddr) -> Key {
    [vni.get(), u32::from_be_bytes([a, b, c, d]), u32::from_be_bytes([0, 0, e, f])]
}

/// `map[vni, destination].unwrap_or(0) + (flow hash ^ destination ^ source) % threads`: the lane, and in it the same thread for all of a flow.
/// Frames of sockets that are not connected have no hash, and are spread by their stations.
pub(super) fn queue_of_frame(map: BorrowedFd<'_>, vni: Vni, threads: usize) -> [Instruction; 20] {
    let (result, first, second, frame, spread, stack) = (0, 1, 2, 6, 7, 10);
    let on = Instruction::new;
    [
        on(MOV, frame, first),
        on(LOAD32, spread, frame).at(FLOW_HASH),
        // The key.
        on(STORE32_K, stack, 0).at(-12).with(vni.get().cast_signed()),
        on(PACKET32, 0, 0).with(0),
        on(STORE32, stack, result).at(-8),
        on(PACKET16, 0, 0).with(4),
        on(STORE32, stack, result).at(-4),
        // The thread, by the ends of both addresses.
        on(XOR, spread, result),
        on(PACKET16, 0, 0).with(10),
        on(XOR, spread, result),
        on(MOD32_K, spread, 0).with(i32::try_from(threads).unwrap_or(1)),
        // The lane.
        on(LOAD64_K, first, MAP_BY_DESCRIPTOR).with(map.as_raw_fd()),
        on(0, 0, 0),
        on(MOV, second, stack),
        on(ADD_K, second, 0).with(-12),
        on(CALL, 0, 0).with(MAP_LOOKUP),
        on(JEQ_K, result, 0).at(1),
        on(LOAD32, result, result),
        on(ADD, result, spread),
        on(EXIT, 0, 0),
    ]
}

impl Instruction {
    const fn new(opcode: u8, to: u8, from: u8) -> Self {
        let registers = if cfg!(target_endian = "little") { from << 4 | to } else { to << 4 | from };
        Self { opcode, registers, offset: 0, immediate: 0 }
    }

    const fn at(self, offset: i16) -> Self {
        Self { offset, ..self }
    }

    const fn with(self, immediate: i32) -> Self {
        Self { immediate, ..self }
    }
}
