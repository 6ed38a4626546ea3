//! Finds the other secrets and the settings that have a value which an operator is about to replace or destroy.

use std::collections::BTreeMap;

use wardroom_api::ValueCheck;
use wardroom_keys::SecretBytes;
use wardroom_state::Feature;
use wardroom_state::command::{Command, CredentialChange};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::{ErasedKey, Secret, SharedSetting, SharedValue, is_sensitive};
use wardroom_state::validate::CONFIG_PREFIX;
use wardroom_view::copies::abbreviated_list;

use crate::auth::member::Member;
use crate::control::call::Call;
use crate::sources::{equal_values, erased_keys, identities};

/// How many keys one log entry has. Those of the newest versions come first.
const KEYS_MAX: usize = 2_000;

/// Where else the values of a secret are.
pub(super) struct Elsewhere {
    values: Vec<SharedValue>,
    settings: Vec<SharedSetting>,
    /// For finding them in later values.
    keys: Vec<ErasedKey>,
}

impl Elsewhere {
    /// Adds the version that is about to be created, if it keeps a key of the current one.
    pub(super) fn add_successor(&mut self, call: &Call, id: &SecretId, new: &SecretBytes) {
        let numbers = call.replica.read(|state| {
            let secret = state.secrets().get(id).filter(|secret| is_compared(secret))?;
            Some((secret.current?, state.next_version(secret).ok()?.0))
        });
        if let Some((version, other_version)) = numbers
            && equal_values::is_key_kept(call, id, version, new)
        {
            self.values.push(SharedValue { version, other_secret: id.clone(), other_version });
        }
    }
}

fn is_compared(secret: &Secret) -> bool {
    is_sensitive(&secret.labels) && !secret.name.starts_with(CONFIG_PREFIX)
}

/// Compares the selected versions with other secrets and with the settings of services.
pub(super) fn find(call: &Call, id: &SecretId, is_selected: impl Fn(u32) -> bool) -> Elsewhere {
    let versions: Vec<u32> = call.replica.read(|state| {
        let secret = state.secrets().get(id).filter(|secret| is_compared(secret));
        secret.iter().flat_map(|secret| secret.versions.keys().copied()).collect()
    });
    let selected = || versions.iter().copied().filter(|version| is_selected(*version));
    let mut values: Vec<_> = selected().flat_map(|version| equal_values::find(call, id, version)).collect();
    values.retain(|shared| shared.other_secret != *id || !is_selected(shared.other_version));
    let settings: Vec<_> = selected().flat_map(|version| equal_values::settings(call, id, version)).collect();
    let keys = selected().rev().flat_map(|version| erased_keys::of_version(call, id, version)).take(KEYS_MAX).collect();
    Elsewhere { values, settings, keys }
}

/// The warnings for a plan. `effect` says what happens if the value is a credential.
pub(super) fn warnings(call: &Call, id: &SecretId, found: &Elsewhere, effect: &str) -> Vec<String> {
    call.replica.read(|state| {
        let effect_on = |version, is_used| {
            if is_used && state.has_working_credential(id, version) { effect } else { "is not erased there" }
        };
        let member = Member::for_caller(state, &call.caller);
        let mut holders: BTreeMap<(u32, &str), Vec<String>> = BTreeMap::new();
        for shared in found.values.iter().filter(|shared| member.is_none_or(|member| member.sees_value(shared))) {
            let is_used = equal_values::as_use(state, shared, state.at_ms()).is_some();
            let holder = match state.secrets().get(&shared.other_secret) {
                Some(other) if other.id == *id => format!("v{}, in another form,", shared.other_version),
                Some(other) => format!("the secret {}", other.name),
                None => "a reader of a removed secret".to_owned(),
            };
            holders.entry((shared.version, effect_on(shared.version, is_used))).or_default().push(holder);
        }
        for shared in found.settings.iter().filter(|shared| member.is_none_or(|member| member.sees_setting(shared))) {
            holders
                .entry((shared.version, effect_on(shared.version, true)))
                .or_default()
                .extend(state.describe_setting(shared));
        }
        let warnings = holders.into_iter().filter(|(_, names)| !names.is_empty()).map(|((version, effect), names)| {
            let verb = if names.len() == 1 { "has" } else { "have" };
            format!("{} also {verb} the value or a key of v{version}, which {effect}", abbreviated_list(&names))
        });
        warnings.collect()
    })
}

/// The warnings for a new value that has an erased key. A value that the secret has had itself gets another warning.
pub(super) fn return_warnings(call: &Call, id: &SecretId, value: &SecretBytes) -> Vec<String> {
    let name = call.replica.read(|state| state.secret_name(id).to_owned());
    let (found, equal) = (erased_keys::found_in(call, &name, value), identities::fingerprint_variants(call, id, value));
    call.replica.read(|state| {
        let member = Member::for_caller(state, &call.caller);
        let warnings = found.iter().filter_map(|(secret, number)| {
            let (name, version) = (state.secret_name(secret), state.version(secret, *number)?);
            let is_visible = member.as_ref().is_none_or(|member| member.owns(name));
            (is_visible && version.encrypted.is_none() && !equal.contains(&version.fingerprint)).then(|| {
                let problem = format!("has a password or key of {name}@{number}, which was revoked or erased");
                ValueCheck::Problem(&problem).to_string()
            })
        });
        warnings.collect()
    })
}

/// The commands that keep the leak report open while the value is in those places.
pub(super) fn record_commands(call: &Call, id: &SecretId, found: Elsewhere) -> Vec<Command> {
    let Elsewhere { values, settings, keys } = found;
    let mut changes = Vec::new();
    if !keys.is_empty() {
        changes.push(CredentialChange::NoteErased { secret: id.clone(), keys });
    }
    if !values.is_empty() {
        changes.push(CredentialChange::NoteShared { secret: id.clone(), values });
    }
    if !settings.is_empty() {
        changes.push(CredentialChange::NoteSettings { secret: id.clone(), settings });
    }
    let is_supported = call.replica.read(|state| state.supports(Feature::SHARED_VALUES));
    changes.into_iter().filter(|_| is_supported).map(Command::Credential).collect()
}
