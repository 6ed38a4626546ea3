//! Fits a suggested command to its object and to the caller, so that it works as it is typed.

use std::borrow::Cow;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Caller, Grant, OnChange, OperatorRole, Secret};

use crate::sources;

/// The beginnings of the suggested commands that only admins may run.
const ADMIN_COMMANDS: [&str; 14] = [
    "alert add",
    "alert test",
    "backup schedule",
    "node demote",
    "node rm",
    "node update",
    "operator renew",
    "secret update --retire-hook",
    "secret write-off",
    "source add",
    "swarm dek --rotate",
    "swarm join-token",
    "swarm unlock",
    "swarm update",
];
/// The beginnings of the suggested commands that a Docker Swarm refuses for a secret that is synced into it.
const VALUE_COMMANDS: [&str; 4] = ["secret rotate", "secret revoke", "secret prune", "secret rm"];

/// Adds a clause to `text` if the caller cannot run `command`. `secret_id` is the secret that both are about, if any.
pub(crate) fn explain_obstacle(view: &ClusterView, secret_id: Option<&str>, command: &mut String, text: &mut String) {
    let starts_with_any = |prefixes: &[&str]| {
        command.strip_prefix("wardroom ").is_some_and(|line| prefixes.iter().any(|prefix| line.starts_with(prefix)))
    };
    let is_synced = secret_id.and_then(|id| view.secrets.get(id)).is_some_and(|secret| secret.is_synced);
    let role = view.caller.as_ref().map(Caller::role);
    let clause = if is_synced && starts_with_any(&VALUE_COMMANDS) {
        "wardroom help sync".clone_into(command);
        "change the secret in the cluster that syncs it"
    } else if matches!(role, Some(OperatorRole::Viewer | OperatorRole::Operator)) && starts_with_any(&ADMIN_COMMANDS) {
        "the command needs an admin"
    } else {
        return;
    };
    *text = if text.is_empty() { clause.to_owned() } else { format!("{text}; {clause}") };
}

/// Says how to give `secret rotate` the secret's next value, or returns `None` if it needs none.
///
/// Only a generated value can be replaced by another one. Any other is probably checked by some other system.
pub fn how_to_supply_value(secret: &Secret) -> Option<String> {
    if let Some(follow) = sources::external_source_settings(secret) {
        return (follow.every_ms > 0).then(|| format!("first change the value at {}", follow.from));
    }
    if sources::rotate_hook(secret).is_some() {
        return None;
    }
    let generated = secret.current_version().filter(|version| version.generated && secret.credentials.is_empty());
    let generate = generated.map_or_default(|version| format!("--generate {}, ", version.size));
    Some(format!("add the new value to the command: {generate}a FILE, or - to type or pipe it"))
}

/// The argument of `--secret-add` that gives a service the same file as `grant`, with the current version.
pub(crate) fn unpinned_grant(grant: &Grant) -> String {
    let Grant { secret_name, target, uid, gid, mode, signal, .. } = grant;
    let on_change = match grant.on_change() {
        OnChange::Signal => format!(",on-change=signal:{signal}"),
        OnChange::Restart => ",on-change=restart".to_owned(),
        OnChange::Swap => ",on-change=swap".to_owned(),
        _ => String::new(),
    };
    quoted(&format!("source={secret_name},target={target},uid={uid},gid={gid},mode={mode:04o}{on_change}")).into_owned()
}

/// Quotes an argument for a shell, unless it contains only characters that are safe without quotes.
pub fn quoted(argument: &str) -> Cow<'_, str> {
    let is_safe = argument.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_=,.:/@%+".contains(&byte));
    if is_safe && !argument.is_empty() {
        return Cow::Borrowed(argument);
    }
    shlex::try_quote(argument).unwrap_or_default()
}
