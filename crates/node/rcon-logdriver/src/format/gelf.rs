//! GELF 1.1 messages, and their compression and chunks for UDP.

use std::{
    collections::BTreeMap,
    io::{self, Write},
};

use flate2::write::{GzEncoder, ZlibEncoder};
use rcon_rules::log_driver::Compression;

use super::{Line, Sender};

/// The largest datagram, as in Docker. It fits a usual MTU.
const DATAGRAM_BYTES: usize = 1420;
const CHUNK_MAGIC: [u8; 2] = [0x1e, 0x0f];
/// The magic, the message's id, the chunk's number and the number of chunks.
const CHUNK_HEADER_BYTES: usize = 12;
/// The limit of the GELF specification.
const MAX_CHUNKS: u8 = 128;

/// The additional fields of a container in the order of their names, each after a comma.
pub(super) fn fields(sender: &Sender) -> String {
    let origin = &sender.origin;
    let own = [
        ("_command", origin.args.join(" ")),
        ("_container_id", origin.id.clone()),
        ("_container_name", origin.name.clone()),
        ("_created", origin.created()),
        ("_image_id", origin.image_id.clone()),
        ("_image_name", origin.image_name.clone()),
        ("_tag", sender.tag.clone()),
    ];
    let mut fields: BTreeMap<String, String> = own.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    fields.extend(origin.attributes.iter().map(|(key, value)| (format!("_{}", key.strip_prefix('_').unwrap_or(key)), value.clone())));
    fields.iter().flat_map(|(key, value)| [",".to_owned(), quote(key), ":".to_owned(), quote(value)]).collect()
}

pub(super) fn json(sender: &Sender, line: &Line<'_>, fields: &str) -> Vec<u8> {
    let (host, text, level) = (quote(&sender.origin.hostname), quote(line.text), line.severity());
    let seconds = (line.time_ns / 1_000_000) as f64 / 1000.0;
    format!(r#"{{"version":"1.1","host":{host},"short_message":{text},"timestamp":{seconds},"level":{level}{fields}}}"#).into_bytes()
}

pub(super) fn compress(json: Vec<u8>, compression: Compression, level: u32) -> Vec<u8> {
    let level = flate2::Compression::new(level);
    let compressed: io::Result<Vec<u8>> = match compression {
        Compression::None => return json,
        Compression::Gzip => {
            let mut encoder = GzEncoder::new(Vec::new(), level);
            encoder.write_all(&json).and_then(|()| encoder.finish())
        }
        Compression::Zlib => {
            let mut encoder = ZlibEncoder::new(Vec::new(), level);
            encoder.write_all(&json).and_then(|()| encoder.finish())
        }
    };
    // Collectors recognise the compression of each message, so plain JSON is always valid.
    compressed.unwrap_or(json)
}

/// A message that needs too many chunks stays whole. It is too large for UDP, so sending it fails and counts it as dropped.
pub(super) fn datagrams(message: Vec<u8>, id: [u8; 8]) -> Vec<Vec<u8>> {
    let chunk_bytes = DATAGRAM_BYTES - CHUNK_HEADER_BYTES;
    match u8::try_from(message.len().div_ceil(chunk_bytes)) {
        Ok(count) if message.len() > DATAGRAM_BYTES && count <= MAX_CHUNKS => (0..count)
            .zip(message.chunks(chunk_bytes))
            .map(|(number, chunk)| [&CHUNK_MAGIC[..], &id, &[number, count], chunk].concat())
            .collect(),
        _ => vec![message],
    }
}

/// A JSON string with the escapes of Go's encoder.
fn quote(text: &str) -> String {
    let json = serde_json::Value::from(text).to_string();
    let mut quoted = String::with_capacity(json.len());
    for character in json.chars() {
        match character {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => quoted.push_str(&format!("\\u{:04x}", u32::from(character))),
            _ => quoted.push(character),
        }
    }
    quoted
}
