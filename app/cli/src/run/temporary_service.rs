//! Creates a service that holds a program's secrets while it runs, and removes it afterwards. The service has one task
//! without a process, whose worker holds the files. The worker erases them when the service is removed or this process
//! ends.

use std::collections::BTreeSet;
use std::time::Duration;

use wardroom_agent::reads::started_at;
use wardroom_api::v1::{self, Executor, FileRecordState, Kind, LocalState, RestartCondition, TaskState};
use wardroom_api::{CallError, CallKind, Client, ClusterView, Word};
use wardroom_commands::connection::endpoint::EndpointKind;
use wardroom_commands::daemon_paths::DAEMON_SOCKET;
use wardroom_commands::nouns::service::requests::create_spec;
use wardroom_report::{Exit, Report};
use wardroom_view::secrets;

use wardroom_commands::follow::wait::{self, Observation};
use wardroom_commands::session::{LONG_DEADLINE, Session};

const WATCHED: &[Kind] = &[Kind::Service, Kind::Task, Kind::FileRecord, Kind::Node];
/// The variable with the id of this process. The worker ends the task when that process has ended.
pub const RUN_PID_VARIABLE: &str = "WARDROOM_RUN_PID";
/// The prefix of the names of these services. Random letters follow.
const PREFIX: &str = "run-";
/// How long to wait for progress while the files are erased.
const ERASURE_TIMEOUT: Duration = Duration::from_secs(10);

/// The spec of a service that holds `grants` on that node for this process.
pub fn spec(program: &str, grants: Vec<v1::Grant>, node: Option<&str>) -> Result<v1::ServiceSpec, Report> {
    let program = program.rsplit('/').next().unwrap_or_default();
    Ok(v1::ServiceSpec {
        name: format!("{PREFIX}{}", letters()?),
        labels: [("wardroom.run".to_owned(), program.to_owned())].into(),
        run: Some(v1::RunSpec {
            executor: Executor::Files.into(),
            env: vec![format!("{RUN_PID_VARIABLE}={}", process_identity()?)],
            ..v1::RunSpec::default()
        }),
        replicas: 1,
        grants,
        constraints: node.iter().map(|id| format!("node.id=={id}")).collect(),
        restart: Some(v1::RestartPolicy { condition: RestartCondition::None.into(), ..v1::RestartPolicy::default() }),
        one_off: true,
        ..v1::ServiceSpec::default()
    })
}

fn letters() -> Result<String, Report> {
    const DIGITS: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
    let mut bytes = [0u8; 10];
    create_spec::random(&mut bytes)?;
    Ok(bytes.iter().map(|byte| char::from(DIGITS[usize::from(byte & 31)])).collect())
}

/// Identifies this process as `1234:5678`: its id, and its start time in kernel ticks, because process ids are reused.
pub fn process_identity() -> Result<String, Report> {
    let id = std::process::id();
    let since = started_at(id)
        .ok_or_else(|| Report::failure("cannot read /proc/self/stat").hint("check that /proc is mounted"))?;
    Ok(format!("{id}:{since}"))
}

pub struct TemporaryService {
    pub service_id: String,
    name: String,
    /// The Raft index of its creation.
    pub index: u64,
    /// The ids of all tasks seen so far. Their files are checked after the service was removed.
    tasks: BTreeSet<String>,
}

/// Creates the service. The caller must remove it with [`TemporaryService::remove`].
pub async fn lend(spec: v1::ServiceSpec, exposes_env: bool, session: &Session) -> Result<TemporaryService, Report> {
    let name = spec.name.clone();
    let message = v1::CreateServiceRequest { spec: Some(spec), exposes_env, ..Default::default() };
    let response = session.call(message).await?;
    Ok(TemporaryService { service_id: response.id, name, index: response.index, tasks: BTreeSet::new() })
}

impl TemporaryService {
    /// Waits until the worker has confirmed every file.
    pub async fn verified(&mut self, session: &Session) -> Result<v1::Task, Report> {
        let service_id = &self.service_id;
        let tasks = &mut self.tasks;
        let mut observe = |view: &ClusterView| {
            tasks.extend(view.tasks_of_service(service_id).map(|task| task.id.clone()));
            observe(view, service_id)
        };
        let ended = wait::until_stalled(&session.client, WATCHED, self.index, &mut observe, |_| {}).await;
        match ended {
            Ok(task) => task.map_err(|reason| {
                Report::failure(format!("cannot provide the secrets: {reason}"))
                    .hint("check with `wardroom node ls` that a worker is running on this machine")
            }),
            Err(view) => {
                let word = match observe(&view) {
                    Observation::Pending { progress, .. } => progress,
                    Observation::Done(_) => "the files arrived too late".to_owned(),
                };
                Err(Report::new(Exit::Timeout, format!("the secrets were not provided in time: {word}"))
                    .hint("check with `wardroom node ls` that the worker on this machine is ready and active"))
            }
        }
    }

    /// Removes the service, and waits for a limited time until the worker has confirmed the erasure. The program has
    /// ended already, so errors are only reported and do not change the exit code.
    pub async fn remove(self, session: &mut Session) {
        let message = v1::RemoveServiceRequest { reference: self.service_id.clone() };
        let removed = session.call(message).await;
        let index = match removed {
            Ok(answer) => answer.index,
            // The task has ended, or another client has removed the service.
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
        let erased = |view: &ClusterView| match left(view, &self.tasks) {
            0 => Observation::Done(()),
            left => Observation::Pending { progress: left, timeout: ERASURE_TIMEOUT },
        };
        let waited = wait::until_stalled(&session.client, WATCHED, index, erased, |_| {}).await;
        if waited.is_err() {
            session.output.note("the erasure of the files is not confirmed yet; `wardroom secret holders` shows where");
        }
    }
}

/// Why the worker cannot provide the files. The messages are the worker's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum DeliveryError {
    #[error("the service was removed in the meantime")]
    ServiceRemoved,
    #[error("{secret}: {message}")]
    FileFailed { secret: String, message: String },
    #[error("{message}")]
    TaskEnded { message: String },
}

/// Returns the task once its files are confirmed, or the reason why they cannot be provided.
fn observe(view: &ClusterView, service_id: &str) -> Observation<String, Result<v1::Task, DeliveryError>> {
    if !view.services.contains_key(service_id) {
        return Observation::Done(Err(DeliveryError::ServiceRemoved));
    }
    let pending = |progress: String| Observation::Pending { progress, timeout: wait::DEADLINE };
    let Some(task) = view.tasks_of_service(service_id).next() else {
        return pending("the service has no task yet".to_owned());
    };
    if let Some(failed) =
        secrets::file_records_of(view, task).find(|file_record| file_record.state() == FileRecordState::Failed)
    {
        return Observation::Done(Err(DeliveryError::FileFailed {
            secret: failed.secret_name.clone(),
            message: failed.message.clone(),
        }));
    }
    match task.state() {
        TaskState::Running if verified(view, task) => Observation::Done(Ok(task.clone())),
        state if state > TaskState::Running => {
            Observation::Done(Err(DeliveryError::TaskEnded { message: task_message(task) }))
        }
        _ if task.node_id.is_empty() => {
            pending(format!("no node has accepted the task{}", in_parentheses(&task_message(task))))
        }
        _ => pending(format!("{} is creating the files", view.hostname(&task.node_id))),
    }
}

fn task_message(task: &v1::Task) -> String {
    if task.error.is_empty() { task.message.clone() } else { task.error.clone() }
}

fn in_parentheses(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(" ({text})") }
}

/// Whether the worker has confirmed every file and reported their directory.
fn verified(view: &ClusterView, task: &v1::Task) -> bool {
    let mut files = task.files.iter();
    !task.secrets_dir.is_empty() && files.all(|file| secrets::is_verified(view, task, file))
}

/// The number of files of these tasks whose erasure is not confirmed.
fn left(view: &ClusterView, tasks: &BTreeSet<String>) -> usize {
    view.file_records
        .values()
        .filter(|file_record| tasks.contains(&file_record.task_id))
        .filter(|file_record| file_record.erasure_pending || file_record.state() == FileRecordState::Present)
        .count()
}

/// The id of the node on which the files must be. `None` for any node, because the whole embedded cluster runs on this
/// machine. If the cluster was reached over the network, asks the daemon of this machine.
pub async fn node(session: &Session) -> Result<Option<String>, Report> {
    let is_remote = matches!(session.target.place, EndpointKind::Managers { .. });
    let daemon = if is_remote { &Client::unix(DAEMON_SOCKET) } else { &session.client };
    chosen(daemon.call_within(LONG_DEADLINE, v1::InfoRequest {}).await, is_remote)
}

fn chosen(answer: Result<v1::InfoResponse, CallError>, is_remote: bool) -> Result<Option<String>, Report> {
    match answer {
        Ok(info) => of_daemon(&info).map(Some),
        // Only embedded clusters have a socket without a daemon. The nodes of another cluster are on other machines.
        Err(CallError::UnknownCall(_)) if !is_remote => Ok(None),
        Err(error) => Err(Report::from(error).hint(
            "a worker on this machine must provide the secrets: start `wardroom daemon` here, and join the cluster",
        )),
    }
}

fn of_daemon(info: &v1::InfoResponse) -> Result<String, Report> {
    match info.state() {
        LocalState::Active if !info.node_id.is_empty() => Ok(info.node_id.clone()),
        state => Err(Report::failure(format!("this machine is not an active node of a cluster ({})", state.word()))
            .hint("a worker on this machine must provide the secrets: see `wardroom swarm info`")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_node_will_do_only_if_all_of_them_are_on_this_machine() {
        let unknown = || Err(CallError::from(tonic::Status::unimplemented("Info")));
        assert!(matches!(chosen(unknown(), false), Ok(None)), "an embedded cluster");
        assert!(chosen(unknown(), true).is_err(), "an embedded cluster here, but the secrets are in another one");
    }

    #[test]
    fn only_an_active_node_provides_secrets() {
        let info = |state: LocalState, node_id: &str| v1::InfoResponse {
            state: state.into(),
            node_id: node_id.into(),
            ..v1::InfoResponse::default()
        };
        assert!(of_daemon(&info(LocalState::Active, "n")).is_ok_and(|id| id == "n"));
        for state in [LocalState::Locked, LocalState::Inactive, LocalState::Pending] {
            assert!(of_daemon(&info(state, "n")).is_err(), "{state:?}");
        }
    }
}
