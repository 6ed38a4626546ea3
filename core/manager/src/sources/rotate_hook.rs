//! Runs a secret's rotate hook, for its schedule or for an operator.

use wardroom_keys::SecretBytes;
use wardroom_state::model::secret::{Schedule, Secret};

use crate::context::Context;
use crate::hooks::OldValue;
use crate::secret_values::{adds_line_ending, is_blank};
use crate::sources::{equal_values, requests};
use crate::value_keys::{ValueKeys, trim_value};
use crate::wire::error::Failure;

/// Returns the value that the hook has created. The caller must store it, or [`discard`] it.
pub(crate) async fn run(context: &Context, secret: &Secret) -> Result<SecretBytes, Failure> {
    let Some(schedule @ Schedule::Hook(name)) = secret.schedule.as_deref() else {
        return Err(Failure::precondition(format!("{} has no rotate hook; provide a value", secret.name)));
    };
    requests::check_is_not_suspended(context, schedule, &format!("hook {name}"))?;
    match context.hooks.generate_with_hook(name, &secret.name).await {
        Ok(value) => {
            // Programs work with the current value, but may take the line ending of an `echo` for a part of the key.
            let current = requests::current_value(context, &secret.id).ok().flatten();
            Ok(if current.is_some_and(|current| adds_line_ending(&current, &value)) {
                trim_value(&value)
            } else {
                value
            })
        }
        Err(failure) => {
            let cleanup = discard(context, secret, &failure.output).await;
            Err(Failure::precondition(format!("hook {name}: {}{cleanup}", failure.cause)))
        }
    }
}

/// Retires a key that the hook has created but that will not be stored, because nobody else knows of it. Returns the
/// result as the end of a sentence.
pub(crate) async fn discard(context: &Context, secret: &Secret, output: &SecretBytes) -> String {
    let current = requests::current_value(context, &secret.id).ok().flatten();
    let is_in_use = current.is_some_and(|current| ValueKeys::of(&current).are_needed_by(output));
    if is_in_use || is_blank(output) || !equal_values::versions_with_value(context, output).is_empty() {
        return String::new();
    }
    let hook = context.replica.read(|state| state.retire_hooks().get(&secret.id).map(|hook| hook.name.clone()));
    let value = OldValue { secret: &secret.name, version: 0, bytes: output };
    match hook {
        Some(hook) if context.hooks.retire(&hook, value).await.is_ok() => {
            format!("; hook {hook} has retired the unused value")
        }
        _ => "; the hook wrote a value that may be valid, so revoke that at the provider".to_owned(),
    }
}
