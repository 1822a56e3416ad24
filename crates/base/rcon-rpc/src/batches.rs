//! Sends a list of any size as a stream of batches, and collects one. [`rcon_proto::batches`] has the format.

use std::pin::Pin;

use rcon_proto::{Message, batches};
use rcon_types::{Failure, FailureKind};
use tokio::time::timeout;
use tokio_stream::Stream;
use tonic::{Response, Status, Streaming};

use crate::{failure_to_status, limits};

/// The response stream of a handler.
pub type Batches<M> = Pin<Box<dyn Stream<Item = Result<M, Status>> + Send>>;

/// Answers with a list in batches.
///
/// # Errors
/// The failure that was given instead of a list.
pub fn respond<M: Message + Default + 'static>(list: Result<M, Failure>) -> Result<Response<Batches<M>>, Status> {
    let batches = split(list.map_err(failure_to_status)?)?;
    Ok(Response::new(Box::pin(tokio_stream::iter(batches.into_iter().map(Ok)))))
}

/// The batches of a list, for a handler that wraps each in another message.
///
/// # Errors
/// When the list cannot be split.
pub fn split<M: Message + Default>(list: M) -> Result<Vec<M>, Status> {
    batches::split(list).map_err(|error| failure_to_status(Failure::from_error(FailureKind::Internal, &error)))
}

/// Makes a call and merges all its batches.
///
/// # Errors
/// When the call fails, the stream breaks or stalls, or the list exceeds [`limits::MAX_LIST_BYTES`]. A partial list is never returned.
pub async fn collect<M: Message + Default>(call: impl Future<Output = Result<Response<Streaming<M>>, Status>>) -> Result<M, Status> {
    let failed = |kind: FailureKind, message: String| failure_to_status(Failure::new(kind, message));
    let stalled = |_| failed(FailureKind::DeadlineExceeded, "the server stopped in the middle of a list".to_owned());
    let mut stream = call.await?.into_inner();
    let (mut whole, mut bytes) = (None, 0);
    while let Some(batch) = timeout(limits::BATCH_TIMEOUT, stream.message()).await.map_err(stalled)?? {
        bytes += batch.encoded_len();
        if bytes > limits::MAX_LIST_BYTES {
            let message = format!("the list is larger than {} bytes; use filters", limits::MAX_LIST_BYTES);
            return Err(failed(FailureKind::ResourceExhausted, message));
        }
        match &mut whole {
            None => whole = Some(batch),
            Some(whole) => batches::append(whole, &batch).map_err(|error| failed(FailureKind::Internal, error.to_string()))?,
        }
    }
    whole.ok_or_else(|| failed(FailureKind::Unavailable, "the server ended a list before its first batch".to_owned()))
}
