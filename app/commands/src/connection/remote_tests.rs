//! Tests connections with real TLS handshakes: to managers of this cluster and of another one, and to closed ports.

use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use wardroom_ca::{Clock, IssueRequest, ManualClock, NODE_LIFETIME, Role, Root};
use wardroom_keys::SeededRandom;
use wardroom_workbench::ports::reserved_address;

use super::*;

struct Cluster(Root);

impl Cluster {
    fn new(seed: u64) -> Self {
        Self(Root::create("c1", &SystemClock, &SeededRandom::new(seed)).unwrap())
    }

    /// The TLS identity of a node whose certificate was issued this long ago.
    fn tls(&self, id: &str, role: Role, age: Duration) -> NodeTls {
        self.tls_by(id, role, age, Arc::new(SystemClock))
    }

    /// The same for a node with another clock.
    fn tls_by(&self, id: &str, role: Role, age: Duration, clock: Arc<dyn Clock>) -> NodeTls {
        let request = IssueRequest {
            node_id: id,
            role,
            lifetime: NODE_LIFETIME,
            now_ms: SystemClock.now_ms() - i64::try_from(age.as_millis()).unwrap(),
        };
        let issued = self.0.issue(&request, &SeededRandom::new(7)).unwrap();
        let roots = self.0.certificate_pem();
        NodeTls::new(roots, &issued.certificate_pem, &issued.key, clock).unwrap()
    }

    fn operator(&self) -> NodeTls {
        self.tls("ada", Role::Viewer, Duration::ZERO)
    }
}

/// Accepts connections in turn, and sends a greeting on each.
async fn serve(tls: NodeTls) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            if let Ok((mut stream, _)) = tls.accept(stream).await {
                let _ = stream.write_all(b"hello").await;
                let _ = stream.flush().await;
                std::mem::forget(stream); // open until the test ends
            }
        }
    });
    address
}

async fn why(tls: &NodeTls, managers: &[String]) -> ConnectFailure {
    let failures = connect_to_any(tls, managers).await.err().expect("no manager should answer");
    combine_failures("wardroom://x", tls, &failures)
}

#[tokio::test]
async fn the_first_manager_that_answers_is_used() {
    let cluster = Cluster::new(1);
    let unreachable = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let managers = [
        reserved_address(),
        unreachable.local_addr().unwrap().to_string(),
        serve(cluster.tls("m1", Role::Manager, Duration::ZERO)).await,
    ];
    let stream = connect_to_any(&cluster.operator(), &managers).await.ok().unwrap();
    assert_eq!(stream.buffer(), b"hello");
}

#[tokio::test]
async fn a_manager_of_another_cluster_is_refused() {
    let other = serve(Cluster::new(2).tls("m1", Role::Manager, Duration::ZERO)).await;
    let failure = why(&Cluster::new(1).operator(), &[other, reserved_address()]).await;
    assert!(failure.cause.contains("is intercepted"), "{failure:?}");
    assert!(failure.cause.contains("connection refused"), "each failure is named: {failure:?}");
    assert!(failure.hint.contains("do not continue"), "the most serious error determines the hint: {failure:?}");
}

#[tokio::test]
async fn a_worker_is_refused() {
    let cluster = Cluster::new(1);
    let worker = serve(cluster.tls("w1", Role::Worker, Duration::ZERO)).await;
    let failure = why(&cluster.operator(), &[worker]).await;
    assert!(failure.cause.contains("connect to a manager"), "{failure:?}");
}

#[tokio::test]
async fn the_managers_reason_for_refusing_a_certificate_is_reported() {
    let cluster = Cluster::new(1);
    let later = SystemClock.now_ms() + i64::try_from(NODE_LIFETIME.as_millis()).unwrap();
    let manager = cluster.tls_by("m1", Role::Manager, Duration::ZERO, Arc::new(ManualClock::new(later + 1000)));
    let failure = why(&cluster.operator(), &[serve(manager).await]).await;
    assert!(failure.cause.contains("your certificate is not valid yet or has expired"), "{failure:?}");
    assert!(failure.hint.contains("clock"), "{failure:?}");
}

#[test]
fn a_refused_operator_gets_its_own_error() {
    let refused = Failure { manager: "m1".into(), error: HandshakeError::RefusedByPeer };
    let failure = combine_failures("m1", &Cluster::new(1).operator(), &[refused]);
    assert!(failure.cause.contains("does not accept this certificate: this operator was removed"), "{failure}");
    assert_eq!(Report::from(wardroom_api::CallError::from(failure)).exit, wardroom_report::Exit::Permission);
}

#[tokio::test]
async fn expired_certificates_of_operator_and_manager_have_different_errors() {
    let cluster = Cluster::new(1);
    let long_ago = NODE_LIFETIME + Duration::from_secs(60);
    let expired = cluster.tls("ada", Role::Viewer, long_ago);
    let manager = serve(cluster.tls("m1", Role::Manager, Duration::ZERO)).await;
    let failure = why(&expired, &[manager, reserved_address()]).await;
    assert!(failure.cause.starts_with("your certificate expired at 2"), "{failure:?}");

    let manager = serve(cluster.tls("m1", Role::Manager, long_ago)).await;
    let failure = why(&cluster.operator(), &[manager]).await;
    assert!(failure.cause.contains("expired") && failure.hint.contains("clock"), "{failure:?}");
}

#[tokio::test]
async fn a_closed_port_is_reported() {
    let failure = why(&Cluster::new(1).operator(), &[reserved_address()]).await;
    assert_eq!(failure.to_string(), "cannot connect to wardroom://x: connection refused");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
    });
    let failure = why(&Cluster::new(1).operator(), &[address]).await;
    assert!(failure.hint.contains("TLS port"), "{failure:?}");
}
