//! Creates a service that holds a program's secrets while it runs, and removes it afterwards. The service has one task
//! without a process, whose worker holds the files. The worker erases them when the service is removed or this process
//! ends.

use std::collections::BTreeSet;
use std::time::Duration;

use wardroom_agent::reads::process_start_time;
use wardroom_api::v1::{self, Executor, FileRecordState, Kind, LocalState, RestartCondition, TaskState};
use wardroom_api::{CallError, CallKind, Client, ClusterView, Labeled};
use wardroom_commands::connection::endpoint::EndpointKind;
use wardroom_commands::daemon_paths::DAEMON_SOCKET;
use wardroom_commands::follow::wait::{self, Observation};
use wardroom_commands::nouns::service::requests::create_spec;
use wardroom_commands::session::{LONG_DEADLINE, Session};
use wardroom_report::{Exit, Report};
use wardroom_view::secrets;

const WATCHED_KINDS: &[Kind] = &[Kind::Service, Kind::Task, Kind::FileRecord, Kind::Node];
/// The variable in the service's spec that identifies this process. The worker ends the task when this process exits.
pub const RUN_PID_VARIABLE: &str = "WARDROOM_RUN_PID";
/// The name of each temporary service consists of this prefix and a random suffix.
const NAME_PREFIX: &str = "run-";
/// We stop waiting for the erasure if the worker confirms no further file for this long.
const ERASURE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the spec of a service that holds the files of `grants` for as long as this process runs. If `node_id` is
/// set, the service's task must run on that node.
pub fn service_spec(program: &str, grants: Vec<v1::Grant>, node_id: Option<&str>) -> Result<v1::ServiceSpec, Report> {
    let program = program.rsplit('/').next().unwrap_or_default();
    let constraints = match node_id {
        Some(id) => vec![format!("node.id=={id}")],
        None => Vec::new(),
    };
    Ok(v1::ServiceSpec {
        name: format!("{NAME_PREFIX}{}", random_suffix()?),
        labels: [("wardroom.run".to_owned(), program.to_owned())].into(),
        run: Some(v1::RunSpec {
            executor: Executor::Files.into(),
            // The worker watches the process that this variable names, and ends the task when it exits.
            env: vec![format!("{RUN_PID_VARIABLE}={}", process_identity()?)],
            ..v1::RunSpec::default()
        }),
        replicas: 1,
        grants,
        constraints,
        restart: Some(v1::RestartPolicy { condition: RestartCondition::None.into(), ..v1::RestartPolicy::default() }),
        one_off: true,
        ..v1::ServiceSpec::default()
    })
}

/// Returns ten random base32 characters.
fn random_suffix() -> Result<String, Report> {
    const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
    let mut bytes = [0u8; 10];
    create_spec::fill_random(&mut bytes)?;
    Ok(bytes.iter().map(|byte| char::from(ALPHABET[usize::from(byte & 31)])).collect())
}

/// Identifies this process as `PID:START_TIME`. The start time, in kernel ticks, is needed because pids are reused.
pub fn process_identity() -> Result<String, Report> {
    let pid = std::process::id();
    let start_time = process_start_time(pid)
        .ok_or_else(|| Report::failure("cannot read /proc/self/stat").hint("check that /proc is mounted"))?;
    Ok(format!("{pid}:{start_time}"))
}

pub struct TemporaryService {
    pub service_id: String,
    name: String,
    /// The Raft index at which the service was created.
    pub index: u64,
    /// The ids of all tasks that the service has had. After the service is removed, we use them to find the files whose
    /// erasure we must wait for.
    task_ids: BTreeSet<String>,
}

impl TemporaryService {
    /// Creates the service. The caller must remove it with [`Self::remove`].
    pub async fn create(spec: v1::ServiceSpec, exposes_env: bool, session: &Session) -> Result<Self, Report> {
        let name = spec.name.clone();
        let request = v1::CreateServiceRequest { spec: Some(spec), exposes_env, ..Default::default() };
        let response = session.call(request).await?;
        Ok(Self { service_id: response.id, name, index: response.index, task_ids: BTreeSet::new() })
    }

    /// Waits until the worker has confirmed every secret file, and returns the task that holds them.
    pub async fn wait_for_delivery(&mut self, session: &Session) -> Result<v1::Task, Report> {
        let result = wait::until_stalled(&session.client, WATCHED_KINDS, self.index, |view| self.observe(view)).await;
        match result {
            Ok(Ok(task)) => Ok(task),
            Ok(Err(reason)) => {
                let report = Report::failure(format!("cannot provide the secrets: {reason}"));
                Err(match reason {
                    // The worker has reported this failure, so it is running.
                    DeliveryError::FileFailed { .. } | DeliveryError::TaskFailed { .. } => report,
                    DeliveryError::ServiceRemoved | DeliveryError::TaskEnded { .. } => {
                        report.hint("check with `wardroom node ls` that a worker is running on this machine")
                    }
                })
            }
            // The delivery made no progress for too long, or the connection was lost.
            Err(last_view) => {
                let progress = match self.observe(&last_view) {
                    Observation::Pending { progress, .. } => progress,
                    Observation::Done(_) => "the files arrived too late".to_owned(),
                };
                Err(Report::new(Exit::Timeout, format!("the secrets were not provided in time: {progress}"))
                    .hint("check with `wardroom node ls` that the worker on this machine is ready and active"))
            }
        }
    }

    /// Remembers the service's tasks in `view`, and returns the state of the delivery.
    fn observe(&mut self, view: &ClusterView) -> Delivery {
        self.task_ids.extend(view.tasks_of_service(&self.service_id).map(|task| task.id.clone()));
        delivery_state(view, &self.service_id)
    }

    /// Removes the service, and waits for a limited time until the worker has confirmed the erasure. The program has
    /// already exited, so errors are only printed and do not change the exit code.
    pub async fn remove(self, session: &mut Session) {
        let request = v1::RemoveServiceRequest { reference: self.service_id.clone() };
        let index = match session.call(request).await {
            Ok(response) => response.index,
            // The service is already gone, because its task has ended or another client has removed it.
            Err(error) if error.kind() == CallKind::NotFound => self.index,
            Err(error) => {
                session.output.note(&format!(
                    "the secrets are not erased yet: {error}; the worker erases them after this command exits, or you \
                     can remove service {}",
                    self.name
                ));
                return;
            }
        };

        let result = wait::until_stalled(&session.client, WATCHED_KINDS, index, |view| self.erasure_state(view)).await;
        if result.is_err() {
            session.output.note("the erasure of the files is not confirmed yet; `wardroom secret holders` shows where");
        }
    }

    /// Returns `Done` once the erasure of all the service's files is confirmed, and otherwise how many files remain.
    fn erasure_state(&self, view: &ClusterView) -> Observation<usize, ()> {
        let remaining_files = view
            .file_records
            .values()
            .filter(|file_record| self.task_ids.contains(&file_record.task_id))
            .filter(|file_record| file_record.erasure_pending || file_record.state() == FileRecordState::Present)
            .count();
        if remaining_files == 0 {
            return Observation::Done(());
        }
        Observation::Pending { progress: remaining_files, timeout: ERASURE_TIMEOUT }
    }
}

/// Why the worker cannot provide the files. Each `message` comes from the worker.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum DeliveryError {
    #[error("the service was removed in the meantime")]
    ServiceRemoved,
    #[error("{secret}: {message}")]
    FileFailed { secret: String, message: String },
    #[error("{message}")]
    TaskFailed { message: String },
    #[error("{message}")]
    TaskEnded { message: String },
}

/// The state of a delivery: a description of its progress while it is pending, and finally the task or an error.
type Delivery = Observation<String, Result<v1::Task, DeliveryError>>;

/// Determines from `view` whether the files of the service are delivered, have failed, or are still pending.
fn delivery_state(view: &ClusterView, service_id: &str) -> Delivery {
    if !view.services.contains_key(service_id) {
        return Observation::Done(Err(DeliveryError::ServiceRemoved));
    }
    let Some(task) = view.tasks_of_service(service_id).next() else {
        return pending_delivery("the service has no task yet".to_owned());
    };

    let failed_file = secrets::file_records_of_task(view, task).find(|file| file.state() == FileRecordState::Failed);
    if let Some(file) = failed_file {
        let error = DeliveryError::FileFailed { secret: file.secret_name.clone(), message: file.message.clone() };
        return Observation::Done(Err(error));
    }
    if task.state() == TaskState::Running && are_files_verified(view, task) {
        return Observation::Done(Ok(task.clone()));
    }
    if matches!(task.state(), TaskState::Failed | TaskState::Rejected) {
        return Observation::Done(Err(DeliveryError::TaskFailed { message: task_message(task) }));
    }
    if task.state() > TaskState::Running {
        return Observation::Done(Err(DeliveryError::TaskEnded { message: task_message(task) }));
    }

    if task.node_id.is_empty() {
        pending_delivery(format!("no node has accepted the task{}", in_parentheses(&task_message(task))))
    } else {
        pending_delivery(format!("{} is creating the files", view.hostname(&task.node_id)))
    }
}

fn pending_delivery(progress: String) -> Delivery {
    Observation::Pending { progress, timeout: wait::DEADLINE }
}

fn task_message(task: &v1::Task) -> String {
    if task.error.is_empty() { task.message.clone() } else { task.error.clone() }
}

fn in_parentheses(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(" ({text})") }
}

/// Whether the worker has confirmed every file of the task, and has reported their directory.
fn are_files_verified(view: &ClusterView, task: &v1::Task) -> bool {
    !task.secrets_dir.is_empty() && task.files.iter().all(|file| secrets::is_verified(view, task, file))
}

/// Returns the id of this machine's node, which must hold the files. Returns `None` for an embedded cluster, where any
/// node will do because all of them run on this machine.
pub async fn local_node_id(session: &Session) -> Result<Option<String>, Report> {
    // Managers that are reached over the network do not know this machine's node, so ask the local daemon instead.
    let is_remote = matches!(session.target.kind, EndpointKind::Managers { .. });
    let daemon = if is_remote { &Client::unix(DAEMON_SOCKET) } else { &session.client };
    let response = daemon.call_within(LONG_DEADLINE, v1::InfoRequest {}).await;
    node_id_from_response(response, is_remote)
}

/// Interprets the response to the `Info` call of [`local_node_id`]. `is_remote` means that the cluster with the secrets
/// is reached over the network.
fn node_id_from_response(
    response: Result<v1::InfoResponse, CallError>,
    is_remote: bool,
) -> Result<Option<String>, Report> {
    match response {
        Ok(info) => active_node_id(&info).map(Some),
        // An embedded cluster, whose nodes all run in one process, does not implement `Info`. Any of its nodes can hold
        // the secrets of that cluster, but not those of a remote one.
        Err(CallError::UnknownCall(_)) if !is_remote => Ok(None),
        Err(error) => Err(Report::from(error).hint(
            "a worker on this machine must provide the secrets: start one with `systemctl enable --now wardroom` or \
             `wardroom daemon`, and join the cluster",
        )),
    }
}

/// Returns the daemon's node id. Fails unless the daemon is an active node of a cluster.
fn active_node_id(info: &v1::InfoResponse) -> Result<String, Report> {
    match info.state() {
        LocalState::Active if !info.node_id.is_empty() => Ok(info.node_id.clone()),
        state => Err(Report::failure(format!("this machine is not an active node of a cluster ({})", state.label()))
            .hint("a worker on this machine must provide the secrets: see `wardroom swarm info`")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_node_will_do_only_if_all_of_them_are_on_this_machine() {
        let unknown = || Err(CallError::from(tonic::Status::unimplemented("Info")));
        assert!(matches!(node_id_from_response(unknown(), false), Ok(None)), "an embedded cluster");
        assert!(
            node_id_from_response(unknown(), true).is_err(),
            "an embedded cluster here, but the secrets are in another one"
        );
    }

    #[test]
    fn only_an_active_node_provides_secrets() {
        let info = |state: LocalState, node_id: &str| v1::InfoResponse {
            state: state.into(),
            node_id: node_id.into(),
            ..v1::InfoResponse::default()
        };
        assert!(active_node_id(&info(LocalState::Active, "n")).is_ok_and(|id| id == "n"));
        for state in [LocalState::Locked, LocalState::Inactive, LocalState::Pending] {
            assert!(active_node_id(&info(state, "n")).is_err(), "{state:?}");
        }
    }
}
