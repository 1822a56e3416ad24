//! The Message mode of Fluentd's Forward protocol: `[tag, time, record, options]` in MessagePack.

use std::{collections::BTreeMap, convert::Infallible};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rcon_oci::log::LogStream;
use rmp::encode::{self, ByteBuf, ValueWriteError};

use super::{Line, Sender};

const NANOSECONDS: u64 = 1_000_000_000;
/// The extension type of `EventTime`.
const EVENT_TIME: i8 = 0;

type Written = Result<(), ValueWriteError<Infallible>>;

pub(super) fn message(sender: &Sender, line: &Line<'_>, sub_second_precision: bool, chunk: Option<&str>) -> Vec<u8> {
    let origin = &sender.origin;
    let name = format!("/{}", origin.name);
    let source = if line.stream == LogStream::Stdout { "stdout" } else { "stderr" };
    let part = line.part.map(|(whole, is_last)| {
        // 64 hexadecimal digits, like Docker's random ones.
        let id = format!("{:0<48.48}{:016x}", origin.id, whole.first);
        [
            ("partial_message", true.to_string()),
            ("partial_id", id),
            ("partial_ordinal", whole.parts.to_string()),
            ("partial_last", is_last.to_string()),
        ]
    });
    let mut record =
        BTreeMap::from([("container_id", origin.id.as_str()), ("container_name", name.as_str()), ("source", source), ("log", line.text)]);
    record.extend(origin.attributes.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    record.extend(part.iter().flatten().map(|(key, value)| (*key, value.as_str())));

    let mut out = ByteBuf::new();
    let mut write = || -> Written {
        encode::write_array_len(&mut out, 4)?;
        encode::write_str(&mut out, &sender.tag)?;
        write_time(&mut out, line.time_ns, sub_second_precision)?;
        write_map(&mut out, &record)?;
        write_map(&mut out, &chunk.map(|id| ("chunk", id)).into_iter().collect())
    };
    // The error type has no values.
    let _ = write();
    out.into_vec()
}

/// The id that the collector acknowledges: 128 bits in Base64.
pub(super) fn chunk_id(sender: &Sender, line: &Line<'_>) -> String {
    STANDARD.encode([(line.time_ns / NANOSECONDS).to_le_bytes(), sender.message_id(line.sequence)].concat())
}

fn write_time(out: &mut ByteBuf, time_ns: u64, sub_second_precision: bool) -> Written {
    let seconds = time_ns / NANOSECONDS;
    if sub_second_precision {
        encode::write_ext_meta(out, 8, EVENT_TIME)?;
        out.as_mut_vec().extend(((seconds << 32) | (time_ns % NANOSECONDS)).to_be_bytes());
        return Ok(());
    }
    // Docker writes a signed integer.
    match i32::try_from(seconds) {
        Ok(seconds) => encode::write_i32(out, seconds),
        Err(_) => encode::write_i64(out, seconds.cast_signed()),
    }
}

fn write_map(out: &mut ByteBuf, map: &BTreeMap<&str, &str>) -> Written {
    encode::write_map_len(out, map.len() as u32)?;
    map.iter().flat_map(|(key, value)| [key, value]).try_for_each(|text| encode::write_str(out, text))
}
