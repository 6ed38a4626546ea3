//! `wardroom secret rotate`: shows the plan, asks for confirmation, rotates the secret, and waits for the tasks. The
//! command succeeds once every task has confirmed the new version. Otherwise the error names those that have not.

use serde_json::{Value, json};
use wardroom_api::v1::{self, Kind};
use wardroom_report::Report;
use wardroom_view::plan_text::{PlanText, Rotated};

use crate::arguments::SecretRotate;
use crate::config::{self, CONFIG};
use crate::follow_rotation::{self, ExpectedEnd, Followed};
use crate::secret_policy::followed;
use crate::{Session, holders, plan, secret, secret_value, time};

pub async fn rotate(arguments: &SecretRotate, session: &mut Session) -> Result<(), Report> {
    let change = &arguments.change;
    // First, because the rotation of a missing secret needs no confirmation.
    let secret = session.secret(&arguments.name).await?;
    let name = secret::shown(&arguments.name, &secret);
    plan::check_confirmable(change.asking)?;
    let mut request = request(arguments);
    let about = (Kind::Secret, arguments.name.as_str());
    if change.asking.plan {
        let (plan, text) = plan_rotation(&request, about, &secret, session).await?;
        return plan::show(&plan, &text, session);
    }
    // The source path to read now, if the secret follows one and the options give no other value.
    let is_given = arguments.source.file.is_some() || arguments.source.generate.is_some();
    let followed = followed(&secret).filter(|_| !is_given).map(|follow| follow.from.clone());
    let value = match (&followed, &arguments.source.file) {
        (Some(from), _) => v1::Value::at_source(from),
        (None, Some(file)) if secret.name.starts_with(CONFIG) => config::data(file)?,
        _ => secret_value::read(&arguments.source)?,
    };
    if !change.asking.yes {
        let (plan, text) = plan_rotation(&request, about, &secret, session).await?;
        plan::ask(&mut request, &plan, &text, name, "rotate", session)?;
    }
    (request.value, request.if_changed) = (Some(value), followed.is_some());
    let answer = session.call_about(request, about.0, about.1).await?;
    if let Some(from) = followed.filter(|_| answer.version == 0) {
        let text = format!("{name}: the value in {from} has not changed");
        return session.output.tell(&text, &json!({ "version": 0, "index": answer.index }));
    }
    if change.detach {
        return session.output.tell(
            &answer.version_name,
            &json!({
                "version": answer.version,
                "version_name": answer.version_name,
                "rotation_id": answer.rotation_id,
                "index": answer.index,
            }),
        );
    }
    await_rotation(name, &answer, session).await
}

/// The request without the value.
pub fn request(arguments: &SecretRotate) -> v1::RotateSecretRequest {
    v1::RotateSecretRequest {
        reference: arguments.name.clone(),
        erase_old: arguments.erase_old,
        ..v1::RotateSecretRequest::default()
    }
}

/// The objects that the text of a rotation's plan needs.
const AFFECTED: &[Kind] = &[Kind::Cluster, Kind::Secret, Kind::Service, Kind::Task, Kind::Node, Kind::Holding];

/// `request` contains no value yet.
async fn plan_rotation(
    request: &v1::RotateSecretRequest,
    about: (Kind, &str),
    secret: &v1::Secret,
    session: &Session,
) -> Result<(v1::Plan, PlanText), Report> {
    let plan = plan::request_plan(request, about, session).await?;
    let rotated = Rotated { secrets: vec![secret.id.clone()], erases_old: request.erase_old };
    let text = PlanText::new(&plan, Some(&rotated), &session.view(AFFECTED).await?, time::now_ms());
    Ok((plan, text))
}

async fn await_rotation(name: &str, made: &v1::RotateSecretResponse, session: &mut Session) -> Result<(), Report> {
    let (followed, ended) = follow_rotation::follow(&made.rotation_id, made.index, ExpectedEnd::Forward, session).await;
    let Some(Followed { rotation, proof }) = followed else {
        return ended;
    };
    if session.output.is_json() {
        session.output.json(&document(made, &rotation, &proof))?;
    } else if ended.is_ok() {
        let text =
            format!("{name}: version {} is current ({}), {}", made.version, made.version_name, proof.proven_text());
        session.output.line(&text)?;
    }
    ended
}

fn document(made: &v1::RotateSecretResponse, rotation: &v1::Rotation, proof: &holders::Proof) -> Value {
    let mut document = follow_rotation::document(rotation);
    document["version"] = json!(made.version);
    document["version_name"] = json!(made.version_name);
    document["rotation_id"] = json!(made.rotation_id);
    document["index"] = json!(made.index);
    document["proven"] = json!(proof.proven);
    document["waiting"] = json!(proof.waiting);
    document
}
