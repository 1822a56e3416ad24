//! The same container sends the same bytes with rcon and with a Docker Engine, apart from ids, times and the order of map entries.

use std::io::Read;

use anyhow::ensure;
use rcon_lab::DockerEngine;
use rcon_tests::{Docker, IMAGE, eventually};
use regex::Regex;

use super::{
    collector::{Collector, listen},
    host, log_flags,
};

/// Seven records: one is empty, two are the parts of a long line, and the last has no end. The second part is short, because
/// whether a message of about a datagram's size is sent in chunks depends on the compressor and on the length of its times.
const SCRIPT: &str = r#"echo "plain <a&b> \"é\""; echo; printf "tab\there\r\n"; seq -s "" 4400; echo bad >&2; printf last"#;
const CONTAINER: &str = "--name web --network none --label tier=front --label _own=1 --label other=x --env APP_MODE=test --env B=2";
const SELECTED: &str = "labels=tier,absent labels-regex=^_ env-regex=^APP_";
/// Without `.ImageID`, which Engine 28 cuts to `sha256:` and five digits.
const TAG: &str = "tag={{.DaemonName}}/{{.ImageName}}/{{.Name}}/{{.ID}}/{{.ImageFullID}}/{{.Hostname}}/{{.ContainerLabels.tier|upper}}";

/// What differs from run to run. Each pattern pins the format of what it hides.
const MASKS: [(&str, &str); 7] = [
    (r"^(<\d+>)[A-Z][a-z]{2} [ \d]\d \d\d:\d\d:\d\d ", "${1}STAMP "),
    (r"^(<\d+>1 )\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d", "${1}SECONDS"),
    (r"SECONDS\.\d{6}", "MICROSECONDS"),
    (r"\[\d+\]: ", "[PID]: "),
    (r" \d+ (\S+ - )", " PID $1"),
    (r#""timestamp":\d{10}(\.\d{1,3})?,"#, "TIMESTAMP,"),
    (r#""_created":"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z""#, "CREATED"),
];

#[test]
fn collectors_get_the_bytes_that_a_docker_engine_sends() {
    let Some(cluster) = host() else { return };
    let lab = &cluster.lab;
    let Some(engine) = DockerEngine::start(lab, "h1").unwrap() else {
        eprintln!("SKIPPED: no Docker Engine is installed");
        return;
    };
    let (ours, theirs) = (Docker::rcon(lab, "h1"), Docker::engine(lab, "h1", &engine));
    theirs.sh(&format!("tar -C {} -c . | docker import - {IMAGE}", lab.directory().join("rootfs").display())).unwrap();
    let socket = lab.directory().join("syslog.sock");
    let mut ports = 5500..;
    for (driver, transport, options) in [
        ("syslog", "udp", String::new()),
        ("syslog", "tcp", format!("syslog-format=rfc3164 syslog-facility=local3 {SELECTED} {TAG}")),
        ("syslog", "tcp", "syslog-format=rfc5424 syslog-facility=13".to_owned()),
        ("syslog", "unixgram", "syslog-format=rfc5424micro tag={{.FullID}}".to_owned()),
        ("gelf", "udp", format!("{SELECTED} {TAG}")),
        ("gelf", "udp", "gelf-compression-type=zlib gelf-compression-level=9".to_owned()),
        ("gelf", "udp", "gelf-compression-type=none".to_owned()),
        ("gelf", "tcp", String::new()),
        ("fluentd", "tcp", format!("{SELECTED} {TAG}")),
        ("fluentd", "tcp", "fluentd-sub-second-precision=true fluentd-request-ack=true".to_owned()),
    ] {
        let [got, expected] = [&ours, &theirs].map(|docker| {
            let port = ports.next().unwrap();
            let (collector, place) = match transport {
                "udp" => (Collector::udp(&cluster, port), format!("127.0.0.1:{port}")),
                "tcp" => (Collector::tcp(listen(&cluster, port)), format!("127.0.0.1:{port}")),
                _ => (Collector::unix_datagram(&socket), socket.display().to_string()),
            };
            let flags = log_flags(driver, &format!("{driver}-address={transport}://{place} {options}"));
            let flags: Vec<_> = flags.iter().map(|flag| format!("'{flag}'")).collect();
            // Docker sends both streams at once on one connection, and then mixes up their acknowledgements.
            let streams = if options.contains("request-ack") { "exec 2>&1;" } else { "" };
            let run = format!("docker run {CONTAINER} {} {IMAGE} sh -c '{streams}{SCRIPT}' >/dev/null 2>&1", flags.join(" "));
            let ids = docker.sh(&format!("{run}\ndocker inspect -f '{{{{.Id}}}} {{{{.Image}}}}' web\ndocker rm web >/dev/null")).unwrap();
            eventually("all messages have arrived", || {
                let messages = messages(driver, transport, collector.received());
                ensure!(messages.len() == if driver == "fluentd" { 7 } else { 6 }, "{flags:?}: {messages:?}");
                Ok(masked(&messages, &ids))
            })
        });
        assert_eq!(got, expected, "{driver} over {transport} with {options}");
    }
}

fn messages(driver: &str, transport: &str, received: Vec<Vec<u8>>) -> Vec<String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match (driver, transport) {
        ("syslog", "tcp") => {
            received.concat().split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n")).map(text).collect()
        }
        ("gelf", "tcp") => received.concat().split_inclusive(|byte| *byte == 0).filter(|json| json.ends_with(b"\0")).map(text).collect(),
        ("gelf", _) => gelf_messages(received),
        ("fluentd", _) => {
            let bytes = received.concat();
            let mut rest = &bytes[..];
            std::iter::from_fn(|| describe_message_pack(&mut rest)).collect()
        }
        _ => received.iter().map(|datagram| text(datagram)).collect(),
    }
}

/// The sizes of compressed messages depend on the compressor, so of chunks only the size of full ones is compared.
fn gelf_messages(datagrams: Vec<Vec<u8>>) -> Vec<String> {
    let (mut messages, mut chunks) = (Vec::new(), Vec::new());
    for datagram in datagrams {
        if !datagram.starts_with(&[0x1e, 0x0f]) {
            messages.push(decompress(&datagram));
            continue;
        }
        assert_eq!(usize::from(datagram[10]), chunks.len());
        chunks.push(datagram[12..].to_vec());
        if chunks.len() == usize::from(datagram[11]) {
            messages.push(format!("chunks of {}: {}", chunks[0].len(), decompress(&chunks.concat())));
            chunks.clear();
        }
    }
    messages
}

fn decompress(bytes: &[u8]) -> String {
    let (mut text, mut reader): (String, Box<dyn Read>) = match bytes[0] {
        0x1f => ("gzip ".into(), Box::new(flate2::read::GzDecoder::new(bytes))),
        0x78 => ("zlib ".into(), Box::new(flate2::read::ZlibDecoder::new(bytes))),
        _ => (String::new(), Box::new(bytes)),
    };
    reader.read_to_string(&mut text).unwrap();
    text
}

/// One value with its markers, without times and random ids, and with sorted maps. `None` if it is incomplete.
fn describe_message_pack(rest: &mut &[u8]) -> Option<String> {
    let marker = *rest.split_off_first()?;
    let length = match marker {
        0x80..=0x8f => {
            let entry = |_| {
                let (key, value) = (describe_message_pack(rest)?, describe_message_pack(rest)?);
                let is_random = key.ends_with("partial_id") || key.ends_with("chunk");
                Some(if is_random { format!("{key}={} bytes", value.len()) } else { format!("{key}={value}") })
            };
            let mut entries = (0..marker & 0x0f).map(entry).collect::<Option<Vec<_>>>()?;
            entries.sort();
            return Some(format!("{{{}}}", entries.join(", ")));
        }
        0x90..=0x9f => return Some((0..marker & 0x0f).map(|_| describe_message_pack(rest)).collect::<Option<Vec<_>>>()?.join(" | ")),
        0xd2 => return rest.split_off(..4).map(|_| "int32".to_owned()),
        0xd7 => return rest.split_off(..9).map(|time| format!("extension {}", time[0])),
        0xa0..=0xbf => usize::from(marker & 0x1f),
        0xd9 => usize::from(*rest.split_off_first()?),
        0xda => usize::from(u16::from_be_bytes(rest.split_off(..2)?.try_into().ok()?)),
        _ => panic!("unexpected marker {marker:#x}"),
    };
    Some(format!("{marker:x}:{}", String::from_utf8_lossy(rest.split_off(..length)?)))
}

/// Sorted, because the two streams of a container have no common order.
fn masked(messages: &[String], ids: &str) -> Vec<String> {
    let (container, image) = ids.split_once(" sha256:").unwrap();
    let ids = [(container, "CONTAINER"), (&container[..12], "SHORT_CONTAINER"), (image, "IMAGE")];
    let masks = MASKS.map(|(pattern, mask)| (Regex::new(pattern).unwrap(), mask));
    let mask = |message: &String| {
        let message = ids.iter().fold(message.clone(), |text, (id, mask)| text.replace(id, mask));
        masks.iter().fold(message, |text, (pattern, mask)| pattern.replace(&text, *mask).into_owned())
    };
    let mut messages: Vec<String> = messages.iter().map(mask).collect();
    messages.sort();
    messages
}
