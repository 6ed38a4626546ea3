//! Compares the new value of a rotation with the secret's other values, for its plan.

use wardroom_api::NEW_VALUE;
use wardroom_api::v1::{CheckLevel, PlanCheck};
use wardroom_keys::SecretBytes;
use wardroom_state::model::ids::SecretId;

use crate::context::Context;
use crate::sources;
use crate::sources::identities::key_of;

/// A retired value blocks the plan instead of failing it, because a deployment asks for a plan also to learn that its
/// file has not changed.
pub(super) fn judge(context: &Context, id: &SecretId, new: &SecretBytes, erase_old: bool) -> Vec<PlanCheck> {
    let check = |level: CheckLevel, text: String| PlanCheck { level: level.into(), text };
    let mut checks = Vec::new();
    let key = key_of(context, id, new);
    let fingerprint = context.keyring.sealing_root().fingerprint(&context.config.cluster_id, id.as_str(), new);
    let works = context.replica.read(|state| {
        state.check_key_works(id, key)?;
        state.check_value_works(state.find_secret(id.as_str())?, fingerprint)
    });
    if let Err(refusal) = works {
        checks.push(check(CheckLevel::Blocked, refusal.to_string()));
    }
    let Ok(Some(current)) = sources::current(context, id) else { return checks };
    if has_private_key(&current) && !has_private_key(new) {
        let text =
            format!("{NEW_VALUE}has no private key, but the current value has one; check that no file was missing");
        checks.push(check(CheckLevel::Warn, text));
    }
    if erase_old && current.len() != new.len() && key_of(context, id, &current) == key {
        let text = format!(
            "{NEW_VALUE}differs from the current one only in what --trim removes, so the old value would not be gone; \
             provide another value, or omit --erase-old"
        );
        checks.push(check(CheckLevel::Blocked, text));
    }
    checks
}

fn has_private_key(value: &SecretBytes) -> bool {
    const END_OF_LABEL: &[u8] = b"PRIVATE KEY-----";
    value.expose().windows(END_OF_LABEL.len()).any(|part| part == END_OF_LABEL)
}
