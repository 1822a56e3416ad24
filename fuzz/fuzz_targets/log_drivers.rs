//! The options and tags of log drivers, as clients send them, and the sequence numbers in a log's lines.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_oci::log::{LogStream, RecordEncoder, record_sequence};
use rcon_rules::{
    container::options::{check_log_settings, log_settings},
    log_driver::{FORWARDING_DRIVERS, Origin},
};

fuzz_target!(|text: &str| {
    for driver in FORWARDING_DRIVERS {
        if let Ok(settings) = log_settings(driver, text.lines().filter_map(|line| line.split_once('='))) {
            assert!(matches!(check_log_settings(&settings), Ok(Some(_))));
            let _ = Origin::default().tag(&settings.tag);
        }
    }
    let _ = record_sequence(text.as_bytes());
    let mut line = Vec::new();
    RecordEncoder::numbered_from(7).encode(text.as_bytes(), LogStream::Stdout, 1, &mut line).unwrap();
    assert_eq!(record_sequence(&line), Some(7));
});
