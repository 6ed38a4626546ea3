//! Compares the secret values in a stack's files with the versions that the cluster stores.
//!
//! Suppose a secret was rotated, and someone then deploys the stack again with the old file. Without this comparison,
//! the deployment would silently bring back the replaced value.

use std::collections::BTreeMap;

use wardroom_api::v1;
use wardroom_docker::display_name;
use wardroom_docker::earlier_values::{Replaced, reason_to_skip_deployment, restored_version};
use wardroom_report::{Exit, Report};
use wardroom_spec::compose::{NAMESPACE_LABEL, Stack};
use wardroom_spec::config_name::CONFIG_PREFIX;

use crate::output::{check_runnable, warn_about_value};
use crate::session::Session;
use crate::time;

/// How the value in a stack's file compares with the versions of the existing secret.
pub enum Comparison {
    /// The secret's current version already has the value from the stack's file.
    Current,
    /// The secret was rotated or revoked since the last deployment, and the stack's file with its value is not known to
    /// have changed, so that value isn't deployed. The string explains this to the user.
    FileOutdated(String),
    /// The file has a new value. The response contains the manager's plan for the rotation.
    Changed(Box<v1::RotateSecretResponse>),
}

/// Returns `config` or `secret`, depending on the prefix of the name under which the cluster stores the object.
pub fn noun(name: &str) -> &'static str {
    if name.starts_with(CONFIG_PREFIX) { "config" } else { "secret" }
}

/// Names a secret or config in a message, for example `secret db` or `config site`.
pub fn subject(name: &str) -> String {
    format!("{} {}", noun(name), display_name(name))
}

/// Asks the managers to compare `value`, which comes from a stack's file, with the versions of `secret`. Prints a note
/// if the file has the value of an earlier version, or if the secret keeps a newer value than the file's.
///
/// Fails if the managers would refuse a rotation to this value. Also fails if the secret is revoked, the file still has
/// the old value, and one of the stack's services needs the secret (`is_used`).
pub async fn compare(
    secret: &v1::Secret,
    value: Option<&v1::Value>,
    is_used: bool,
    session: &mut Session,
) -> Result<Comparison, Report> {
    let value = value_bytes(value).map(|bytes| v1::Value::from_bytes(bytes.to_vec()));
    let reference = secret.id.clone();
    let message = v1::RotateSecretRequest { reference, value, plan_only: true, if_changed: true, ..Default::default() };
    let subject = subject(&secret.name);
    let answer = session.call(message).await.map_err(|error| Report::from(error).with_context(&subject))?;
    // The managers return no plan if the current version already has this value.
    let Some(plan) = &answer.plan else { return Ok(Comparison::Current) };

    let rotate = format!("`wardroom {} rotate {} FILE`", noun(&secret.name), display_name(&secret.name));
    let reason_to_keep = match reason_to_skip_deployment(secret, plan) {
        Some(Replaced::Since(number))
            if secret.current > 0
                && secret.version(number).is_some_and(|old| old.state() == v1::VersionState::Revoked) =>
        {
            let text = format!("{subject}: the file has the value of the revoked version {number}");
            return Err(Report::new(Exit::Conflict, text).hint("nothing was changed; put another value in the file"));
        }
        Some(Replaced::Since(number)) if (1..number).contains(&secret.current) => {
            let text = format!("{subject}: the file has the value of version {number}, which was rolled back");
            return Err(Report::new(Exit::Conflict, text).hint("nothing was changed; put another value in the file"));
        }
        Some(Replaced::Since(version)) => {
            format!("the file still has the value of version {version}, which has since been replaced")
        }
        Some(Replaced::Unknown(version)) if secret.current == 0 => {
            format!("the file may still have the value of the deleted version {version}")
        }
        Some(Replaced::Unknown(version)) => {
            let text = format!("{subject}: the file may still have the value of the deleted version {version}");
            return Err(Report::new(Exit::Conflict, text).hint(format!(
                "nothing was changed; if the file has a new value, run {rotate}; to keep the current one, replace \
                 `file` with `external: true` and `name: {}`",
                display_name(&secret.name)
            )));
        }
        None => {
            check_runnable(plan).map_err(|report| report.with_context(&subject))?;
            warn_about_value(&subject, plan, &session.output);
            if let Some(version) = restored_version(secret, plan) {
                note_restored_value(secret, version, session);
            }
            return Ok(Comparison::Changed(Box::new(answer)));
        }
    };

    let is_revoked = secret.current == 0;
    if is_revoked && is_used {
        let hint =
            format!("nothing was changed; put a new value in the file, run {rotate} with that file, then deploy again");
        return Err(Report::new(Exit::Conflict, format!("{subject} is revoked: {reason_to_keep}")).hint(hint));
    }
    let text = if is_revoked {
        format!("{reason_to_keep}; the secret is revoked")
    } else {
        format!("{reason_to_keep}; version {} remains current", secret.current)
    };
    session.output.note(&format!("{subject}: {text}; to use the file's value, unless it has leaked, run {rotate}"));
    Ok(Comparison::FileOutdated(text))
}

/// Tells the user that the deployment makes the value of an earlier version current again.
fn note_restored_value(secret: &v1::Secret, number: u32, session: &Session) {
    let was_destroyed = secret.version(number).is_some_and(|version| !version.has_value());
    let warning = if was_destroyed {
        "; that version was revoked or destroyed, so rotate the secret if the value has leaked"
    } else {
        ""
    };
    let subject = subject(&secret.name);
    let text = format!("the file has the value of version {number} again, and that value becomes current{warning}");
    session.output.note(&format!("{subject}: {text}"));
}

/// Returns the bytes of a value, or `None` if the managers are to generate or fetch it.
pub fn value_bytes(value: Option<&v1::Value>) -> Option<&[u8]> {
    match value?.source.as_ref()? {
        v1::value::Source::Bytes(bytes) => Some(bytes),
        _ => None,
    }
}

/// Prints a note for each secret that we are about to create, if a secret of that name was earlier rotated or revoked
/// and then removed. The user's file may still contain the old, replaced value.
///
/// We have to search the audit log for this, because the removed secret has no versions left to compare with.
/// So a revoked secret is refused. `owner_label` marks the secrets of the stack or environment.
pub async fn check_recreated_secrets(
    new_names: &[&str],
    owner_label: &str,
    session: &mut Session,
) -> Result<(), Report> {
    if new_names.iter().all(|name| name.starts_with(CONFIG_PREFIX)) {
        return Ok(());
    }
    let (_, records) = session.list::<v1::AuditRecord>(v1::ListRequest::default()).await?;
    let last_changes = last_changes(&records);
    for name in new_names.iter().filter(|name| !name.starts_with(CONFIG_PREFIX)) {
        let Some(record) = last_changes.get(&name.to_ascii_lowercase()) else { continue };
        if record.action == "secret.create" {
            continue;
        }
        if record.action == "secret.revoke" {
            let text = format!("secret {name} was revoked and then removed, and the file may still have its value");
            let create = format!("wardroom secret create --label {owner_label} {name} FILE");
            let hint = format!("nothing was changed; first run `{create}`, where FILE has only a new value");
            return Err(Report::new(Exit::Conflict, text).hint(hint));
        }
        session.output.note(&format!(
            "secret {name} was rotated at {} and then removed; it is re-created from the file, which may still contain \
             the old value",
            time::rfc3339(record.at_ms)
        ));
    }
    Ok(())
}

pub fn owner_label(stack: &Stack) -> String {
    let name = stack.secrets.iter().find_map(|secret| secret.labels.get(NAMESPACE_LABEL));
    format!("{NAMESPACE_LABEL}={}", name.map_or("STACK", String::as_str))
}

/// Finds the last creation, rotation or revocation of each secret, by lowercase name. `records` must be oldest first.
fn last_changes(records: &[v1::AuditRecord]) -> BTreeMap<String, &v1::AuditRecord> {
    let actions = ["secret.create", "secret.rotate", "secret.revoke"];
    let changes = records.iter().filter(|record| actions.contains(&record.action.as_str()));
    // A later record replaces an earlier one with the same name.
    changes.map(|record| (record.object_name().to_ascii_lowercase(), record)).collect()
}

/// Summarizes a manager's plan in one line.
pub fn summary(plan: Option<&v1::Plan>) -> String {
    let Some(plan) = plan else { return String::new() };
    plan.steps
        .iter()
        .map(|step| format!("{}: {}", step.subject, step.detail))
        .chain(plan.outages())
        .collect::<Vec<_>>()
        .join("; ")
}
