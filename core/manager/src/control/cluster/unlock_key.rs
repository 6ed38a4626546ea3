//! Shows an unlock key to an administrator, whole or in shares, after noting the access in the audit chain.
//!
//! Earlier unlock keys can be shown as long as a manager may still need them.

use wardroom_api::audit::{UnlockEpoch, UnlockKeyForm};
use wardroom_api::v1;
use wardroom_keys::{SecretBytes, UnlockKey, split};
use wardroom_state::State;
use wardroom_state::model::keys::EncryptedUnlockKey;

use crate::context::Context;
use crate::control::call::{Call, CallResult};
use crate::wire::error::Failure;

/// How the key is returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Whole,
    Shares { shares: u8, threshold: u8 },
}

pub(crate) async fn show(call: Call, request: v1::GetUnlockKeyRequest) -> CallResult<v1::GetUnlockKeyResponse> {
    let form = form(&request)?;
    // As in Docker, a cluster without autolock has no key to show.
    let Some((epoch, _)) = call.replica.read(|state| wanted(state, request.epoch))? else {
        return Ok(call.replica.read(|state| v1::GetUnlockKeyResponse {
            epoch: state.keys().unlock_epoch(),
            index: state.index(),
            ..Default::default()
        }));
    };
    let index = call.note_access("unlock-key.read", UnlockEpoch(epoch).to_string(), describe_form(form)).await?;
    let encrypted = match call.replica.read(|state| wanted(state, request.epoch))? {
        Some((noted, encrypted)) if noted == epoch => encrypted,
        // The key has changed since the access was recorded, so the record would name the wrong key.
        _ => {
            return Err(Failure::conflict("the unlock key was rotated in the meantime; try again"));
        }
    };
    let master_key = call.keyring.master_key();
    let opened = master_key.decrypt_unlock_key(&call.config.cluster_id, epoch, &encrypted);
    let key = opened.map_err(|error| Failure::precondition(error.to_string()))?;
    let (key, shares) = handed_out(&call, &key, epoch, form)?;
    Ok(v1::GetUnlockKeyResponse { key, shares, epoch, index })
}

fn form(request: &v1::GetUnlockKeyRequest) -> Result<Form, Failure> {
    match (request.shares, request.threshold) {
        (0, 0) => Ok(Form::Whole),
        (0, _) => Err(Failure::invalid("a threshold requires shares; also specify the number of shares")),
        (shares, threshold) => match (u8::try_from(shares), u8::try_from(threshold)) {
            (Ok(shares), Ok(threshold)) if (2..=shares).contains(&threshold) => Ok(Form::Shares { shares, threshold }),
            _ => Err(Failure::invalid(format!(
                "cannot create {shares} shares with a threshold of {threshold}; use at most 255 shares, and a \
                 threshold between 2 and the number of shares"
            ))),
        },
    }
}

fn describe_form(form: Form) -> String {
    match form {
        Form::Whole => UnlockKeyForm::Whole.to_string(),
        Form::Shares { shares, threshold } => {
            UnlockKeyForm::Shares { shares: shares.into(), threshold: threshold.into() }.to_string()
        }
    }
}

/// The requested epoch and its encrypted key. `None` if autolock is off and the request names no epoch.
fn wanted(state: &State, epoch: u32) -> Result<Option<(u32, EncryptedUnlockKey)>, Failure> {
    let keys = state.keys();
    let locks = state.cluster().is_some_and(|cluster| cluster.autolock);
    let epoch = match epoch {
        0 if !locks => return Ok(None),
        0 => keys.unlock_epoch(),
        named => named,
    };
    match keys.encrypted_unlock_key(epoch) {
        Some(encrypted) => Ok(Some((epoch, encrypted.clone()))),
        None => Err(Failure::not_found(format!(
            "there is no unlock key of epoch {epoch}: {}",
            why_not(epoch, keys.unlock_epoch())
        ))),
    }
}

fn why_not(epoch: u32, current: u32) -> String {
    if epoch > current {
        format!("the newest key has epoch {current}")
    } else if epoch == wardroom_state::model::keys::FIRST_UNLOCK_KEY {
        "the first key is stored on the managers' disks and is not needed to unlock them".to_owned()
    } else {
        format!("no manager needs it any more, or it was never confirmed; the newest key has epoch {current}")
    }
}

type HandedOut = (Option<v1::Confidential>, Vec<v1::Confidential>);

fn handed_out(context: &Context, key: &UnlockKey, epoch: u32, form: Form) -> Result<HandedOut, Failure> {
    let confidential = |text: SecretBytes| v1::Confidential::new(text.expose().to_vec());
    match form {
        Form::Whole => Ok((Some(confidential(key.text())), Vec::new())),
        Form::Shares { shares, threshold } => {
            let shares = split(&*context.random, key, epoch, shares, threshold);
            let shares = shares.map_err(|error| Failure::invalid(error.to_string()))?;
            Ok((None, shares.iter().map(|share| confidential(share.text())).collect()))
        }
    }
}
