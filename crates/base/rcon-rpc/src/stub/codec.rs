//! Protobuf messages as trait objects, and tonic's codec for them.

use std::any::Any;

use tonic::{
    Status,
    codec::{self, DecodeBuf, EncodeBuf},
};

/// A request or a response. The generated implementations are not generic, so prost's code for them is compiled in this crate alone.
pub trait AnyMessage: Any + Send + Sync {
    fn encode_to(&self, buffer: &mut EncodeBuf<'_>);
    fn merge_from(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<(), Status>;
}

pub struct BoxMessage(Box<dyn AnyMessage>);

pub fn boxed<M: AnyMessage>(message: M) -> BoxMessage {
    BoxMessage(Box::new(message))
}

/// Takes back the message that [`decode_boxed`] has made for the same `M`.
pub fn unboxed<M: AnyMessage>(message: BoxMessage) -> M {
    let message: Box<dyn Any> = message.0;
    let Ok(message) = message.downcast() else { unreachable!("the message was decoded as this type") };
    *message
}

pub fn decode<M: AnyMessage + Default>(buffer: &mut DecodeBuf<'_>) -> Result<M, Status> {
    let mut message = M::default();
    message.merge_from(buffer)?;
    Ok(message)
}

pub fn decode_boxed<M: AnyMessage + Default>(buffer: &mut DecodeBuf<'_>) -> Result<BoxMessage, Status> {
    let mut message = boxed(M::default());
    message.0.merge_from(buffer)?;
    Ok(message)
}

/// gRPC prescribes `INTERNAL` for a message that cannot be parsed.
pub fn undecodable(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}

/// Encodes any message, and decodes with its function.
pub struct Codec<M>(pub fn(&mut DecodeBuf<'_>) -> Result<M, Status>);

impl<M: Send + 'static> codec::Codec for Codec<M> {
    type Encode = BoxMessage;
    type Decode = M;
    type Encoder = Encoder;
    type Decoder = Self;

    fn encoder(&mut self) -> Encoder {
        Encoder
    }

    fn decoder(&mut self) -> Self {
        Self(self.0)
    }
}

impl<M> codec::Decoder for Codec<M> {
    type Item = M;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<M>, Status> {
        self.0(buffer).map(Some)
    }
}

pub struct Encoder;

impl codec::Encoder for Encoder {
    type Item = BoxMessage;
    type Error = Status;

    fn encode(&mut self, message: BoxMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.0.encode_to(buffer);
        Ok(())
    }
}
