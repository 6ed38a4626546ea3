//! Builds the requests that create, change, rotate, revoke and prune secrets.

use wardroom_api::VersionScope;
use wardroom_api::v1::{self, schedule};
use wardroom_report::{Exit, Report};
use wardroom_sources::TRIM_SUFFIX;
use wardroom_spec::duration;
use wardroom_spec::labels;

pub use wardroom_view::sources::external_source_settings;

use crate::nouns::secret::create::RotationSchedule;
use crate::nouns::secret::create::SecretCreate;
use crate::nouns::secret::policy::SecretPrune;
use crate::nouns::secret::policy::SecretUpdate;
use crate::nouns::secret::rotate::SecretRotate;
use crate::nouns::secret::unconfirmed_copies::SecretWriteOff;
use crate::time::Expiry;

/// Builds the request for `secret create`. The caller adds the value. An omitted option becomes 0 or an empty string.
pub fn create_request(create: &SecretCreate) -> Result<v1::CreateSecretRequest, Report> {
    let labels = labels::parse(&create.labels)?;
    let schedule = schedule(&RotationSchedule { from: source_path(create), ..create.schedule.clone() });
    // Only a schedule that follows a source works without a maximum age.
    let needs_max_age = schedule.is_some() && create.schedule.from.is_none();
    if needs_max_age && create.max_age.is_none() {
        return Err(Report::usage("--rotate-generate and --rotate-hook require a maximum age")
            .hint("add one, for example --max-age 90d"));
    }
    Ok(v1::CreateSecretRequest {
        name: create.name.clone(),
        value: None,
        labels,
        max_age_ms: duration::millis(create.max_age.unwrap_or_default()),
        template_driver: create.template_driver.clone().unwrap_or_default(),
        schedule,
        ends_at_ms: create.expires.unwrap_or(Expiry::Never).at_ms(),
        retire_hook: create.retire_hook.clone().unwrap_or_default(),
        rotate_hours: rotate_hours(&create.schedule).unwrap_or_default(),
        retire_after_ms: create.schedule.retire_after.map(duration::millis),
    })
}

/// Returns the path from `--from`. With `--trim`, it gets a suffix that tells the managers to trim each value.
pub fn source_path(create: &SecretCreate) -> Option<String> {
    let from = create.schedule.from.as_ref()?;
    let suffix = if create.source.trim { TRIM_SUFFIX } else { "" };
    Some(format!("{from}{suffix}"))
}

/// Builds the request for `secret update`. Omitted options change nothing, but at least one option is required.
pub fn update_request(update: &SecretUpdate) -> Result<v1::UpdateSecretRequest, Report> {
    let retire_hook = match &update.retire_hook {
        Some(name) => Some(name.clone()),
        // An empty name removes the hook.
        None if update.retire_off => Some(String::new()),
        None => None,
    };
    let request = v1::UpdateSecretRequest {
        reference: update.reference.clone(),
        label_add: labels::parse(&update.label_add)?,
        label_rm: update.label_rm.clone(),
        max_age_ms: update.max_age.map(duration::millis),
        keep_versions: update.keep,
        lease_ms: update.lease.map(duration::millis),
        keep_ms: update.keep_for.map(duration::millis),
        schedule: schedule(&update.schedule),
        schedule_off: update.rotate_off,
        ends_at_ms: update.expires.map(Expiry::at_ms),
        retire_hook,
        rotate_hours: rotate_hours(&update.schedule),
        retire_after_ms: update.schedule.retire_after.map(duration::millis),
    };

    let unchanged = v1::UpdateSecretRequest { reference: update.reference.clone(), ..Default::default() };
    if request == unchanged {
        return Err(Report::usage("nothing to change").hint(
            "specify --label-add, --label-rm, --max-age, --expires, --keep, --keep-for, --from, --rotate-generate, \
             --rotate-hook, --rotate-hours, --rotate-off, --retire-hook, --retire-after, --retire-off or --lease; \
             to set a new value, use `secret rotate`",
        ));
    }
    Ok(request)
}

/// Returns `--rotate-hours` in the form that the API expects, where an empty text means any time.
fn rotate_hours(schedule: &RotationSchedule) -> Option<String> {
    let hours = schedule.rotate_hours.as_deref()?;
    Some(if hours == wardroom_view::alerts::ANY { String::new() } else { hours.to_owned() })
}

/// Builds the schedule from `--rotate-generate`, `--rotate-hook` or `--from`. The parser accepts only one of them.
pub fn schedule(options: &RotationSchedule) -> Option<v1::Schedule> {
    let source = if let Some(length) = options.rotate_generate {
        schedule::Source::Generate(length)
    } else if let Some(hook) = &options.rotate_hook {
        schedule::Source::Hook(hook.clone())
    } else {
        let from = options.from.clone()?;
        // An interval of 0 leaves the choice to the managers.
        let every_ms = duration::millis(options.check_every.unwrap_or_default());
        schedule::Source::Follow(v1::Follow { from, every_ms })
    };
    Some(v1::Schedule { source: Some(source) })
}

pub fn prune_request(prune: &SecretPrune) -> v1::PruneVersionsRequest {
    v1::PruneVersionsRequest {
        references: prune.references.clone(),
        keep: prune.keep,
        older_than_ms: duration::millis(prune.older_than.unwrap_or_default()),
        ..v1::PruneVersionsRequest::default()
    }
}

/// Builds the request for `secret rotate`. The caller adds the value.
pub fn rotate_request(arguments: &SecretRotate) -> v1::RotateSecretRequest {
    v1::RotateSecretRequest {
        reference: arguments.name.clone(),
        erase_old: arguments.erase_old,
        ends_at_ms: arguments.expires.unwrap_or(Expiry::Never).at_ms(),
        ..v1::RotateSecretRequest::default()
    }
}

/// Returns the version to roll back to: the `requested` one, which the managers will check, or else the previous one.
pub fn rollback_version(secret: &v1::Secret, requested: Option<u32>) -> Result<u32, Report> {
    if let Some(number) = requested {
        return Ok(number);
    }
    if let Some(previous) = wardroom_view::secrets::rollback_target(secret) {
        return Ok(previous.number);
    }
    if let Some(older) = secret.versions.iter().rfind(|version| {
        version.state() == v1::VersionState::Superseded
            && !secret.versions_with_value_of(version).any(|same| same.number == secret.current)
    }) {
        let text = format!("the previous value of {} was retired, revoked or destroyed", secret.name);
        let hint = format!("rotate it to a new value, or add `--to {}` if that older value still works", older.number);
        return Err(Report::new(Exit::Conflict, text).hint(hint));
    }
    let hint = match external_source_settings(secret) {
        Some(_) => "rotate it without a value, to get the next one from its source",
        None => "rotate it with a file that contains the value you want",
    };
    Err(Report::new(Exit::Conflict, format!("{} has no earlier value to roll back to", secret.name)).hint(hint))
}

/// Returns the version with this number, for the console's screen about a leaked secret. The number 0 selects the
/// current version, or the newest one if none is current.
pub fn exposed_version(secret: &v1::Secret, number: u32) -> Result<&v1::Version, Report> {
    let version =
        if number == 0 { secret.current_version().or(secret.versions.last()) } else { secret.version(number) };
    version.ok_or_else(|| missing_version_error(secret, number))
}

pub fn missing_version_error(secret: &v1::Secret, number: u32) -> Report {
    Report::new(Exit::NotFound, format!("{} has no version {number}", secret.name))
        .hint(format!("`wardroom secret versions {}` lists the versions", secret.name))
}

/// Splits `NAME@N` into the name and the version. Without `@N`, the reference stands for all versions.
pub fn split_version(reference: &str) -> Result<(&str, VersionScope), Report> {
    let Some((name, number)) = reference.split_once('@') else {
        return Ok((reference, VersionScope::All));
    };
    match number.parse() {
        Ok(number) if number > 0 && !name.is_empty() => Ok((name, VersionScope::One(number))),
        _ => Err(Report::usage(format!("invalid version in '{reference}': expected a number of 1 or more after @"))
            .hint(format!("`wardroom secret versions {name}` lists the versions"))),
    }
}

/// Builds the request for `secret write-off`, which gives up on copies whose erasure will never be confirmed. An empty
/// name selects all secrets.
pub fn write_off_request(arguments: &SecretWriteOff) -> Result<v1::WriteOffCopiesRequest, Report> {
    let (name, version) = match &arguments.name {
        Some(reference) => split_version(reference)?,
        None => ("", VersionScope::All),
    };
    Ok(v1::WriteOffCopiesRequest {
        reference: name.to_owned(),
        version: version.to_proto(),
        hostname: arguments.node.clone().unwrap_or_default(),
        reason: arguments.reason.clone().unwrap_or_default(),
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use wardroom_report::Exit;

    use super::*;

    #[test]
    fn the_version_is_the_number_after_the_at_sign() {
        assert_eq!(split_version("db").unwrap(), ("db", VersionScope::All));
        assert_eq!(split_version("db@3").unwrap(), ("db", VersionScope::One(3)));
        for wrong in ["db@", "db@0", "db@x", "@3", "db@-1"] {
            assert_eq!(split_version(wrong).unwrap_err().exit, Exit::Usage, "{wrong}");
        }
    }
}
