//! Stands in for a manager behind Docker's API, in memory. It lists one object of each kind, and accepts every change.

use std::convert::Infallible;
use std::future::ready;
use std::sync::{Arc, Mutex};

use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use wardroom_api::v1::{self, Kind};
use wardroom_api::{Client, Method};

/// The bytes before a gRPC message: one for compression, and four for its length.
const PREFIX_BYTES: usize = 5;

/// The specs of the services that were created or updated, oldest first.
pub type Specs = Arc<Mutex<Vec<v1::ServiceSpec>>>;

/// Must be called within a runtime.
pub fn start() -> (Client, Specs) {
    let (client, mut incoming) = Client::in_memory("mock");
    let specs = Specs::default();
    let received = Arc::clone(&specs);
    tokio::spawn(async move {
        while let Some(stream) = incoming.recv().await {
            let specs = Arc::clone(&received);
            let service = service_fn(move |request| respond(request, Arc::clone(&specs)));
            tokio::spawn(http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service));
        }
    });
    (client, specs)
}

async fn respond(request: Request<Incoming>, specs: Specs) -> hyper::Result<Response<BoxBody<Bytes, Infallible>>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    let answer = answer(head.uri.path(), &body[PREFIX_BYTES..], &mut specs.lock().unwrap());
    let frame = [&[0][..], &(answer.len() as u32).to_be_bytes(), &answer].concat();
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", 0.into());
    Ok(Response::new(Full::new(Bytes::from(frame)).with_trailers(ready(Some(Ok(trailers)))).boxed()))
}

fn answer(path: &str, message: &[u8], specs: &mut Vec<v1::ServiceSpec>) -> Vec<u8> {
    match path {
        v1::ListRequest::PATH => {
            let objects = objects(v1::ListRequest::decode(message).unwrap().kind());
            return v1::ListResponse { objects, ..Default::default() }.encode_to_vec();
        }
        v1::CreateServiceRequest::PATH => specs.extend(v1::CreateServiceRequest::decode(message).unwrap().spec),
        v1::UpdateServiceRequest::PATH => specs.extend(v1::UpdateServiceRequest::decode(message).unwrap().spec),
        _ => {}
    }
    // No bytes are a valid message of every type.
    Vec::new()
}

fn objects(kind: Kind) -> Vec<v1::Object> {
    let secret =
        |id: &str, name: &str| v1::Secret { id: id.into(), name: name.into(), current: 1, ..Default::default() };
    match kind {
        Kind::Cluster => {
            let networks = vec![v1::ClusterNetwork { name: "front".into(), ..Default::default() }];
            vec![v1::Cluster { id: "c1".into(), networks, ..Default::default() }.into()]
        }
        Kind::Node => vec![v1::Node { id: "n1".into(), hostname: "worker".into(), ..Default::default() }.into()],
        Kind::Secret => vec![secret("s1", "db").into(), secret("s2", "config/site").into()],
        Kind::Service => {
            let run = v1::RunSpec { executor: v1::Executor::Container.into(), ..Default::default() };
            let spec = v1::ServiceSpec { name: "web".into(), run: Some(run), ..Default::default() };
            vec![v1::Service { id: "v1".into(), spec: Some(spec), ..Default::default() }.into()]
        }
        Kind::Task => vec![v1::Task { id: "t1".into(), service_id: "v1".into(), ..Default::default() }.into()],
        _ => Vec::new(),
    }
}
