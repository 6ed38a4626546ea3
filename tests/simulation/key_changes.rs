//! Changes the cluster's keys at random times: turns autolock on or off, rotates and confirms the unlock key, or
//! rotates the DEK. The results are checked when the cluster is stable.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use wardroom_api::channel::{request, with_timeout};
use wardroom_api::{CallError, Client, v1};
use wardroom_keys::UnlockKey;
use wardroom_state::State;

use crate::random_choices::Dice;
use crate::world::World;

/// The time limit for a call.
const DEADLINE: Duration = Duration::from_secs(3);

/// The operator's unlock keys, by epoch. A key is stored here before it is confirmed, so that no disk ever needs a key
/// that is missing here.
pub(crate) type StoredUnlockKeys = RefCell<BTreeMap<u32, UnlockKey>>;

/// Makes a random change to the keys.
pub(crate) async fn change_keys(client: &Client, dice: &Dice, world: &World) {
    let (kind, result) = match dice.below(4) {
        0 => ("autolock-off", set_autolock(client, false).await),
        1 => ("autolock-on", enable_autolock(client, world).await),
        2 => ("unlock-key", rotate_unlock_key(client, world).await),
        _ => ("dek", rotate_deks(client).await),
    };
    match result {
        Ok(()) => world.count(kind),
        Err(error) => tracing::debug!(kind, %error, "changing the keys failed"),
    }
}

async fn enable_autolock(client: &Client, world: &World) -> Result<(), CallError> {
    set_autolock(client, true).await?;
    store_unlock_key(client, world).await
}

async fn rotate_unlock_key(client: &Client, world: &World) -> Result<(), CallError> {
    begin_unlock_key_rotation(client).await?;
    store_unlock_key(client, world).await
}

async fn set_autolock(client: &Client, on: bool) -> Result<(), CallError> {
    let message = v1::UpdateClusterRequest { autolock: Some(on), ..Default::default() };
    let mut control = client.control();
    with_timeout(DEADLINE, control.update_cluster(request(message, DEADLINE))).await.map(drop)
}

async fn begin_unlock_key_rotation(client: &Client) -> Result<(), CallError> {
    let message = v1::RotateUnlockKeyRequest::default();
    let mut control = client.control();
    with_timeout(DEADLINE, control.rotate_unlock_key(request(message, DEADLINE))).await.map(drop)
}

pub(crate) async fn rotate_deks(client: &Client) -> Result<(), CallError> {
    let message = v1::RotateDekRequest::default();
    let mut control = client.control();
    with_timeout(DEADLINE, control.rotate_dek(request(message, DEADLINE))).await.map(drop)
}

/// Reads the new unlock key, stores it, and confirms that to the cluster.
async fn store_unlock_key(client: &Client, world: &World) -> Result<(), CallError> {
    let mut control = client.control();
    let key_request = request(v1::GetUnlockKeyRequest::default(), DEADLINE);
    let mut response = with_timeout(DEADLINE, control.get_unlock_key(key_request)).await?;
    let Some(mut text) = response.key.take() else {
        return Ok(()); // another client has turned autolock off meanwhile
    };
    let text = text.take();
    let key = std::str::from_utf8(&text).ok().and_then(|text| UnlockKey::parse(text).ok());
    let Some(key) = key else {
        world.add_finding("the cluster returned an invalid unlock key".to_owned());
        return Ok(());
    };
    world.cluster.key_store.borrow_mut().insert(response.epoch, key);
    let confirmation = request(v1::KeepUnlockKeyRequest { epoch: response.epoch }, DEADLINE);
    with_timeout(DEADLINE, control.keep_unlock_key(confirmation)).await.map(drop)
}

/// The reason why a DEK rotation or a change of the unlock key is not complete on all managers, or `None` if it is.
pub(crate) fn unsettled(state: &State) -> Option<String> {
    let keys = state.keys();
    if let Some(order) = keys.unfinished_orders().next() {
        return Some(format!("DEK order {} is owed by {:?}", order.number, state.pending_managers(order.number)));
    }
    let behind = state.managers_on_earlier_unlock_key();
    (!behind.is_empty()).then(|| format!("{behind:?} open with an earlier unlock key"))
}
