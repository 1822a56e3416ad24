use std::io::Read;

use super::*;

/// 2026-03-04T05:06:07.089Z
const TIME_NS: u64 = 1_772_600_767_089_000_000;

fn encoder(driver: &str, options: &str) -> Encoder {
    let options = options.split_whitespace().filter_map(|option| option.split_once('=')).map(|(key, value)| (key.into(), value.into()));
    let origin = Origin {
        id: "c0".into(),
        name: "web".into(),
        image_id: "sha256:1".into(),
        image_name: "app".into(),
        args: vec!["sh".into(), "a&b".into()],
        created_ms: 1500,
        attributes: [("tier".into(), "front".into())].into(),
        hostname: "h1".into(),
        ..Origin::default()
    };
    let sender = Sender { origin, tag: "tag".into(), pid: 42, zone: |_| UtcOffset::from_hms(-3, -30, 0).unwrap() };
    Encoder::new(&Forwarding::parse(driver, &options.collect()).unwrap(), sender)
}

fn record(text: &str, stream: LogStream) -> LogRecord {
    LogRecord { log: text.into(), stream, time_ns: TIME_NS }
}

fn frames(driver: &str, options: &str, text: &str) -> Vec<Vec<u8>> {
    encoder(driver, options).encode(Cursor::default(), 0, &record(text, LogStream::Stderr)).frames
}

#[test]
fn syslog_has_four_formats_in_local_time_and_counts_octets_over_tls() {
    for (options, expected) in [
        ("", "<27>Mar  4 01:36:07 tag[42]: one\n"),
        ("syslog-format=rfc3164 syslog-facility=local7 syslog-address=tcp+tls://a", "<187>Mar  4 01:36:07 h1 tag[42]: one\n"),
        ("syslog-format=rfc5424", "<27>1 2026-03-04T01:36:07-03:30 h1 tag 42 tag - one\n"),
        ("syslog-format=rfc5424micro", "<27>1 2026-03-04T01:36:07.089000-03:30 h1 tag 42 tag - one\n"),
        ("syslog-format=rfc5424 syslog-address=tcp+tls://a", "52 <27>1 2026-03-04T01:36:07-03:30 h1 tag 42 tag - one\n"),
    ] {
        assert_eq!(String::from_utf8(frames("syslog", options, "one\n").concat()).unwrap(), expected);
    }
}

#[test]
fn only_fluentd_sends_empty_lines() {
    assert!(frames("syslog", "", "\n").is_empty() && frames("gelf", "gelf-address=tcp://a:1", "\n").is_empty());
    assert_eq!(frames("fluentd", "", "\n").len(), 1);
}

#[test]
fn gelf_is_terminated_over_tcp_and_compressed_over_udp() {
    let expected = concat!(
        r#"{"version":"1.1","host":"h1","short_message":"\u003cone\u003e\u0000","timestamp":1772600767.089,"level":3,"#,
        r#""_command":"sh a\u0026b","_container_id":"c0","_container_name":"web","_created":"1970-01-01T00:00:01.5Z","#,
        r#""_image_id":"sha256:1","_image_name":"app","_tag":"tag","_tier":"front"}"#
    );
    let sent = |options: &str| frames("gelf", options, "<one>\0\n").concat();
    assert_eq!(String::from_utf8(sent("gelf-address=tcp://a:1")).unwrap(), format!("{expected}\0"));
    let (mut gzip, mut zlib) = (String::new(), String::new());
    flate2::read::GzDecoder::new(&sent("gelf-address=udp://a:1")[..]).read_to_string(&mut gzip).unwrap();
    flate2::read::ZlibDecoder::new(&sent("gelf-address=udp://a:1 gelf-compression-type=zlib")[..]).read_to_string(&mut zlib).unwrap();
    assert_eq!([gzip, zlib], [expected, expected]);
}

#[test]
fn a_large_gelf_message_is_sent_in_chunks() {
    let chunks = frames("gelf", "gelf-address=udp://a:1 gelf-compression-type=none", &"x".repeat(3000));
    assert_eq!(chunks.iter().map(|chunk| (chunk[0], chunk[10], chunk[11])).collect::<Vec<_>>(), [(0x1e, 0, 3), (0x1e, 1, 3), (0x1e, 2, 3)]);
    assert!(chunks.iter().all(|chunk| chunk.len() <= 1420 && chunk[..10] == chunks[0][..10]));
    let whole: Vec<u8> = chunks.iter().flat_map(|chunk| &chunk[12..]).copied().collect();
    assert_eq!(serde_json::from_slice::<serde_json::Value>(&whole).unwrap()["short_message"], "x".repeat(3000));
}

#[test]
fn fluentd_gets_tag_time_record_and_options() {
    let fields = b"\x85\xaccontainer_id\xa2c0\xaecontainer_name\xa4/web\xa3log\xa3one\xa6source\xa6stderr\xa4tier\xa5front";
    let seconds = 1_772_600_767_u32.to_be_bytes();
    assert_eq!(frames("fluentd", "", "one\n"), [[&b"\x94\xa3tag\xd2"[..], &seconds, fields, b"\x80"].concat()]);

    let exact = encoder("fluentd", "fluentd-sub-second-precision=true fluentd-request-ack=true");
    let message = exact.encode(Cursor::default(), 0, &record("one\n", LogStream::Stderr));
    let (nanoseconds, ack) = (89_000_000_u32.to_be_bytes(), message.ack.unwrap());
    let expected = [&b"\x94\xa3tag\xd7\x00"[..], &seconds, &nanoseconds, fields, b"\x81\xa5chunk\xb8", ack.as_bytes()];
    assert_eq!(message.frames, [expected.concat()]);
}

#[test]
fn the_parts_of_a_line_are_joined_within_their_stream_but_not_across_runs_or_gaps() {
    let full = "x".repeat(MAX_LINE_BYTES);
    let mut cursor = Cursor::default();
    for (sequence, text, stream, expected) in [
        (0, full.as_str(), LogStream::Stdout, Some((0, 1, false))),
        (1, "other\n", LogStream::Stderr, None),
        (2, full.as_str(), LogStream::Stdout, Some((0, 2, false))),
        (3, "end\n", LogStream::Stdout, Some((0, 3, true))),
        (4, "last of a run", LogStream::Stdout, Some((4, 1, false))),
        (5, "next run\n", LogStream::Stdout, None),
        (6, full.as_str(), LogStream::Stdout, Some((6, 1, false))),
        (9, "after a gap\n", LogStream::Stdout, None),
    ] {
        let record = record(text, stream);
        let (line, next) = Line::after(cursor, sequence, &record);
        assert_eq!(line.part.map(|(whole, is_last)| (whole.first, whole.parts, is_last)), expected, "{sequence}");
        cursor = next;
    }
}
