//! A call from the server's side. On the wire, one response is a stream of one message, so every handler's result becomes a stream.

use std::{convert::Infallible, sync::Arc};

use tokio_stream::{Stream, StreamExt};
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    codegen::{BoxFuture, BoxStream, http},
    server::{Grpc, ServerStreamingService, StreamingService},
};

use super::codec::{self, AnyMessage, BoxMessage, Codec};

type Responses = Response<BoxStream<BoxMessage>>;
type Handling = BoxFuture<Responses, Status>;
type Serving = BoxFuture<http::Response<Body>, Infallible>;

/// The largest messages of a service, where they differ from tonic's defaults.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    pub decoding_bytes: Option<usize>,
    pub encoding_bytes: Option<usize>,
}

pub fn receive_one<T: Send + Sync + 'static, M: AnyMessage + Default>(
    request: http::Request<Body>,
    limits: Limits,
    service: &Arc<T>,
    method: fn(Arc<T>, Request<M>) -> Handling,
) -> Serving {
    let service = Arc::clone(service);
    let handler = Handler(Box::new(move |request| method(Arc::clone(&service), request.map(codec::unboxed))));
    receive_boxed(request, grpc(Codec(codec::decode_boxed::<M>), limits), handler)
}

#[inline(never)]
fn receive_boxed(request: http::Request<Body>, mut grpc: Grpc<Codec<BoxMessage>>, handler: Handler<BoxMessage>) -> Serving {
    Box::pin(async move { Ok(grpc.server_streaming(handler, request).await) })
}

pub fn receive_stream<T: Send + Sync + 'static, M: AnyMessage + Default>(
    request: http::Request<Body>,
    limits: Limits,
    service: &Arc<T>,
    method: fn(Arc<T>, Request<Streaming<M>>) -> Handling,
) -> Serving {
    let service = Arc::clone(service);
    let handler = Handler(Box::new(move |request| method(Arc::clone(&service), request)));
    Box::pin(async move { Ok(grpc(Codec(codec::decode::<M>), limits).streaming(handler, request).await) })
}

pub fn send_one<M: AnyMessage>(result: Result<Response<M>, Status>) -> Result<Responses, Status> {
    Ok(result?.map(|message| -> BoxStream<BoxMessage> { Box::pin(tokio_stream::once(Ok(codec::boxed(message)))) }))
}

pub fn send_stream<M: AnyMessage>(
    result: Result<Response<impl Stream<Item = Result<M, Status>> + Send + 'static>, Status>,
) -> Result<Responses, Status> {
    Ok(result?.map(|messages| -> BoxStream<BoxMessage> { Box::pin(messages.map(|message| message.map(codec::boxed))) }))
}

pub fn unknown_method() -> Serving {
    Box::pin(async { Ok(Status::unimplemented("").into_http()) })
}

fn grpc<M: Send + 'static>(codec: Codec<M>, limits: Limits) -> Grpc<Codec<M>> {
    Grpc::new(codec).apply_max_message_size_config(limits.decoding_bytes, limits.encoding_bytes)
}

/// One method of one service.
struct Handler<M>(Box<dyn Fn(Request<M>) -> Handling + Send>);

impl<M> ServerStreamingService<M> for Handler<M> {
    type Response = BoxMessage;
    type ResponseStream = BoxStream<BoxMessage>;
    type Future = Handling;

    fn call(&mut self, request: Request<M>) -> Handling {
        self.0(request)
    }
}

impl<M> StreamingService<M> for Handler<Streaming<M>> {
    type Response = BoxMessage;
    type ResponseStream = BoxStream<BoxMessage>;
    type Future = Handling;

    fn call(&mut self, request: Request<Streaming<M>>) -> Handling {
        self.0(request)
    }
}
