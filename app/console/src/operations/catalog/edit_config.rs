//! Gives a config the text from the editor as its next version.

use std::time::Duration;

use similar::{ChangeTag, TextDiff};
use wardroom_api::ClusterView;
use wardroom_api::v1::Secret;
use wardroom_spec::config_name::{CONFIG, shown};

use crate::operations::page::words;
use crate::operations::{ConsoleChange, EditError, Operation, OperationError, Page};
use crate::widgets::{Text, bad, dim, good};

/// The text of a config, and the version from which it was made.
#[derive(Debug, PartialEq, Eq)]
pub struct EditedConfig {
    pub id: String,
    pub version: u32,
    pub text: Vec<u8>,
    /// The text of that version.
    pub before: Vec<u8>,
}

pub fn is_config(secret: &Secret) -> bool {
    secret.name.starts_with(CONFIG)
}

pub fn page(edited: EditedConfig, view: &ClusterView) -> Page {
    let name = view.secrets.get(&edited.id).map_or("NAME", |config| shown(&config.name));
    let line = words(["config", "rotate", name, "FILE"]);
    Page::of_console_change(ConsoleChange::Config(edited), line).titled("Change a config")
}

pub fn operation(edited: &EditedConfig, view: &ClusterView) -> Result<Operation, OperationError> {
    let config = view.secrets.get(&edited.id).ok_or(EditError::ConfigRemoved)?;
    let name = shown(&config.name);
    if config.current != edited.version {
        return Err(EditError::ConfigChanged(name.to_owned()).into());
    }
    if edited.text == edited.before {
        return Err(EditError::Unchanged.into());
    }
    if edited.text.is_empty() {
        return Err(EditError::Empty.into());
    }
    let operation = Operation::of_lines(vec![words(["config", "rotate", name, "-"])])?;
    // The text comes from the editor, not from a field.
    Ok(Operation { reads_input: false, details: difference(&edited.before, &edited.text), ..operation })
}

/// The changed lines, each group with the line before and after it.
fn difference(before: &[u8], after: &[u8]) -> Vec<Text> {
    let [before, after] = [before, after].map(String::from_utf8_lossy);
    // After that time the difference is still right, but may be longer than necessary.
    let diff = TextDiff::configure().timeout(Duration::from_millis(200)).diff_lines(&*before, &*after);
    let mut lines = Vec::new();
    for group in diff.grouped_ops(1) {
        lines.extend(group.first().map(|first| dim(format!("line {}", first.new_range().start + 1))));
        lines.extend(group.iter().flat_map(|operation| diff.iter_changes(operation)).map(|change| {
            let text = change.value().trim_end_matches('\n').replace('\t', "    ");
            match change.tag() {
                ChangeTag::Delete => bad(format!("- {text}")),
                ChangeTag::Insert => good(format!("+ {text}")),
                ChangeTag::Equal => dim(format!("  {text}")),
            }
        }));
    }
    lines
}
