//! What `fuzz/` may ask of the parsers of the log and of other managers' messages.

use bytes::Bytes;
use raft_log::codeq::{Decode as _, Encode as _};
use rcon_proto::{Message as _, v1};

use crate::{
    log::record::{RecordId, RecordVote, SealedPayload},
    wire,
};

/// Reads a record's frame as it lies in the log: the checksum of its length is made right first, since nobody guesses one.
///
/// # Panics
/// When what was read is written differently.
pub fn log_record(bytes: &[u8]) {
    let mut bytes = bytes.to_vec();
    if let Some(([a, b, c, d, crc @ ..], _)) = bytes.split_first_chunk_mut::<8>() {
        *crc = crc32fast::hash(&[*a, *b, *c, *d]).to_be_bytes();
    }
    if let Ok(payload) = SealedPayload::decode(bytes.as_slice()) {
        let mut again = Vec::new();
        payload.encode(&mut again).expect("what was read can be written");
        assert_eq!(again, bytes[..again.len()]);
    }
    // Ids and votes are plain numbers in front of it.
    let _ = (RecordId::decode(bytes.as_slice()), RecordVote::decode(bytes.as_slice()));
}

/// Reads an entry's text, which lies behind the seal.
///
/// # Panics
/// When it does not survive being written again.
pub fn entry(bytes: &[u8]) {
    if let Ok(payload) = wire::to_payload(Bytes::copy_from_slice(bytes)) {
        let text = wire::payload(&payload);
        assert_eq!(wire::payload(&wire::to_payload(text.clone()).expect("our own writing")), text);
    }
}

/// Reads what another manager may send as a request or an answer.
pub fn message(bytes: &[u8]) {
    if let Ok(request) = v1::AppendRequest::decode(bytes).map_err(drop).and_then(|wire| wire::to_append_request(wire).map_err(drop)) {
        let again = wire::to_append_request(wire::append_request(&request)).expect("our own writing");
        assert_eq!(again.entries.len(), request.entries.len());
    }
    let _ = v1::AppendReply::decode(bytes).map(|wire| drop(wire::to_append_reply(&wire)));
    let _ = v1::VoteAsk::decode(bytes).map(|wire| drop(wire::to_vote_request(&wire)));
    let _ = v1::VoteReply::decode(bytes).map(|wire| drop(wire::to_vote_reply(&wire)));
    let _ = v1::TransferAsk::decode(bytes).map(|wire| drop(wire::to_transfer_request(&wire)));
    let _ = v1::SnapshotHead::decode(bytes).map(|wire| drop(wire::to_snapshot_meta(&wire)));
}
