//! From rules to a program for the kernel's machine: pure.
//!
//! The later rule wins, so they are tried from the last to the first; without one that fits, the answer is no.

use oci_spec::runtime::{LinuxDeviceCgroup, LinuxDeviceType};

/// `struct bpf_insn` of linux/bpf.h.
#[repr(C)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Instruction {
    /// What to do.
    pub code: u8,
    /// The register that is changed or compared, and in the upper half another.
    pub registers: u8,
    /// Where to jump, or what to load.
    pub offset: i16,
    /// The operand.
    pub immediate: i32,
}

// linux/bpf_common.h and linux/bpf.h
const LOAD_WORD: u8 = 0x61;
const AND: u8 = 0x54;
const SHIFT_RIGHT: u8 = 0x74;
const MOVE_REGISTER: u8 = 0xbc;
const MOVE: u8 = 0xb4;
const IF_EQUAL: u8 = 0x15;
const IF_NOT_EQUAL: u8 = 0x55;
const EXIT: u8 = 0x95;

// Registers. The first holds the question, until it is read, and then what a rule leaves of the access.
const ANSWER: u8 = 0;
const REST: u8 = 1;
const KIND: u8 = 2;
const ACCESS: u8 = 3;
const MAJOR: u8 = 4;
const MINOR: u8 = 5;

/// `BPF_DEVCG_ACC_*`: making nodes, reading, writing.
const LETTERS: [(char, i32); 3] = [('m', 1), ('r', 2), ('w', 4)];
const ALL: i32 = 7;

// BPF_DEVCG_DEV_*
const BLOCK: i32 = 1;
const CHARACTER: i32 = 2;

/// The program.
pub fn assemble(rules: &[LinuxDeviceCgroup]) -> Vec<Instruction> {
    // `struct bpf_cgroup_dev_ctx`: the access in the upper and the kind in the lower half of the first word, then the numbers.
    let mut program = vec![
        load(KIND, 0),
        load(MAJOR, 4),
        load(MINOR, 8),
        Instruction { code: MOVE_REGISTER, registers: ACCESS | KIND << 4, offset: 0, immediate: 0 },
        plain(AND, KIND, 0xffff),
        plain(SHIFT_RIGHT, ACCESS, 16),
    ];
    for rule in rules.iter().rev() {
        let steps = block(rule);
        let decides = steps.len() == answer(false).len();
        program.extend(steps);
        if decides {
            // The kernel refuses a program with instructions that nothing leads to.
            return program;
        }
    }
    program.extend(answer(false));
    program
}

/// Answers where the rule fits, and falls through else.
fn block(rule: &LinuxDeviceCgroup) -> Vec<Instruction> {
    let access = rule.access().as_deref().unwrap_or("rwm");
    let access: i32 = LETTERS.iter().filter(|(letter, _)| access.contains(*letter)).map(|(_, bit)| bit).sum();
    let mut tests = Vec::new();
    match rule.typ() {
        Some(LinuxDeviceType::B) => tests.push((IF_NOT_EQUAL, KIND, BLOCK)),
        Some(LinuxDeviceType::C | LinuxDeviceType::U) => tests.push((IF_NOT_EQUAL, KIND, CHARACTER)),
        _ => {}
    }
    let number = |wanted: Option<i64>| wanted.and_then(|number| i32::try_from(number).ok()).filter(|number| *number >= 0);
    tests.extend(number(rule.major()).map(|major| (IF_NOT_EQUAL, MAJOR, major)));
    tests.extend(number(rule.minor()).map(|minor| (IF_NOT_EQUAL, MINOR, minor)));
    let mut steps: Vec<Instruction> = tests.into_iter().map(|(code, register, value)| plain(code, register, value)).collect();
    if access != ALL {
        steps.push(Instruction { code: MOVE_REGISTER, registers: REST | ACCESS << 4, offset: 0, immediate: 0 });
        // Allowed is only what is allowed as a whole; refused is what is refused in part.
        let (mask, jump) = if rule.allow() { (!access & ALL, IF_NOT_EQUAL) } else { (access, IF_EQUAL) };
        steps.push(plain(AND, REST, mask));
        steps.push(plain(jump, REST, 0));
    }
    steps.extend(answer(rule.allow()));
    let end = steps.len();
    for (at, step) in steps.iter_mut().enumerate() {
        if matches!(step.code, IF_EQUAL | IF_NOT_EQUAL) {
            step.offset = i16::try_from(end - at - 1).unwrap_or(i16::MAX);
        }
    }
    steps
}

fn answer(allow: bool) -> [Instruction; 2] {
    [plain(MOVE, ANSWER, i32::from(allow)), plain(EXIT, 0, 0)]
}

const fn load(register: u8, offset: i16) -> Instruction {
    Instruction { code: LOAD_WORD, registers: register | REST << 4, offset, immediate: 0 }
}

const fn plain(code: u8, register: u8, immediate: i32) -> Instruction {
    Instruction { code, registers: register, offset: 0, immediate }
}
