//! Reads text files with a size limit, in the encodings and line endings that editors and shells produce.

use std::io::{self, Read};

use encoding_rs::UTF_8;

use crate::ByteSize;

/// The size limit of a configuration file whose format has no limit of its own.
pub const FILE_LIMIT_BYTES: usize = 1 << 20;

/// Why bytes are not text. Each message includes the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A line that is no comment has bytes that are not UTF-8.
    #[error("line {line} is not valid UTF-8; save the file as UTF-8")]
    NotUtf8 {
        /// Counted from 1.
        line: usize,
    },
    /// The file starts with a byte order mark of UTF-16, and the rest is not UTF-16.
    #[error("the file starts as UTF-16 but is not valid UTF-16; save it as UTF-8")]
    NotUtf16,
    /// A line has a NUL character.
    #[error("line {line} contains a NUL byte, so the file is binary or UTF-16 without a byte order mark; save it as UTF-8")]
    Nul {
        /// Counted from 1.
        line: usize,
    },
}

/// Reads to the end, but no more than `limit_bytes`, so that `/dev/zero` is refused at once.
///
/// # Errors
/// The reader's error, or [`io::ErrorKind::FileTooLarge`] with a message that names the limit.
pub fn read_bytes(reader: impl Read, limit_bytes: usize) -> io::Result<Vec<u8>> {
    let limit = limit_bytes as u64;
    let mut bytes = Vec::new();
    reader.take(limit.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() > limit_bytes {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, format!("it is larger than the limit of {}", ByteSize(limit))));
    }
    Ok(bytes)
}

/// [`read_bytes`], then [`decode`].
///
/// # Errors
/// Those of [`read_bytes`], or a [`DecodeError`] as [`io::ErrorKind::InvalidData`].
pub fn read_text(reader: impl Read, limit_bytes: usize) -> io::Result<String> {
    decode(&read_bytes(reader, limit_bytes)?).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Decodes UTF-8, with or without a byte order mark, or UTF-16 with one. CRLF and a lone CR become LF.
///
/// In a line that starts with `#`, bytes that are not UTF-8 become U+FFFD. A format whose values can span lines needs [`check_value`].
///
/// # Errors
/// Invalid bytes in any other line, or a NUL. Values are never decoded by a guess.
pub fn decode(bytes: &[u8]) -> Result<String, DecodeError> {
    let (text, encoding, is_lossy) = UTF_8.decode(bytes);
    if is_lossy && encoding != UTF_8 {
        return Err(DecodeError::NotUtf16);
    }
    let text = normalize(&text);
    for (line, number) in text.lines().zip(1..) {
        if line.contains('\0') {
            return Err(DecodeError::Nul { line: number });
        }
        if is_lossy && line.contains(char::REPLACEMENT_CHARACTER) && !line.trim_start().starts_with('#') {
            return Err(DecodeError::NotUtf8 { line: number });
        }
    }
    Ok(text)
}

/// As [`decode`], but invalid bytes become U+FFFD anywhere. For files of the system, such as `resolv.conf`, whose bad lines libc ignores.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> String {
    normalize(&UTF_8.decode(bytes).0)
}

/// Checks a value that may span lines.
///
/// # Errors
/// When it has a line that [`decode`] took for a comment and changed.
pub fn check_value(value: &str) -> Result<(), &'static str> {
    let is_changed = value.split_once('#').is_some_and(|(_, rest)| rest.contains(char::REPLACEMENT_CHARACTER));
    if is_changed { Err("the value is not valid UTF-8") } else { Ok(()) }
}

/// Unifies line endings, and removes the byte order marks that concatenated files have at the start of later lines.
fn normalize(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n").split_inclusive('\n').map(|line| line.trim_start_matches('\u{feff}')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn every_way_to_save_a_file_gives_the_same_text() {
        let saved = [
            "A=é\nB=2\n".into(),
            "\u{feff}A=é\r\nB=2\r\n".into(),
            "A=é\rB=2\r".into(),
            "\u{feff}A=é\n\u{feff}B=2\n".into(),
            utf16("A=é\r\nB=2\r\n", u16::to_le_bytes),
            utf16("A=é\nB=2\n", u16::to_be_bytes),
        ];
        for bytes in saved {
            assert_eq!(decode(&bytes).as_deref(), Ok("A=é\nB=2\n"), "{bytes:?}");
            assert_eq!(decode_lossy(&bytes), "A=é\nB=2\n");
        }
        assert_eq!(decode(b"\xef\xbb\xbf").as_deref(), Ok(""));
    }

    #[test]
    fn latin_1_is_accepted_in_comments_only() {
        assert_eq!(decode(b"a\n  # caf\xe9\n").as_deref(), Ok("a\n  # caf\u{fffd}\n"));
        assert_eq!(decode("A=\u{fffd}".as_bytes()).as_deref(), Ok("A=\u{fffd}"));
        let values: [&[u8]; 4] =
            [b"a\nA=1 # caf\xe9\n", b"a\nb = \"x\\\" # caf\xe9\"\n", b"a\nb = caf\xe9 # x\n", b"\xef\xbb\xbf# caf\xe9\rcaf\xe9"];
        for bytes in values {
            assert_eq!(decode(bytes), Err(DecodeError::NotUtf8 { line: 2 }), "{}", bytes.escape_ascii());
        }
        assert!(check_value(&decode(b"a\n# caf\xe9\n").unwrap()).is_err());
        assert_eq!(check_value("a\n# café\n"), Ok(()));
    }

    #[test]
    fn damaged_or_unmarked_utf_16_is_refused() {
        assert_eq!(decode(b"A\0=\x001\0"), Err(DecodeError::Nul { line: 1 }));
        assert_eq!(decode(b"\xff\xfeA\0="), Err(DecodeError::NotUtf16));
        assert_eq!(decode(b"\xff\xfe\0\xd8"), Err(DecodeError::NotUtf16));
    }

    #[test]
    fn an_endless_file_is_refused_at_the_limit() {
        assert_eq!(read_bytes(&b"1234"[..], 4).unwrap(), b"1234");
        let error = read_text(io::repeat(b'a'), FILE_LIMIT_BYTES).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
    }
}
