//! Finds a credential's value in other secrets. Each secret has its own fingerprints, so this needs the plaintext.

use wardroom_keys::SecretBytes;
use wardroom_state::model::credential::Use;
use wardroom_state::model::ids::SecretId;
use wardroom_view::time;

use crate::context::Context;
use crate::sources::{identities, uses};

/// Lists the versions of other secrets that have the value of this version, and are in use.
pub(crate) fn uses_of_version(context: &Context, id: &SecretId, number: u32) -> Vec<Use> {
    let version = context.replica.read(|state| state.version(id, number).cloned());
    let Some(value) = version.and_then(|version| identities::decrypt_version(context, id, &version)) else {
        return Vec::new();
    };
    let mut uses = versions_with_value(context, &value);
    uses.retain(|reason| !matches!(reason, Use::OtherSecret { id: other, .. } if other == id));
    context
        .replica
        .read(|state| uses.retain(|reason| uses::is_used_in_other_secret(state, reason, context.time.now_ms(state))));
    uses
}

/// Lists the versions of all secrets that have or had `value`, with any line ending.
pub(super) fn versions_with_value(context: &Context, value: &SecretBytes) -> Vec<Use> {
    let length = identities::trim_value(value).len();
    let may_be_equal = |size: usize| size == value.len() || (length..=length + 2).contains(&size);
    let candidates: Vec<SecretId> = context.replica.read(|state| {
        let secrets = state.secrets().values();
        let candidates =
            secrets.filter(|secret| secret.versions.values().any(|version| may_be_equal(version.size as usize)));
        candidates.map(|secret| secret.id.clone()).collect()
    });
    let mut found = Vec::new();
    for id in candidates {
        let fingerprints = identities::fingerprint_variants(context, &id, value);
        context.replica.read(|state| {
            let Some(secret) = state.secrets().get(&id) else { return };
            for version in secret.versions.values().filter(|version| fingerprints.contains(&version.fingerprint)) {
                found.push(Use::OtherSecret { id: id.clone(), name: secret.name.to_string(), version: version.number });
            }
        });
    }
    found
}

/// The fingerprint by which a retired key is recognized in every secret.
pub(super) fn shared_fingerprint(context: &Context, value: &SecretBytes) -> [u8; 32] {
    context.keyring.master_key().fingerprint(&context.config.cluster_id, "retired keys", &identities::trim_value(value))
}

/// Returns why `value` must not be stored, if the hook of any secret has retired it.
pub(crate) fn retirement_refusal(context: &Context, value: &SecretBytes) -> Option<String> {
    if context.replica.read(|state| state.retired_keys().is_empty()) {
        return None;
    }
    let fingerprint = shared_fingerprint(context, value);
    let when = time::day_and_minute(context.replica.read(|state| state.retired_keys().get(&fingerprint).copied())?);
    Some(format!("this value was retired at its provider on {when} UTC, and no longer works; get a new one"))
}
