//! Measures the delays that locks and key rotations cause: a new unlock key on three managers, writes during DEK
//! rotations, and the start of a locked manager.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use harness::daemon::Daemon;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use wardroom_api::{Client, v1};

use crate::cluster::{leader, three};
use crate::store::{BYTES, Store, WRITERS, create_all};
use crate::{binary, ms, percentile, row};

const ROTATIONS: usize = 20;
/// How long writes are measured without DEK rotations, as a reference.
const IDLE: Duration = Duration::from_secs(3);

pub(crate) fn report() {
    let runtime = Runtime::new().unwrap();
    let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let daemons = three(dir.path());
    leader(&runtime, &daemons);
    let client = client(&runtime, &daemons[0].socket);
    runtime.block_on(autolock(&client));
    let mut taken: Vec<Duration> = (0..ROTATIONS).map(|_| runtime.block_on(rotate_unlock_key(&client))).collect();
    row(
        &format!("unlock-key rotation on three managers, median of {ROTATIONS}"),
        &ms(percentile(&mut taken, 0.5)),
        &format!("worst {}; goal 200 ms", ms(percentile(&mut taken, 1.0))),
    );
    let (mut idle, mut rotating, orders) = runtime.block_on(writes_beside_rotations(&client));
    let before = percentile(&mut idle, 1.0);
    let during = percentile(&mut rotating, 1.0);
    row(
        &format!("longest write while DEKs rotate ({orders} times)"),
        &ms(during),
        &format!(
            "{} before; p50 {} and {}; goal: 50 ms more",
            ms(before),
            ms(percentile(&mut idle, 0.5)),
            ms(percentile(&mut rotating, 0.5))
        ),
    );
}

fn client(runtime: &Runtime, socket: &Path) -> Client {
    let _in = runtime.enter();
    Client::unix(socket)
}

/// A manager with secrets, which is locked after each start.
pub(crate) struct FullManager {
    pub(crate) daemon: Daemon,
    pub(crate) client: Client,
    pub(crate) secrets: usize,
    key: Vec<u8>,
}

impl FullManager {
    /// Creates and removes `removed` other secrets first.
    pub(crate) fn new(runtime: &Runtime, dir: &Path, secrets: usize, removed: usize) -> Self {
        let daemon = Daemon::local(&binary(), dir, "full");
        daemon.run(&["swarm", "init", "--listen-addr", &daemon.address]).ok();
        let client = client(runtime, &daemon.socket);
        let writers = vec![Store::Wardroom(client.clone()); WRITERS];
        if removed > 0 {
            runtime.block_on(create_all(writers.clone(), "removed", BYTES, removed.div_ceil(WRITERS)));
            runtime.block_on(remove_all(&client, "removed", removed.div_ceil(WRITERS)));
        }
        runtime.block_on(create_all(writers, "secret", BYTES, secrets.div_ceil(WRITERS)));
        let key = runtime.block_on(autolock(&client));
        Self { daemon, client, secrets, key }
    }

    /// Starts and unlocks the stopped manager, and returns the time until its first answer.
    pub(crate) fn start(&mut self, runtime: &Runtime) -> Duration {
        let started = Instant::now();
        self.daemon.launch();
        runtime.block_on(unlock_and_ask(&self.client, &self.key));
        started.elapsed()
    }
}

/// Removes the secrets that [`create_all`] has created.
async fn remove_all(client: &Client, prefix: &str, each: usize) {
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let mut control = client.control();
        let prefix = format!("{prefix}-{writer}");
        writers.spawn(async move {
            for number in 0..each {
                let reference = format!("{prefix}-{number}");
                control.remove_secret(v1::RemoveSecretRequest { reference }).await.unwrap();
            }
        });
    }
    writers.join_all().await;
}

/// Turns autolock on, and returns the unlock key as soon as every manager's disk needs it.
async fn autolock(client: &Client) -> Vec<u8> {
    let request = v1::UpdateClusterRequest { autolock: Some(true), ..Default::default() };
    client.control().update_cluster(request).await.unwrap();
    let key = keep(client).await;
    follow(client, |keys| keys.orders.iter().all(|order| order.owing.is_empty())).await;
    key
}

/// Reads the newest unlock key and confirms it.
async fn keep(client: &Client) -> Vec<u8> {
    let mut control = client.control();
    let response = control.get_unlock_key(v1::GetUnlockKeyRequest::default()).await.unwrap().into_inner();
    let keep = v1::KeepUnlockKeyRequest { epoch: response.epoch };
    control.keep_unlock_key(keep).await.unwrap();
    response.key.unwrap().take()
}

/// Polls the cluster until its keys have the expected status.
async fn follow(client: &Client, is_so: impl Fn(&v1::ClusterKeys) -> bool) {
    let mut control = client.control();
    loop {
        let request = v1::ListRequest { kind: v1::Kind::Cluster.into(), ..Default::default() };
        let listed = control.list(request).await.unwrap().into_inner();
        let keys = listed.objects.into_iter().find_map(|object| match object.kind {
            Some(v1::object::Kind::Cluster(cluster)) => cluster.keys,
            _ => None,
        });
        if is_so(&keys.unwrap()) {
            return;
        }
        tokio::task::yield_now().await;
    }
}

async fn unlock_and_ask(client: &Client, key: &[u8]) {
    loop {
        let request = v1::UnlockRequest { key: Some(v1::Confidential::new(key.to_vec())) };
        if client.lock().unlock(request).await.is_ok() {
            break;
        }
        tokio::task::yield_now().await;
    }
    let request = v1::ListRequest {
        kind: v1::Kind::Secret.into(),
        references: vec!["secret-7-7".to_owned()],
        ..Default::default()
    };
    while client.control().list(request.clone()).await.is_err() {
        tokio::task::yield_now().await;
    }
}

/// Measures the time until all three disks can be unlocked with the new key only.
async fn rotate_unlock_key(client: &Client) -> Duration {
    let started = Instant::now();
    let result = client.control().rotate_unlock_key(v1::RotateUnlockKeyRequest::default()).await;
    let epoch = result.unwrap().into_inner().epoch;
    keep(client).await;
    follow(client, |keys| keys.managers.iter().all(|manager| manager.unlock_key_epoch == epoch)).await;
    started.elapsed()
}

/// Measures a client's writes before and during DEK rotations. Also returns the number of rotations.
async fn writes_beside_rotations(client: &Client) -> (Vec<Duration>, Vec<Duration>, usize) {
    let idle = write_until(client, "calm", Instant::now() + IDLE, Arc::default()).await;
    let is_over = Arc::new(AtomicBool::new(false));
    let writing = tokio::spawn({
        let client = client.clone();
        let is_over = Arc::clone(&is_over);
        async move { write_until(&client, "rotating", Instant::now() + 10 * IDLE, is_over).await }
    });
    let orders = 10;
    for _ in 0..orders {
        let ordered = client.control().rotate_dek(v1::RotateDekRequest::default()).await.unwrap();
        let number = ordered.into_inner().order;
        follow(client, |keys| keys.managers.iter().all(|manager| manager.order >= number)).await;
    }
    is_over.store(true, Ordering::Relaxed);
    (idle, writing.await.unwrap(), orders)
}

/// Creates secrets one after the other, and returns the time of each call.
pub(crate) async fn write_until(client: &Client, name: &str, end: Instant, is_over: Arc<AtomicBool>) -> Vec<Duration> {
    let mut control = client.control();
    let mut samples = Vec::new();
    while Instant::now() < end && !is_over.load(Ordering::Relaxed) {
        let request = v1::CreateSecretRequest {
            name: format!("{name}-{}", samples.len()),
            value: Some(v1::Value::from_bytes(vec![b'v'; BYTES])),
            ..Default::default()
        };
        let started = Instant::now();
        control.create_secret(request).await.unwrap();
        samples.push(started.elapsed());
    }
    samples
}
