//! Computes what each file of a task must contain: its value, or the expansion of its template.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thiserror::Error;
use wardroom_keys::{SecretBytes, receipt_digest};
use wardroom_template::Budget;

use crate::assignments::AssignedFile;
use crate::files::FilesError;
use crate::template::{ExpandError, Expanded, TemplateContext};
use crate::values::{Driver, Value, Values};

/// A file, or a secret inserted into a template, together with the digest that is reported to the managers for it.
pub(super) type FileDigest = (AssignedFile, [u8; 32]);

/// Why a task's new files could not be written and made visible.
#[derive(Debug, Error)]
pub(super) enum PublishError {
    #[error("a secret value is missing; the manager sends it again with the next session")]
    MissingValue,
    #[error(transparent)]
    Template(#[from] ExpandError),
    #[error(transparent)]
    Files(#[from] FilesError),
}

/// What one file must contain.
pub(super) struct Content {
    pub(super) file: AssignedFile,
    value: Arc<Value>,
    /// The expanded text, if the value is a template.
    expanded: Option<Arc<Value>>,
    /// The files that the template has inserted, with their values.
    inputs: Vec<(AssignedFile, Arc<Value>)>,
}

/// A template that is left out of the task's files, because it needs the secret at the path `input`, and the task no
/// longer has that secret.
#[derive(Clone, Debug, Error, serde::Serialize, serde::Deserialize)]
#[error("the template of {} needs {input}, which the task no longer has", file.target)]
pub(super) struct Withheld {
    pub(super) file: AssignedFile,
    input: String,
}

/// What all of a task's files must contain, and which templates had to be left out.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) files: Vec<Content>,
    pub(super) withheld: Vec<Withheld>,
}

impl Contents {
    /// Looks up the value of each assigned file, and expands the templates among them.
    ///
    /// If a template refers to a path at which the task has no file, the whole call fails. The exception is a path in
    /// `former_inputs`, where the task had a secret until that was revoked or expired. Then only that template is left
    /// out, and listed in `withheld`.
    pub(super) fn build(
        assigned: &[AssignedFile],
        former_inputs: &BTreeSet<String>,
        values: &Values,
        template_context: &TemplateContext,
        budget: &Budget,
    ) -> Result<Self, PublishError> {
        let mut values_by_target = BTreeMap::new();
        for file in assigned {
            let value = values.find(&file.version_id).ok_or(PublishError::MissingValue)?;
            values_by_target.insert(file.target.clone(), value);
        }

        let mut contents = Self::default();
        for file in assigned {
            let value = Arc::clone(&values_by_target[&file.target]);
            let mut content = Content { file: file.clone(), value, expanded: None, inputs: Vec::new() };
            match &content.value.driver {
                Driver::Plain => {}
                Driver::Unknown(name) => return Err(ExpandError::Driver(name.clone()).into()),
                Driver::Golang => {
                    let Expanded { text, inputs } =
                        template_context.expand(&file.target, &content.value.bytes, &values_by_target, budget);
                    // `inputs` are the paths that the template has asked for, even if its expansion has failed.
                    let lost_input =
                        inputs.intersection(former_inputs).find(|input| !values_by_target.contains_key(*input));
                    if let Some(input) = lost_input {
                        contents.withheld.push(Withheld { file: file.clone(), input: input.clone() });
                        continue;
                    }
                    content.expanded = Some(Arc::new(Value { bytes: text?, ..Value::default() }));
                    for input in assigned.iter().filter(|input| inputs.contains(&input.target)) {
                        content.inputs.push((input.clone(), Arc::clone(&values_by_target[&input.target])));
                    }
                }
            }
            contents.files.push(content);
        }
        Ok(contents)
    }
}

impl Content {
    /// The bytes to write: the expanded text of a template, or else the value itself.
    pub(super) fn bytes(&self) -> &SecretBytes {
        match &self.expanded {
            Some(expanded) => &expanded.bytes,
            None => &self.value.bytes,
        }
    }

    /// Computes the digest of `bytes` with the digest key of this file's version.
    pub(super) fn digest(&self, bytes: &SecretBytes) -> [u8; 32] {
        receipt_digest(self.value.digest_key.expose(), bytes.expose())
    }

    pub(super) fn inputs(&self) -> Vec<AssignedFile> {
        self.inputs.iter().map(|(input, _)| input.clone()).collect()
    }

    /// Returns the digests for the receipts of the file and of each value inserted into it.
    ///
    /// The managers do not know a template's expanded text, so they expect the digests of the values that they store.
    /// Those are returned if `read_back_digest`, the digest of what the file really contains, shows that the file is
    /// correct. Otherwise every receipt gets `read_back_digest`, which the managers will not accept.
    pub(super) fn receipt_digests(&self, read_back_digest: [u8; 32]) -> Vec<FileDigest> {
        let mut digests = vec![(self.file.clone(), value_digest(&self.value))];
        for (input, value) in &self.inputs {
            digests.push((input.inserted_into(&self.file), value_digest(value)));
        }

        let was_written_correctly = read_back_digest == self.digest(self.bytes());
        if !was_written_correctly {
            for (_, digest) in &mut digests {
                *digest = read_back_digest;
            }
        }
        digests
    }

    /// Returns the expanded text of a template if that text must be masked in the task's log.
    ///
    /// That is always so if the template is itself a secret. If it is a config, it is so only if the text contains a
    /// secret in altered form, such as base64, because the log masks literal secret values anyway.
    pub(super) fn text_to_mask(&self) -> Option<Arc<Value>> {
        let expanded = self.expanded.as_ref()?;
        if self.file.is_config && !self.has_transformed_secret(expanded) {
            return None;
        }
        Some(Arc::clone(expanded))
    }

    /// Whether the template has used a secret whose value does not appear literally in the `expanded` text.
    fn has_transformed_secret(&self, expanded: &Value) -> bool {
        let mut secrets = self.inputs.iter().filter(|(input, _)| !input.is_config);
        secrets.any(|(_, value)| {
            let literal = value.bytes.expose().trim_ascii_end();
            memchr::memmem::find(expanded.bytes.expose(), literal).is_none()
        })
    }
}

fn value_digest(value: &Value) -> [u8; 32] {
    receipt_digest(value.digest_key.expose(), value.bytes.expose())
}
