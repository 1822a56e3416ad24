//! What a manager tells a node and is too large for one message: cut there, put together here.
//!
//! A message goes in, and comes out as it is or in pieces; pieces go into an [`Assembly`], and the message comes out with the last.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message as _;

use crate::{
    convert::Malformed,
    v1::{self, session_down::Down},
};

/// The largest message that goes as it is, and the largest piece, in bytes. Both ends of a stream keep a buffer of up to twice its
/// largest message, and a manager has thousands of streams.
pub const PIECE_BYTES: usize = 32 << 10;

/// The message, in pieces where it is too large.
#[must_use]
pub fn cut(message: v1::SessionDown) -> VecDeque<v1::SessionDown> {
    if message.encoded_len() <= PIECE_BYTES {
        return [message].into();
    }
    let mut rest = Bytes::from(message.encode_to_vec());
    let mut pieces = VecDeque::with_capacity(rest.len().div_ceil(PIECE_BYTES));
    while !rest.is_empty() {
        let data = rest.split_to(rest.len().min(PIECE_BYTES));
        pieces.push_back(v1::SessionDown { down: Some(Down::Piece(v1::Piece { data, last: rest.is_empty() })) });
    }
    pieces
}

/// The pieces of one message that have come so far.
#[derive(Debug)]
pub struct Assembly {
    bytes: Vec<u8>,
    limit: usize,
}

impl Assembly {
    /// One without pieces, for messages of at most `limit` bytes.
    #[must_use]
    pub const fn new(limit: usize) -> Self {
        Self { bytes: Vec::new(), limit }
    }

    /// Takes a message of the stream, and gives it back if it is whole, or what it has completed.
    ///
    /// # Errors
    /// When the pieces are too many, or together no message.
    pub fn take(&mut self, message: v1::SessionDown) -> Result<Option<v1::SessionDown>, Malformed> {
        let malformed = |why: String| Malformed { field: "piece", why };
        let Some(Down::Piece(piece)) = message.down else { return Ok(Some(message)) };
        if self.bytes.len() + piece.data.len() > self.limit {
            return Err(malformed(format!("the message has more than {} bytes", self.limit)));
        }
        self.bytes.extend_from_slice(&piece.data);
        if !piece.last {
            return Ok(None);
        }
        let whole = v1::SessionDown::decode(Bytes::from(std::mem::take(&mut self.bytes))).map_err(|e| malformed(e.to_string()))?;
        if matches!(whole.down, Some(Down::Piece(_))) {
            return Err(malformed("a message chunk contains further chunks".to_owned()));
        }
        Ok(Some(whole))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A full set whose encoding has about that many bytes.
    fn full(bytes: usize) -> v1::SessionDown {
        let peers = (0..bytes / 1_000).map(|n| v1::Peer { hostname: format!("{n:0>990}"), ..Default::default() }).collect();
        v1::SessionDown { down: Some(Down::Full(v1::Assignments { revision: 7, peers, ..Default::default() })) }
    }

    #[test]
    fn a_message_of_any_size_arrives_whole_with_signs_of_life_in_between() {
        let alive = v1::SessionDown { down: Some(Down::Alive(v1::Beat::default())) };
        for (bytes, count) in [(0, 1), (32_000, 1), (34_000, 2), (9_000_000, 274)] {
            let message = full(bytes);
            let mut pieces = cut(message.clone());
            assert_eq!(pieces.len(), count, "{bytes}");
            assert!(pieces.iter().all(|piece| piece.encoded_len() <= PIECE_BYTES + 16));
            let (mut assembly, last) = (Assembly::new(10_000_000), pieces.pop_back().unwrap());
            for piece in pieces {
                assert_eq!(assembly.take(piece).unwrap(), None);
                assert_eq!(assembly.take(alive.clone()).unwrap().as_ref(), Some(&alive));
            }
            assert_eq!(assembly.take(last).unwrap(), Some(message));
        }
    }

    #[test]
    fn pieces_without_end_and_pieces_of_nothing_are_refused() {
        let piece = |data: Vec<u8>, last| v1::SessionDown { down: Some(Down::Piece(v1::Piece { data: data.into(), last })) };
        let mut assembly = Assembly::new(100);
        assert_eq!(assembly.take(piece(vec![0; 90], false)).unwrap(), None);
        assert!(assembly.take(piece(vec![0; 20], false)).is_err());
        assert!(Assembly::new(100).take(piece(vec![0xff; 9], true)).is_err());
        assert!(Assembly::new(100).take(piece(piece(vec![], true).encode_to_vec(), true)).is_err());
    }
}
