//! Reads text files with a size limit, in the encodings and line endings that editors and shells produce.

use std::io::{self, Read};

use crate::ByteSize;

/// The size limit of a configuration file whose format has no limit of its own.
pub const FILE_LIMIT_BYTES: usize = 1 << 20;

const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// Where a format has comments. A comment may be in any 8-bit encoding; all else must be UTF-8.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comments {
    /// Nowhere: JSON, PEM, tokens.
    None,
    /// In lines that start with `#`, after optional white space: env files and label files.
    WholeLine,
    /// Also after a value, from a `#` outside quotes that follows white space: TOML and YAML.
    Trailing,
}

/// Why bytes are not text. Each message includes the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A line has bytes outside a comment that are not UTF-8.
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
pub fn read_text(reader: impl Read, limit_bytes: usize, comments: Comments) -> io::Result<String> {
    decode(&read_bytes(reader, limit_bytes)?, comments).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Decodes UTF-8, with or without a byte order mark, or UTF-16 with one. CRLF and a lone CR become LF.
///
/// # Errors
/// Invalid bytes outside a comment, or a NUL. Values are never decoded by a guess.
pub fn decode(bytes: &[u8], comments: Comments) -> Result<String, DecodeError> {
    let bytes = normalize(bytes)?;
    let mut text = String::with_capacity(bytes.len());
    for (line, number) in bytes.split_inclusive(|byte| *byte == b'\n').zip(1..) {
        if line.contains(&0) {
            return Err(DecodeError::Nul { line: number });
        }
        if line.utf8_chunks().next().is_some_and(|first| !first.invalid().is_empty() && !ends_in_comment(first.valid(), comments)) {
            return Err(DecodeError::NotUtf8 { line: number });
        }
        text.push_str(&String::from_utf8_lossy(line));
    }
    Ok(text)
}

/// As [`decode`], but invalid bytes become U+FFFD anywhere. For files of the system, such as `resolv.conf`, whose bad lines libc ignores.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(normalize(bytes).as_deref().unwrap_or(bytes)).into_owned()
}

/// Removes the byte order mark, converts UTF-16 and unifies line endings.
fn normalize(bytes: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let converted = match bytes {
        [0xff, 0xfe, rest @ ..] => Some(from_utf16(rest, u16::from_le_bytes)?),
        [0xfe, 0xff, rest @ ..] => Some(from_utf16(rest, u16::from_be_bytes)?),
        _ => None,
    };
    let mut rest = converted.as_ref().map_or(bytes, String::as_bytes);
    let mut normal = Vec::with_capacity(rest.len());
    loop {
        // Concatenated files have a mark at the start of later lines too.
        while let Some(after) = rest.strip_prefix(UTF8_BOM) {
            rest = after;
        }
        let Some(end) = rest.iter().position(|byte| matches!(byte, b'\r' | b'\n')) else { break };
        normal.extend_from_slice(&rest[..end]);
        normal.push(b'\n');
        rest = &rest[end + if rest[end..].starts_with(b"\r\n") { 2 } else { 1 }..];
    }
    normal.extend_from_slice(rest);
    Ok(normal)
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, DecodeError> {
    let (pairs, []) = bytes.as_chunks::<2>() else { return Err(DecodeError::NotUtf16) };
    char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<_, _>>().map_err(|_| DecodeError::NotUtf16)
}

/// Whether what follows `start`, the beginning of a line, is in a comment.
fn ends_in_comment(start: &str, comments: Comments) -> bool {
    match comments {
        Comments::None => false,
        Comments::WholeLine => start.trim_start().starts_with('#'),
        Comments::Trailing => {
            let (mut quote, mut previous) = (None, ' ');
            for character in start.chars() {
                match (quote, character) {
                    (None, '#') if previous.is_whitespace() => return true,
                    (None, '"' | '\'') if !previous.is_alphanumeric() => quote = Some(character),
                    (Some('"'), '"') if previous == '\\' => {}
                    (Some(open), _) if open == character => quote = None,
                    _ => {}
                }
                previous = character;
            }
            false
        }
    }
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
            assert_eq!(decode(&bytes, Comments::None).as_deref(), Ok("A=é\nB=2\n"), "{bytes:?}");
            assert_eq!(decode_lossy(&bytes), "A=é\nB=2\n");
        }
        assert_eq!(decode(UTF8_BOM, Comments::None).as_deref(), Ok(""));
    }

    #[test]
    fn latin_1_is_accepted_in_comments_only() {
        let cases: [(&[u8], Comments, bool); 7] = [
            (b"a\n  # caf\xe9\n", Comments::WholeLine, true),
            (b"a\n# caf\xe9\n", Comments::None, false),
            (b"a\nA=1 # caf\xe9\n", Comments::WholeLine, false),
            (b"a\nb = \"x\" # caf\xe9\n", Comments::Trailing, true),
            (b"a\nb: it's # caf\xe9\n", Comments::Trailing, true),
            (b"a\nb = \"x\\\" # caf\xe9\"\n", Comments::Trailing, false),
            (b"a\nb = caf\xe9 # x\n", Comments::Trailing, false),
        ];
        for (bytes, comments, accepted) in cases {
            let error = (!accepted).then_some(DecodeError::NotUtf8 { line: 2 });
            assert_eq!(decode(bytes, comments).err(), error, "{}", bytes.escape_ascii());
        }
    }

    #[test]
    fn damaged_or_unmarked_utf_16_is_refused() {
        assert_eq!(decode(b"A\0=\x001\0", Comments::None), Err(DecodeError::Nul { line: 1 }));
        assert_eq!(decode(b"\xff\xfeA\0=", Comments::None), Err(DecodeError::NotUtf16));
        assert_eq!(decode(b"\xff\xfe\0\xd8", Comments::None), Err(DecodeError::NotUtf16));
    }

    #[test]
    fn an_endless_file_is_refused_at_the_limit() {
        assert_eq!(read_bytes(&b"1234"[..], 4).unwrap(), b"1234");
        let error = read_text(io::repeat(b'a'), FILE_LIMIT_BYTES, Comments::None).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
    }
}
