//! Changes the cluster's keys at random times: turns autolock on or off, rotates and confirms the unlock key, or
//! rotates the DEK. The results are checked when the cluster is stable.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use wardroom_api::channel::{request, within};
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

/// Makes a random change.
pub(crate) async fn turn(client: &Client, dice: &Dice, world: &World) {
    let (kind, done) = match dice.below(4) {
        0 => ("autolock-off", lock(client, false).await),
        1 => ("autolock-on", keep(client, world, lock(client, true).await).await),
        2 => ("unlock-key", keep(client, world, rotate(client).await).await),
        _ => ("dek", rotate_deks(client).await),
    };
    match done {
        Ok(()) => world.count(kind),
        Err(error) => tracing::debug!(kind, %error, "changing the keys failed"),
    }
}

async fn lock(client: &Client, on: bool) -> Result<(), CallError> {
    let message = v1::UpdateClusterRequest { autolock: Some(on), ..Default::default() };
    let mut control = client.control();
    within(DEADLINE, control.update_cluster(request(message, DEADLINE))).await.map(drop)
}

async fn rotate(client: &Client) -> Result<(), CallError> {
    let message = v1::RotateUnlockKeyRequest::default();
    let mut control = client.control();
    within(DEADLINE, control.rotate_unlock_key(request(message, DEADLINE))).await.map(drop)
}

pub(crate) async fn rotate_deks(client: &Client) -> Result<(), CallError> {
    let message = v1::RotateDekRequest::default();
    let mut control = client.control();
    within(DEADLINE, control.rotate_dek(request(message, DEADLINE))).await.map(drop)
}

/// Reads the new unlock key, stores it and confirms it, if the change succeeded.
async fn keep(client: &Client, world: &World, made: Result<(), CallError>) -> Result<(), CallError> {
    made?;
    let mut control = client.control();
    let asked = request(v1::GetUnlockKeyRequest::default(), DEADLINE);
    let mut shown = within(DEADLINE, control.get_unlock_key(asked)).await?;
    let Some(mut text) = shown.key.take() else {
        return Ok(()); // another client has turned autolock off meanwhile
    };
    let text = text.take();
    let key = std::str::from_utf8(&text).ok().and_then(|text| UnlockKey::parse(text).ok());
    let Some(key) = key else {
        world.add_finding("the cluster returned an invalid unlock key".to_owned());
        return Ok(());
    };
    world.cluster.key_store.borrow_mut().insert(shown.epoch, key);
    let keep = request(v1::KeepUnlockKeyRequest { epoch: shown.epoch }, DEADLINE);
    within(DEADLINE, control.keep_unlock_key(keep)).await.map(drop)
}

/// The reason why a DEK rotation or a change of the unlock key is not complete on all managers, or `None` if it is.
pub(crate) fn unsettled(state: &State) -> Option<String> {
    let keys = state.keys();
    if let Some(order) = keys.unfinished_orders().next() {
        return Some(format!("DEK order {} is owed by {:?}", order.number, state.owing(order.number)));
    }
    let behind = state.on_earlier_unlock_key();
    (!behind.is_empty()).then(|| format!("{behind:?} open with an earlier unlock key"))
}
