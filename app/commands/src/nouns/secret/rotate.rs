//! `wardroom secret rotate` and `rollback`: show the plan, ask for confirmation, rotate the secret, and wait for the
//! tasks. They succeed once every task has confirmed the new version. Otherwise the error names those that have not.

use std::io::{self, IsTerminal};

use serde_json::{Value, json};
use wardroom_api::v1::{self, Kind};
use wardroom_report::{Report, sanitize};
use wardroom_spec::config_name::CONFIG;
use wardroom_view::copies::{self, Erasure};
use wardroom_view::plan_text::{self, PlanText, Rotated};
use wardroom_view::secrets;

use super::note_past;
use super::open_copies::{self, OldValue};
use crate::arguments::{SecretRollback, SecretRotate};
use crate::follow::proof::Proof;
use crate::follow::rotation::{ExpectedEnd, RotationState};
use crate::input::{config_data, secret_value};
use crate::nouns::secret;
use crate::requests::secret::{followed, rollback_version, rotate_request};
use crate::session::Session;
use crate::{follow, plan};
use crate::{inspect, time};

pub async fn run(arguments: &SecretRotate, session: &mut Session) -> Result<(), Report> {
    let change = &arguments.change;
    // First, because the rotation of a missing secret needs no confirmation.
    let secret = session.secret(&arguments.name).await?;
    let name = secret::shown(&arguments.name, &secret);
    plan::check_confirmable(change.confirmation)?;
    secret::check_can_expire(arguments.expires, session).await?;
    let mut request = rotate_request(arguments);
    let about = (Kind::Secret, arguments.name.as_str());
    if change.confirmation.plan {
        // The managers refuse some values. Nobody is asked to type one for a plan.
        request.value = match &arguments.source.file {
            Some(file) if file.as_os_str() == "-" && io::stdin().is_terminal() => None,
            Some(file) if secret.name.starts_with(CONFIG) => Some(config_data::read(file)?),
            None if arguments.source.generate.is_none() => None,
            _ => Some(secret_value::read(&arguments.source)?),
        };
        let (plan, text) = plan_rotation(&request, about, &secret, session).await?;
        return plan::show(&plan, &text, session);
    }
    // The source path to read now, if the secret follows one and the options give no other value.
    let is_given = arguments.source.file.is_some() || arguments.source.generate.is_some();
    let followed = followed(&secret).filter(|_| !is_given).map(|follow| follow.from.clone());
    let value = match (&followed, &arguments.source.file) {
        (Some(from), _) => v1::Value::at_source(from),
        (None, Some(file)) if secret.name.starts_with(CONFIG) => config_data::read(file)?,
        _ => secret_value::read(&arguments.source)?,
    };
    if session.target.is_swarm() {
        secret_value::note_certificate(&value, true, &mut session.output);
    }
    note_past(arguments.expires, &mut session.output);
    if !change.confirmation.yes {
        // A source would make a login for the plan.
        request.value = followed.is_none().then(|| value.clone());
        let (plan, text) = plan_rotation(&request, about, &secret, session).await?;
        plan::ask(&mut request, &plan, &text, name, "rotate", session)?;
    }
    request.value = Some(value);
    request.if_changed = followed.is_some();
    let answer = session.call_about(request, about.0, about.1).await?;
    if let Some(from) = followed.filter(|_| answer.version == 0) {
        let text = format!("{name}: the value in {from} has not changed");
        if arguments.erase_old {
            open_copies::check_earlier_values(&secret.id, &text, session).await?;
            session.output.note("nothing was erased; if the current value has leaked, change it at its source first");
        }
        return session.output.line_or_json(&text, &json!({ "version": 0, "index": answer.index }));
    }
    report(name, &answer, change.detach, session).await
}

/// Rotates the secret to the value of a version that is kept.
pub async fn roll_back(reference: &str, arguments: &SecretRollback, session: &mut Session) -> Result<(), Report> {
    let change = &arguments.change;
    let secret = session.secret(reference).await?;
    let name = secret::shown(reference, &secret);
    let earlier = rollback_version(&secret, arguments.to)?;
    let value = v1::Value::earlier(earlier);
    let mut request =
        v1::RotateSecretRequest { reference: reference.to_owned(), value: Some(value), ..Default::default() };
    let about = (Kind::Secret, reference);
    // Before the question, so that a version that cannot come back is refused without one.
    let (plan, text) = plan_rotation(&request, about, &secret, session).await?;
    plan::check_confirmable(change.confirmation)?;
    if change.confirmation.plan {
        return plan::show(&plan, &text, session);
    }
    if !change.confirmation.yes {
        plan::ask(&mut request, &plan, &text, name, "roll back", session)?;
    }
    let answer = session.call_about(request, about.0, about.1).await?;
    session.output.info(&format!("v{} gets the value of v{earlier}", answer.version));
    report(name, &answer, change.detach, session).await
}

async fn report(
    name: &str,
    answer: &v1::RotateSecretResponse,
    detach: bool,
    session: &mut Session,
) -> Result<(), Report> {
    for warning in answer.plan.iter().flat_map(plan_text::value_warnings) {
        session.output.warn(&format!("{}", sanitize(&warning)));
    }
    if detach {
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
    await_rotation(name, answer, session).await
}

/// The objects that the text of a rotation's plan needs.
const AFFECTED: &[Kind] =
    &[Kind::Cluster, Kind::Secret, Kind::Service, Kind::Task, Kind::Node, Kind::Holding, Kind::Rotation];

async fn plan_rotation(
    request: &v1::RotateSecretRequest,
    about: (Kind, &str),
    secret: &v1::Secret,
    session: &Session,
) -> Result<(v1::Plan, PlanText), Report> {
    let plan = plan::request_plan(request, about, session).await?;
    let value_of = match request.value.as_ref().and_then(|value| value.source.as_ref()) {
        Some(v1::value::Source::Earlier(number)) => Some(*number),
        _ => None,
    };
    let rotated = Rotated { secrets: vec![secret.id.clone()], erases_old: request.erase_old, value_of };
    let text = PlanText::new(&plan, Some(&rotated), &session.view(AFFECTED).await?, time::now_ms());
    Ok((plan, text))
}

async fn await_rotation(name: &str, response: &v1::RotateSecretResponse, session: &mut Session) -> Result<(), Report> {
    let (followed, mut ended) =
        follow::rotation::wait(&response.rotation_id, response.index, ExpectedEnd::Forward, session).await;
    let Some(RotationState { rotation, proof }) = followed else {
        return ended;
    };
    let done = format!("{name}: version {} is current ({})", response.version, response.version_name);
    let mut document = document(response, &rotation, &proof);
    let mut erased = String::new();
    // On a Docker Swarm, the rotation itself removes the old version.
    if ended.is_ok() && rotation.erases_old && rotation.from > 0 && !session.target.is_swarm() {
        let old = OldValue::await_erasure(&rotation, session).await;
        ended = old.check(&done);
        erased = format!("; v{} is erased", rotation.from);
        document["old_erased"] = json!(ended.is_ok());
        document["never_confirmed"] = json!(old.left.lost);
        document["backups"] = super::exposure::warn_of_backups(&rotation.secret_id, rotation.from, session).await;
        if !old.kept.is_empty() {
            session.output.note(&format!(
                "other earlier values stay for a rollback, as {}; `wardroom secret prune --keep 0 {name}` \
                 destroys them",
                secrets::version_names(old.kept)
            ));
        }
    }
    if ended.is_ok() && rotation.erases_old && session.target.is_swarm() {
        let left = Erasure::after_rotation(&session.view(copies::KINDS).await?, &rotation);
        document["never_confirmed"] = json!(left.lost);
        if !left.lost.is_empty() {
            ended = Err(open_copies::lost(&done, &format!("{name}@{}", rotation.from), &left.lost));
        }
    }
    if session.output.is_json() {
        session.output.json(&document)?;
    } else if ended.is_ok() {
        session.output.line(&format!("{done}, {}{erased}", proof.proven_text()))?;
        if !proof.unreachable.is_empty() {
            session.output.note(&format!(
                "the rotation did not wait for {}; a node that is down catches up when it is back, and a failure \
                 then is not rolled back",
                copies::list(&proof.unreachable)
            ));
        }
    }
    ended
}

fn document(response: &v1::RotateSecretResponse, rotation: &v1::Rotation, proof: &Proof) -> Value {
    let mut document = inspect::rotation::document(rotation);
    document["version"] = json!(response.version);
    document["version_name"] = json!(response.version_name);
    document["rotation_id"] = json!(response.rotation_id);
    document["index"] = json!(response.index);
    document["proven"] = json!(proof.proven);
    document["waiting"] = json!(proof.waiting);
    document["unreachable"] = json!(proof.unreachable);
    document
}
