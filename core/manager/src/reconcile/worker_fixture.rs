//! Simulates the workers of a test cluster: their tasks, their files and their reports.

use wardroom_api::Insertion;
use wardroom_state::command::{Command, ReadReceipt, Receipt, TaskReport};
use wardroom_state::model::file_record::{FileRecordKey, FileRecordState, Reading};
use wardroom_state::model::ids::{SecretId, TaskId};
use wardroom_state::model::node::NodeState;
use wardroom_state::model::task::{SecretFile, Task, TaskState};

use crate::reconcile::cluster_fixture::{INPUT, Programs, TEMPLATE, TestCluster, digest};

/// The files that a simulated worker reports for the task. A template gets an extra entry for the secret that it
/// includes, and is left out if the task lacks that secret.
fn written_files(task: &Task) -> Vec<SecretFile> {
    let mut files = task.files.clone();
    match task.file_at(INPUT) {
        None => files.retain(|file| file.target != TEMPLATE),
        Some(input) if task.file_at(TEMPLATE).is_some() => {
            let target = Insertion { template: TEMPLATE, input: INPUT }.target();
            files.push(SecretFile { target, ..input.clone() });
        }
        Some(_) => {}
    }
    files
}

impl TestCluster {
    /// Reports a task's state, as its worker does.
    pub(crate) fn report(&mut self, task: &TaskId, state: TaskState) {
        self.report_with_message(task, state, "");
    }

    pub(crate) fn report_with_message(&mut self, task: &TaskId, state: TaskState, message: &str) {
        self.report_with_error(task, state, message, if state == TaskState::Failed { "exit code 1" } else { "" });
    }

    pub(crate) fn report_with_error(&mut self, task: &TaskId, state: TaskState, message: &str, error: &str) {
        self.send_report(task, state, message, error, "");
    }

    pub(crate) fn report_health(&mut self, task: &TaskId, health: &str) {
        self.send_report(task, TaskState::Running, "", "", health);
    }

    fn send_report(&mut self, task: &TaskId, state: TaskState, message: &str, error: &str, health: &str) {
        let node = self.state.tasks()[task].node.clone().expect("only placed tasks report");
        let report = TaskReport {
            task: task.clone(),
            state,
            message: message.to_owned(),
            error: error.to_owned(),
            exit_code: 0,
            pid: 0,
            secrets_dir: String::new(),
            health: health.to_owned(),
        };
        self.apply(Command::Report { node, tasks: vec![report], receipts: Vec::new(), inventory: false });
    }

    pub(crate) fn receipt(&mut self, task: &TaskId, secret: &str, version: u32, state: FileRecordState) {
        self.receipt_at(task, secret, secret, version, state);
    }

    pub(crate) fn receipt_at(
        &mut self,
        task: &TaskId,
        secret: &str,
        target: &str,
        version: u32,
        state: FileRecordState,
    ) {
        let node = self.state.tasks()[task].node.clone().expect("only placed tasks report");
        let receipt = Receipt {
            task: task.clone(),
            secret: SecretId::new(secret),
            version,
            target: target.into(),
            state,
            digest: (state == FileRecordState::Present).then(|| digest(secret, version)),
            message: if state == FileRecordState::Failed { "disk full".into() } else { String::new() },
        };
        self.apply(Command::Report { node, tasks: Vec::new(), receipts: vec![receipt], inventory: false });
    }

    /// Lets every worker that is not down follow its assignments. Live tasks run and confirm their files, and other
    /// tasks stop and erase them.
    pub(crate) fn run_workers(&mut self) {
        let tasks: Vec<Task> = self.state.tasks().values().filter(|task| self.is_node_up(task)).cloned().collect();
        for task in tasks {
            if task.is_live() {
                self.run_task(&task);
            } else if !task.status.state.is_final() {
                self.report(&task.id, TaskState::Shutdown);
            }
            self.confirm_erasures(&task);
        }
    }

    fn is_node_up(&self, task: &Task) -> bool {
        let Some(id) = &task.node else { return false };
        self.state.nodes().get(id).is_some_and(|node| node.state != NodeState::Down)
    }

    /// Reports that the task is running, that its files are written, and which of them its program reads.
    fn run_task(&mut self, task: &Task) {
        let is_starting = task.status.state < TaskState::Running;
        self.report(&task.id, TaskState::Running);
        for file in &written_files(task) {
            self.receipt_at(&task.id, file.secret.as_str(), &file.target, file.version, FileRecordState::Present);
        }
        if let (Some(template), None) = (task.file_at(TEMPLATE), task.file_at(INPUT)) {
            self.receipt(&task.id, TEMPLATE, template.version, FileRecordState::Failed);
        }
        self.read_files(task, is_starting);
    }

    /// Confirms the task's pending erasures, except for files that it still needs.
    fn confirm_erasures(&mut self, task: &Task) {
        let mut erased_keys = Vec::new();
        for (key, record) in self.state.file_records_of_task(&task.id) {
            let mut files = task.files.iter().filter(|file| file.target == key.target);
            let is_needed =
                task.is_live() && files.any(|file| file.secret == key.secret && file.version == key.version);
            if record.erasure_pending && !is_needed {
                erased_keys.push(key.clone());
            }
        }
        for key in erased_keys {
            self.receipt_at(&task.id, key.secret.as_str(), &key.target, key.version, FileRecordState::Erased);
        }
    }

    pub(super) fn read_files(&mut self, task: &Task, is_starting: bool) {
        let reading = match self.programs {
            Programs::Unseen => return,
            Programs::ReadAtStart if !is_starting => Reading::Watched,
            Programs::NeverRead => Reading::Watched,
            Programs::ReadAtStart | Programs::ReadAgain => Reading::Read(self.now_ms),
        };
        let read = |file: &SecretFile| ReadReceipt {
            task: task.id.clone(),
            secret: file.secret.clone(),
            version: file.version,
            target: file.target.clone(),
            // A program that has a template takes the value from there.
            reading: Some(if file.target == INPUT && task.file_at(TEMPLATE).is_some() {
                Reading::Watched
            } else {
                reading
            }),
        };
        self.apply(Command::ReportWithReads {
            node: task.node.clone().expect("only placed tasks report"),
            tasks: Vec::new(),
            receipts: Vec::new(),
            reads: written_files(task).iter().map(read).collect(),
            inventory: false,
        });
    }

    /// Reports that the task has failed, and that its files are erased.
    pub(crate) fn fail(&mut self, task: &TaskId) {
        self.report(task, TaskState::Failed);
        let live_records = self.state.file_records_of_task(task).filter(|(_, record)| record.is_live());
        let keys: Vec<FileRecordKey> = live_records.map(|(key, _)| key.clone()).collect();
        for key in keys {
            self.receipt_at(task, key.secret.as_str(), &key.target, key.version, FileRecordState::Erased);
        }
    }
}
