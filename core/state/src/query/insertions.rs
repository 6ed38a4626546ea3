//! Finds the templates into which a task's worker has inserted a value.

use std::collections::BTreeMap;

use crate::model::file_record::{FileRecord, FileRecordState, Insertion};
use crate::model::ids::SecretId;
use crate::model::secret::Template;
use crate::model::service::{Grant, Service};
use crate::model::task::{SecretFile, Task};
use crate::store::State;

impl State {
    /// The copies of a file's value in the task's templates. Each is described as a file, with the target of its
    /// holding and the `on-change` of its template, so that the rules for files apply to it.
    pub fn insertions(&self, task: &Task, file: &SecretFile) -> Vec<SecretFile> {
        let mut by_target = BTreeMap::new();
        for (key, file_record) in self.file_records_of_task(&task.id) {
            let Some(insertion) = key.insertion().filter(|insertion| insertion.input == file.target) else { continue };
            let Some(template) = task.file_at(insertion.template) else { continue };
            // Otherwise the template has a new version, which does not insert this value.
            if file_record.is_live() || self.is_failed_template(task, template) {
                let copy =
                    SecretFile { target: key.target.clone(), on_change: template.on_change.clone(), ..file.clone() };
                by_target.insert(&key.target, copy);
            }
        }
        by_target.into_values().collect()
    }

    /// The file and its [`Self::insertions`].
    pub fn with_insertions(&self, task: &Task, file: &SecretFile) -> Vec<SecretFile> {
        let mut files = self.insertions(task, file);
        files.insert(0, file.clone());
        files
    }

    /// The grants of the templates that insert the value of this grant in any live task of the service.
    pub fn templates_with<'a>(&self, service: &'a Service, input: &Grant) -> Vec<&'a Grant> {
        let inserts = |template: &Grant| {
            let insertion = Insertion { template: &template.target, input: &input.target };
            let tasks = self.tasks_of(&service.id).filter(|task| task.is_live());
            let mut file_records = tasks.flat_map(|task| self.file_records_of_task(&task.id));
            file_records.any(|(key, file_record)| file_record.is_live() && key.insertion() == Some(insertion))
        };
        service.spec.grants.iter().filter(|grant| self.is_template(&grant.secret) && inserts(grant)).collect()
    }

    pub fn is_template(&self, secret: &SecretId) -> bool {
        self.secrets().get(secret).is_some_and(|secret| secret.template != Template::None)
    }

    /// Whether the file is a template that the worker cannot expand, as after it has lost a value that it inserts.
    pub fn is_failed_template(&self, task: &Task, file: &SecretFile) -> bool {
        let has_failed = |file_record: &FileRecord| file_record.state == FileRecordState::Failed;
        self.is_template(&file.secret)
            && self.file_records_of_task(&task.id).any(|(key, file_record)| key.is_of(file) && has_failed(file_record))
    }
}
