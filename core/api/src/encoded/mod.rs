//! Makes and serves gRPC calls on encoded messages. So tonic's code is compiled once, and not again for each method in
//! each crate that uses it, which made up a quarter of the code generated for `core/docker`.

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

/// The largest request and the largest answer in bytes. `None` means tonic's default.
pub(crate) type Limits = (Option<usize>, Option<usize>);

/// In the extensions of an answer: further fields of its message, which are encoded already.
#[derive(Clone, Default)]
pub(crate) struct MoreFields(pub(crate) Vec<u8>);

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
    // A slice is decoded faster than `Bytes`.
    M::decode(message).map_err(|error| Status::internal(error.to_string()))
}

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

fn send(
    channel: Channel,
    path: &'static str,
    (largest_request, largest_answer): Limits,
    request: Request<Bytes>,
) -> BoxFuture<Response<Bytes>, Status> {
    Box::pin(async move {
        // A body that does not know its length ends with an empty frame. Each frame is written separately, and wakes
        // the receiver. So the body is passed on as one frame that is known to be the last.
        let in_one_frame = tower::service_fn(move |request: http::Request<Body>| -> BoxFuture<_, Status> {
            let channel = channel.clone();
            Box::pin(async move {
                let (head, body) = request.into_parts();
                let body = Full::new(body.collect().await?.to_bytes());
                let answer = channel.oneshot(http::Request::from_parts(head, Body::new(body))).await;
                answer.map_err(|error| Status::from_error(Box::new(error)))
            })
        });
        let mut client = client::Grpc::new(in_one_frame);
        if let Some(limit) = largest_request {
            client = client.max_encoding_message_size(limit);
        }
        if let Some(limit) = largest_answer {
            client = client.max_decoding_message_size(limit);
        }
        client.unary(request, PathAndQuery::from_static(path), BytesCodec).await
    })
}

/// Handles one call, whose answer is a stream of messages.
type Handler = Box<dyn FnOnce(Request<Bytes>) -> BoxFuture<Response<BoxStream<Bytes>>, Status> + Send>;

/// `None` after the call.
struct Once(Option<Handler>);

impl ServerStreamingService<Bytes> for Once {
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

fn serve(
    request: http::Request<Body>,
    (largest_request, largest_answer): Limits,
    handler: Handler,
) -> BoxFuture<http::Response<Body>, std::convert::Infallible> {
    Box::pin(async move {
        let mut server = server::Grpc::new(BytesCodec).apply_max_message_size_config(largest_request, largest_answer);
        Ok(server.server_streaming(Once(Some(handler)), request).await)
    })
}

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
    let handler = |request: Request<Bytes>| -> BoxFuture<Response<BoxStream<Bytes>>, Status> {
        let answer = decoded(request).map(method);
        Box::pin(async move { Ok(whole_answer(answer?.await?.map(|message| message.encode_to_vec()))) })
    };
    serve(request.map(Body::new), limits, Box::new(handler))
}

/// The fields of a message may be in any order, so those of [`MoreFields`] come first, and are not copied.
fn whole_answer(mut answer: Response<Vec<u8>>) -> Response<BoxStream<Bytes>> {
    let more = answer.extensions_mut().remove::<MoreFields>();
    answer.map(|mut message| -> BoxStream<Bytes> {
        if let Some(MoreFields(mut first)) = more {
            first.append(&mut message);
            message = first;
        }
        Box::pin(tokio_stream::once(Ok(message.into())))
    })
}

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
    let handler = |request: Request<Bytes>| -> BoxFuture<Response<BoxStream<Bytes>>, Status> {
        let answers = decoded(request).map(method);
        Box::pin(async move {
            let answers = answers?.await?;
            let encoded = |answer: Result<A, Status>| answer.map(|message| encode(&message));
            Ok(answers.map(|stream| -> BoxStream<Bytes> { Box::pin(stream.map(encoded)) }))
        })
    };
    serve(request.map(Body::new), limits, Box::new(handler))
}

fn decoded<M: Message + Default>(request: Request<Bytes>) -> Result<Request<M>, Status> {
    let (metadata, extensions, message) = request.into_parts();
    Ok(Request::from_parts(metadata, extensions, decode(&message)?))
}
