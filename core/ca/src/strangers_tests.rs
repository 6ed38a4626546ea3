//! Tests connections from clients without a certificate, with other TLS settings, or without TLS.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::tests::{Accepted, clock, node};
use super::*;

/// The server's answer to these first bytes of a client.
async fn answer(hello: &[u8]) -> (Vec<u8>, HandshakeError) {
    let (mut near, far) = tokio::io::duplex(64 * 1024);
    near.write_all(hello).await.unwrap();
    let error = node("c1", "m1", Role::Manager).accept(far).await.err().unwrap();
    let mut received = Vec::new();
    near.read_to_end(&mut received).await.unwrap();
    (received, error)
}

#[tokio::test]
async fn a_tls_12_client_is_refused() {
    // Version 1.2, a random, no session, one ECDHE suite, no compression, and Ed25519 as the only extension. The
    // extension supported_versions is missing.
    let random = [7; 32];
    let body = [&[3, 3], &random[..], &[0, 0, 2, 0xc0, 0x2b, 1, 0, 0, 8, 0, 13, 0, 4, 0, 2, 8, 7]].concat();
    let length = u8::try_from(body.len()).unwrap();
    let hello = [&[0x16, 3, 1, 0, length + 4, 1, 0, 0, length], &body[..]].concat();
    let (received, error) = answer(&hello).await;
    // A fatal alert, protocol_version.
    assert_eq!(received, [0x15, 3, 3, 0, 2, 2, 70], "{error:?}");
    assert!(matches!(error, HandshakeError::Protocol(_)));
}

#[tokio::test]
async fn a_client_without_tls_is_refused() {
    let (_, error) = answer(b"GET / HTTP/1.1\r\n\r\n").await;
    assert!(matches!(error, HandshakeError::Protocol(_)), "{error:?}");
}

/// Runs a handshake with a manager with that client configuration. The client reads once.
async fn meet_as(config: Arc<ClientConfig>, manager: &NodeTls) -> (std::io::Result<u8>, Accepted) {
    let (a, b) = tokio::io::duplex(64 * 1024);
    let dial = async { TlsConnector::from(config).connect(placeholder_server_name(), a).await?.read_u8().await };
    let answer = async {
        let (mut stream, peer) = manager.accept(b).await?;
        stream.write_u8(7).await?;
        Ok((stream, peer))
    };
    tokio::join!(dial, answer)
}

fn any_node(of: &NodeTls) -> PeerVerifier {
    PeerVerifier {
        trust: Arc::clone(&of.shared.trust),
        refused: RefusedNodes::default(),
        expected_node_id: None,
        expected_role: None,
    }
}

#[tokio::test]
async fn a_client_with_another_key_exchange_is_refused() {
    let manager = node("c1", "m1", Role::Manager);
    let clock: Arc<dyn Clock> = clock(0);
    let classical = CryptoProvider { kx_groups: vec![aws_lc_rs::kx_group::X25519], ..provider() };
    let credentials = Arc::<CurrentCredentials>::clone(&manager.shared.credentials);
    let config = client_config(&Arc::new(classical), &clock, Arc::new(any_node(&manager)), Some(credentials));
    let (dialled, answered) = meet_as(config, &manager).await;
    assert!(dialled.is_err());
    assert!(matches!(answered, Err(HandshakeError::Protocol(_))), "{:?}", answered.err());
}

#[tokio::test]
async fn a_client_without_a_certificate_is_accepted_without_an_identity() {
    let manager = node("c1", "m1", Role::Manager);
    let clock: Arc<dyn Clock> = clock(0);
    let verifier = Arc::new(any_node(&manager));
    let nameless = client_config(&Arc::new(provider()), &clock, verifier, None);
    let (dialled, answered) = meet_as(nameless, &manager).await;
    assert_eq!(dialled.unwrap(), 7);
    assert_eq!(answered.unwrap().1, None);
}

#[tokio::test(start_paused = true)]
async fn a_handshake_with_a_silent_client_times_out() {
    let (near, far) = tokio::io::duplex(64);
    let manager = node("c1", "m1", Role::Manager);
    assert!(matches!(manager.accept(far).await, Err(HandshakeError::Timeout)));
    drop(near);
    let (near, _far) = tokio::io::duplex(64 * 1024);
    let error = manager.connect(near, ExpectPeer::AnyManager).await.err();
    assert!(matches!(error, Some(HandshakeError::Timeout)));
}
