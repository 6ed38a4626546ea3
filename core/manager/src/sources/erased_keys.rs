//! Recognizes a password or key that an operator has erased when it returns in a new value, of any secret and in any
//! format. Its leak is then open again.

use std::collections::BTreeSet;

use wardroom_keys::SecretBytes;
use wardroom_state::command::{Command, CredentialChange};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::{ErasedKey, Secret, SharedValue};
use wardroom_state::validate::SOURCE_PREFIX;

use crate::context::Context;
use crate::sources::identities::NewValue;
use crate::sources::{equal_values, issuing_source_path};
use crate::value_keys::{ValueKeys, trim_value};

/// How many keys of one value are remembered.
const KEYS_MAX: usize = 50;
/// How many leaks one value reopens, so that its log entry stays small.
const LEAKS_MAX: usize = 50;

fn fingerprint(context: &Context, key: &[u8]) -> [u8; 32] {
    context.keyring.master_key().fingerprint(&context.config.cluster_id, "erased keys", &SecretBytes::new(key.to_vec()))
}

/// The keys to remember before a version is erased. What a source has issued is withdrawn or expires instead, and a
/// source's own definition is erased whenever one of its settings changes.
pub(crate) fn of_version(context: &Context, id: &SecretId, version: u32) -> Vec<ErasedKey> {
    let is_of_source =
        |secret: &Secret| issuing_source_path(secret).is_some() || secret.name.starts_with(SOURCE_PREFIX);
    let is_exempt = context.replica.read(|state| state.secrets().get(id).is_some_and(is_of_source));
    let Some(value) = equal_values::value_of(context, id, version).filter(|_| !is_exempt) else { return Vec::new() };
    let (keys, whole) = (ValueKeys::of(&value), trim_value(&value));
    let texts = keys.certain_keys().take(KEYS_MAX).chain([whole.expose()]);
    texts.map(|text| ErasedKey { fingerprint: fingerprint(context, text), version }).collect()
}

/// The erased versions that had a key of `value`, which is meant for the secret `name`. A value without a key, such as
/// a port, counts only within that secret. A team's keys count only within the team, or it could test guesses.
pub(crate) fn found_in(context: &Context, name: &str, value: &SecretBytes) -> BTreeSet<(SecretId, u32)> {
    if context.replica.read(|state| state.erased_keys().is_empty()) {
        return BTreeSet::new();
    }
    let keys: BTreeSet<_> = ValueKeys::of(value).all_keys().map(|key| fingerprint(context, key)).collect();
    let whole = fingerprint(context, trim_value(value).expose());
    context.replica.read(|state| {
        let all = state.erased_keys().iter().flat_map(|(secret, keys)| keys.iter().map(move |key| (secret, key)));
        let team = state.teams().owner(name);
        all.filter(|(id, key)| {
            keys.contains(&key.fingerprint) || (key.fingerprint == whole && state.secret_name(id) == name)
        })
        .filter(|(id, _)| state.teams().owner(state.secret_name(id)).is_none_or(|owner| Some(owner) == team))
        .map(|(id, key)| (id.clone(), key.version))
        .collect()
    })
}

/// The commands that reopen the leaks of the erased keys in a new value of the secret `name`.
pub(crate) fn note_return(context: &Context, name: &str, number: u32, new: &NewValue<'_>) -> Vec<Command> {
    let notes = found_in(context, name, new.bytes).into_iter().take(LEAKS_MAX).map(|(secret, version)| {
        let values = vec![SharedValue { version, other_secret: new.secret.clone(), other_version: number }];
        Command::Credential(CredentialChange::NoteShared { secret, values })
    });
    notes.collect()
}
