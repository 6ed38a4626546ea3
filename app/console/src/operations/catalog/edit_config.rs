//! Builds the page that stores text from the editor as the next version of a config.

use std::time::Duration;

use similar::{ChangeTag, TextDiff};
use wardroom_api::ClusterView;
use wardroom_api::v1::Secret;
use wardroom_spec::config_name::{CONFIG_PREFIX, display_name};

use crate::operations::page::args;
use crate::operations::{ConsoleChange, EditError, Operation, OperationError, Page};
use crate::widgets::{Text, bad, dim, good};

/// The edited text of a config, and the version that the edit is based on.
#[derive(Debug, PartialEq, Eq)]
pub struct EditedConfig {
    pub id: String,
    pub version: u32,
    pub text: Vec<u8>,
    /// The text of `version`, before the edit.
    pub before: Vec<u8>,
}

pub fn is_config(secret: &Secret) -> bool {
    secret.name.starts_with(CONFIG_PREFIX)
}

pub fn page(edited: EditedConfig, view: &ClusterView) -> Page {
    let name = match view.secrets.get(&edited.id) {
        Some(config) => display_name(&config.name),
        None => "NAME",
    };
    let line = args(["config", "rotate", name, "FILE"]);
    Page::from_console_change(ConsoleChange::Config(edited), line).titled("Change a config")
}

/// Creates the operation that stores the edited text. Fails if the config has changed or been removed in the meantime,
/// or if the text is unchanged or empty.
pub fn operation(edited: &EditedConfig, view: &ClusterView) -> Result<Operation, OperationError> {
    let config = view.secrets.get(&edited.id).ok_or(EditError::ConfigRemoved)?;
    let name = display_name(&config.name);
    if config.current != edited.version {
        return Err(EditError::ConfigChanged(name.to_owned()).into());
    }
    if edited.text == edited.before {
        return Err(EditError::Unchanged.into());
    }
    if edited.text.is_empty() {
        return Err(EditError::Empty.into());
    }
    let operation = Operation::from_lines(vec![args(["config", "rotate", name, "-"])])?;
    // The text comes from the editor, not from a field.
    Ok(Operation { reads_input: false, details: diff_lines(&edited.before, &edited.text), ..operation })
}

/// Formats a line-by-line diff of two texts, with one line of context around each change.
fn diff_lines(before: &[u8], after: &[u8]) -> Vec<Text> {
    let [before, after] = [before, after].map(String::from_utf8_lossy);
    // If the timeout expires, the diff is still correct, but may be longer than necessary.
    let diff = TextDiff::configure().timeout(Duration::from_millis(200)).diff_lines(&*before, &*after);

    let mut lines = Vec::new();
    for hunk in diff.grouped_ops(1) {
        if let Some(first) = hunk.first() {
            lines.push(dim(format!("line {}", first.new_range().start + 1)));
        }
        for change in hunk.iter().flat_map(|operation| diff.iter_changes(operation)) {
            let text = change.value().trim_end_matches('\n').replace('\t', "    ");
            lines.push(match change.tag() {
                ChangeTag::Delete => bad(format!("- {text}")),
                ChangeTag::Insert => good(format!("+ {text}")),
                ChangeTag::Equal => dim(format!("  {text}")),
            });
        }
    }
    lines
}
