//! Writes a client and a server for each service, with the names and methods that tonic's generator gives them.
//!
//! tonic's own stubs instantiate its framing and prost's codecs for each method, in each crate that calls or serves it. These pass
//! boxed messages to `src/stub/`, so that code is compiled once.

use std::collections::BTreeSet;

use heck::ToSnakeCase;
use prost_build::{Method, Service, ServiceGenerator};

#[derive(Default)]
pub struct Stubs {
    /// The message types that implement `AnyMessage` so far.
    messages: BTreeSet<String>,
}

impl ServiceGenerator for Stubs {
    fn generate(&mut self, service: Service, output: &mut String) {
        for message in service.methods.iter().flat_map(|method| [&method.input_type, &method.output_type]) {
            if self.messages.insert(message.clone()) {
                output.push_str(&include_str!("message.rs.in").replace("$Message", message));
            }
        }
        let each = |write: fn(&Method) -> String| service.methods.iter().map(write).collect::<String>();
        let stubs = include_str!("service.rs.in")
            .replace("$calls", &each(call))
            .replace("$handlers", &each(handler))
            .replace("$boxed_handlers", &each(boxed_handler))
            .replace("$adapters", &each(adapter))
            .replace("$routes", &each(route))
            .replace("$Name", &service.name)
            .replace("$module", &service.name.to_snake_case())
            .replace("$path", &format!("{}.{}", service.package, service.proto_name));
        output.push_str(&stubs);
    }
}

fn call(method: &Method) -> String {
    let Method { name, proto_name, input_type, output_type, .. } = method;
    let (argument, requests) = if method.client_streaming {
        (format!("IntoStreamingRequest<Message = {input_type}>"), "send_stream(request.into_streaming_request())")
    } else {
        (format!("IntoRequest<{input_type}>"), "send_one(request.into_request())")
    };
    let (reply, receive) = if method.server_streaming { ("StreamReply", "receive_stream") } else { ("Reply", "receive_one") };
    let mut comments = String::new();
    method.comments.append_with_indent(0, &mut comments);
    format!(
        r#"{comments}pub fn {name}(&mut self, request: impl tonic::{argument}) -> client::{reply}<'_, {output_type}> {{
            client::{receive}(&mut self.0, "/$path/{proto_name}", client::{requests})
        }}"#
    )
}

fn handler(method: &Method) -> String {
    let (request, result) = signature(method);
    format!("{} fn {}(&self, request: {request}) -> impl Future<Output = {result}> + Send;", stream_type(method), method.name)
}

fn boxed_handler(method: &Method) -> String {
    format!("{} {};", stream_type(method), boxed_signature(method))
}

fn adapter(method: &Method) -> String {
    let Method { name, proto_name, .. } = method;
    let stream = format!("type {proto_name}Stream = <T as $NameHandler>::{proto_name}Stream;");
    let stream = if method.server_streaming { &stream } else { "" };
    format!("{stream} {} {{ Box::pin($NameHandler::{name}(self, request)) }}", boxed_signature(method))
}

fn route(method: &Method) -> String {
    let Method { name, proto_name, .. } = method;
    let receive = if method.client_streaming { "receive_stream" } else { "receive_one" };
    let send = if method.server_streaming { "send_stream" } else { "send_one" };
    format!(
        r#""/$path/{proto_name}" => server::{receive}(request, self.limits, &self.inner, |inner, request| {{
            Box::pin(async move {{ server::{send}(<T as $Name>::{name}(&inner, request).await) }})
        }}),"#
    )
}

/// The types of a handler's argument and result.
fn signature(method: &Method) -> (String, String) {
    let input = if method.client_streaming { format!("tonic::Streaming<{}>", method.input_type) } else { method.input_type.clone() };
    let output = if method.server_streaming { format!("Self::{}Stream", method.proto_name) } else { method.output_type.clone() };
    (format!("tonic::Request<{input}>"), format!("Result<tonic::Response<{output}>, tonic::Status>"))
}

/// The signature that `#[async_trait]` gives an `async fn`.
fn boxed_signature(method: &Method) -> String {
    let (name, (request, result)) = (&method.name, signature(method));
    format!("fn {name}<'s, 'f>(&'s self, request: {request}) -> Pin<Box<dyn Future<Output = {result}> + Send + 'f>> where 's: 'f, Self: 'f")
}

fn stream_type(method: &Method) -> String {
    let Method { proto_name, output_type, server_streaming: true, .. } = method else { return String::new() };
    format!("type {proto_name}Stream: tokio_stream::Stream<Item = Result<{output_type}, tonic::Status>> + Send + 'static;")
}
