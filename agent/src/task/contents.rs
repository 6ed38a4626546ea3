//! Finds what each file of a task has to contain: its value, or the expansion of its template.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use thiserror::Error;
use wardroom_keys::{SecretBytes, receipt_digest};
use wardroom_template::Budget;

use crate::assignments::AssignedFile;
use crate::files::FilesError;
use crate::template::{ExpandError, Expanded, TemplateContext};
use crate::values::{Driver, Value, Values};

/// Why a set was not published.
#[derive(Debug, Error)]
pub(super) enum PublishError {
    #[error("a secret value is missing; the manager sends it again with the next session")]
    Missing,
    #[error(transparent)]
    Template(#[from] ExpandError),
    #[error(transparent)]
    Files(#[from] FilesError),
}

/// What one file has to contain.
pub(super) struct Content {
    pub(super) file: AssignedFile,
    value: Arc<Value>,
    /// The expanded text of a template.
    expanded: Option<Arc<Value>>,
    /// The files whose values the template has inserted.
    inputs: Vec<(AssignedFile, Arc<Value>)>,
}

/// A template that is left out, because the task has lost a file whose value it inserts.
#[derive(Clone, Debug, Error, serde::Serialize, serde::Deserialize)]
#[error("the template of {} needs {input}, which the task no longer has", file.target)]
pub(super) struct Withheld {
    pub(super) file: AssignedFile,
    input: String,
}

/// The contents of a set of files.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) files: Vec<Content>,
    pub(super) withheld: Vec<Withheld>,
}

impl Contents {
    /// A template that asks for a target that the task does not have is a mistake, which fails the whole set. But if
    /// the target is among those that the task `had`, its value was taken away, and only that template is left out.
    pub(super) fn of(
        wanted: &[AssignedFile],
        had: &BTreeSet<String>,
        values: &Values,
        context: &TemplateContext,
        budget: &Budget,
    ) -> Result<Self, PublishError> {
        let mut by_target = BTreeMap::new();
        for file in wanted {
            by_target.insert(file.target.clone(), values.find(&file.version_id).ok_or(PublishError::Missing)?);
        }
        let mut contents = Self::default();
        for file in wanted {
            let value = Arc::clone(&by_target[&file.target]);
            let mut made = Content { file: file.clone(), value, expanded: None, inputs: Vec::new() };
            match &made.value.driver {
                Driver::Plain => {}
                Driver::Unknown(name) => return Err(ExpandError::Driver(name.clone()).into()),
                Driver::Golang => {
                    let Expanded { text, inputs } = context.expand(&file.target, &made.value.bytes, &by_target, budget);
                    if let Some(lost) = inputs.intersection(had).find(|input| !by_target.contains_key(*input)) {
                        contents.withheld.push(Withheld { file: file.clone(), input: lost.clone() });
                        continue;
                    }
                    made.expanded = Some(Arc::new(Value { bytes: text?, ..Value::default() }));
                    let inputs = wanted.iter().filter(|input| inputs.contains(&input.target));
                    made.inputs = inputs.map(|input| (input.clone(), Arc::clone(&by_target[&input.target]))).collect();
                }
            }
            contents.files.push(made);
        }
        Ok(contents)
    }
}

impl Content {
    pub(super) fn bytes(&self) -> &SecretBytes {
        &self.expanded.as_ref().unwrap_or(&self.value).bytes
    }

    /// The digest of some bytes, with the key of the file's version.
    pub(super) fn digest(&self, bytes: &SecretBytes) -> [u8; 32] {
        receipt_digest(self.value.digest_key.expose(), bytes.expose())
    }

    pub(super) fn inputs(&self) -> Vec<AssignedFile> {
        self.inputs.iter().map(|(input, _)| input.clone()).collect()
    }

    /// The digests for the receipts of the file and of each value in it. `read_back` is that of the written file.
    pub(super) fn proofs(&self, read_back: [u8; 32]) -> Vec<(AssignedFile, [u8; 32])> {
        // The managers do not know an expanded text. So if the file is right, each receipt has the digest of its value.
        let is_right = read_back == self.digest(self.bytes());
        let proof = |value: &Value| {
            if is_right { receipt_digest(value.digest_key.expose(), value.bytes.expose()) } else { read_back }
        };
        let mut proofs = vec![(self.file.clone(), proof(&self.value))];
        proofs.extend(self.inputs.iter().map(|(input, value)| (input.inserted_into(&self.file), proof(value))));
        proofs
    }

    /// The expanded text, if the task's output must not show it. A config is not secret, and a value that it has
    /// inserted unchanged is masked anyway.
    pub(super) fn text_to_mask(&self) -> Option<Arc<Value>> {
        let expanded = self.expanded.as_ref()?;
        let is_disguised = |(input, value): &(AssignedFile, Arc<Value>)| {
            let plain = value.bytes.expose().trim_ascii_end();
            !input.is_config && memchr::memmem::find(expanded.bytes.expose(), plain).is_none()
        };
        let is_secret = !self.file.is_config || self.inputs.iter().any(is_disguised);
        is_secret.then(|| Arc::clone(expanded))
    }
}
