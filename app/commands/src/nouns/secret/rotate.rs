//! `wardroom secret rotate` and `rollback`: show the plan, ask for confirmation, rotate the secret, and wait for the
//! tasks. The commands succeed once every task has confirmed the new version. Otherwise the error names the tasks that
//! haven't.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use wardroom_api::v1::{self, Kind};
use wardroom_api::{PARKED_CONSTRAINT, StackWarning, VersionScope};
use wardroom_report::{Report, sanitize};
use wardroom_spec::config_name::CONFIG_PREFIX;
use wardroom_spec::config_name::display_name;
use wardroom_view::copies::ErasureStatus;
use wardroom_view::credentials;
use wardroom_view::plan_text::{self, PlannedRotation};
use wardroom_view::sources::rotate_hook;

use super::exposure::report_backups_and_leak_steps;
use super::note_if_expired;
use super::unconfirmed_copies;
use crate::arguments::Source;
use crate::follow;
use crate::input::{config_data, secret_value};
use crate::inspect;
use crate::nouns::secret;
use crate::nouns::secret::requests::{external_source_settings, rollback_version, rotate_request};
use crate::output::Ask;
use crate::output::Change;
use crate::output::Plan;
use crate::session::Session;
use crate::time::Expiry;
use crate::verdict::State;
use crate::verdict::delivery::DeliveryStatus;

/// Enough for the rotate hook and, if its value is refused, the retire hook. Each may take a minute.
const HOOK_DEADLINE: Duration = Duration::from_secs(150);

#[derive(Debug, Args)]
pub struct SecretRotate {
    /// Id, name or unique id prefix
    pub name: String,
    #[command(flatten)]
    pub source: Source,
    /// Destroy the old version after all tasks have received the new one
    #[arg(long)]
    pub erase_old: bool,
    /// Set when the value expires (default for a certificate: its expiry date)
    #[arg(long, value_name = "DATE|DURATION", value_parser = Expiry::parse)]
    pub expires: Option<Expiry>,
    /// Return without waiting for the tasks to confirm
    #[arg(short, long)]
    pub detach: bool,
}

#[derive(Debug, Args)]
pub struct SecretRollback {
    /// Id, name or unique id prefix
    pub name: String,
    /// Roll back to this version (default: the previous version)
    #[arg(long, value_name = "N", value_parser = version_number)]
    pub to: Option<u32>,
    /// Return without waiting for the tasks to confirm
    #[arg(short, long)]
    pub detach: bool,
}

/// Parses a version number, either as `3` or as `v3`, which is how our output shows it.
fn version_number(text: &str) -> Result<u32, std::num::ParseIntError> {
    text.trim_start_matches('v').parse().map(std::num::NonZeroU32::get)
}

fn is_kept_account(old: &v1::Credential) -> bool {
    !credentials::is_key(old) && credentials::is_only_kept_for_rollback(old)
}

/// `secret rotate`: after a confirmation, gives the secret a new value from the user, its source or its hook, and
/// waits for the tasks. If the source still has the current value, no version is created.
pub async fn run(arguments: &SecretRotate, session: &mut Session) -> Result<(), Report> {
    // Look up the secret before checking that we can ask for confirmation. If both fail, the missing secret is the more
    // useful error.
    let secret = session.secret(&arguments.name).await?;
    let name = secret::display_name(&arguments.name, &secret);
    session.check_confirmable()?;
    secret::check_expiry_supported(arguments.expires, session).await?;

    // A secret that is synced from an external source gets its new value from there, unless the user supplies one.
    let source_path = match external_source_settings(&secret) {
        Some(follow) if !provides_value(&arguments.source) => Some(follow.from.clone()),
        _ => None,
    };
    let hook = rotate_hook(&secret).filter(|_| !provides_value(&arguments.source));
    let mut request = rotate_request(arguments);
    // A value from the user goes into the request now, so that the plan can say if the managers would refuse it. The
    // path of a source is only added after approval, because reading from a source can already create new credentials.
    if hook.is_some() {
        request.value = Some(v1::Value::from_rotate_hook());
    } else if source_path.is_none() {
        request.value = read_new_value(&arguments.source, &secret, session)?;
    }
    // A wardroom cluster checks a certificate in the value itself. For a Docker Swarm, we have to do that here.
    let capabilities = session.target.capabilities();
    if let Some(value) = &request.value
        && !capabilities.has_expiry_dates
    {
        secret_value::note_certificate(value, capabilities, &session.output);
    }
    note_if_expired(arguments.expires, &session.output);

    let mut plan =
        Plan::new(format!("Rotate {}", display_name(&secret.name)), "rotate it", name).with_kind(Kind::Secret);
    plan.rotated = Some(PlannedRotation {
        secret_ids: vec![secret.id.clone()],
        erases_old: arguments.erase_old,
        restored_version: None,
    });
    plan.caution = hook.map(|hook| format!("hook {} will run to create the new value", sanitize(hook)));
    plan.lacks_value = request.value.is_none() && source_path.is_none();
    if let Some(old) = secret.credentials.iter().rfind(|old| source_path.is_some() && is_kept_account(old)) {
        let text = "stops working now, because the rotation needs its account; connections that still use it are cut";
        plan.warnings.insert(format!("v{} {text}", old.version));
    }
    if !session.approve_request(Ask::Always, &mut request, plan).await? {
        return Ok(());
    }

    if let Some(path) = &source_path {
        request.value = Some(v1::Value::at_source(path));
        request.if_changed = true;
    }
    if let Some(hook) = hook {
        session.output.info(&format!("running hook {}", sanitize(hook)));
        session.client = session.client.clone().with_deadline(HOOK_DEADLINE);
    }
    let answer = session.call_about(request, Kind::Secret, &arguments.name).await?;
    let is_unchanged = answer.version == 0;
    if is_unchanged && let Some(path) = source_path {
        let text = format!("{name}: the value in {path} has not changed");
        session.output.done(&text);
        if arguments.erase_old {
            // Success would suggest that all earlier values are gone, so fail if any of them remains.
            unconfirmed_copies::check_earlier_values(&secret.id, &text, session).await?;
            session.output.note("nothing was erased; if the current value has leaked, change it at its source first");
        }
        return session.output.line_or_json(&text, &json!({ "version": 0, "index": answer.index }));
    }
    wait_and_report(&secret, &answer, arguments.detach, session).await
}

fn provides_value(options: &Source) -> bool {
    options.file.is_some() || options.generate.is_some()
}

/// Reads the new value of a secret or config as the options specify. Returns `None` if the user would have to type it
/// and the command only shows its plan.
fn read_new_value(options: &Source, secret: &v1::Secret, session: &Session) -> Result<Option<v1::Value>, Report> {
    let is_config = secret.name.starts_with(CONFIG_PREFIX);
    // `status` suggests running `secret rotate NAME` without a value. To make that work, we prompt for the value on a
    // terminal.
    let should_prompt = !provides_value(options) && !is_config && session.input.is_terminal();
    let prompt = Source { file: Some("-".into()), ..Source::default() };
    let options = if should_prompt { &prompt } else { options };
    if secret::create::is_typed_later(options, session) {
        return Ok(None);
    }

    if !provides_value(options) {
        let report = Report::usage("secret file is required");
        return Err(report.hint(wardroom_view::advice::how_to_supply_value(secret).unwrap_or_default()));
    }

    let value = match &options.file {
        Some(file) if is_config => config_data::read(file, &session.input, &session.output)?,
        _ => secret_value::read(options, &session.input, &session.output)?,
    };
    Ok(Some(value))
}

/// Rotates the secret to the value of an earlier version that the managers still store.
pub async fn roll_back(reference: &str, arguments: &SecretRollback, session: &mut Session) -> Result<(), Report> {
    let secret = session.secret(reference).await?;
    let name = secret::display_name(reference, &secret);
    let earlier = rollback_version(&secret, arguments.to)?;
    let value = v1::Value::earlier(earlier);
    let mut request =
        v1::RotateSecretRequest { reference: reference.to_owned(), value: Some(value), ..Default::default() };
    if session.check_confirmable().is_err() {
        // We can't ask for confirmation, so the command is going to fail. Fetch the plan anyway: if the rollback itself
        // is impossible, that is the more useful error.
        session.leader_plan(&request, Kind::Secret, reference).await?;
    }

    let title = format!("Roll {} back to the value of v{earlier}", display_name(&secret.name));
    let mut plan = Plan::new(title, "roll it back", name).with_kind(Kind::Secret);
    plan.rotated = Some(PlannedRotation {
        secret_ids: vec![secret.id.clone()],
        erases_old: false,
        restored_version: Some(earlier),
    });
    let previous = secret.versions.iter().rev().find(|version| version.number < secret.current);
    let skips_destroyed_value = previous.is_some_and(|previous| previous.number > earlier && !previous.has_value());
    if skips_destroyed_value {
        plan = plan.caution("the previous value was destroyed, so this rolls back to an older value");
    }
    if !session.approve_request(Ask::Always, &mut request, plan).await? {
        return Ok(());
    }

    let answer = session.call_about(request, Kind::Secret, reference).await?;
    session.output.info(&format!("v{} has the same value as v{earlier}", answer.version));
    wait_and_report(&secret, &answer, arguments.detach, session).await
}

/// Waits for the rotation that the cluster has accepted, unless `detach` is set, and prints its result.
async fn wait_and_report(
    secret: &v1::Secret,
    answer: &v1::RotateSecretResponse,
    detach: bool,
    session: &mut Session,
) -> Result<(), Report> {
    if let Some(plan) = &answer.plan {
        for warning in plan_text::value_warnings(plan) {
            session.output.warn(&sanitize(&warning));
        }
    }
    let change = Change::Rotation { id: answer.rotation_id.clone(), secret_id: secret.id.clone(), is_cancelled: false };
    session.output.accepted(answer.index, change.clone());
    if !session.waits(detach) {
        note_stack_warning(answer.plan.as_ref(), session);
        let document = json!({
            "version": answer.version,
            "version_name": answer.version_name,
            "rotation_id": answer.rotation_id,
            "index": answer.index,
        });
        return session.output.line_or_json(&answer.version_name, &document);
    }

    let command = format!("wardroom rotation inspect {}", answer.rotation_id);
    let (verdict, ending) = follow::change::wait(&change, answer.index, &command, session).await?;
    let Some(rotation) = ending.view.rotations.get(&answer.rotation_id) else { return verdict.into_result() };

    let is_done = matches!(verdict.state, State::Done);
    let output = &session.output;
    let mut document = document(answer, rotation, &DeliveryStatus::of_version(&ending.view, &secret.id, rotation.to));
    // With `--erase-old`, also report where the old value remains.
    let has_old_version = rotation.from > 0;
    let erases_old_version = rotation.erases_old && has_old_version;
    if erases_old_version && rotation.phase() == v1::RotationPhase::Done {
        document["never_confirmed"] = json!(ErasureStatus::after_rotation(&ending.view, rotation).lost_locations);
        if session.target.capabilities().confirms_erasures {
            document["old_erased"] = is_done.into();
            ending.with_inputs(|inputs| {
                report_backups_and_leak_steps(inputs, secret, VersionScope::One(rotation.from), &mut document, output)
            })?;
        }
    }

    if output.is_json() {
        output.json(&document)?;
    } else if is_done {
        output.line(&verdict.text)?;
    }
    output.notes(&verdict.notes);
    if is_done {
        note_stack_warning(answer.plan.as_ref(), session);
    }
    verdict.into_result()
}

/// Repeats what the plan says about the next `docker stack deploy`, which may undo the change or run a parked job,
/// because `--yes` skips the plan.
pub(super) fn note_stack_warning(plan: Option<&v1::Plan>, session: &Session) {
    let Some(plan) = plan else { return };
    let texts = plan.checks.iter().map(|check| &check.text);
    for text in texts.filter(|text| StackWarning::parse(text).is_some() || text.contains(PARKED_CONSTRAINT)) {
        session.output.note(text);
    }
}

fn document(response: &v1::RotateSecretResponse, rotation: &v1::Rotation, delivery: &DeliveryStatus) -> Value {
    let mut document = inspect::rotation::document(rotation);
    document["version"] = json!(response.version);
    document["version_name"] = json!(response.version_name);
    document["rotation_id"] = json!(response.rotation_id);
    document["index"] = json!(response.index);
    document["proven"] = json!(delivery.verified);
    document["only_delivered"] = json!(delivery.only_delivered.values().flatten().collect::<Vec<_>>());
    document["waiting"] = json!(delivery.waiting);
    document["unreachable"] = json!(delivery.unreachable);
    document
}
