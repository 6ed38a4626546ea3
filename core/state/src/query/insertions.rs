//! Finds the secret values that a worker has copied into a task's files by expanding templates that refer to them.

use std::collections::BTreeMap;

use crate::model::file_record::{FileRecordState, Insertion};
use crate::model::ids::SecretId;
use crate::model::secret::Template;
use crate::model::service::{Grant, Service};
use crate::model::task::{SecretFile, Task};
use crate::store::State;

impl State {
    /// Returns the copies of `file`'s value that the worker has inserted into the task's templates.
    ///
    /// Each copy is returned as a `SecretFile`, so that callers can treat it like any other file. It has the target of
    /// the copy's file record, and the `on-change` action of the template.
    pub fn insertions(&self, task: &Task, file: &SecretFile) -> Vec<SecretFile> {
        // Several versions can have a record at the same target. The map keeps one copy for each target.
        let mut by_target = BTreeMap::new();
        for (key, file_record) in self.file_records_of_task(&task.id) {
            let Some(insertion) = key.insertion() else { continue };
            if insertion.input != file.target {
                continue;
            }
            let Some(template) = task.file_at(insertion.template) else { continue };
            // An erased copy normally means that the template no longer inserts this value, so it is skipped. But if
            // the template failed to expand, the copy is only missing for now and still counts.
            if file_record.is_live() || self.is_failed_template(task, template) {
                let copy =
                    SecretFile { target: key.target.clone(), on_change: template.on_change.clone(), ..file.clone() };
                by_target.insert(&key.target, copy);
            }
        }
        by_target.into_values().collect()
    }

    /// Returns `file` itself, followed by the copies of its value in the task's templates; see [`Self::insertions`].
    pub fn file_and_copies_in_templates(&self, task: &Task, file: &SecretFile) -> Vec<SecretFile> {
        let mut files = self.insertions(task, file);
        files.insert(0, file.clone());
        files
    }

    /// Returns the service's template files (as grants) that, in some live task, contain the value of the secret that
    /// `input` grants.
    pub fn templates_with_value_of<'a>(&self, service: &'a Service, input: &Grant) -> Vec<&'a Grant> {
        let templates = service.spec.grants.iter().filter(|grant| self.is_template(&grant.secret));
        templates
            .filter(|template| {
                self.has_live_insertion(service, Insertion { template: &template.target, input: &input.target })
            })
            .collect()
    }

    /// Whether, in any live task of the service, the file `insertion.template` currently contains the value of the
    /// secret file `insertion.input`.
    fn has_live_insertion(&self, service: &Service, insertion: Insertion<'_>) -> bool {
        self.tasks_of(&service.id)
            .filter(|task| task.is_live())
            .flat_map(|task| self.file_records_of_task(&task.id))
            .any(|(key, file_record)| file_record.is_live() && key.insertion() == Some(insertion))
    }

    pub fn is_template(&self, secret: &SecretId) -> bool {
        self.secrets().get(secret).is_some_and(|secret| secret.template != Template::None)
    }

    /// Whether the file is a template that the worker could not expand, for example because an inserted value was
    /// revoked.
    pub fn is_failed_template(&self, task: &Task, file: &SecretFile) -> bool {
        self.is_template(&file.secret)
            && self
                .file_records_of_task(&task.id)
                .any(|(key, file_record)| key.matches_file(file) && file_record.state == FileRecordState::Failed)
    }
}
