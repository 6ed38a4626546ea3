//! Finds the other secrets that use a value which an operator is about to replace or destroy.

use wardroom_state::Feature;
use wardroom_state::command::{Command, CredentialChange};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::{SharedValue, is_sensitive};
use wardroom_state::validate::CONFIG_PREFIX;

use crate::auth::member::Member;
use crate::control::call::Call;
use crate::sources::equal_values;

/// Compares the selected versions with other secrets. For a member, these are only those of its team, because it could
/// otherwise test guesses of foreign values.
pub(super) fn find(call: &Call, id: &SecretId, is_selected: impl Fn(u32) -> bool) -> Vec<SharedValue> {
    let versions: Vec<u32> = call.replica.read(|state| {
        let secret = state
            .secrets()
            .get(id)
            .filter(|secret| is_sensitive(&secret.labels) && !secret.name.starts_with(CONFIG_PREFIX));
        secret.iter().flat_map(|secret| secret.versions.keys().copied()).collect()
    });
    let selected = versions.into_iter().filter(|version| is_selected(*version));
    let mut found: Vec<SharedValue> = selected.flat_map(|version| equal_values::find(call, id, version)).collect();
    found.retain(|shared| shared.other_secret != *id || !is_selected(shared.other_version));
    call.replica.read(|state| {
        if let Some(member) = Member::for_caller(state, &call.caller) {
            found.retain(|shared| member.owns(state.secret_name(&shared.other_secret)));
        }
    });
    found
}

/// The warnings for a plan. `effect` says what happens if the value is a credential.
pub(super) fn warnings(call: &Call, id: &SecretId, shared: &[SharedValue], effect: &str) -> Vec<String> {
    call.replica.read(|state| {
        let warnings = shared.iter().map(|shared @ SharedValue { version, other_secret, .. }| {
            let is_used = equal_values::as_use(state, shared, state.at_ms()).is_some();
            let effect =
                if is_used && state.has_working_credential(id, *version) { effect } else { "is not erased there" };
            let holder = match state.secrets().get(other_secret) {
                Some(other) if other.id == *id => format!("v{}, in another form,", shared.other_version),
                Some(other) => format!("the secret {}", other.name),
                None => "a reader of a removed secret".to_owned(),
            };
            format!("{holder} also has the value of v{version}, which {effect}")
        });
        warnings.collect()
    })
}

/// The command that keeps the leak report open while the other secrets have the value.
pub(super) fn record_command(call: &Call, id: &SecretId, values: Vec<SharedValue>) -> Option<Command> {
    let is_needed = !values.is_empty() && call.replica.read(|state| state.supports(Feature::SHARED_VALUES));
    is_needed.then(|| Command::Credential(CredentialChange::NoteShared { secret: id.clone(), values }))
}
