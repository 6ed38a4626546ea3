//! Applies commands to a small cluster in tests, and checks the invariants after each. Also checks that a refusal
//! changes nothing, and that a snapshot gives the same state.

use crate::command::{Actor, Command, NewTask, Proposal, TaskChange};
use crate::event::{Event, ObjectKey};
use crate::model::file_record::FileRecordKey;
use crate::model::ids::{NodeId, TaskId};
use crate::model::secret::VersionState;
use crate::model::service::Service;
use crate::model::task::SecretFile;
use crate::store::State;
use crate::testing::{change, cluster, create, node, service};

/// A cluster with the manager harbour and the workers ember (n1) and flint (n2).
pub(crate) struct Script {
    pub(crate) state: State,
    index: u64,
}

impl Script {
    /// An empty cluster with format 4.
    pub(crate) fn new() -> Self {
        let mut script = Self::bootstrap();
        script.state.format_offset = 1;
        script
    }

    /// A cluster in which not every manager supports format 4.
    pub(crate) fn of_format_3(secrets: &[&str]) -> Self {
        let mut script = Self::bootstrap();
        script.run_web(secrets);
        script
    }

    fn bootstrap() -> Self {
        let mut script = Self { state: State::default(), index: 0 };
        let nodes = vec![node("m1", "harbour", 1), node("n1", "ember", 0), node("n2", "flint", 0)];
        script.play(Command::Bootstrap { cluster: cluster(), nodes });
        script
    }

    /// Creates the secrets, and a service `web` whose task `t1` runs on ember with their files.
    pub(crate) fn with_web(secrets: &[&str]) -> Self {
        let mut script = Self::new();
        script.run_web(secrets);
        script
    }

    /// Raises the cluster's format.
    pub(crate) fn upgraded(mut self, format: u8) -> Self {
        self.play(Command::RaiseFormat { format });
        self
    }

    fn run_web(&mut self, secrets: &[&str]) {
        for name in secrets {
            self.play(create(name));
        }
        self.play(service("web", secrets));
        self.start("t1", "web", "n1");
    }

    /// Creates a task with the files that its service needs now.
    pub(crate) fn start(&mut self, task: &str, service: &str, node: &str) -> String {
        let owner = self.state.find_service(service).expect("the test created the service");
        let new = NewTask {
            generation: owner.generation,
            id: TaskId::new(task),
            service: owner.id.clone(),
            slot: 1,
            node: Some(NodeId::new(node)),
            files: files_wanted(&self.state, owner),
        };
        self.play(Command::CreateTasks { tasks: vec![new] })
    }

    /// Updates a task's files to those that its service needs now, as the reconcile loop does.
    pub(crate) fn refresh(&mut self, task: &str) -> String {
        let id = TaskId::new(task);
        let owner = &self.state.services()[&self.state.tasks()[&id].service];
        let files = files_wanted(&self.state, owner);
        self.play(change(TaskChange::Files { task: id, files }))
    }

    /// Applies a command. Returns one line for each event or audit record, or the refusal.
    pub(crate) fn play(&mut self, command: Command) -> String {
        self.index += 1;
        let name = if matches!(command, Command::Report { .. } | Command::ReportWithReads { .. }) {
            "worker"
        } else {
            "admin:root"
        };
        let actor = Actor { name: name.into(), from: "local".into() };
        let at_ms = 1_000 + i64::try_from(self.index).expect("tests use few commands");
        let before = self.state.digest();
        let outcome = self.state.apply(self.index, &Proposal { at_ms, actor, command });
        assert_eq!(self.state.invariant_violations(), Vec::<String>::new(), "after entry {}", self.index);
        let decoded = State::decode(&self.state.encode()).expect("our own snapshot");
        assert_eq!(decoded, self.state, "a snapshot restores the same state");
        match outcome {
            Ok(events) => {
                assert_eq!(
                    events.is_empty(),
                    self.state.digest() == before,
                    "there are events for every change, and only then"
                );
                events.iter().map(|event| self.describe(event)).collect::<Vec<_>>().join("\n")
            }
            Err(refusal) => {
                assert_eq!(self.state.digest(), before, "a refusal changes nothing");
                format!("{:?}: {refusal}", refusal.kind())
            }
        }
    }

    fn describe(&self, event: &Event) -> String {
        let (prefix, key) = match event {
            Event::Put(key) => ("", key),
            Event::Removed(key) => ("-", key),
        };
        let description = match key {
            ObjectKey::Audit(sequence) => {
                let record = self.state.audit_record(*sequence).expect("a record just written");
                format!("{} {} [{}] {}", record.action, record.object, record.outcome, record.detail)
            }
            ObjectKey::FileRecord(key) => format!("holding {}", self.describe_file_record(key)),
            ObjectKey::Cluster => "cluster".to_owned(),
            ObjectKey::Monitoring => "monitoring".to_owned(),
            ObjectKey::Teams => "teams".to_owned(),
            ObjectKey::Node(id) => format!("node {id}"),
            ObjectKey::Operator(id) => format!("operator {id}"),
            ObjectKey::Secret(id) => format!("secret {id}"),
            ObjectKey::Service(id) => format!("service {id}"),
            ObjectKey::Task(id) => format!("task {id}"),
            ObjectKey::Rotation(id) => format!("rotation {id}"),
        };
        format!("{prefix}{description}")
    }

    fn describe_file_record(&self, key: &FileRecordKey) -> String {
        let location = format!("{} v{} {}", key.secret, key.version, key.task);
        let Some(file_record) = self.state.file_records().get(key) else {
            return location;
        };
        let verified = if file_record.verified { ", proven" } else { "" };
        let erasure_pending = if file_record.erasure_pending { ", owed" } else { "" };
        format!("{location}: {:?}{verified}{erasure_pending}", file_record.state)
    }

    pub(crate) fn version(&self, secret: &str, number: u32) -> VersionState {
        self.state.find_secret(secret).expect("the test created the secret").versions[&number].state
    }
}

/// The files of a new task of the service, with the versions that its grants refer to now.
pub(crate) fn files_wanted(state: &State, service: &Service) -> Vec<SecretFile> {
    state.files_with(service, |grant| state.granted_version(grant))
}

/// Compares two texts line by line, ignoring indentation.
pub(crate) fn expect(actual: &str, expected: &str) {
    assert_eq!(trim_lines(actual), trim_lines(expected), "\n--- actual:\n{actual}\n");
}

/// Removes the indentation and the empty lines from a text.
fn trim_lines(text: &str) -> String {
    let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    lines.join("\n")
}
