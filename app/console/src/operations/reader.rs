//! Reads command lines with the parser of the command line, which is the only way from a form to a request.

use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::Secret;
use wardroom_commands::arguments::{self, Arguments, Noun};
use wardroom_view::secrets::{next_version, next_version_by};

use super::catalog::interpret;
use super::{LookupError, Operation, OperationError, batch, lookup};

/// Reads command lines. For thousands of them, the parser is built and the secrets are searched only once.
pub struct Reader<'a> {
    pub view: &'a ClusterView,
    parser: clap::Command,
    /// The secrets by their names in lower case, if there are several lines.
    secrets: BTreeMap<String, &'a Secret>,
    /// The last line, and what the parser has made of it.
    previous: Option<(Vec<String>, Option<Noun>)>,
}

impl<'a> Reader<'a> {
    fn of_one(view: &'a ClusterView) -> Self {
        Self { view, parser: arguments::parser(), secrets: BTreeMap::new(), previous: None }
    }

    pub fn of_many(view: &'a ClusterView) -> Self {
        let secrets = view.secrets.values().map(|secret| (secret.name.to_ascii_lowercase(), secret));
        Self { secrets: secrets.collect(), ..Self::of_one(view) }
    }

    pub fn secret(&self, name: &str) -> Result<&'a Secret, LookupError> {
        self.secrets.get(&name.to_ascii_lowercase()).map_or_else(|| lookup::secret(self.view, name), |known| Ok(*known))
    }

    pub fn next_version(&self, secret: &Secret) -> u32 {
        if self.secrets.is_empty() {
            return next_version(self.view, secret);
        }
        next_version_by(self.view, secret, |name| self.secrets.contains_key(&name.to_ascii_lowercase()))
    }

    pub fn read(&mut self, words: &[String]) -> Result<Operation, OperationError> {
        let command = match self.with_other_secret(words) {
            Some(command) => Some(command),
            None => self.parse(words)?,
        };
        let operation = match interpret(command.as_ref(), self) {
            Err(OperationError::NotInConsole) => super::command::operation(words, self.view),
            operation => operation,
        };
        self.previous = Some((words.to_vec(), command));
        operation
    }

    fn parse(&mut self, words: &[String]) -> Result<Option<Noun>, OperationError> {
        let line = std::iter::once("wardroom").chain(words.iter().map(String::as_str));
        let matches = self.parser.try_get_matches_from_mut(line)?;
        let Arguments { selection, read_only, command, .. } = arguments::from_matches(&matches)?;
        let selects = selection.host.is_some() || selection.context.is_some() || selection.bundle.is_some();
        // A new context stores these options.
        if selects && !matches!(command, Some(Noun::Context(arguments::Context::Create { .. }))) {
            return Err(OperationError::OtherCluster);
        }
        if read_only {
            return Err(OperationError::ReadOnlyOption);
        }
        Ok(command)
    }

    /// The previous command for another secret, if the lines differ in nothing else. The parser would need a second for
    /// a few thousand of them.
    fn with_other_secret(&mut self, words: &[String]) -> Option<Noun> {
        let (before, command) = self.previous.take().filter(|(before, _)| before.len() == words.len())?;
        let mut command = command?;
        let name = match &mut command {
            Noun::Secret(arguments::Secret::Rotate(it)) => &mut it.name,
            Noun::Secret(arguments::Secret::Revoke(it)) => &mut it.name,
            Noun::Secret(arguments::Secret::Rm(it)) => it.of.references.first_mut()?,
            _ => return None,
        };
        let at = before.iter().position(|word| *word == *name)?;
        let is_only_there = !before[at + 1..].contains(name);
        let is_rest_same = before[..at] == words[..at] && before[at + 1..] == words[at + 1..];
        if !is_only_there || !is_rest_same || !self.secrets.contains_key(&words[at].to_ascii_lowercase()) {
            return None;
        }
        name.clone_from(&words[at]);
        Some(command)
    }
}

/// Parses a command line without the program's name.
pub fn read(words: &[String], view: &ClusterView) -> Result<Operation, OperationError> {
    Reader::of_one(view).read(words)
}

/// Parses one command line for each object of the change.
pub fn read_lines(lines: &[Vec<String>], view: &ClusterView) -> Result<Operation, OperationError> {
    match lines {
        [one] => read(one, view),
        lines => batch::operation(lines, view),
    }
}
