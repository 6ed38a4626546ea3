//! Converts requests of clients and workers into the state's types, and checks them.

use std::collections::BTreeMap;

use wardroom_api::v1;
use wardroom_state::command::{MemoryReceipt, ReadReceipt, Receipt, SwarmReport, TaskReport};
use wardroom_state::model::constraint::Constraint;
use wardroom_state::model::file_record::{FileRecordState, Reading};
use wardroom_state::model::ids::{SecretId, TaskId};
use wardroom_state::model::secret::{Schedule, Secret, Template};
use wardroom_state::model::service::{Grant, Mode, OnChange, ServiceSpec};
use wardroom_state::model::task::TaskState;
use wardroom_state::model::unconfirmed_copy::Syncing;
use wardroom_state::refusal::Refusal;
use wardroom_state::{Feature, State, validate};

use crate::wire::enums::SameNames;
use crate::wire::error::Failure;
use crate::wire::legacy;
use crate::wire::limits;
use crate::wire::run_spec::{requested_restart, requested_roll, requested_run};
use crate::wire::swarm_copies::{swarm_report_from_proto, syncing_secrets};
use crate::wire::version_named;

const DEFAULT_MODE: u32 = 0o444;

/// Converts a whole service spec, and resolves its grants against the state. Everything is checked here, so that no
/// spec that the state would refuse gets into the Raft log. `before` contains the service's current grants.
pub(crate) fn requested_service_spec(
    state: &State,
    spec: v1::ServiceSpec,
    before: &[Grant],
) -> Result<ServiceSpec, Failure> {
    limits::check_labels(&spec.labels)?;
    let run = spec.run.unwrap_or_default();
    limits::check_run_spec(&run)?;
    let run = requested_run(run)?;
    limits::check_grant_count(spec.grants.len())?;
    let grants =
        spec.grants.iter().map(|grant| requested_grant(state, grant, before)).collect::<Result<Vec<_>, _>>()?;
    limits::check_constraint_count(spec.constraints.len())?;
    let mut constraints = spec.constraints.iter().map(|text| Constraint::parse(text)).collect::<Result<Vec<_>, _>>()?;
    // Older state formats store a constraint in a normalized form, and not as the user wrote it.
    if !state.supports(Feature::VERBATIM_CONSTRAINTS) {
        constraints = constraints.iter().map(Constraint::normalized).collect();
    }

    let spec = copy_fields!(spec => ServiceSpec [name labels max_per_node one_off] {
        constraints,
        run,
        mode: if spec.global { Mode::Global } else { Mode::Replicated(spec.replicas) },
        grants,
        restart: requested_restart(spec.restart),
        update: requested_roll(spec.update),
        rollback: requested_roll(spec.rollback),
    });
    validate_spec(state, spec)
}

/// Checks a service spec with the same rules as the state machine, and sorts its grants.
pub(crate) fn validate_spec(state: &State, spec: ServiceSpec) -> Result<ServiceSpec, Failure> {
    validate::service_spec(&spec, state.format())?;
    let grants = validate::grants(&spec.grants, |grant| state.secret_name(&grant.secret).to_owned())?;
    Ok(ServiceSpec { grants, ..spec })
}

pub(crate) fn requested_schedule(schedule: v1::Schedule) -> Result<Schedule, Failure> {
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
pub(crate) fn requested_template(driver: &str) -> Result<Template, Failure> {
    match driver {
        "" => Ok(Template::None),
        "golang" => Ok(Template::Golang),
        other => Err(Failure::invalid(format!(
            "unrecognized template type: {}; the only supported type is golang",
            other.escape_default().take(40).collect::<String>()
        ))),
    }
}

/// Returns the reference by which a grant names its secret: the id, or the name if the grant has no id.
pub(crate) fn granted_reference(grant: &v1::Grant) -> &str {
    if grant.secret_id.is_empty() { &grant.secret_name } else { &grant.secret_id }
}

/// Converts a grant and resolves its secret. `before` contains the service's current grants. In the request, 0 or an
/// empty text means that a setting was not specified.
pub(crate) fn requested_grant(state: &State, grant: &v1::Grant, before: &[Grant]) -> Result<Grant, Failure> {
    let reference = granted_reference(grant);
    limits::check_target(&grant.target)?;
    let secret = find_granted_secret(state, reference)?;
    if secret.name.starts_with(validate::SOURCE_PREFIX) {
        let text = format!("{} holds the credentials of a source and cannot be granted to a service", secret.name);
        return Err(Failure::invalid(text));
    }

    // Each version has a name of its own, such as `db_v2`, because that is how versions appear in Docker. A grant that
    // uses such a name is pinned to that version.
    let named_version = version_named(secret, reference);
    let pinned = if grant.pinned == 0 { named_version } else { Some(grant.pinned) };
    let target = if grant.target.is_empty() { default_target(secret, named_version) } else { grant.target.clone() };
    let existing = before.iter().find(|old| old.secret == secret.id && old.target == target);
    let on_change = requested_on_change(state, grant, existing)?;
    Ok(Grant {
        target,
        secret: secret.id.clone(),
        pinned,
        uid: grant.uid,
        gid: grant.gid,
        mode: if grant.mode == 0 { DEFAULT_MODE } else { grant.mode },
        on_change,
    })
}

/// The file name for a grant that specifies none: the name of the granted secret or version, or `/NAME` for a config.
fn default_target(secret: &Secret, named_version: Option<u32>) -> String {
    let name = match named_version.and_then(|number| secret.versions.get(&number)) {
        Some(version) => &version.name,
        None => &secret.name,
    };
    match name.strip_prefix(validate::CONFIG_PREFIX) {
        Some(config) => format!("/{config}"),
        None => name.to_string(),
    }
}

/// Converts a grant's `on-change` setting. Without one, an `existing` grant keeps its setting, and a new grant gets the
/// default.
fn requested_on_change(state: &State, grant: &v1::Grant, existing: Option<&Grant>) -> Result<OnChange, Failure> {
    match grant.on_change() {
        v1::OnChange::Unspecified => match existing {
            Some(existing) => Ok(existing.on_change.clone()),
            None => Ok(legacy::default_on_change(state)),
        },
        v1::OnChange::Auto => {
            legacy::check_on_change(state, [grant])?;
            Ok(OnChange::Auto)
        }
        v1::OnChange::Restart => Ok(OnChange::Restart),
        v1::OnChange::Signal => {
            if grant.signal.is_empty() {
                return Err(Failure::invalid("on_change signal needs the signal's name, for example SIGHUP"));
            }
            validate::signal(&grant.signal)?;
            Ok(OnChange::Signal(grant.signal.clone()))
        }
        v1::OnChange::Swap => Ok(OnChange::Swap),
    }
}

/// Finds the secret of a grant. The error for a missing secret has Docker's text.
fn find_granted_secret<'a>(state: &'a State, reference: &str) -> Result<&'a Secret, Failure> {
    if reference.is_empty() {
        return Err(Failure::invalid("malformed secret reference: specify the secret to grant"));
    }
    state.find_secret(reference).map_err(|refusal| match refusal {
        Refusal::NotFound { reference, .. } => Refusal::SecretsNotFound { names: vec![reference] }.into(),
        other => other.into(),
    })
}

/// Converts a worker's report. Its size is limited, because it goes into the Raft log.
pub(crate) fn report_from_proto(mut report: v1::ReportRequest, now_ms: i64) -> Result<WorkerReport, Failure> {
    limits::check_report(&report)?;
    let syncing = syncing_secrets(&report.tasks)?;
    let mut swarms = Vec::new();
    for task in &mut report.tasks {
        if let Some(swarm) = task.swarm.take() {
            swarms.push(swarm_report_from_proto(&task.task_id, swarm)?);
        }
    }
    let tasks = report.tasks.into_iter().map(task_report_from_proto).collect::<Result<_, _>>()?;
    let receipts = report.receipts.into_iter().map(receipt_from_proto).collect::<Result<_, _>>()?;
    let reads = report.reads.into_iter().map(|read| read_receipt_from_proto(read, now_ms)).collect::<Result<_, _>>()?;
    let memory = report.memory.into_iter().map(memory_receipt_from_proto).collect::<Result<_, _>>()?;
    Ok(WorkerReport { tasks, receipts, reads, swarms, syncing, memory })
}

fn memory_receipt_from_proto(receipt: v1::MemoryReceipt) -> Result<MemoryReceipt, Failure> {
    let v1::MemoryReceipt { task_id, secret_id, version, target, released, outlives_task, outlives_boot, programs } =
        receipt;
    limits::check_id("task", &task_id)?;
    limits::check_id("secret", &secret_id)?;
    limits::check_target(&target)?;
    let (task, secret) = (TaskId::new(task_id), SecretId::new(secret_id));
    Ok(MemoryReceipt { task, secret, version, target, is_released: released, outlives_task, outlives_boot, programs })
}

/// A worker's report, checked and converted to the state's types.
pub(crate) struct WorkerReport {
    pub(crate) tasks: Vec<TaskReport>,
    pub(crate) receipts: Vec<Receipt>,
    pub(crate) reads: Vec<ReadReceipt>,
    pub(crate) swarms: Vec<SwarmReport>,
    pub(crate) syncing: BTreeMap<TaskId, Syncing>,
    pub(crate) memory: Vec<MemoryReceipt>,
}

/// Converts a worker's report about whether a program has read a secret file. The worker says only how long ago the
/// read was, so we compute its time from `now_ms`.
fn read_receipt_from_proto(read: v1::ReadReceipt, now_ms: i64) -> Result<ReadReceipt, Failure> {
    limits::check_id("task", &read.task_id)?;
    limits::check_id("secret", &read.secret_id)?;
    limits::check_target(&read.target)?;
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

fn task_report_from_proto(report: v1::TaskReport) -> Result<TaskReport, Failure> {
    limits::check_id("task", &report.task_id)?;
    let state = v1::TaskState::try_from(report.state).ok().and_then(TaskState::from_proto);
    let state = state.ok_or_else(|| Failure::invalid(format!("unknown task state {}", report.state)))?;
    Ok(TaskReport {
        task: TaskId::new(report.task_id),
        state,
        message: truncate_text(report.message),
        error: truncate_text(report.error),
        exit_code: report.exit_code,
        pid: report.pid,
        secrets_dir: truncate_text(report.secrets_dir),
        health: truncate_text(report.health),
    })
}

fn receipt_from_proto(receipt: v1::Receipt) -> Result<Receipt, Failure> {
    limits::check_id("task", &receipt.task_id)?;
    limits::check_id("secret", &receipt.secret_id)?;
    limits::check_target(&receipt.target)?;
    let state = match receipt.state() {
        v1::FileRecordState::Present => FileRecordState::Present,
        v1::FileRecordState::Erased => FileRecordState::Erased,
        v1::FileRecordState::Failed => FileRecordState::Failed,
        v1::FileRecordState::Pending | v1::FileRecordState::Unspecified => {
            return Err(Failure::invalid("a receipt's state must be present, erased or failed"));
        }
    };
    let digest = if receipt.digest.is_empty() {
        None
    } else {
        let digest = receipt.digest.as_slice().try_into();
        Some(digest.map_err(|_| Failure::invalid("a receipt's digest must have 32 bytes"))?)
    };
    Ok(Receipt {
        task: TaskId::new(receipt.task_id),
        secret: SecretId::new(receipt.secret_id),
        version: receipt.version,
        target: receipt.target,
        state,
        digest,
        message: truncate_text(receipt.message),
    })
}

/// Cuts a message from a worker down to 1 KiB, because it will be stored in the replicated state on every manager.
fn truncate_text(text: String) -> String {
    const BYTES_MAX: usize = 1024;
    if text.len() <= BYTES_MAX {
        return text;
    }
    let cut = (0..=BYTES_MAX).rev().find(|&at| text.is_char_boundary(at)).unwrap_or(0);
    text[..cut].to_owned()
}
