//! Creates and lists secrets in wardroom, Docker Swarm and etcd alike.

use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::transport::Channel;
use wardroom_api::{Client, Keepalive, Net, TcpNet, v1};
use wardroom_ca::{ExpectPeer, NodeTls};
use wardroom_engine::Engine;

use crate::etcd;

pub(crate) const BYTES: usize = 500;
/// Clients that fill a store.
pub(crate) const WRITERS: usize = 32;
/// The pause between two attempts to write while there may be no leader. Earlier attempts continue.
const ATTEMPTS: Duration = Duration::from_millis(50);

/// What a list says about each secret. etcd always lists names, and Docker Swarm always metadata.
#[derive(Clone, Copy)]
pub(crate) enum Detail {
    Names,
    Metadata,
}

/// A client with its own connection.
#[derive(Clone)]
pub(crate) enum Store {
    Wardroom(Client),
    Swarm(Engine),
    Etcd(Channel),
}

impl Store {
    /// Connects to a manager over TLS, as an operator does from another machine.
    pub(crate) fn wardroom(address: &str, tls: &NodeTls) -> Self {
        let address = address.to_owned();
        let tls = tls.clone();
        Self::Wardroom(Client::with_connector(address.clone(), Keepalive::Off, move || {
            let address = address.clone();
            let tls = tls.clone();
            async move { tls.connect(TcpNet.connect(&address).await?, ExpectPeer::AnyManager).await }
        }))
    }

    pub(crate) async fn create(&self, name: String, bytes: Vec<u8>) -> Result<(), String> {
        match self {
            Self::Wardroom(client) => {
                let value = Some(v1::Value::from_bytes(bytes));
                let request = v1::CreateSecretRequest { name, value, ..Default::default() };
                client.control().create_secret(request).await.map(drop).map_err(|error| error.to_string())
            }
            Self::Swarm(engine) => {
                // Docker accepts its keys in any case. After a request with `Data`, the client closes its connection.
                let body = json!({ "Name": name, "data": STANDARD.encode(bytes) });
                engine.post("/secrets/create", &body).await.map(drop).map_err(|error| error.to_string())
            }
            Self::Etcd(client) => etcd::put(client, &name, &bytes).await.map_err(|error| error.to_string()),
        }
    }

    /// Lists all secrets without their values, and returns their number.
    pub(crate) async fn list(&self, detail: Detail) -> usize {
        match self {
            Self::Wardroom(client) => {
                let names_only = matches!(detail, Detail::Names);
                let request = v1::ListRequest { kind: v1::Kind::Secret.into(), names_only, ..Default::default() };
                client.control().list(request).await.unwrap().into_inner().objects.len()
            }
            Self::Swarm(engine) => engine.get("/secrets").await.unwrap().as_array().map_or(0, Vec::len),
            Self::Etcd(client) => etcd::list(client, "a", false).await.unwrap(),
        }
    }
}

/// Lets each client create `each` secrets, one after the other. Returns the time of each call.
pub(crate) async fn create_all(clients: Vec<Store>, prefix: &str, bytes: usize, each: usize) -> Vec<Duration> {
    let mut writers = JoinSet::new();
    for (number, client) in clients.into_iter().enumerate() {
        let prefix = format!("{prefix}-{number}");
        writers.spawn(async move {
            let mut samples = Vec::with_capacity(each);
            for n in 0..each {
                let started = Instant::now();
                client.create(format!("{prefix}-{n}"), vec![b'v'; bytes]).await.unwrap();
                samples.push(started.elapsed());
            }
            samples
        });
    }
    writers.join_all().await.concat()
}

/// Measures the time until a write is acknowledged, while there may be no leader.
pub(crate) fn next_write(runtime: &Runtime, client: &Store, prefix: &str) -> Duration {
    let started = Instant::now();
    runtime.block_on(async {
        let mut attempts = JoinSet::new();
        for number in 0.. {
            let client = client.clone();
            let name = format!("{prefix}-{number}");
            attempts.spawn(async move { client.create(name, vec![b'v'; BYTES]).await });
            let acknowledged = async {
                while let Some(answer) = attempts.join_next().await {
                    if answer.unwrap().is_ok() {
                        return;
                    }
                }
                std::future::pending::<()>().await;
            };
            if timeout(ATTEMPTS, acknowledged).await.is_ok() {
                break;
            }
        }
    });
    started.elapsed()
}
