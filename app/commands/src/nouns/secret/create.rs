//! `wardroom secret create`: stores a new secret, with a value from a file, a source or the leader.

use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;
use wardroom_api::v1;
use wardroom_api::v1::PlanAction;
use wardroom_report::Report;
use wardroom_spec::duration;

use super::{check_expiry_supported, check_retire_hook_supported, check_rotate_hours_supported, note_if_expired};
use crate::arguments::Source;
use crate::input::secret_value;
use crate::nouns::secret::requests::create_request;
use crate::nouns::secret::requests::source_path;
use crate::output::CreatedKind;
use crate::output::Plan;
use crate::output::{Ask, PlanRefusal};
use crate::session::{Calls, Session};
use crate::time::Expiry;

#[derive(Debug, Args)]
pub struct SecretCreate {
    /// Name of the new secret
    pub name: String,
    #[command(flatten)]
    pub source: Source,
    /// Set a label (repeatable)
    #[arg(short = 'l', long = "label", value_name = "k=v")]
    pub labels: Vec<String>,
    /// Render the value as a template for each task; the only driver is golang
    #[arg(long, value_name = "DRIVER")]
    pub template_driver: Option<String>,
    /// Warn or rotate when the current version reaches this age, e.g. 90d
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub max_age: Option<Duration>,
    /// Set when the value expires (default for a certificate: its expiry date)
    #[arg(long, value_name = "DATE|DURATION", value_parser = Expiry::parse)]
    pub expires: Option<Expiry>,
    #[command(flatten)]
    pub next: RotationSchedule,
    /// After a rotation, run this hook to revoke the old value with its provider
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub retire_hook: Option<String>,
}

/// The source of the next value: a generated one or a hook when the current version reaches its maximum age, or an
/// external source whenever its value changes.
#[derive(Clone, Debug, Default, Args)]
pub struct RotationSchedule {
    /// Read the value from a source and keep it in sync
    #[arg(long, value_name = "SOURCE:PATH[#FIELD]", conflicts_with_all = ["rotate_generate", "rotate_hook"])]
    pub from: Option<String>,
    /// Set how often the source is checked (default 5m)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive, requires = "from")]
    pub check_every: Option<Duration>,
    /// When --max-age is reached, rotate to N random characters; this changes only the stored value
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=511_999))]
    pub rotate_generate: Option<u32>,
    /// When --max-age is reached, run this hook to generate the new value
    #[arg(long, value_name = "NAME", conflicts_with = "rotate_generate")]
    pub rotate_hook: Option<String>,
    /// Rotate for --max-age only in these hours, e.g. 'mon-fri 02:00-05:00 Europe/Berlin'; 'any' disables this
    #[arg(long, value_name = "HOURS", value_parser = NonEmptyStringValueParser::new())]
    pub rotate_hours: Option<String>,
}

pub async fn create(create: &SecretCreate, session: &mut Session) -> Result<(), Report> {
    let request = create_request(create)?;
    check_expiry_supported(create.expires, session).await?;
    check_retire_hook_supported(create.retire_hook.is_some(), session).await?;
    check_rotate_hours_supported(create.next.rotate_hours.as_deref(), session).await?;
    if create.next.from.is_some() && !session.target.capabilities().has_sources {
        return Err(Session::not_on_docker_swarm("sources"));
    }

    let from = source_path(create);
    if from.is_some() && (create.source.file.is_some() || create.source.generate.is_some()) {
        return Err(Report::usage("a file and --from cannot be used together").hint("remove one of them"));
    }
    let value = match &from {
        Some(from) => Some(v1::Value::at_source(from)),
        None if is_typed_later(&create.source, session) => None,
        None => Some(secret_value::read(&create.source, &session.input, &session.output)?),
    };
    if let Some(value) = &value {
        secret_value::note_certificate(value, session.target.capabilities(), &session.output);
    }
    note_if_expired(create.expires, &session.output);
    if let Some(text) = super::long_name_warning(&create.name) {
        session.output.warn(&text);
    }

    let request = v1::CreateSecretRequest { value, ..request };
    if !session.approve(Ask::Never, Calls::creating(&request), creation_plan(create, &request, session)).await? {
        return Ok(());
    }

    let response = session.call(request).await?;
    let name = &create.name;
    session.output.created(CreatedKind::Secret, name, format!("secret {name} is encrypted and stored"));
    let document = json!({
        "id": response.id,
        "name": create.name,
        "version": 1,
        "version_id": response.version_id,
        "index": response.index,
    });
    session.output.line_or_json(&response.id, &document)
}

async fn creation_plan(
    create: &SecretCreate,
    request: &v1::CreateSecretRequest,
    session: &Session,
) -> Result<Plan, Report> {
    let name = &create.name;
    let mut plan = Plan::new(format!("New secret {name}"), "create it", name);
    let value = match create.source.generate {
        Some(length) => format!("v1 with {length} random characters"),
        None => "v1".to_owned(),
    };
    let detail = format!("{value}, encrypted on every manager's disk; no service can read it without a grant");
    plan.step(PlanAction::Create, name, detail);
    let has_rotation_policy = request.schedule.is_some() || request.max_age_ms > 0;
    if has_rotation_policy && !session.target.capabilities().has_rotation_policies {
        plan.refuse(wardroom_api::not_on_docker_swarm("schedules"));
    }
    check_new_name(name, &mut plan, session).await?;
    Ok(plan)
}

/// Checks the name of a new secret or config. If the name is taken, adds a refusal to the plan. Fails if the managers
/// would refuse the name for another reason.
pub async fn check_new_name(name: &str, plan: &mut Plan, session: &Session) -> Result<(), Report> {
    if session.find::<v1::Secret>(name).await.is_ok_and(|existing| existing.name.eq_ignore_ascii_case(name)) {
        let refusal = PlanRefusal::NameTaken { name: &plan.name };
        plan.refuse(format!("{refusal}: rotate it to change its value, or choose another name"));
        return Ok(());
    }
    session.check_new_secrets([name]).await
}

/// Whether the value is not read now, because the user would have to type it and the command only shows its plan.
pub fn is_typed_later(source: &Source, session: &Session) -> bool {
    source.file.as_ref().is_some_and(|file| session.is_typed_later(file))
}
