//! Compares the values in a stack's files with the versions of their secrets, on both kinds of cluster, so that no
//! deployment brings back a value that was replaced without saying so.

use std::collections::BTreeMap;

use wardroom_api::v1;
use wardroom_docker::earlier_values::{Replaced, replaced, restored};
use wardroom_docker::shown;
use wardroom_report::{Exit, Report};
use wardroom_spec::config_name::CONFIG;

use crate::output::check_runnable;
use crate::session::Session;
use crate::time;

/// How a file's value relates to its secret.
pub enum Comparison {
    /// The current version has the value.
    Current,
    /// The secret was rotated or revoked since the last deployment, and the file was not changed. The text says so.
    Replaced(String),
    /// The file has a new value. This is the manager's plan for it.
    Changed(Box<v1::RotateSecretResponse>),
}

/// The word for a secret or config with this name in the cluster.
pub fn noun(name: &str) -> &'static str {
    if name.starts_with(CONFIG) { "config" } else { "secret" }
}

/// `secret db` or `config site`.
pub fn subject(name: &str) -> String {
    format!("{} {}", noun(name), shown(name))
}

/// Asks the managers, who alone can compare values. Notes an earlier value. Refuses what the rotation would refuse, and
/// the old value of a revoked secret if a service needs it.
pub async fn compare(
    secret: &v1::Secret,
    value: Option<&v1::Value>,
    is_used: bool,
    session: &mut Session,
) -> Result<Comparison, Report> {
    let value = bytes(value).map(|bytes| v1::Value::from_bytes(bytes.to_vec()));
    let reference = secret.id.clone();
    let message = v1::RotateSecretRequest { reference, value, plan_only: true, if_changed: true, ..Default::default() };
    let subject = subject(&secret.name);
    let answer = session.call(message).await.map_err(|error| Report::from(error).after(&subject))?;
    // There is no plan if the current version has the value.
    let Some(plan) = &answer.plan else { return Ok(Comparison::Current) };
    let rotate = format!("`wardroom {} rotate {} FILE`", noun(&secret.name), shown(&secret.name));
    let text = match replaced(secret, plan) {
        Some(Replaced::Since(version)) => {
            format!("the file still has the value of version {version}, which has since been replaced")
        }
        Some(Replaced::Unknown(version)) => format!(
            "the secret was rotated and version {version}, which had the file's value, was deleted, so it is unknown \
             whether the file has changed"
        ),
        None => {
            check_runnable(plan).map_err(|report| report.after(&subject))?;
            if let Some(version) = restored(secret, plan) {
                let is_gone = secret.version(version).is_some_and(|it| !it.has_value());
                let gone = if is_gone {
                    "; that version was revoked or destroyed, so rotate the secret if the value has leaked"
                } else {
                    ""
                };
                let text =
                    format!("the file has the value of version {version} again, and that value becomes current{gone}");
                session.output.note(&format!("{subject}: {text}"));
            }
            return Ok(Comparison::Changed(Box::new(answer)));
        }
    };
    if secret.current == 0 && is_used {
        let hint =
            format!("nothing was changed; put a new value in the file, run {rotate} with that file, then deploy again");
        return Err(Report::new(Exit::Conflict, format!("{subject} is revoked: {text}")).hint(hint));
    }
    let text = match secret.current {
        0 => format!("{text}; the secret is revoked"),
        current => format!("{text}; version {current} remains current"),
    };
    session.output.note(&format!("{subject}: {text}; to use the file's value, run {rotate}"));
    Ok(Comparison::Replaced(text))
}

pub fn bytes(value: Option<&v1::Value>) -> Option<&[u8]> {
    match value?.source.as_ref()? {
        v1::value::Source::Bytes(bytes) => Some(bytes),
        _ => None,
    }
}

/// Notes the new secrets whose names had a value that was replaced. A removed secret leaves nothing to compare the file
/// with, only its audit records.
pub async fn note_removed(new_names: &[&str], session: &mut Session) -> Result<(), Report> {
    if new_names.iter().all(|name| name.starts_with(CONFIG)) {
        return Ok(());
    }
    let (_, records) = session.list::<v1::AuditRecord>(v1::ListRequest::default()).await?;
    let last_changes = last_changes(&records);
    for name in new_names.iter().filter(|name| !name.starts_with(CONFIG)) {
        let last = last_changes.get(&name.to_ascii_lowercase());
        let Some(record) = last.filter(|record| record.action != "secret.create") else { continue };
        let verb = if record.action == "secret.revoke" { "revoked" } else { "rotated" };
        session.output.note(&format!(
            "secret {name} was {verb} at {} and then removed; it is re-created from the file, which may still contain \
             the old value",
            time::rfc3339(record.at_ms)
        ));
    }
    Ok(())
}

/// The last creation, rotation or revocation of each secret, by its name in lower case. The records are oldest first.
fn last_changes(records: &[v1::AuditRecord]) -> BTreeMap<String, &v1::AuditRecord> {
    let actions = ["secret.create", "secret.rotate", "secret.revoke"];
    let changes = records.iter().filter(|record| actions.contains(&record.action.as_str()));
    changes.map(|record| (record.object_name().to_ascii_lowercase(), record)).collect()
}

/// Summarizes a manager's plan in one line.
pub fn summary(plan: Option<&v1::Plan>) -> String {
    let steps = plan.into_iter().flat_map(|plan| &plan.steps);
    steps.map(|step| format!("{}: {}", step.subject, step.detail)).collect::<Vec<_>>().join("; ")
}
