//! A call from the client's side: one request or a stream of them, and one response or a stream of them.

use std::{
    marker::PhantomData,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio_stream::{Stream, StreamExt};
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    client::{Grpc, GrpcService},
    codegen::{Body as HttpBody, StdError, http::uri::PathAndQuery},
};

use super::codec::{self, AnyMessage, BoxMessage, Codec};

/// What a client sends its calls through, usually a [`crate::Channel`].
pub trait Transport: GrpcService<Body, Future: Send, ResponseBody: HttpBody<Error: Into<StdError>> + Send + 'static> + Send {}

impl<T: GrpcService<Body, Future: Send, ResponseBody: HttpBody<Error: Into<StdError>> + Send + 'static> + Send> Transport for T {}

/// The requests of one call. As a type alias, rustc would fail to prove that a future which holds it is `Send`.
pub struct Requests(Pin<Box<dyn Stream<Item = BoxMessage> + Send>>);

impl Stream for Requests {
    type Item = BoxMessage;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<BoxMessage>> {
        self.0.as_mut().poll_next(context)
    }
}

type Call<'a, M> = Pin<Box<dyn Future<Output = Result<Response<M>, Status>> + Send + 'a>>;

/// A call that returns a stream of `M`.
pub type StreamReply<'a, M> = Call<'a, Streaming<M>>;

/// A call that returns one `M`.
#[must_use = "the request is sent only when this is awaited"]
pub struct Reply<'a, M>(Call<'a, BoxMessage>, PhantomData<fn() -> M>);

impl<M: AnyMessage> Future for Reply<'_, M> {
    type Output = Result<Response<M>, Status>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Poll::Ready(match ready!(self.0.as_mut().poll(context)) {
            Ok(response) => Ok(response.map(codec::unboxed)),
            Err(status) => Err(status),
        })
    }
}

pub fn send_one<M: AnyMessage>(request: Request<M>) -> Request<Requests> {
    request.map(|message| Requests(Box::pin(tokio_stream::once(codec::boxed(message)))))
}

pub fn send_stream(request: Request<impl Stream<Item: AnyMessage> + Send + 'static>) -> Request<Requests> {
    request.map(|messages| Requests(Box::pin(messages.map(codec::boxed))))
}

pub fn receive_one<'a, M: AnyMessage + Default>(
    grpc: &'a mut Grpc<impl Transport>,
    path: &'static str,
    request: Request<Requests>,
) -> Reply<'a, M> {
    Reply(receive_boxed(grpc, path, request, Codec(codec::decode_boxed::<M>)), PhantomData)
}

fn receive_boxed<'a>(
    grpc: &'a mut Grpc<impl Transport>,
    path: &'static str,
    request: Request<Requests>,
    codec: Codec<BoxMessage>,
) -> Call<'a, BoxMessage> {
    Box::pin(async move {
        grpc.ready().await.map_err(not_ready)?;
        grpc.client_streaming(request, PathAndQuery::from_static(path), codec).await
    })
}

pub fn receive_stream<'a, M: AnyMessage + Default>(
    grpc: &'a mut Grpc<impl Transport>,
    path: &'static str,
    request: Request<Requests>,
) -> StreamReply<'a, M> {
    Box::pin(async move {
        grpc.ready().await.map_err(not_ready)?;
        grpc.streaming(request, PathAndQuery::from_static(path), Codec(codec::decode::<M>)).await
    })
}

fn not_ready(error: impl Into<StdError>) -> Status {
    Status::unknown(format!("Service was not ready: {}", error.into()))
}
