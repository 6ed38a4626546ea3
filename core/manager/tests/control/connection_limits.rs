//! Tests that callers without a certificate are limited, and that nodes are not affected.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tonic::Code;
use wardroom_api::net::{Net, TcpNet};
use wardroom_api::{channel, v1};
use wardroom_ca::{Clock, ExpectPeer, JoinTls, JoinToken, KeyRequest, Role, SystemClock};
use wardroom_keys::OsRandom;

use crate::agent::line;
use crate::callers::{nobody, token};
use crate::fixture::{Fleet, certificate, in_time};
use crate::join::{ask, request, worker};

/// Wrong tokens delay only the machine that sends them, and valid tokens are still accepted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_of_wrong_tokens_is_limited() {
    let fleet = Fleet::start(0).await;
    let (pin, text) = token(&fleet, worker()).await;
    let wrong = JoinToken::create(fleet.root.certificate_der(), &OsRandom).text();
    let client = channel::join(nobody(&fleet, fleet.leader(), &pin));
    let key = KeyRequest::generate(&OsRandom);
    let flood = (0..40).map(|_| {
        let mut client = client.clone();
        let request = request(wrong.expose(), &key);
        async move { client.admit(request).await.unwrap_err().code() }
    });
    let codes = in_time("the flood", futures_util::future::join_all(flood)).await;
    let judged = codes.iter().filter(|code| **code == Code::InvalidArgument).count();
    let put_off = codes.iter().filter(|code| **code == Code::Unavailable).count();
    assert_eq!(judged + put_off, 40, "{codes:?}");
    assert!(put_off >= 20, "most tokens must be refused unchecked; {judged} were checked");
    let admitted = ask(&fleet, &pin, request(&text, &key)).await.unwrap();
    assert!(!admitted.node_id.is_empty(), "the delay is over for this machine too");
    fleet.stop().await;
}

/// Callers without a certificate use all their connections, and others send no valid TLS or nothing at all.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_without_a_certificate_do_not_block_others() {
    let fleet = Fleet::start(1).await;
    let manager_index = fleet.leader();
    let (pin, text) = token(&fleet, worker()).await;
    let address = &fleet.addresses()[manager_index];
    let mut silent = Vec::new();
    for bytes in [&b""[..], b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01\x02\x00\x01", &[0xff; 300]] {
        let mut stream = TcpNet.connect(address).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        silent.push(stream);
    }
    let tls = JoinTls::new(pin.pin(), Arc::new(SystemClock));
    let mut strangers = Vec::new();
    for _ in 0..64 {
        let stream = TcpNet.connect(address).await.unwrap();
        strangers.push(in_time("a connection without a certificate", tls.connect(stream)).await.unwrap());
    }
    let key = KeyRequest::generate(&OsRandom);
    let mut client = channel::join(nobody(&fleet, manager_index, &pin));
    // The oldest connection of the host with the most is closed.
    in_time("the join of a new machine", client.admit(request(&text, &key))).await.unwrap();
    let mut node = channel::dispatcher(line(address, &fleet.worker_tls("w1")));
    in_time("a node's session", node.session(v1::SessionRequest::default())).await.unwrap();
    drop(strangers);
    fleet.stop().await;
}

/// The record of a removed runner is deleted before its certificate ends. A new certificate may be that of a worker
/// whose admission this manager has not applied yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_that_the_state_does_not_list_is_limited_as_without_a_certificate() {
    let fleet = Fleet::start(0).await;
    let long_ago_ms = SystemClock.now_ms() - 2 * 3_600_000;
    let address = &fleet.addresses()[0];
    let tls = certificate(&fleet.root, "removed", Role::Worker, long_ago_ms);
    let connect = async || {
        let stream = TcpNet.connect(address).await.unwrap();
        in_time("a connection", tls.connect(stream, ExpectPeer::AnyManager)).await.unwrap()
    };
    let mut oldest = connect().await;
    let mut others = Vec::new();
    for _ in 0..64 {
        others.push(connect().await);
    }
    let mut nowhere = tokio::io::sink();
    let closed = tokio::time::timeout(Duration::from_secs(10), tokio::io::copy(&mut oldest, &mut nowhere)).await;
    assert!(closed.is_ok(), "the oldest connection is closed for the newest");
    fleet.stop().await;
}
