//! Describes a secret's rotation schedule, and implements `secret update` and `prune`.

use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;
use wardroom_api::VersionScope;
use wardroom_api::v1::PlanAction;
use wardroom_api::v1::{self, Kind, schedule};
use wardroom_report::Report;
use wardroom_spec::duration;
use wardroom_view::copies;
use wardroom_view::copies::Copies;
use wardroom_view::credentials;
use wardroom_view::format::count;
use wardroom_view::secrets::version_names;

use super::create::RotationSchedule;
use super::requests::{external_source_settings, update_request};
use super::{check_expiry_supported, check_retire_hook_supported, check_schedule_supported};
use super::{note_if_expired, secret_unless_version_name};
use crate::nouns::secret::requests::prune_request;
use crate::output::Ask;
use crate::output::Plan;
use crate::session::{Calls, Session};
use crate::time::Expiry;

/// The labels and policy to change. Omitted options change nothing.
#[derive(Debug, Args)]
pub struct SecretUpdate {
    /// Add or change a label (repeatable)
    #[arg(long, value_name = "k=v")]
    pub label_add: Vec<String>,
    /// Remove a label (repeatable)
    #[arg(long, value_name = "k")]
    pub label_rm: Vec<String>,
    /// Warn or rotate when the current version reaches this age, e.g. 90d; 0 for never
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub max_age: Option<Duration>,
    /// Set when the current value expires, e.g. 2027-03-01, 90d or never
    #[arg(long, value_name = "DATE|DURATION", value_parser = Expiry::parse)]
    pub expires: Option<Expiry>,
    /// Set the number of old versions to keep for rollback
    #[arg(long, value_name = "N")]
    pub keep: Option<u32>,
    /// Destroy old versions after this time, e.g. 30d; 0 for never
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub keep_for: Option<Duration>,
    #[command(flatten)]
    pub schedule: RotationSchedule,
    /// Turn automatic rotation off
    #[arg(long, conflicts_with_all = ["rotate_generate", "rotate_hook", "rotate_hours", "from"])]
    pub rotate_off: bool,
    /// After a rotation, run this hook to revoke the old value with its provider
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub retire_hook: Option<String>,
    /// Remove the retire hook; old values that it has not yet revoked stay valid
    #[arg(long, conflicts_with = "retire_hook")]
    pub retire_off: bool,
    /// Erase the secret from a worker that has been disconnected for this long
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub lease: Option<Duration>,
    /// Id, name or unique id prefix
    #[arg(value_name = "NAME")]
    pub reference: String,
}

#[derive(Debug, Args)]
pub struct SecretPrune {
    /// Keep the N newest old versions
    #[arg(long, value_name = "N")]
    pub keep: Option<u32>,
    /// Destroy only versions that were replaced more than this long ago, e.g. 30d
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub older_than: Option<Duration>,
    /// Secret ids or names (default: all)
    #[arg(value_name = "SECRET")]
    pub references: Vec<String>,
}

/// Summarizes how a secret is rotated. For example, `90d, hook vault` means that the hook `vault` supplies a new value
/// every 90 days, and `90d, manual` means that the user has to. The text is empty if the secret has neither a schedule
/// nor a maximum age.
pub fn schedule_text(secret: &v1::Secret) -> String {
    let age = duration_text(secret.max_age_ms);
    let hours = if secret.rotate_hours.is_empty() { String::new() } else { format!(", {}", secret.rotate_hours) };
    let suffix = if secret.schedule_error.is_empty() { hours } else { format!("{hours}, failed") };
    match schedule_source(secret) {
        Some(schedule::Source::Generate(characters)) => format!("{age}, {characters} generated{suffix}"),
        Some(schedule::Source::Hook(name)) => format!("{age}, hook {name}{suffix}"),
        Some(schedule::Source::Follow(follow)) => format!("from {}{suffix}", follow.from),
        None if secret.max_age_ms == 0 => String::new(),
        None => format!("{age}, manual"),
    }
}

/// Like [`schedule_text`], but also shows the maximum age of a secret whose source is a database or a CA. The managers
/// do not poll such a source; they request a new value when the current one reaches that age.
pub fn schedule_text_with_interval(secret: &v1::Secret) -> String {
    match schedule_source(secret) {
        // `every_ms` is the polling interval, and is 0 for a source that is not polled.
        Some(schedule::Source::Follow(follow)) if follow.every_ms == 0 && secret.max_age_ms > 0 => {
            format!("{}, {}", duration_text(secret.max_age_ms), schedule_text(secret))
        }
        _ => schedule_text(secret),
    }
}

fn schedule_source(secret: &v1::Secret) -> Option<&schedule::Source> {
    secret.schedule.as_ref()?.source.as_ref()
}

/// Formats whole days as `90d`, and other durations as Docker does.
fn duration_text(milliseconds: u64) -> String {
    const DAY_MS: u64 = 86_400_000;
    match (milliseconds / DAY_MS, milliseconds % DAY_MS) {
        (days, 0) if days > 0 => format!("{days}d"),
        _ => duration::format(milliseconds),
    }
}

/// Formats a time limit given in milliseconds. 0 means that there is no limit, and is shown as `none`.
fn limit_text(milliseconds: u64) -> String {
    if milliseconds == 0 { "none".to_owned() } else { duration_text(milliseconds) }
}

/// `secret prune`: after a confirmation, destroys the old versions of the given secrets, or of all secrets.
pub async fn prune(prune: &SecretPrune, session: &mut Session) -> Result<(), Report> {
    session.check_confirmable()?;
    let mut request = prune_request(prune);
    let name_to_confirm = match prune.references.as_slice() {
        [reference] => reference.as_str(),
        _ => "all",
    };
    let secrets = if prune.references.is_empty() { "all secrets".to_owned() } else { prune.references.join(", ") };
    let plan = Plan::new(format!("Destroy old versions of {secrets}"), "prune it", name_to_confirm)
        .with_kind(Kind::Secret)
        .caution("a destroyed version cannot be restored");
    if !session.approve_request(Ask::Always, &mut request, plan).await? {
        return Ok(());
    }

    // The summary needs the secret's versions as they are before the pruning.
    let only_secret = match prune.references.as_slice() {
        [reference] => session.find::<v1::Secret>(reference).await.ok(),
        _ => None,
    };
    let answer = session.call_about(request, Kind::Secret, name_to_confirm).await?;

    session.output.done(prune_summary(&answer.destroyed, only_secret.as_ref()));
    if session.output.is_json() {
        return session.output.json(&json!({ "destroyed": answer.destroyed, "index": answer.index }));
    }
    for version in &answer.destroyed {
        session.output.line(version)?;
    }
    if answer.destroyed.is_empty() {
        session.output.note(
            "no version can be deleted: each one is current, kept for rollback or still in use; --plan \
             shows the reasons",
        );
    }
    Ok(())
}

/// Summarizes the result of `secret prune`, given the names of the destroyed versions. If only one secret was pruned,
/// the summary lists its versions, as in `db: v1 destroyed, v2 in use`.
fn prune_summary(destroyed: &[String], only_secret: Option<&v1::Secret>) -> String {
    if destroyed.is_empty() {
        return "no version was destroyed".to_owned();
    }
    let Some(secret) = only_secret else {
        return format!("{} destroyed", count(destroyed.len(), "old version"));
    };
    let versions = secret.versions.iter().filter(|version| destroyed.contains(&version.name));
    let versions = version_names(versions.map(|version| version.number));
    let current = if secret.current == 0 { String::new() } else { format!(", v{} in use", secret.current) };
    format!("{}: {versions} destroyed{current}", secret.name)
}

/// Builds the plan of `secret update`, with a step for each setting that the request changes.
fn update_plan(secret: &v1::Secret, request: &v1::UpdateSecretRequest) -> Plan {
    let mut plan = Plan::new(format!("Edit {}", secret.name), "save it", &secret.name);
    let limits = [
        ("maximum age", secret.max_age_ms, request.max_age_ms),
        ("lease", secret.lease_ms, request.lease_ms),
        ("age limit of old versions", secret.keep_ms, request.keep_ms),
    ];
    for (setting, before, after) in limits {
        if let Some(after) = after {
            plan.step(PlanAction::Swap, setting, format!("{} (was {})", limit_text(after), limit_text(before)));
        }
    }
    if let Some(keep) = request.keep_versions {
        plan.step(PlanAction::Swap, "old versions", format!("{keep} kept (was {})", secret.keep_versions));
    }
    let keeps_fewer_versions = request.keep_versions.is_some_and(|keep| keep < secret.keep_versions);
    let sets_age_limit = request.keep_ms.is_some_and(|keep_ms| keep_ms > 0);
    if keeps_fewer_versions || sets_age_limit {
        plan.warn("old versions beyond the new limit are destroyed");
    }

    match request.ends_at_ms {
        None => {}
        Some(at_ms) if at_ms > 0 => {
            plan.step(PlanAction::Swap, "expiry date", wardroom_view::time::date_and_time(at_ms));
        }
        Some(_) => plan.step(PlanAction::Swap, "expiry date", "none"),
    }
    if request.schedule.is_some() || request.schedule_off {
        let max_age_ms = request.max_age_ms.unwrap_or(secret.max_age_ms);
        let after = v1::Secret { schedule: request.schedule.clone(), max_age_ms, ..v1::Secret::default() };
        let rotation = if request.schedule_off { "off".to_owned() } else { schedule_text(&after) };
        plan.step(PlanAction::Swap, "automatic rotation", rotation);
    }
    match request.retire_hook.as_deref() {
        None => {}
        Some("") => plan.step(PlanAction::Swap, "retire hook", "none"),
        Some(name) => plan.step(PlanAction::Swap, "retire hook", format!("{name} revokes each replaced value")),
    }
    if let Some(ms) = request.retire_after_ms {
        plan.step(PlanAction::Swap, "retire after", duration::format(ms));
    }
    if let Some(hours) = &request.rotate_hours {
        plan.step(PlanAction::Swap, "rotation hours", wardroom_view::alerts::setting_or_any(hours));
    }
    for text in update_warnings(secret, request) {
        plan.warn(text);
    }

    for (key, value) in &request.label_add {
        plan.step(PlanAction::Swap, format!("label {key}"), value);
    }
    for key in &request.label_rm {
        plan.step(PlanAction::Swap, format!("label {key}"), "is removed");
    }
    plan.step(PlanAction::Keep, "the value", "is unchanged");
    plan
}

/// Returns warnings about side effects of a `secret update`. If it removes the retire hook (the program that revokes
/// replaced keys at their provider), old keys may stay valid. The update may also leave a rotation schedule that can't
/// work.
fn update_warnings(secret: &v1::Secret, request: &v1::UpdateSecretRequest) -> Vec<String> {
    let name = &secret.name;
    let mut warnings = Vec::new();

    let removes_hook = request.retire_hook.as_deref() == Some("");
    let mut old_keys = credentials::pending_withdrawals(secret);
    // A key whose value has become current again is in use, so the user must not be told to revoke it.
    old_keys
        .retain(|credential| credentials::is_key(credential) && !credentials::is_reused_by_current_version(credential));
    if removes_hook && let Some(first) = old_keys.first() {
        let hook = &first.hook;
        let versions = version_names(old_keys.iter().map(|key| key.version));
        warnings.push(format!("hook {hook} will not retire {name} {versions}: revoke it at the provider yourself"));
    }

    let generates = request
        .schedule
        .as_ref()
        .is_some_and(|schedule| matches!(schedule.source, Some(v1::schedule::Source::Generate(_))));
    if generates && secret.current_version().is_some_and(|version| !version.generated) {
        warnings.push(format!("a provider or database of {name} will not know a generated key; use --rotate-hook"));
    }

    // A daemon that is down could not erase the files in time, so it keeps none.
    if request.lease_ms.is_some_and(|lease_ms| lease_ms > 0) {
        warnings.push(format!(
            "with a lease, each restart or upgrade of a daemon stops its tasks with {name} and their units, and \
             empties containers' mounts; new tasks need a manager"
        ));
    }

    let removes_max_age = request.max_age_ms == Some(0);
    let has_next_rotation = secret.due_at_ms > 0;
    let keeps_schedule = has_next_rotation && !request.schedule_off && request.schedule.is_none();
    if removes_max_age && keeps_schedule {
        let text = format!("without a maximum age, {name} is never rotated automatically, even if its value expires");
        warnings.push(text);
    }

    let plans_rotations = request.schedule.is_some() || request.max_age_ms.is_some_and(|max_age_ms| max_age_ms > 0);
    if plans_rotations && let Some(text) = super::long_name_warning(name) {
        warnings.push(text);
    }
    warnings
}

/// The outages that a rotation's plan warns of, if the request sets or changes a schedule.
async fn scheduled_outages(secret: &v1::Secret, request: &v1::UpdateSecretRequest, session: &Session) -> Vec<String> {
    if request.schedule.is_none() && (secret.schedule.is_none() || request.max_age_ms.unwrap_or(0) == 0) {
        return Vec::new();
    }
    session.rotation_outages(&secret.id).await.iter().map(|outage| format!("in each rotation: {outage}")).collect()
}

/// `secret update`: changes a secret's settings but not its value, and prints any new time limits.
pub async fn update(update: &SecretUpdate, session: &mut Session) -> Result<(), Report> {
    check_expiry_supported(update.expires, session).await?;
    check_retire_hook_supported(update.retire_hook.is_some(), session).await?;
    check_schedule_supported(&update.schedule, session).await?;
    let message = update_request(update)?;
    let secret = secret_unless_version_name(&update.reference, session).await?;
    let outages = scheduled_outages(&secret, &message, session).await;
    let plan = async {
        let mut plan = update_plan(&secret, &message);
        for outage in &outages {
            plan.warn(outage.clone());
        }
        Ok(plan)
    };
    if !session.approve(Ask::Never, Calls::of(&message), plan).await? {
        return Ok(());
    }

    let warnings = update_warnings(&secret, &message);
    let answer = session.call_about(message, Kind::Secret, &update.reference).await?;
    for text in warnings.iter().chain(&outages) {
        session.output.warn(text);
    }
    session.output.done(format!("updated the settings of {}", secret.name));
    note_if_expired(update.expires, &session.output);
    let limits =
        [("maximum age", update.max_age), ("old versions are kept for", update.keep_for), ("lease", update.lease)];
    for (label, limit) in limits {
        if let Some(limit) = limit
            && !limit.is_zero()
        {
            session.output.info(&format!("{label}: {}", duration_text(duration::millis(limit))));
        }
    }
    if update.schedule.from.is_some() {
        note_if_value_awaits_rotation(&answer.id, session).await;
    }
    if update.lease.is_some() {
        // A worker that is down cannot learn of the new lease.
        warn_of_unreachable_holders(&answer.id, session).await?;
    }
    session.output.line_or_json(&update.reference, &json!({ "id": answer.id, "index": answer.index }))
}

/// Notes that the value stays as it is if the secret's new source is a database or a CA, which the managers don't poll.
async fn note_if_value_awaits_rotation(secret_id: &str, session: &Session) {
    // The managers choose the polling interval, so read the secret again. The update has succeeded even if that fails.
    if let Ok(secret) = session.find::<v1::Secret>(secret_id).await
        && let Some(follow) = external_source_settings(&secret)
        && follow.every_ms == 0
    {
        session.output.note(&format!(
            "the value and its format change only with the next rotation; to rotate now, run \
             `wardroom secret rotate {}`",
            secret.name
        ));
    }
}

/// Warns if the secret's new lease won't apply on some workers because they are down. The lease is the time after which
/// a disconnected worker erases the secret, and such a worker only knows the old setting.
async fn warn_of_unreachable_holders(secret_id: &str, session: &mut Session) -> Result<(), Report> {
    let view = session.view(&[Kind::Node, Kind::FileRecord]).await?;
    // `pending` has the files that workers may still hold.
    let mut files = Copies::find(&view, secret_id, VersionScope::All).pending;
    files.retain(|file| view.nodes.get(&file.node_id).is_some_and(wardroom_view::members::is_down));
    let locations = copies::locations(&view, files);
    if !locations.is_empty() {
        let locations = copies::abbreviated_list(&locations);
        session.output.warn(&format!("the new lease does not apply to {locations} until the node is back online"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::nouns::secret::create::RotationSchedule;
    use crate::nouns::secret::requests::schedule;

    use super::*;

    #[test]
    fn a_rotation_schedule_is_described_in_short() {
        let mut secret = v1::Secret::default();
        assert_eq!(schedule_text(&secret), "");
        secret.max_age_ms = 90 * 86_400_000;
        assert_eq!(schedule_text(&secret), "90d, manual");
        let options = RotationSchedule { rotate_hook: Some("vault".to_owned()), ..RotationSchedule::default() };
        secret.schedule = schedule(&options);
        secret.schedule_error = "hook vault: exit 1".into();
        assert_eq!(schedule_text(&secret), "90d, hook vault, failed");
        secret.max_age_ms = 3_600_000;
        let options = RotationSchedule { rotate_generate: Some(32), ..RotationSchedule::default() };
        secret.schedule = schedule(&options);
        secret.schedule_error.clear();
        assert_eq!(schedule_text(&secret), "1h0m0s, 32 generated");
        let options =
            RotationSchedule { from: Some("vault:kv/app#password".to_owned()), ..RotationSchedule::default() };
        secret.schedule = schedule(&options);
        assert_eq!(schedule_text(&secret), "from vault:kv/app#password");
        for (every_ms, expected) in [(0, "1h0m0s, from source:path"), (300_000, "from source:path")] {
            let follow = v1::Follow { from: "source:path".to_owned(), every_ms };
            secret.schedule = Some(v1::Schedule { source: Some(schedule::Source::Follow(follow)) });
            assert_eq!(schedule_text_with_interval(&secret), expected);
        }
        assert_eq!(schedule(&RotationSchedule::default()), None);
    }
}
