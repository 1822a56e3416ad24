//! Accepts the request lines that people write by hand. Go's server takes `?filters={"name":["web"]}` as it is; hyper refuses the quotes.
//!
//! Only the first request of a connection is repaired, since only its start is known without parsing HTTP. Libraries encode their queries.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt};

/// The most bytes of a request line that are repaired.
const MAX_BYTES: usize = 8 * 1024;

/// The first bytes of a connection, with the request line percent-encoded where hyper needs it.
pub async fn read_start(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut start = Vec::with_capacity(MAX_BYTES);
    reader.read_buf(&mut start).await?;
    Ok(encode(&start))
}

fn encode(start: &[u8]) -> Vec<u8> {
    let (line, rest) = start.split_at(start.iter().position(|byte| *byte == b'\n').unwrap_or(start.len()));
    let mut encoded = Vec::with_capacity(start.len());
    for &byte in line {
        match byte {
            b'"' | b'<' | b'>' => encoded.extend(format!("%{byte:02X}").bytes()),
            _ => encoded.push(byte),
        }
    }
    encoded.extend(rest);
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_are_encoded_in_the_request_line_only() {
        let encoded = encode(b"POST /a?f={\"b\":[]} HTTP/1.1\r\nX: \"c\"\r\n\r\n\"body\"");
        assert_eq!(encoded, b"POST /a?f={%22b%22:[]} HTTP/1.1\r\nX: \"c\"\r\n\r\n\"body\"");
    }
}
