//! Hosts that are virtual machines: what of them is like other hosts, and what they have besides.

use std::io::Write;
use std::process::Stdio;

use crate::support::{TestLab, machine_can, soon};
use rcon_lab::{Machine, VirtualMachine};

/// One boot for all of it: most of the time of this test is the machine's.
#[test]
#[ignore = "boots a virtual machine in software; `./dev test --only vm` runs it"]
fn a_virtual_machine_is_a_host_like_others_with_a_kernel_of_its_own() {
    if !machine_can() || !VirtualMachine::is_available() {
        return;
    }
    let lab = TestLab::with_each(2, |number, host| {
        if number == 2 {
            host.machine = Machine::Virtual(VirtualMachine::default());
        }
    });
    commands_are_exact(&lab);
    it_is_as_a_fresh_debian(&lab);
    it_is_on_the_fabric(&lab);
    its_daemon_and_its_power_are_switched_as_those_of_others(&lab);
}

fn commands_are_exact(lab: &TestLab) {
    assert_eq!(lab.output("h2", "exit 42").status.code(), Some(42));
    assert_eq!(lab.output("h2", "kill -9 $$").status.code(), Some(137));
    let output = lab.output("h2", "echo out; echo err >&2; (sleep 1000 &)");
    assert_eq!((&output.stdout[..], &output.stderr[..]), (&b"out\n"[..], &b"err\n"[..]));
    // More than any buffer on the way holds, both ways at once, with every byte there is.
    let bytes: Vec<u8> = (0..4 << 20).map(|number: u32| (number.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    let mut child = lab.lab.command("h2", "cat").unwrap().stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut stdin, sent) = (child.stdin.take().unwrap(), bytes.clone());
    let writer = std::thread::spawn(move || stdin.write_all(&sent).unwrap());
    let output = child.wait_with_output().unwrap();
    writer.join().unwrap();
    assert!(output.status.success() && output.stdout == bytes, "{} bytes came back", output.stdout.len());
    // Who gives up on a command ends it; a signal is the program's to take.
    let mut asleep = lab.lab.command("h2", "sleep").unwrap().arg("98765").spawn().unwrap();
    soon("it sleeps", || lab.output("h2", "pgrep -f '^sleep 98765'").status.success());
    asleep.kill().unwrap();
    asleep.wait().unwrap();
    soon("it was killed", || !lab.output("h2", "pgrep -f '^sleep 98765'").status.success());
}

fn it_is_as_a_fresh_debian(lab: &TestLab) {
    assert_eq!(lab.shell("h2", "hostname; ls /sys/class/net | tr '\\n' ' '"), "h2\neth0 lo");
    assert_ne!(lab.shell("h2", "uname -r"), lab.shell("h1", "uname -r"));
    assert_eq!(lab.shell("h2", "stat -f -c %T /sys/fs/cgroup; cat /sys/fs/cgroup/cgroup.subtree_control"), "cgroup2fs\nmemory pids");
    // The kernel finds these modules by itself.
    let links = ["wireguard", "dummy", "vxlan id 1 dstport 0"].map(|kind| format!("ip link add x type {kind} && ip link del x"));
    lab.shell("h2", &format!("{} && ip link add link eth0 name eth0.90 type vlan id 90 && ip link del eth0.90", links.join(" && ")));
    // What it writes stays its own.
    lab.shell("h2", "touch /etc/only-here");
    assert!(!std::path::Path::new("/etc/only-here").exists());
}

fn it_is_on_the_fabric(lab: &TestLab) {
    for (host, address) in [("h1", "10.99.0.12"), ("h2", "fd00:99::11"), ("h2", "198.51.100.1")] {
        soon("they reach each other", || lab.reaches(host, address));
    }
    lab.lab.partition(&["h2"], rcon_lab::Direction::Both).unwrap();
    assert!(!lab.reaches("h1", "10.99.0.12"));
    // Commands come another way.
    assert_eq!(lab.shell("h2", "echo here"), "here");
    lab.lab.heal().unwrap();
    soon("they reach each other again", || lab.reaches("h1", "10.99.0.12"));
}

fn its_daemon_and_its_power_are_switched_as_those_of_others(lab: &TestLab) {
    assert_eq!(lab.shell("h2", "cat /proc/$(pgrep -f '^sleep 1000000')/cgroup"), "0::/system.slice/rcond.service");
    assert_eq!(lab.lab.kill("h2", Some("sleep")).unwrap().len(), 2);
    lab.lab.start("h2").unwrap();
    lab.shell("h2", "echo kept > /var/lib/rcond/file && sync");
    lab.lab.off("h2").unwrap();
    assert!(!lab.reaches("h1", "10.99.0.12"));
    lab.lab.on("h2").unwrap();
    assert_eq!(lab.shell("h2", "cat /var/lib/rcond/file; test ! -e /etc/only-here && echo gone"), "kept\ngone");
}
