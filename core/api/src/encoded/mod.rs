//! Makes and serves gRPC calls with messages that are already encoded as bytes. This way tonic's generic code is
//! compiled only once. Compiling it for each method in each crate would make up a quarter of the machine code of
//! `core/docker`.

pub(crate) mod list;

use http_body_util::{BodyExt, Full};
use prost::Message;
use tonic::body::Body;
use tonic::client;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::tokio_stream::{self, Stream, StreamExt};
use tonic::codegen::{BoxFuture, BoxStream, Bytes, StdError, http};
use tonic::server::{self, ServerStreamingService};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tower::ServiceExt;

/// The size limits for the request and for the answer, in bytes. `None` means tonic's default. This is a tuple because
/// the generated servers pass it as one.
pub(crate) type Limits = (Option<usize>, Option<usize>);

/// Extra protobuf fields for a response, already encoded. A handler puts them into its response's extensions, and we
/// merge them into the message that is sent.
#[derive(Clone, Default)]
pub(crate) struct PreEncodedFields(pub(crate) Vec<u8>);

/// A codec that passes the bytes of each message through unchanged.
struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        prost::bytes::BufMut::put(buffer, message);
        Ok(())
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        use prost::bytes::Buf;
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

fn decode<M: Message + Default>(message: &[u8]) -> Result<M, Status> {
    // prost decodes a slice faster than it decodes `Bytes`.
    M::decode(message).map_err(|error| Status::internal(error.to_string()))
}

/// Encodes the request, sends it to the method at `path`, and decodes the single answer.
pub(crate) async fn call<M: Message, A: Message + Default>(
    channel: Channel,
    path: &'static str,
    limits: Limits,
    request: Request<M>,
) -> Result<Response<A>, Status> {
    let request = request.map(|message| encode(&message));
    let (metadata, message, extensions) = send(channel, path, limits, request).await?.into_parts();
    Ok(Response::from_parts(metadata, decode(&message)?, extensions))
}

/// Sends an encoded request to the method at `path`, and returns the encoded answer.
fn send(
    channel: Channel,
    path: &'static str,
    (request_bytes_max, answer_bytes_max): Limits,
    request: Request<Bytes>,
) -> BoxFuture<Response<Bytes>, Status> {
    Box::pin(async move {
        let transport = tower::service_fn(move |request| send_in_one_frame(channel.clone(), request));
        let mut client = client::Grpc::new(transport);
        if let Some(limit) = request_bytes_max {
            client = client.max_encoding_message_size(limit);
        }
        if let Some(limit) = answer_bytes_max {
            client = client.max_decoding_message_size(limit);
        }
        client.unary(request, PathAndQuery::from_static(path), BytesCodec).await
    })
}

/// Collects the body of the request, and sends it as a single HTTP/2 frame.
///
/// A body of unknown length needs an extra, empty frame to mark its end. That frame would cost a separate write, and
/// would wake the receiver a second time.
fn send_in_one_frame(channel: Channel, request: http::Request<Body>) -> BoxFuture<http::Response<Body>, Status> {
    Box::pin(async move {
        let (head, body) = request.into_parts();
        let body = Full::new(body.collect().await?.to_bytes());
        let answer = channel.oneshot(http::Request::from_parts(head, Body::new(body))).await;
        answer.map_err(|error| Status::from_error(Box::new(error)))
    })
}

/// Handles one call, whose answer is a stream of messages.
type Handler = Box<dyn FnOnce(Request<Bytes>) -> BoxFuture<Response<BoxStream<Bytes>>, Status> + Send>;

/// Adapts a handler to tonic's service trait. The handler can be called only once, and is `None` afterwards.
struct OneShotService(Option<Handler>);

impl ServerStreamingService<Bytes> for OneShotService {
    type Response = Bytes;
    type ResponseStream = BoxStream<Bytes>;
    type Future = BoxFuture<Response<BoxStream<Bytes>>, Status>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        match self.0.take() {
            Some(handler) => handler(request),
            None => Box::pin(async { Err(Status::internal("the call was already handled")) }),
        }
    }
}

/// Serves one HTTP request with a handler that works on encoded messages. Every call is served as a stream, because in
/// gRPC a single answer looks the same as a stream of one message.
fn serve(
    request: http::Request<Body>,
    (request_bytes_max, answer_bytes_max): Limits,
    handler: Handler,
) -> BoxFuture<http::Response<Body>, std::convert::Infallible> {
    Box::pin(async move {
        let mut server =
            server::Grpc::new(BytesCodec).apply_max_message_size_config(request_bytes_max, answer_bytes_max);
        Ok(server.server_streaming(OneShotService(Some(handler)), request).await)
    })
}

/// Serves a call that has one answer: decodes the request, passes it to `method`, and encodes what that returns. The
/// generated servers call this function.
pub(crate) fn unary<B, M, A>(
    request: http::Request<B>,
    limits: Limits,
    method: impl FnOnce(Request<M>) -> BoxFuture<Response<A>, Status> + Send + 'static,
) -> BoxFuture<http::Response<Body>, std::convert::Infallible>
where
    B: tonic::codegen::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<StdError>,
    M: Message + Default + 'static,
    A: Message + 'static,
{
    let handler: Handler = Box::new(|request| {
        let call_or_decode_error = decode_request(request).map(method);
        Box::pin(async move {
            let call = call_or_decode_error?;
            let answer = call.await?;
            let encoded_answer = answer.map(|message| message.encode_to_vec());
            Ok(into_single_message_stream(encoded_answer))
        })
    });
    serve(request.map(Body::new), limits, handler)
}

/// Turns an encoded answer into a stream of one message. If the handler has encoded some fields itself, such as the
/// objects of a list, and attached them as [`PreEncodedFields`], they are merged into that message.
fn into_single_message_stream(mut answer: Response<Vec<u8>>) -> Response<BoxStream<Bytes>> {
    let pre_encoded = answer.extensions_mut().remove::<PreEncodedFields>();
    answer.map(|mut message| -> BoxStream<Bytes> {
        // In protobuf, concatenating two encoded messages merges their fields. The extra fields can be large, so we
        // append the small message to their buffer, and not the other way around.
        if let Some(PreEncodedFields(mut all_fields)) = pre_encoded {
            all_fields.append(&mut message);
            message = all_fields;
        }
        Box::pin(tokio_stream::once(Ok(message.into())))
    })
}

/// Serves a call that has a stream of answers: decodes the request, passes it to `method`, and encodes each message of
/// the returned stream. The generated servers call this function.
pub(crate) fn server_streaming<B, M, A, S>(
    request: http::Request<B>,
    limits: Limits,
    method: impl FnOnce(Request<M>) -> BoxFuture<Response<S>, Status> + Send + 'static,
) -> BoxFuture<http::Response<Body>, std::convert::Infallible>
where
    B: tonic::codegen::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<StdError>,
    M: Message + Default + 'static,
    A: Message + 'static,
    S: Stream<Item = Result<A, Status>> + Send + 'static,
{
    let handler: Handler = Box::new(|request| {
        let call_or_decode_error = decode_request(request).map(method);
        Box::pin(async move {
            let call = call_or_decode_error?;
            let answers = call.await?;
            Ok(answers.map(encode_stream))
        })
    });
    serve(request.map(Body::new), limits, handler)
}

fn encode_stream<A: Message>(answers: impl Stream<Item = Result<A, Status>> + Send + 'static) -> BoxStream<Bytes> {
    Box::pin(answers.map(|answer| answer.map(|message| encode(&message))))
}

fn decode_request<M: Message + Default>(request: Request<Bytes>) -> Result<Request<M>, Status> {
    let (metadata, extensions, message) = request.into_parts();
    Ok(Request::from_parts(metadata, extensions, decode(&message)?))
}
