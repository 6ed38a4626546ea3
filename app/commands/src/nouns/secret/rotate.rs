//! `wardroom secret rotate` and `rollback`: show the plan, ask for confirmation, rotate the secret, and wait for the
//! tasks. They succeed once every task has confirmed the new version. Otherwise the error names those that have not.

use clap::Args;
use serde_json::{Value, json};
use wardroom_api::v1::{self, Kind};
use wardroom_report::{Report, sanitize};
use wardroom_spec::config_name::CONFIG;
use wardroom_spec::config_name::shown;
use wardroom_view::copies::Erasure;
use wardroom_view::plan_text::{self, Rotated};

use super::exposure::report_erased;
use super::note_past;
use super::unconfirmed_copies;
use crate::arguments::Source;
use crate::follow;
use crate::input::{config_data, secret_value};
use crate::inspect;
use crate::nouns::secret;
use crate::nouns::secret::requests::{followed, rollback_version, rotate_request};
use crate::output::Ask;
use crate::output::Change;
use crate::output::Plan;
use crate::session::Session;
use crate::time::End;
use crate::verdict::State;
use crate::verdict::proof::Proof;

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
    #[arg(long, value_name = "DATE|DURATION", value_parser = End::parse)]
    pub expires: Option<End>,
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

/// Accepts `3`, and `v3` as lists print it.
fn version_number(text: &str) -> Result<u32, std::num::ParseIntError> {
    text.trim_start_matches('v').parse().map(std::num::NonZeroU32::get)
}

pub async fn run(arguments: &SecretRotate, session: &mut Session) -> Result<(), Report> {
    // First, because the rotation of a missing secret needs no confirmation.
    let secret = session.secret(&arguments.name).await?;
    let name = secret::shown(&arguments.name, &secret);
    session.check_confirmable()?;
    secret::check_can_expire(arguments.expires, session).await?;
    // The source path to read now, if the secret follows one and the options give no other value.
    let is_given = arguments.source.file.is_some() || arguments.source.generate.is_some();
    let followed = followed(&secret).filter(|_| !is_given).map(|follow| follow.from.clone());
    let is_config = secret.name.starts_with(CONFIG);
    // Findings print this command without a value, so a person is asked for one.
    let prompt = Source { file: Some("-".into()), ..Source::default() };
    let source = if is_given || is_config || !session.input.is_terminal() { &arguments.source } else { &prompt };
    let mut request = rotate_request(arguments);
    // The plan has the value, because the managers refuse some. But a source would make a login for it.
    request.value = match &source.file {
        _ if followed.is_some() => None,
        Some(_) if secret::create::is_typed_later(source, session) => None,
        Some(file) if is_config => Some(config_data::read(file, &session.input, &session.output)?),
        _ => Some(secret_value::read(source, &session.input, &session.output)?),
    };
    let capabilities = session.target.capabilities();
    if let Some(value) = &request.value
        && !capabilities.has_expiry_dates
    {
        secret_value::note_certificate(value, capabilities, &session.output);
    }
    note_past(arguments.expires, &session.output);
    let rotated = Rotated { secrets: vec![secret.id.clone()], erases_old: arguments.erase_old, value_of: None };
    let plan = Plan::new(format!("Rotate {}", shown(&secret.name)), "rotate it", name).about(Kind::Secret);
    let lacks_value = request.value.is_none() && followed.is_none();
    if !session.approve_request(Ask::Always, &mut request, Plan { rotated: Some(rotated), lacks_value, ..plan }).await?
    {
        return Ok(());
    }
    if let Some(from) = &followed {
        request.value = Some(v1::Value::at_source(from));
        request.if_changed = true;
    }
    let answer = session.call_about(request, Kind::Secret, &arguments.name).await?;
    if let Some(from) = followed.filter(|_| answer.version == 0) {
        let text = format!("{name}: the value in {from} has not changed");
        session.output.done(&text);
        if arguments.erase_old {
            unconfirmed_copies::check_earlier_values(&secret.id, &text, session).await?;
            session.output.note("nothing was erased; if the current value has leaked, change it at its source first");
        }
        return session.output.line_or_json(&text, &json!({ "version": 0, "index": answer.index }));
    }
    report(&secret, &answer, arguments.detach, session).await
}

/// Rotates the secret to the value of a version that is kept.
pub async fn roll_back(reference: &str, arguments: &SecretRollback, session: &mut Session) -> Result<(), Report> {
    let secret = session.secret(reference).await?;
    let name = secret::shown(reference, &secret);
    let earlier = rollback_version(&secret, arguments.to)?;
    let value = v1::Value::earlier(earlier);
    let mut request =
        v1::RotateSecretRequest { reference: reference.to_owned(), value: Some(value), ..Default::default() };
    if session.check_confirmable().is_err() {
        // That a version cannot come back is the more useful error.
        session.leader_plan(&request, Kind::Secret, reference).await?;
    }
    let title = format!("Roll {} back to the value of v{earlier}", shown(&secret.name));
    let mut plan = Plan::new(title, "roll it back", name).about(Kind::Secret);
    plan.rotated = Some(Rotated { secrets: vec![secret.id.clone()], erases_old: false, value_of: Some(earlier) });
    let previous = secret.versions.iter().rev().find(|version| version.number < secret.current);
    if previous.is_some_and(|previous| previous.number > earlier && !previous.has_value()) {
        plan = plan.caution("the previous value was destroyed, so this rolls back to an older value");
    }
    if !session.approve_request(Ask::Always, &mut request, plan).await? {
        return Ok(());
    }
    let answer = session.call_about(request, Kind::Secret, reference).await?;
    session.output.info(&format!("v{} has the same value as v{earlier}", answer.version));
    report(&secret, &answer, arguments.detach, session).await
}

async fn report(
    secret: &v1::Secret,
    answer: &v1::RotateSecretResponse,
    detach: bool,
    session: &mut Session,
) -> Result<(), Report> {
    for warning in answer.plan.iter().flat_map(plan_text::value_warnings) {
        session.output.warn(&format!("{}", sanitize(&warning)));
    }
    let change = Change::Rotation { id: answer.rotation_id.clone(), secret_id: secret.id.clone(), is_cancelled: false };
    session.output.accepted(answer.index, change.clone());
    if !session.waits(detach) {
        return session.output.line_or_json(
            &answer.version_name,
            &json!({
                "version": answer.version,
                "version_name": answer.version_name,
                "rotation_id": answer.rotation_id,
                "index": answer.index,
            }),
        );
    }
    let command = format!("wardroom rotation inspect {}", answer.rotation_id);
    let (verdict, ending) = follow::change::wait(&change, answer.index, &command, session).await?;
    let Some(rotation) = ending.view.rotations.get(&answer.rotation_id) else { return verdict.into_result() };
    let is_done = matches!(verdict.state, State::Done);
    let output = &session.output;
    let mut document = document(answer, rotation, &Proof::of_version(&ending.view, &secret.id, rotation.to));
    if rotation.erases_old && rotation.from > 0 && rotation.phase() == v1::RotationPhase::Done {
        document["never_confirmed"] = json!(Erasure::after_rotation(&ending.view, rotation).lost);
        if session.target.capabilities().confirms_erasures {
            document["old_erased"] = is_done.into();
            ending.with_facts(|facts| report_erased(facts, secret, rotation.from, &mut document, output))?;
        }
    }
    if output.is_json() {
        output.json(&document)?;
    } else if is_done {
        output.line(&verdict.text)?;
    }
    output.notes(&verdict.notes);
    verdict.into_result()
}

fn document(response: &v1::RotateSecretResponse, rotation: &v1::Rotation, proof: &Proof) -> Value {
    let mut document = inspect::rotation::document(rotation);
    document["version"] = json!(response.version);
    document["version_name"] = json!(response.version_name);
    document["rotation_id"] = json!(response.rotation_id);
    document["index"] = json!(response.index);
    document["proven"] = json!(proof.verified);
    document["waiting"] = json!(proof.waiting);
    document["unreachable"] = json!(proof.unreachable);
    document
}
