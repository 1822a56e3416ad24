//! The program against the kernel, which checks and runs it.

use std::{fs, process::Command};

use rcon_oci::{Architecture, CgroupVersion, ContainerSpec, DeviceRule, HostFacts, KernelVersion, runtime_spec};

use super::*;

fn rules(own: &[&str]) -> Vec<LinuxDeviceCgroup> {
    let mut spec = ContainerSpec::new("x", "/root", vec!["true".into()]);
    spec.device_rules = own.iter().map(|rule| rule.parse::<DeviceRule>().unwrap()).collect();
    let host = HostFacts::capable(Architecture::X86_64, KernelVersion { major: 6, minor: 1 }, CgroupVersion::V2);
    let built = runtime_spec(&spec, &host).unwrap();
    built.linux().as_ref().unwrap().resources().as_ref().unwrap().devices().clone().unwrap()
}

/// What a program of the size of any container's answers, by running it here.
fn run(program: &[Instruction], kind: u32, major: u32, minor: u32, access: u32) -> bool {
    let question = [access << 16 | kind, major, minor];
    let mut registers = [0_u32; 11];
    let mut at = 0_usize;
    loop {
        let Instruction { code, registers: pair, offset, immediate } = program[at];
        let (to, from) = (usize::from(pair & 15), usize::from(pair >> 4));
        let value = immediate.cast_unsigned();
        at += 1;
        match code {
            0x61 => registers[to] = question[usize::try_from(offset).unwrap() / 4],
            0x54 => registers[to] &= value,
            0x74 => registers[to] >>= value,
            0xbc => registers[to] = registers[from],
            0xb4 => registers[to] = value,
            0x15 if registers[to] == value => at += usize::try_from(offset).unwrap(),
            0x55 if registers[to] != value => at += usize::try_from(offset).unwrap(),
            0x15 | 0x55 => {}
            0x95 => return registers[0] == 1,
            other => panic!("instruction {other:#x}"),
        }
    }
}

#[test]
fn a_container_opens_its_devices_and_makes_any_node() {
    let (block, character) = (1, 2);
    let (make, read, write) = (1, 2, 4);
    let program = program::assemble(&rules(&["b 8:* r", "c 10:229 w"]));
    for (kind, major, minor, access, allowed) in [
        (character, 1, 3, read | write, true),
        (character, 136, 7, read | write, true),
        (character, 1, 1, read, false),
        (character, 1, 1, make, true),
        (block, 253, 0, make, true),
        (block, 253, 0, read, false),
        (block, 8, 17, read, true),
        (block, 8, 17, read | write, false),
        (character, 8, 17, read, false),
        (character, 10, 229, write, true),
        (character, 10, 229, read, false),
    ] {
        assert_eq!(run(&program, kind, major, minor, access), allowed, "{kind} {major}:{minor} {access}");
    }
}

#[test]
fn every_instruction_can_be_reached() {
    for own in [&[][..], &["b 8:* r"], &["a *:* rwm"]] {
        let program = program::assemble(&rules(own));
        let mut reached = vec![false; program.len()];
        let mut begun = vec![0];
        while let Some(at) = begun.pop() {
            if std::mem::replace(&mut reached[at], true) {
                continue;
            }
            let Instruction { code, offset, .. } = program[at];
            if matches!(code, 0x15 | 0x55) {
                begun.push(at + 1 + usize::try_from(offset).unwrap());
            }
            if code != 0x95 {
                begun.push(at + 1);
            }
        }
        assert!(!reached.contains(&false), "{own:?}: {reached:?}");
    }
}

#[test]
fn the_kernel_takes_the_program_and_does_what_it_says() {
    // Also a hybrid layout has the unified hierarchy.
    let root =
        ["/sys/fs/cgroup/unified", "/sys/fs/cgroup"].into_iter().find(|root| Path::new(root).join("cgroup.subtree_control").exists());
    let Some(root) = root.filter(|_| nix::unistd::geteuid().is_root()) else {
        eprintln!("SKIPPED: there is no unified hierarchy that we may write to");
        return;
    };
    let nothing = [
        Instruction { code: 0xb4, registers: 0, offset: 0, immediate: 1 },
        Instruction { code: 0x95, registers: 0, offset: 0, immediate: 0 },
    ];
    if load(&nothing).is_err_and(|error| error.raw_os_error() == Some(libc::EINVAL)) {
        eprintln!("SKIPPED: this kernel has no programs on cgroups");
        return;
    }
    let cgroup = Path::new(root).join(format!("rcon-devices-{}", std::process::id()));
    fs::create_dir(&cgroup).unwrap();
    let restricted = restrict(&cgroup, &rules(&[]));
    let script = format!("echo $$ > {}/cgroup.procs && echo x > /dev/null && ! head -c 0 < /dev/kmsg", cgroup.display());
    let outcome = Command::new("sh").args(["-c", &script]).output().unwrap();
    fs::remove_dir(&cgroup).unwrap();
    restricted.unwrap();
    assert!(outcome.status.success(), "{outcome:?}");
}
