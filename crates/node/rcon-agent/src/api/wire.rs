//! Conversions between the results and streams of operations and those of gRPC.

use std::{future::ready, io};

use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use rcon_operations::{Messages, Upload};
use rcon_proto::Bytes;
use rcon_rpc::{
    failure_to_status, status_to_failure,
    tonic::{Response, Status, Streaming},
};
use rcon_types::{Failure, FailureKind};

/// What a handler returns.
pub type Reply<T> = Result<Response<T>, Status>;

/// The response stream of a handler.
pub type Replies<T> = BoxStream<'static, Result<T, Status>>;

/// Answers with the result of an operation.
pub fn reply<T>(result: Result<T, Failure>) -> Reply<T> {
    result.map(Response::new).map_err(failure_to_status)
}

/// Answers with the stream of an operation.
pub fn reply_stream<T: 'static>(result: Result<Messages<T>, Failure>) -> Reply<Replies<T>> {
    reply(result.map(|messages| messages.map_err(failure_to_status).boxed()))
}

/// The rest of a client's stream.
pub fn incoming<T: 'static>(messages: Streaming<T>) -> Messages<T> {
    messages.map_err(status_to_failure).boxed()
}

/// The error for a stream that does not begin with its head.
pub fn missing_head(message: &str) -> Status {
    failure_to_status(Failure::new(FailureKind::InvalidArgument, message))
}

/// An archive that is complete when the client's stream ends. Messages without `data` are skipped.
pub fn upload<M: 'static>(messages: Streaming<M>, data: fn(M) -> Option<Bytes>) -> Upload {
    messages.map_ok(move |message| data(message).unwrap_or_default()).map_err(io::Error::other).boxed()
}

/// An archive that is complete at the first message without `data`. A stream that ends before that has broken off.
pub fn confirmed_upload<M: 'static>(messages: Streaming<M>, data: fn(M) -> Option<Bytes>) -> Upload {
    let cut_short = stream::once(ready(Err(io::ErrorKind::UnexpectedEof.into())));
    let pieces = messages.map_ok(data).map_err(io::Error::other).chain(cut_short).map(Result::transpose);
    pieces.take_while(|piece| ready(piece.is_some())).filter_map(ready).boxed()
}
