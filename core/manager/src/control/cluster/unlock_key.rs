//! Shows an unlock key to an administrator, whole or in shares, after recording the access in the audit log.
//!
//! Earlier unlock keys can be shown as long as a manager may still need them.

use wardroom_api::audit::{UnlockEpoch, UnlockKeyForm};
use wardroom_api::v1;
use wardroom_keys::{SecretBytes, split};
use wardroom_state::State;
use wardroom_state::model::keys::EncryptedUnlockKey;

use crate::control::call::{Call, CallResult};
use crate::wire::error::Failure;

/// Whether the unlock key is returned whole, or split into `shares` parts of which any `threshold` can rebuild it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Whole,
    Shares { shares: u8, threshold: u8 },
}

/// Returns the requested unlock key. The access is written to the audit log before the key is decrypted.
pub(crate) async fn show(call: Call, request: v1::GetUnlockKeyRequest) -> CallResult<v1::GetUnlockKeyResponse> {
    let form = requested_form(&request)?;
    // As in Docker, a cluster without autolock has no key to show.
    let Some((epoch, _)) = call.replica.read(|state| find_unlock_key(state, request.epoch))? else {
        return Ok(call.replica.read(|state| v1::GetUnlockKeyResponse {
            epoch: state.keys().unlock_epoch(),
            index: state.index(),
            ..Default::default()
        }));
    };

    let index = call.record_access("unlock-key.read", UnlockEpoch(epoch).to_string(), describe_form(form)).await?;
    let encrypted = match call.replica.read(|state| find_unlock_key(state, request.epoch))? {
        Some((current_epoch, encrypted)) if current_epoch == epoch => encrypted,
        // The key has changed since the access was recorded, so the record would name the wrong key.
        _ => {
            return Err(Failure::conflict("the unlock key was rotated in the meantime; try again"));
        }
    };

    let master_key = call.keyring.master_key();
    let key = master_key
        .decrypt_unlock_key(&call.config.cluster_id, epoch, &encrypted)
        .map_err(|error| Failure::precondition(error.to_string()))?;
    let mut response = v1::GetUnlockKeyResponse { epoch, index, ..Default::default() };
    match form {
        Form::Whole => response.key = Some(to_confidential(&key.text())),
        Form::Shares { shares, threshold } => {
            let shares = split(&*call.random, &key, epoch, shares, threshold)
                .map_err(|error| Failure::invalid(error.to_string()))?;
            response.shares = shares.iter().map(|share| to_confidential(&share.text())).collect();
        }
    }
    Ok(response)
}

/// Reads from the request whether the key should be split into shares. It is returned whole if both numbers are 0.
fn requested_form(request: &v1::GetUnlockKeyRequest) -> Result<Form, Failure> {
    let v1::GetUnlockKeyRequest { shares, threshold, .. } = *request;
    if shares == 0 && threshold == 0 {
        return Ok(Form::Whole);
    }
    if shares == 0 {
        return Err(Failure::invalid("a threshold requires shares; also specify the number of shares"));
    }
    if let Ok(shares) = u8::try_from(shares)
        && let Ok(threshold) = u8::try_from(threshold)
        && (2..=shares).contains(&threshold)
    {
        return Ok(Form::Shares { shares, threshold });
    }
    Err(Failure::invalid(format!(
        "cannot create {shares} shares with a threshold of {threshold}; use at most 255 shares, and a \
         threshold between 2 and the number of shares"
    )))
}

fn describe_form(form: Form) -> String {
    match form {
        Form::Whole => UnlockKeyForm::Whole.to_string(),
        Form::Shares { shares, threshold } => {
            UnlockKeyForm::Shares { shares: shares.into(), threshold: threshold.into() }.to_string()
        }
    }
}

/// Finds the encrypted unlock key with the sequence number `epoch`, and returns it together with that number.
///
/// An `epoch` of 0 asks for the newest key. In that case the result is `None` if autolock is off.
fn find_unlock_key(state: &State, epoch: u32) -> Result<Option<(u32, EncryptedUnlockKey)>, Failure> {
    let keys = state.keys();
    let has_autolock = state.cluster().is_some_and(|cluster| cluster.autolock);
    let wants_newest = epoch == 0;
    if wants_newest && !has_autolock {
        return Ok(None);
    }
    let epoch = if wants_newest { keys.unlock_epoch() } else { epoch };
    match keys.encrypted_unlock_key(epoch) {
        Some(encrypted) => Ok(Some((epoch, encrypted.clone()))),
        None => Err(Failure::not_found(format!(
            "there is no unlock key of epoch {epoch}: {}",
            explain_missing_key(epoch, keys.unlock_epoch())
        ))),
    }
}

fn explain_missing_key(epoch: u32, current: u32) -> String {
    if epoch > current {
        format!("the newest key has epoch {current}")
    } else if epoch == wardroom_state::model::keys::FIRST_UNLOCK_KEY_EPOCH {
        "the first key is stored on the managers' disks and is not needed to unlock them".to_owned()
    } else {
        format!("no manager needs it any more, or it was never confirmed; the newest key has epoch {current}")
    }
}

fn to_confidential(text: &SecretBytes) -> v1::Confidential {
    v1::Confidential::new(text.expose().to_vec())
}
