//! Fuzzes the requests at docker.sock, over a pipe in memory. The input is `METHOD PATH`, a line end, and the body.
#![no_main]

use std::time::Duration;

use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use wardroom_api::Client;
use wardroom_docker::api::{self, Access};
use wardroom_fuzz::{mock_manager, run_limited};

/// Ends answers that are streams. The clock is paused, so this takes no time.
const TIMEOUT: Duration = Duration::from_secs(2);

libfuzzer_sys::fuzz_target!(|input: &[u8]| run_limited(input, run));

fn run(input: &[u8]) {
    let line = input.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let body = input.get(line.len() + 1..).unwrap_or_default();
    let Some((method, path)) = str::from_utf8(line).ok().and_then(|line| line.split_once(' ')) else { return };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async { tokio::time::timeout(TIMEOUT, check(method, path, body)).await.ok() });
}

async fn check(method: &str, path: &str, body: &[u8]) -> Option<()> {
    let (client, specs) = mock_manager::start();
    let path = with_version(&client, path).await?;
    let (_, answer) = send(&client, method, &path, body).await?;
    if path.contains("/secrets/") {
        assert_no_value(body, &answer);
    }
    // Docker's clients update a service by sending back the spec that they have read.
    let shown = api::service_spec_json(&specs.lock().unwrap().pop()?);
    let (status, answer) = send(&client, "POST", "/services/create", shown.to_string().as_bytes()).await.unwrap();
    assert!(status.is_success(), "{shown} is refused: {}", String::from_utf8_lossy(&answer));
    let shown_again = api::service_spec_json(&specs.lock().unwrap().pop().unwrap());
    assert!(is_same(&shown, &shown_again), "a spec has changed by being sent back:\n{shown}\n{shown_again}");
    Some(())
}

/// Docker's clients read `0` and `0.0` as the same number.
fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Object(one), Value::Object(other)) => {
            let is_in_other = |(name, field): (&String, &Value)| other.get(name).is_some_and(|it| is_same(field, it));
            one.len() == other.len() && one.iter().all(is_in_other)
        }
        _ if one.is_f64() || other.is_f64() => one.as_f64() == other.as_f64(),
        _ => one == other,
    }
}

/// Adds the object's version to an update, because the fuzzer cannot guess it.
async fn with_version(client: &Client, path: &str) -> Option<String> {
    let Some(object) = path.strip_suffix("/update") else { return Some(path.to_owned()) };
    let (_, answer) = send(client, "GET", object, b"").await?;
    let object: Value = serde_json::from_slice(&answer).unwrap_or_default();
    Some(format!("{path}?version={}", object["Version"]["Index"]))
}

/// Returns `None` for a request that is not HTTP, and for a stream that breaks off.
async fn send(client: &Client, method: &str, path: &str, body: &[u8]) -> Option<(StatusCode, Bytes)> {
    let request = Request::builder().method(method).uri(path).body(Full::new(Bytes::copy_from_slice(body))).ok()?;
    let (near, far) = tokio::io::duplex(64 * 1024);
    tokio::spawn(api::serve_connection(Box::new(far), client.clone(), None, Access::Full));
    let (mut sender, connection) = http1::handshake(TokioIo::new(near)).await.unwrap();
    tokio::spawn(connection);
    let response = sender.send_request(request).await.ok()?;
    let status = response.status();
    Some((status, response.into_body().collect().await.ok()?.to_bytes()))
}

/// Fails if the answer has the value of the seeds, and the request has it only as the secret's value.
fn assert_no_value(body: &[u8], answer: &[u8]) {
    const VALUE: &str = "YzRuNHJ5LXZhbHVl";
    let body = String::from_utf8_lossy(body);
    if body.contains(&format!(r#""Data":"{VALUE}"#)) && body.matches(VALUE).count() == 1 {
        assert!(!String::from_utf8_lossy(answer).contains(VALUE), "the answer has the value");
    }
}
