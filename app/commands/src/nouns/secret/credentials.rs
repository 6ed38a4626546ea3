//! Waits until the database accounts or keys of an old value no longer work, and reports the steps. They are those of
//! `secret exposure`.

use std::time::Duration;

use serde_json::Value;
use wardroom_api::ClusterView;
use wardroom_api::v1::{self, AuditFilter, AuditRecord, Kind};
use wardroom_report::{Exit, Report};
use wardroom_view::credentials;
use wardroom_view::exposure::{self, Exposure, Leaked};

use crate::follow::wait::{self, Observation};
use crate::session::Session;
use crate::time;

/// Longer than a hook or a database may take.
const STEP_TIMEOUT: Duration = Duration::from_secs(75);
/// A program may be about to read the new value, and `render --watch` about to confirm its files.
const USE_TIMEOUT: Duration = Duration::from_secs(4);

/// How far the credentials of a value are withdrawn.
pub struct Withdrawal {
    unfinished: Vec<v1::Credential>,
    has_answer: bool,
}

impl Withdrawal {
    /// Waits for a version, or for all with 0. `None` if wardroom does not manage the secret's values.
    pub async fn wait(secret: &v1::Secret, version: u32, index: u64, session: &Session) -> Option<Self> {
        let follows_source = wardroom_view::sources::followed(secret).is_some_and(|follow| follow.every_ms == 0);
        if secret.credentials.is_empty() && secret.retire_hook.is_none() && !follows_source {
            return None;
        }
        let unfinished = |view: &ClusterView| credentials::unfinished_in(view, &secret.id, version);
        let observe = |view: &ClusterView| {
            let open = unfinished(view);
            if open.iter().all(|credential| credential.failure.is_some()) {
                return Observation::Done(open);
            }
            let timeout = if open.iter().all(credentials::is_held_up) { USE_TIMEOUT } else { STEP_TIMEOUT };
            Observation::Pending { progress: open.iter().map(credentials::problem).collect::<Vec<_>>(), timeout }
        };
        let kinds = [Kind::Cluster, Kind::Secret];
        Some(match wait::until_stalled(&session.client, &kinds, index, observe, |_| {}).await {
            Ok(unfinished) => Self { unfinished, has_answer: true },
            Err(view) => Self { unfinished: unfinished(&view), has_answer: view.index >= index },
        })
    }

    /// Fails while a credential may still work. `done` says what has succeeded.
    pub fn check(&self, done: &str) -> Result<(), Report> {
        if !self.has_answer {
            let text = format!("{done}, but the managers have not said whether the old credentials still work");
            return Err(Report::new(Exit::Timeout, text).hint("`wardroom status` reports them until they do not"));
        }
        let Some(credential) = self.unfinished.last() else { return Ok(()) };
        let mut text = format!("{done}, but {}", credentials::problem(credential));
        let mut hint = credentials::next_steps(credential);
        if let Some(other) = self.unfinished.iter().rfind(|other| other.accounts != credential.accounts) {
            text = format!("{text}; also, {}", credentials::summary(other));
            hint = format!("{hint} {}", credentials::sql(other));
        }
        Err(Report::new(Exit::Timeout, text).hint(hint.trim_end()))
    }
}

/// Prints the steps for a credential, and returns them as JSON. The change is made, so a failure is only a warning.
pub async fn report_steps(name: &str, version: u32, session: &mut Session) -> Result<Value, Report> {
    let exposure = match exposure_of(name, version, session).await {
        Ok(Some(exposure)) => exposure,
        Ok(None) => return Ok(Value::Null),
        Err(report) => {
            session.output.warn(&format!("cannot list the steps: {}", report.message));
            return Ok(Value::Null);
        }
    };
    if !session.output.is_json() && !exposure.credentials.is_empty() {
        super::exposure::print_steps(&exposure, &session.output)?;
    }
    Ok(super::exposure::steps_json(&exposure))
}

async fn exposure_of(name: &str, version: u32, session: &Session) -> Result<Option<Exposure>, Report> {
    let view = session.view(exposure::KINDS).await?;
    let (_, records) = session.audit_records(AuditFilter::default()).await?;
    let records: Vec<&AuditRecord> = records.iter().collect();
    let leaked = Leaked::find(&view, name, version, &records);
    Ok(leaked.map(|leaked| Exposure::of(&view, &leaked, &records, time::now_ms())))
}
