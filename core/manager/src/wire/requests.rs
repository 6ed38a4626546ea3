//! Converts requests of clients and workers into the state's types, and checks them.

use std::collections::BTreeMap;

use wardroom_api::v1;
use wardroom_state::command::{ReadReceipt, Receipt, SwarmReport, TaskReport};
use wardroom_state::model::constraint::Constraint;
use wardroom_state::model::file_record::{FileRecordState, Reading};
use wardroom_state::model::ids::{SecretId, TaskId};
use wardroom_state::model::secret::{Schedule, Secret, Template};
use wardroom_state::model::service::{Grant, Mode, OnChange, ServiceSpec};
use wardroom_state::model::task::TaskState;
use wardroom_state::model::unconfirmed_copy::Syncing;
use wardroom_state::refusal::Refusal;
use wardroom_state::{State, validate};

use crate::wire::enums::SameNames;
use crate::wire::error::Failure;
use crate::wire::limits;
use crate::wire::run_spec::{requested_restart, requested_roll, requested_run};
use crate::wire::swarm_copies::{swarm_report, syncing};
use crate::wire::version_named;

const DEFAULT_MODE: u32 = 0o444;

/// Converts a whole service spec, and resolves its grants against the state. Everything is checked here, so that no
/// spec that the state would refuse gets into the Raft log. `before` contains the service's current grants.
pub(crate) fn service_spec(state: &State, spec: v1::ServiceSpec, before: &[Grant]) -> Result<ServiceSpec, Failure> {
    limits::labels(&spec.labels)?;
    let run = spec.run.unwrap_or_default();
    limits::run(&run)?;
    let run = requested_run(run)?;
    limits::grants(spec.grants.len())?;
    let grants = spec.grants.iter().map(|found| grant(state, found, before)).collect::<Result<Vec<_>, _>>()?;
    limits::constraints(spec.constraints.len())?;
    let constraints: Result<Vec<_>, _> = spec.constraints.iter().map(|text| Constraint::parse(text)).collect();
    let mut constraints = constraints?;
    if state.format() < 5 {
        constraints = constraints.iter().map(Constraint::plain).collect();
    }
    let spec = copied!(spec => ServiceSpec [name labels max_per_node one_off] {
        constraints,
        run,
        mode: if spec.global { Mode::Global } else { Mode::Replicated(spec.replicas) },
        grants,
        restart: requested_restart(spec.restart),
        update: requested_roll(spec.update),
        rollback: requested_roll(spec.rollback),
    });
    checked(state, spec)
}

/// Checks a spec as the state does, and sorts its grants.
pub(crate) fn checked(state: &State, spec: ServiceSpec) -> Result<ServiceSpec, Failure> {
    validate::service_spec(&spec, state.format())?;
    let grants = validate::grants(&spec.grants, |grant| {
        let secret = state.secrets().get(&grant.secret);
        secret.map_or_else(|| grant.secret.to_string(), |secret| secret.name.to_string())
    })?;
    Ok(ServiceSpec { grants, ..spec })
}

pub(crate) fn schedule(schedule: v1::Schedule) -> Result<Schedule, Failure> {
    let schedule = match schedule.source {
        Some(v1::schedule::Source::Generate(length)) => Schedule::Generate(length),
        Some(v1::schedule::Source::Hook(name)) => Schedule::Hook(name),
        Some(v1::schedule::Source::Follow(v1::Follow { from, every_ms })) => Schedule::Follow { from, every_ms },
        None => {
            return Err(Failure::invalid(
                "the schedule is empty; specify a length to generate, a hook, or a path at a source",
            ));
        }
    };
    validate::schedule(&schedule)?;
    Ok(schedule)
}

/// Parses the name of a template driver, with Docker's names and error texts.
pub(crate) fn template(driver: &str) -> Result<Template, Failure> {
    match driver {
        "" => Ok(Template::None),
        "golang" => Ok(Template::Golang),
        other => Err(Failure::invalid(format!(
            "unrecognized template type: {}; the only supported type is golang",
            other.escape_default().take(40).collect::<String>()
        ))),
    }
}

/// The id or the name by which a grant finds its secret. An id comes first.
pub(crate) fn granted_reference(grant: &v1::Grant) -> &str {
    if grant.secret_id.is_empty() { &grant.secret_name } else { &grant.secret_id }
}

/// Converts a grant by secret name or id. By default, the target is the secret's name and the mode is 0444. Without a
/// setting for changes, the grant keeps that of the same grant in `before`, or gets `auto` if it is new.
pub(crate) fn grant(state: &State, grant: &v1::Grant, before: &[Grant]) -> Result<Grant, Failure> {
    let reference = granted_reference(grant);
    limits::target(&grant.target)?;
    let secret = granted_secret(state, reference)?;
    if secret.name.starts_with(validate::SOURCE) {
        let text = format!("{} holds the credentials of a source and cannot be granted to a service", secret.name);
        return Err(Failure::invalid(text));
    }
    // As in Docker, each version has its own name, which refers to exactly that version.
    let named = version_named(secret, reference);
    let name = named.and_then(|number| secret.versions.get(&number)).map_or(&secret.name, |version| &version.name);
    let usual = match name.strip_prefix(validate::CONFIG) {
        Some(config) => format!("/{config}"),
        None => name.to_string(),
    };
    let target = if grant.target.is_empty() { &usual } else { &grant.target };
    let on_change = match grant.on_change() {
        v1::OnChange::Unspecified => {
            let mut same = before.iter().filter(|old| old.secret == secret.id && old.target == *target);
            same.next().map_or_else(|| default_on_change(state), |old| old.on_change.clone())
        }
        v1::OnChange::Auto => {
            check_on_change(state, [grant])?;
            OnChange::Auto
        }
        v1::OnChange::Restart => OnChange::Restart,
        v1::OnChange::Signal if grant.signal.is_empty() => {
            return Err(Failure::invalid("on_change signal needs the signal's name, for example SIGHUP"));
        }
        v1::OnChange::Signal => {
            validate::signal(&grant.signal)?;
            OnChange::Signal(grant.signal.clone())
        }
        v1::OnChange::Swap => OnChange::Swap,
    };
    Ok(Grant {
        target: target.clone(),
        secret: secret.id.clone(),
        pinned: (grant.pinned != 0).then_some(grant.pinned).or(named),
        uid: grant.uid,
        gid: grant.gid,
        mode: if grant.mode == 0 { DEFAULT_MODE } else { grant.mode },
        on_change,
    })
}

/// Refuses `auto` while a manager is older, because a leader of the first release would treat it as `swap`.
pub(crate) fn check_on_change<'a>(
    state: &State,
    grants: impl IntoIterator<Item = &'a v1::Grant>,
) -> Result<(), Failure> {
    let is_new = grants.into_iter().any(|grant| grant.on_change() == v1::OnChange::Auto);
    if is_new && !state.has_format_4() {
        return Err(Failure::precondition(
            "on-change=auto is not supported by all managers; upgrade the older ones, or use swap or restart",
        ));
    }
    Ok(())
}

fn default_on_change(state: &State) -> OnChange {
    if state.has_format_4() { OnChange::Auto } else { OnChange::Swap }
}

/// Finds the secret of a grant. The error for a missing secret has Docker's text.
fn granted_secret<'a>(state: &'a State, reference: &str) -> Result<&'a Secret, Failure> {
    if reference.is_empty() {
        return Err(Failure::invalid("malformed secret reference: specify the secret to grant"));
    }
    state.find_secret(reference).map_err(|refusal| match refusal {
        Refusal::NotFound { reference, .. } => Refusal::SecretsNotFound { names: vec![reference] }.into(),
        other => other.into(),
    })
}

/// Converts a worker's report. Its size is limited, because it goes into the Raft log.
pub(crate) fn report(mut report: v1::ReportRequest, now_ms: i64) -> Result<Reported, Failure> {
    limits::report(&report)?;
    let syncing = syncing(&report.tasks)?;
    let swarms = report.tasks.iter_mut().filter_map(|task| Some(swarm_report(&task.task_id, task.swarm.take()?)));
    let swarms = swarms.collect::<Result<_, _>>()?;
    let tasks: Result<_, _> = report.tasks.into_iter().map(task_report).collect();
    let receipts: Result<_, _> = report.receipts.into_iter().map(receipt).collect();
    let reads = report.reads.into_iter().map(|read| read_receipt(read, now_ms));
    Ok(Reported { tasks: tasks?, receipts: receipts?, reads: reads.collect::<Result<_, _>>()?, swarms, syncing })
}

pub(crate) struct Reported {
    pub(crate) tasks: Vec<TaskReport>,
    pub(crate) receipts: Vec<Receipt>,
    pub(crate) reads: Vec<ReadReceipt>,
    pub(crate) swarms: Vec<SwarmReport>,
    pub(crate) syncing: BTreeMap<TaskId, Syncing>,
}

/// Converts a read receipt. The time is computed from `now_ms`, because the worker sends only how long ago
/// the read was.
fn read_receipt(read: v1::ReadReceipt, now_ms: i64) -> Result<ReadReceipt, Failure> {
    limits::id("task", &read.task_id)?;
    limits::id("secret", &read.secret_id)?;
    limits::target(&read.target)?;
    let reading = match read.reading() {
        v1::Reading::Unknown => None,
        v1::Reading::Watched => Some(Reading::Watched),
        v1::Reading::Read => Some(Reading::Read(now_ms.saturating_sub_unsigned(read.age_ms).max(0))),
    };
    Ok(ReadReceipt {
        task: TaskId::new(read.task_id),
        secret: SecretId::new(read.secret_id),
        version: read.version,
        target: read.target,
        reading,
    })
}

fn task_report(report: v1::TaskReport) -> Result<TaskReport, Failure> {
    limits::id("task", &report.task_id)?;
    let state = v1::TaskState::try_from(report.state).ok().and_then(TaskState::from_wire);
    let state = state.ok_or_else(|| Failure::invalid(format!("unknown task state {}", report.state)))?;
    Ok(TaskReport {
        task: TaskId::new(report.task_id),
        state,
        message: bounded(report.message),
        error: bounded(report.error),
        exit_code: report.exit_code,
        pid: report.pid,
        secrets_dir: bounded(report.secrets_dir),
        health: bounded(report.health),
    })
}

fn receipt(receipt: v1::Receipt) -> Result<Receipt, Failure> {
    limits::id("task", &receipt.task_id)?;
    limits::id("secret", &receipt.secret_id)?;
    limits::target(&receipt.target)?;
    let state = match receipt.state() {
        v1::FileRecordState::Present => FileRecordState::Present,
        v1::FileRecordState::Erased => FileRecordState::Erased,
        v1::FileRecordState::Failed => FileRecordState::Failed,
        v1::FileRecordState::Pending | v1::FileRecordState::Unspecified => {
            return Err(Failure::invalid("a receipt's state must be present, erased or failed"));
        }
    };
    let digest = match receipt.digest.len() {
        0 => None,
        _ => Some(
            receipt
                .digest
                .as_slice()
                .try_into()
                .map_err(|_| Failure::invalid("a receipt's digest must have 32 bytes"))?,
        ),
    };
    Ok(Receipt {
        task: TaskId::new(receipt.task_id),
        secret: SecretId::new(receipt.secret_id),
        version: receipt.version,
        target: receipt.target,
        state,
        digest,
        message: bounded(receipt.message),
    })
}

/// Shortens text from a worker, because it goes into the replicated state.
fn bounded(text: String) -> String {
    const LONGEST: usize = 1024;
    if text.len() <= LONGEST {
        return text;
    }
    let cut = (0..=LONGEST).rev().find(|&at| text.is_char_boundary(at)).unwrap_or(0);
    text[..cut].to_owned()
}
