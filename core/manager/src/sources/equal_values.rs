//! Finds a credential's value in other secrets. Each secret has its own fingerprints, so this needs the plaintext.

use std::collections::BTreeSet;

use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::model::credential::{Identity, Use};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::{SharedSetting, SharedValue, Version};
use wardroom_view::time;

use crate::context::Context;
use crate::sources::{identities, issuing_source_path, uses};
use crate::value_keys::{ValueKeys, trim_value};

/// How many other versions are listed for one value.
const OTHERS_MAX: usize = 20;

/// Lists the versions that are stored or in use, and have the value of this version in another secret, or its keys
/// in another form, such as a password in a URL. Those in use come first.
pub(crate) fn find(context: &Context, id: &SecretId, version: u32) -> Vec<SharedValue> {
    let Some(value) = value_of(context, id, version) else { return Vec::new() };
    let others = versions_with_value(context, &value).into_iter().filter(|(other, _)| other != id);
    let others: BTreeSet<_> = others.chain(versions_with_keys(context, id, version, &value)).collect();
    let shared =
        others.into_iter().map(|(other_secret, other_version)| SharedValue { version, other_secret, other_version });
    context.replica.read(|state| {
        let (used, unused): (Vec<_>, Vec<_>) =
            shared.partition(|shared| as_use(state, shared, context.time.now_ms(state)).is_some());
        let kept = unused
            .into_iter()
            .filter(|shared| state.version_with_value(&shared.other_secret, shared.other_version).is_some());
        used.into_iter().chain(kept).take(OTHERS_MAX).collect()
    })
}

/// Lists the variables and arguments of services that contain this version.
pub(crate) fn settings(context: &Context, id: &SecretId, version: u32) -> Vec<SharedSetting> {
    let Some(keys) = value_of(context, id, version).map(|value| ValueKeys::of(&value)) else { return Vec::new() };
    let services = context.replica.read(|state| state.services().clone());
    let texts = services.values().flat_map(|service| service.spec.run.texts().map(move |(_, text)| (service, text)));
    texts
        .filter(|(_, text)| keys.has_any_in(text))
        .take(OTHERS_MAX)
        .map(|(service, text)| SharedSetting { version, service: service.id.clone(), text: text.clone() })
        .collect()
}

/// Whether `new`, the successor of this version, keeps one of its passwords or keys.
pub(crate) fn is_key_kept(context: &Context, id: &SecretId, version: u32, new: &SecretBytes) -> bool {
    let old = value_of(context, id, version).filter(|old| !trim_value(old).equals(trim_value(new).expose()));
    old.is_some_and(|old| key_test(context, id, ValueKeys::of(&old))(new))
}

/// Returns a test for values that have one of the `keys` of the secret `id`. The values that a source issues have one
/// password or key each, and whatever else they have in common is not secret.
fn key_test(context: &Context, id: &SecretId, keys: ValueKeys) -> impl Fn(&SecretBytes) -> bool {
    let is_issued = context.replica.read(|state| state.secrets().get(id).and_then(issuing_source_path).is_some());
    move |other| if is_issued { keys.are_all_in(other) } else { keys.leak_with(other) }
}

/// Only the secret's own versions, and values that are longer than a key, are decrypted. That spares the many values
/// that were generated alike.
fn versions_with_keys(context: &Context, id: &SecretId, version: u32, value: &SecretBytes) -> Vec<(SecretId, u32)> {
    let (keys, equal) = (ValueKeys::of(value), versions_in(context, id, value));
    let key_size = keys.min_size();
    let has_keys = key_test(context, id, keys);
    let is_candidate = |secret: &SecretId, other: &Version| {
        if secret == id {
            return other.number != version && !equal.contains(&other.number);
        }
        other.size as usize > key_size || (other.size as usize == key_size && key_size != value.len())
    };
    let mut found: Vec<(SecretId, u32)> = context.replica.read(|state| {
        let all =
            state.secrets().iter().flat_map(|(id, secret)| secret.versions.values().map(move |other| (id, other)));
        all.filter(|(id, other)| is_candidate(id, other)).map(|(id, other)| (id.clone(), other.number)).collect()
    });
    found.retain(|(id, number)| value_of(context, id, *number).is_some_and(|other| has_keys(&other)));
    found
}

/// Lists the versions in use, of any secret, that have a key of this version in another format or beside other fields.
/// A retire hook gets the whole value, and may revoke any key in it.
pub(super) async fn uses_of_keys_in(context: &Context, id: &SecretId, version: u32) -> Vec<Use> {
    let Some(keys) = value_of(context, id, version).map(|value| ValueKeys::of(&value)) else { return Vec::new() };

    let ids: Vec<SecretId> = context.replica.read(|state| state.secrets().keys().cloned().collect());
    let mut uses = Vec::new();
    for secret in ids.iter().filter_map(|id| context.replica.read(|state| state.secrets().get(id).cloned())) {
        for other in secret.versions.values().filter(|other| (&secret.id, other.number) != (id, version)) {
            if identities::decrypt_version(context, &secret.id, other).is_some_and(|value| keys.are_needed_by(&value)) {
                let shared = SharedValue { version, other_secret: secret.id.clone(), other_version: other.number };
                uses.extend(context.replica.read(|state| as_use(state, &shared, context.time.now_ms(state))));
            }
        }
        tokio::task::coop::consume_budget().await;
    }
    uses
}

pub(super) fn value_of(context: &Context, id: &SecretId, version: u32) -> Option<SecretBytes> {
    let stored = context.replica.read(|state| state.version(id, version).cloned())?;
    identities::decrypt_version(context, id, &stored)
}

/// The reason to keep a credential working, if the other secret's version is in use.
pub(crate) fn as_use(state: &State, shared: &SharedValue, now_ms: i64) -> Option<Use> {
    let (id, version) = (shared.other_secret.clone(), shared.other_version);
    let Some(other) = state.secrets().get(&id) else {
        let location = uses::memory_copy_of(state, &id, version)?.location();
        return Some(Use::RemovedSecret { id, version, location });
    };
    let reason = Use::OtherSecret { id, name: other.name.to_string(), version };
    uses::is_used_in_other_secret(state, &reason, now_ms).then_some(reason)
}

/// Lists the versions of all secrets that have or had `value`, with any line ending.
pub(super) fn versions_with_value(context: &Context, value: &SecretBytes) -> Vec<(SecretId, u32)> {
    let length = trim_value(value).len();
    let may_be_equal = |size: usize| size == value.len() || (length..=length + 2).contains(&size);
    let candidates: Vec<SecretId> = context.replica.read(|state| {
        let secrets = state.secrets().values();
        let candidates =
            secrets.filter(|secret| secret.versions.values().any(|version| may_be_equal(version.size as usize)));
        candidates.map(|secret| secret.id.clone()).collect()
    });
    candidates
        .iter()
        .flat_map(|id| versions_in(context, id, value).into_iter().map(|number| (id.clone(), number)))
        .chain(removed_versions_with_value(context, value))
        .collect()
}

/// Lists the versions of removed secrets that had `value`, as long as programs may have them.
fn removed_versions_with_value(context: &Context, value: &SecretBytes) -> impl Iterator<Item = (SecretId, u32)> {
    let versions: BTreeSet<_> = context.replica.read(|state| {
        let copies = state.memory_copies_of_removed_secrets();
        copies.filter_map(|(key, copy)| Some((key.secret.clone(), key.version, copy.fingerprint?))).collect()
    });
    versions
        .into_iter()
        .filter(|(id, _, fingerprint)| identities::fingerprint_variants(context, id, value).contains(fingerprint))
        .map(|(id, version, _)| (id, version))
}

/// Lists the versions of one secret that have or had `value`, with any line ending.
pub(super) fn versions_in(context: &Context, id: &SecretId, value: &SecretBytes) -> Vec<u32> {
    let fingerprints = identities::fingerprint_variants(context, id, value);
    context.replica.read(|state| {
        let versions = state.secrets().get(id).into_iter().flat_map(|secret| secret.versions.values());
        versions.filter(|version| fingerprints.contains(&version.fingerprint)).map(|version| version.number).collect()
    })
}

/// The fingerprints by which a retired key is recognized in every secret: that of the value, and that of the only key
/// in it, which is the same in every format.
pub(super) fn shared_fingerprints(context: &Context, value: &SecretBytes) -> BTreeSet<[u8; 32]> {
    let key = ValueKeys::of(value).only_token().map(|key| SecretBytes::new(key.to_vec()));
    let fingerprint = |text| context.keyring.master_key().fingerprint(&context.config.cluster_id, "retired keys", text);
    key.iter().chain([&trim_value(value)]).map(fingerprint).collect()
}

/// Returns why `value` must not be stored, if the hook of any secret has retired it.
pub(crate) fn retirement_refusal(context: &Context, value: &SecretBytes) -> Option<String> {
    let is_being_retired = context.replica.read(|state| {
        let mut running = state.credentials().filter(|(_, credential)| credential.is_running);
        running.any(|(key, credential)| {
            credential.identity == Identity::Key(identities::key_fingerprint(context, &key.secret, value))
        })
    });
    if is_being_retired {
        return Some("this value is being retired at its provider; get a new one".to_owned());
    }
    if context.replica.read(|state| state.retired_keys().is_empty()) {
        return None;
    }
    let fingerprints = shared_fingerprints(context, value);
    let retired_at_ms =
        context.replica.read(|state| fingerprints.iter().find_map(|key| state.retired_keys().get(key).copied()))?;
    let when = time::day_and_minute(retired_at_ms);
    Some(format!("this value was retired at its provider on {when} UTC, and no longer works; get a new one"))
}
