//! A list that is too large for one message, as several messages of the same type.
//!
//! [`split`] cuts between top-level fields, so no element is divided. [`append`] is protobuf's own merge, so a client in any language
//! can put the batches together, or process them one at a time.

use bytes::Bytes;
use prost::{
    DecodeError, Message,
    encoding::{DecodeContext, decode_key, skip_field},
};

use crate::convert::Malformed;

/// The size of a batch in bytes, unless one element is larger: a quarter of what a gRPC client accepts by default.
pub const BATCH_BYTES: usize = 1 << 20;

/// The message as one or more batches.
///
/// # Errors
/// When the message cannot be decoded again, as one that is nested too deeply.
pub fn split<M: Message + Default>(message: M) -> Result<Vec<M>, Malformed> {
    if message.encoded_len() <= BATCH_BYTES {
        return Ok(vec![message]);
    }
    let encoded = Bytes::from(message.encode_to_vec());
    drop(message);
    let (mut batches, mut start, mut rest) = (Vec::new(), 0, &encoded[..]);
    while !rest.is_empty() {
        let field_start = encoded.len() - rest.len();
        let (tag, wire_type) = decode_key(&mut rest).map_err(malformed)?;
        skip_field(wire_type, tag, &mut rest, DecodeContext::default()).map_err(malformed)?;
        let field_end = encoded.len() - rest.len();
        if field_end - start > BATCH_BYTES && field_start > start {
            batches.push(M::decode(encoded.slice(start..field_start)).map_err(malformed)?);
            start = field_start;
        }
    }
    batches.push(M::decode(encoded.slice(start..)).map_err(malformed)?);
    Ok(batches)
}

/// Merges the next batch into what has arrived so far.
///
/// # Errors
/// When the batch cannot be decoded again.
pub fn append<M: Message>(whole: &mut M, batch: &M) -> Result<(), Malformed> {
    whole.merge(Bytes::from(batch.encode_to_vec())).map_err(malformed)
}

fn malformed(error: DecodeError) -> Malformed {
    Malformed { field: "batch", why: error.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1;

    #[test]
    fn batches_are_bounded_and_merge_into_the_original() {
        for (sizes, count) in [(vec![], 1), (vec![1_000; 900], 1), (vec![1_000; 5_000], 5), (vec![10, 2 * BATCH_BYTES, 10], 3)] {
            let container =
                |(n, size): (usize, &usize)| v1::ContainerUsage { id: n.to_string(), name: "x".repeat(*size), ..Default::default() };
            let original = v1::MeasureResponse {
                images: vec![v1::ImageUsage { size_bytes: 3, ..Default::default() }],
                containers: sizes.iter().enumerate().map(container).collect(),
                volumes: vec![v1::VolumeUsage::default(); 2],
                layers_bytes: 7,
            };
            let batches = split(original.clone()).unwrap();
            assert_eq!(batches.len(), count);
            assert!(batches.iter().all(|batch| batch.encoded_len() <= BATCH_BYTES || batch.containers.len() == 1));
            let mut whole = v1::MeasureResponse::default();
            batches.iter().for_each(|batch| append(&mut whole, batch).unwrap());
            assert!(whole == original);
        }
    }
}
