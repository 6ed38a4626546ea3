//! Creates callers of every kind, each with its certificate.

use std::sync::Arc;
use std::time::Duration;

use tonic::transport::Channel;
use wardroom_api::net::{Net, TcpNet};
use wardroom_api::{channel, v1};
use wardroom_ca::{
    Clock, IssueRequest, JoinTls, JoinToken, KeyRequest, ManualClock, NODE_LIFETIME, NodeTls, Role, Root, SystemClock,
};
use wardroom_keys::{OsRandom, SecretBytes};

use crate::agent::line;
use crate::fixture::Fleet;

const MINUTE_MS: i64 = 60_000;

/// An operator with its own certificate, as `operator add` creates it.
pub(crate) struct Operator {
    pub(crate) id: String,
    pub(crate) tls: NodeTls,
}

pub(crate) async fn operator(fleet: &Fleet, name: &str, role: v1::OperatorRole) -> Operator {
    let request = KeyRequest::generate(&OsRandom);
    let add = v1::AddOperatorRequest {
        name: name.into(),
        role: role.into(),
        csr_pem: request.csr_pem.clone(),
        ..Default::default()
    };
    let added = fleet.control(fleet.leader()).add_operator(add).await.unwrap().into_inner();
    let clock = Arc::new(SystemClock);
    let tls = NodeTls::new(&added.roots_pem, &added.certificate_pem, &request.key, clock).unwrap();
    Operator { id: added.id, tls }
}

/// A worker whose certificate expired half an hour ago, and whose slow clock does not notice.
pub(crate) fn expired(fleet: &Fleet, node_id: &str) -> NodeTls {
    let now_ms = SystemClock.now_ms();
    let request = IssueRequest {
        node_id,
        role: Role::Worker,
        lifetime: Duration::from_secs(3_600),
        now_ms: now_ms - 90 * MINUTE_MS,
    };
    let issued = fleet.root.issue(&request, &OsRandom).unwrap();
    let slow = Arc::new(ManualClock::new(now_ms - 45 * MINUTE_MS));
    NodeTls::new(fleet.root.certificate_pem(), &issued.certificate_pem, &issued.key, slow).unwrap()
}

/// A manager with a certificate from another root for a cluster with the same name. It also trusts the real root.
pub(crate) fn foreign(fleet: &Fleet, node_id: &str) -> NodeTls {
    let root = Root::create(fleet.root.cluster_id(), &SystemClock, &OsRandom).unwrap();
    let request = IssueRequest { node_id, role: Role::Manager, lifetime: NODE_LIFETIME, now_ms: SystemClock.now_ms() };
    let issued = root.issue(&request, &OsRandom).unwrap();
    let roots = format!("{}{}", fleet.root.certificate_pem(), root.certificate_pem());
    NodeTls::new(&roots, &issued.certificate_pem, &issued.key, Arc::new(SystemClock)).unwrap()
}

/// A channel with the certificate of `tls`.
pub(crate) fn with(fleet: &Fleet, manager_index: usize, tls: &NodeTls) -> Channel {
    line(&fleet.addresses()[manager_index], tls)
}

/// A channel without a certificate, like that of a joining machine.
pub(crate) fn nobody(fleet: &Fleet, manager_index: usize, token: &JoinToken) -> Channel {
    let tls = JoinTls::new(token.pin(), Arc::new(SystemClock));
    let address = fleet.addresses()[manager_index].clone();
    channel::lazy(move || {
        let address = address.clone();
        let tls = tls.clone();
        async move {
            let stream = TcpNet.connect(&address).await?;
            tls.connect(stream).await.map(|(stream, _root)| stream).map_err(std::io::Error::other)
        }
    })
}

/// Creates a join token, and returns it with its text.
pub(crate) async fn token(fleet: &Fleet, request: v1::RotateJoinTokenRequest) -> (JoinToken, Vec<u8>) {
    let mut control = fleet.control(fleet.follower());
    let response = control.rotate_join_token(request).await.unwrap().into_inner();
    let text = SecretBytes::new(response.token.unwrap().take());
    (JoinToken::parse(text.expose()).unwrap(), text.expose().to_vec())
}

pub(crate) fn for_any_number(role: v1::Role) -> v1::RotateJoinTokenRequest {
    v1::RotateJoinTokenRequest { role: role.into(), ..Default::default() }
}
