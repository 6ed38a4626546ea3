//! Describes a secret's rotation schedule, and implements `secret prune`.

use serde_json::json;
use wardroom_api::v1::{self, Kind, schedule};
use wardroom_report::Report;
use wardroom_spec::duration;

use crate::arguments::SecretPrune;
use crate::plan;
use crate::requests::secret::prune_request;
use crate::session::Session;

/// The schedule in short: `90d by hook vault`, `at most 90d`, or nothing.
pub fn rotates(secret: &v1::Secret) -> String {
    let age = days(secret.max_age_ms);
    let source = secret.schedule.as_ref().and_then(|schedule| schedule.source.as_ref());
    let failed = if secret.schedule_error.is_empty() { "" } else { ", failed" };
    match source {
        Some(schedule::Source::Generate(characters)) => format!("{age}, {characters} generated{failed}"),
        Some(schedule::Source::Hook(name)) => format!("{age}, hook {name}{failed}"),
        Some(schedule::Source::Follow(follow)) => format!("from {}{failed}", follow.from),
        None if secret.max_age_ms == 0 => String::new(),
        None => format!("{age}, by hand"),
    }
}

/// `90d`, or Docker's format for durations that are not whole days.
fn days(milliseconds: u64) -> String {
    const DAY_MS: u64 = 86_400_000;
    match (milliseconds / DAY_MS, milliseconds % DAY_MS) {
        (days, 0) if days > 0 => format!("{days}d"),
        _ => duration::text(milliseconds),
    }
}

pub async fn prune(prune: &SecretPrune, session: &mut Session) -> Result<(), Report> {
    plan::check_confirmable(prune.confirmation)?;
    let mut request = prune_request(prune);
    let about = match prune.references.as_slice() {
        [one] => (Kind::Secret, one.as_str()),
        _ => (Kind::Secret, "all"),
    };
    if !plan::approve(&mut request, prune.confirmation, "prune", about, session).await? {
        return Ok(());
    }
    let done = session.call_about(request, about.0, about.1).await?;
    if session.output.is_json() {
        return session.output.json(&json!({ "destroyed": done.destroyed, "index": done.index }));
    }
    for version in &done.destroyed {
        session.output.line(version)?;
    }
    if done.destroyed.is_empty() {
        session.output.note("no version can be deleted: each is current, kept or still needed; --plan says why");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::arguments::RotationSchedule;
    use crate::requests::secret::schedule;

    use super::*;

    #[test]
    fn a_rotation_schedule_is_described_in_short() {
        let mut secret = v1::Secret::default();
        assert_eq!(rotates(&secret), "");
        secret.max_age_ms = 90 * 86_400_000;
        assert_eq!(rotates(&secret), "90d, by hand");
        let made_by = RotationSchedule { rotate_hook: Some("vault".to_owned()), ..RotationSchedule::default() };
        secret.schedule = schedule(&made_by);
        secret.schedule_error = "hook vault: exit 1".into();
        assert_eq!(rotates(&secret), "90d, hook vault, failed");
        secret.max_age_ms = 3_600_000;
        let made_by = RotationSchedule { rotate_generate: Some(32), ..RotationSchedule::default() };
        secret.schedule = schedule(&made_by);
        secret.schedule_error.clear();
        assert_eq!(rotates(&secret), "1h0m0s, 32 generated");
        let made_by =
            RotationSchedule { from: Some("vault:kv/app#password".to_owned()), ..RotationSchedule::default() };
        secret.schedule = schedule(&made_by);
        assert_eq!(rotates(&secret), "from vault:kv/app#password");
        assert_eq!(schedule(&RotationSchedule::default()), None);
    }
}
