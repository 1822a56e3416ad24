//! The one call of etcd's API that the benchmark needs, `etcdserverpb.KV/Put`, encoded by hand.

use bytes::{Buf, BufMut};
use rcon_rpc::{
    Channel,
    tonic::{
        Request, Status,
        client::Grpc,
        codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
        codegen::http::uri::PathAndQuery,
    },
};

use crate::Outcome;

/// The keys of fields 1 (`key`) and 2 (`value`) of a `PutRequest`, both length-delimited.
const KEY_FIELD: u8 = 0x0a;
const VALUE_FIELD: u8 = 0x12;

/// Stores a value, and returns when a majority has it.
pub async fn put(channel: Channel, key: &[u8], value: &[u8]) -> Outcome<()> {
    let mut message = Vec::new();
    for (field, content) in [(KEY_FIELD, key), (VALUE_FIELD, value)] {
        message.push(field);
        let mut length = content.len();
        while length > 0x7f {
            message.push((length & 0x7f) as u8 | 0x80);
            length >>= 7;
        }
        message.push(length as u8);
        message.extend_from_slice(content);
    }
    let mut client = Grpc::new(channel);
    client.ready().await?;
    client.unary(Request::new(message), PathAndQuery::from_static("/etcdserverpb.KV/Put"), Encoded).await?;
    Ok(())
}

/// Sends a message that is encoded already, and skips the answer: a failure comes as a status.
struct Encoded;

impl Codec for Encoded {
    type Encode = Vec<u8>;
    type Decode = ();
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Encoded {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = ();
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<()>, Status> {
        buffer.advance(buffer.remaining());
        Ok(Some(()))
    }
}
