//! Captures of a real fabric.

use std::net::Ipv4Addr;
use std::process::Stdio;

use crate::support::{TestLab, machine_can, soon};
use rcon_lab::capture::{Direction, Ports};

#[test]
fn every_port_is_heard_also_one_that_is_plugged_in_later() {
    if !machine_can() {
        return;
    }
    let test = TestLab::up(2);
    let capture = test.lab.capture().unwrap();
    test.lab.off("h2").unwrap();
    test.lab.on("h2").unwrap();
    assert!(test.reaches("h1", "10.99.0.12"));
    let recording = capture.stop().unwrap();
    assert_eq!(recording.lost, 0);
    for port in ["h1", "h2"] {
        for direction in [Direction::FromHost, Direction::ToHost] {
            let is_ping = |bytes: &[u8]| bytes.get(12..14) == Some(&[8, 0]) && bytes.get(23) == Some(&1);
            assert!(recording.frames.iter().any(|frame| frame.port == port && frame.direction == direction && is_ping(&frame.bytes)));
        }
    }
}

#[test]
fn plain_text_to_the_control_port_is_an_offence_and_is_found() {
    if !machine_can() {
        return;
    }
    let test = TestLab::up(2);
    let mut server = test.lab.command("h2", "busybox").unwrap();
    // Its input stays open: at the end of that it would close its half, and the client would leave, perhaps before it has said anything.
    let server = server.args(["nc", "-l", "-p", "2377"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    soon("the server listens", || test.shell("h2", "cat /proc/net/tcp /proc/net/tcp6").contains(":0949 "));
    let capture = test.lab.capture().unwrap();
    test.shell("h1", "echo a very secret page | busybox nc 10.99.0.12 2377");
    assert_eq!(server.wait_with_output().unwrap().stdout, b"a very secret page\n");
    let recording = capture.stop().unwrap();
    let verdict = recording.judge(Ports::default());
    assert!(recording.find(b"very secret").is_some() && recording.find(b"not said").is_none());
    assert!(!verdict.is_clean() && verdict.counts["control, empty"] > 4, "{verdict}");
    // The payload on both ports; nothing else was there but ARP, ND and MLD.
    assert_eq!(verdict.offending, 2, "{verdict}: {:?}", verdict.offences);
    let file = tempfile::NamedTempFile::new().unwrap();
    recording.write_pcap(file.path()).unwrap();
    let bytes = recording.frames.iter().map(|frame| frame.bytes.len() as u64 + 16).sum::<u64>();
    assert_eq!(file.path().metadata().unwrap().len(), 24 + bytes);
}

#[test]
fn whoever_is_named_in_the_clear_is_seen_on_any_port() {
    if !machine_can() {
        return;
    }
    let test = TestLab::up(2);
    let lookout = test.lab.look_out().unwrap();
    // What the Ethernet address of a container with 10.70.0.5 is made of.
    test.shell("h2", "ping -c 1 -W 1 -p 02420a460005 10.99.0.11");
    let sightings = lookout.stop().unwrap();
    assert_eq!(sightings.lost, 0);
    assert_eq!(sightings.named[&Ipv4Addr::new(10, 70, 0, 5)].port, "h2");
    assert!(!sightings.named.contains_key(&Ipv4Addr::new(10, 70, 0, 6)));
}

#[test]
fn a_mac_address_with_a_serial_number_is_seen_only_before_a_known_header() {
    if !machine_can() {
        return;
    }
    let test = TestLab::up(2);
    let lookout = test.lab.look_out().unwrap();
    for (last, next) in [(5, "080045"), (6, "080600"), (7, "86dd60"), (8, "123456")] {
        test.shell("h2", &format!("ping -c 1 -p 3e010a46000{last}{next} 10.99.0.11"));
    }
    let named = lookout.stop().unwrap().named;
    assert_eq!([5, 6, 7, 8].map(|last| named.contains_key(&Ipv4Addr::new(10, 70, 0, last))), [true, true, true, false]);
}
