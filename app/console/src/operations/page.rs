//! Defines the page of an operation: its form, and the command lines that the form produces.

use std::fmt;

use wardroom_api::v1::Confidential;
use wardroom_api::{ClusterView, PASSPHRASE_MIN};
use wardroom_commands::advice::quoted;
use wardroom_commands::backup_file::check_new_passphrase;
use wardroom_commands::command::Command;
use wardroom_commands::nouns::grammar::COMMANDS;
use zeroize::Zeroizing;

use super::form::{FieldRef, Form, FormError, Hidden, hidden, line};
use super::{Edited, EditedConfig};
use super::{OperationId, Subject};
use crate::input::SecretInput;

/// A change that depends on the console's own state, which a command line cannot express.
#[derive(Debug, PartialEq, Eq)]
pub enum ConsoleChange {
    /// Send the changes that are staged in the matrix.
    Staged,
    /// Update a service with the text from the editor.
    Edited(Edited),
    /// Give a config the text from the editor.
    Config(EditedConfig),
}

/// What has opened a page, so that it can be built again.
#[derive(Clone, Debug)]
pub enum Origin {
    Key(OperationId),
    Typed(Vec<String>),
}

/// A new passphrase, which is typed twice.
#[derive(Clone, Copy, Debug)]
pub struct PassphraseFields {
    pub first: FieldRef<Hidden>,
    pub repeated: FieldRef<Hidden>,
}

/// Creates the command line for the object with that index.
type Compose = Box<dyn Fn(&Form, usize) -> Vec<String>>;

/// A form, and one command line for each object that it changes. Secret input is in no command line: it is added to
/// the call when the operation runs.
pub struct Page {
    pub form: Form,
    /// If it is set, it is made instead of the command lines.
    pub console_change: Option<ConsoleChange>,
    /// Without one, the title says what the command does.
    title: Option<String>,
    value: Option<FieldRef<Hidden>>,
    /// Whether the hidden input is the likely cause when the command fails, so that it has to be typed again.
    pub suspects_value: bool,
    passphrase: Option<PassphraseFields>,
    /// For a page that edits an object: the command lines of the form as it was opened.
    unchanged: Option<Vec<Vec<String>>>,
    pub origin: Option<Origin>,
    pub subjects: Vec<Subject>,
    /// Whether the plan reads files or asks other systems, so that it is not made while a text is half typed.
    pub has_slow_plan: bool,
    /// What a confirmation does, if the command makes no plan that says it.
    pub verb: &'static str,
    objects: usize,
    compose: Compose,
}

impl Page {
    /// A page with one command line.
    pub fn new(form: Form, compose: impl Fn(&Form) -> Vec<String> + 'static) -> Self {
        Self::for_each(form, vec![()], move |form, ()| compose(form))
    }

    /// A page whose input applies to each of the objects. There must be at least one.
    pub fn for_each<T: 'static>(
        form: Form,
        objects: Vec<T>,
        compose: impl Fn(&Form, &T) -> Vec<String> + 'static,
    ) -> Self {
        Self {
            form,
            console_change: None,
            title: None,
            value: None,
            suspects_value: false,
            passphrase: None,
            unchanged: None,
            origin: None,
            subjects: Vec::new(),
            has_slow_plan: false,
            verb: "run it",
            objects: objects.len(),
            compose: Box::new(move |form, index| compose(form, &objects[index])),
        }
    }

    /// An operation without options.
    pub fn of_line(words: Vec<String>) -> Self {
        Self::of_lines(vec![words])
    }

    /// An operation without options on several objects.
    pub fn of_lines(lines: Vec<Vec<String>>) -> Self {
        Self::for_each(Form::default(), lines, |_, line| line.clone())
    }

    /// A command line that the user has typed, for correction. If it reads standard input, a hidden field takes that.
    pub fn of_typed(text: &str) -> Self {
        let mut form = Form::default();
        let command = form.add(line("Command", text));
        let input = text.split(' ').any(|word| word == "-").then(|| form.add(hidden("Input")));
        // Moves the focus behind the line, so that `y` confirms it.
        form.focus = 1;
        Self::new(form, move |form| shlex::split(command.text(form)).unwrap_or_default())
            .with_value(input)
            .with_slow_plan()
    }

    /// `similar_line` is what a shell has instead. It is empty if no single command does the same.
    pub fn of_console_change(change: ConsoleChange, similar_line: Vec<String>) -> Self {
        Self { console_change: Some(change), ..Self::of_line(similar_line) }
    }

    pub fn titled(self, title: impl Into<String>) -> Self {
        Self { title: Some(title.into()), ..self }
    }

    /// Names the field for the value of a secret, if the form has one.
    pub fn with_value(self, value: Option<FieldRef<Hidden>>) -> Self {
        Self { value, ..self }
    }

    /// The same for a passphrase that only the command can check.
    pub fn with_unchecked_value(self, value: FieldRef<Hidden>) -> Self {
        Self { value: Some(value), suspects_value: true, ..self }
    }

    pub fn with_passphrase(self, fields: PassphraseFields) -> Self {
        Self { passphrase: Some(fields), ..self }
    }

    /// For a form that shows how an object is now. It cannot be run until a field is changed.
    pub fn editing(self) -> Self {
        Self { unchanged: Some(self.lines()), ..self }
    }

    /// See [`Self::has_slow_plan`].
    pub fn with_slow_plan(self) -> Self {
        Self { has_slow_plan: true, ..self }
    }

    pub fn with_verb(self, verb: &'static str) -> Self {
        Self { verb, ..self }
    }

    /// An object that was changed or removed since the form was made.
    pub fn changed_subject(&self, view: &ClusterView) -> Option<&Subject> {
        self.subjects.iter().find(|subject| subject.is_unchanged(view) != Some(true))
    }

    /// The hidden input of the command: the value of a secret, or a new passphrase.
    pub fn input(&self) -> Option<Confidential> {
        let field = self.passphrase().map(|fields| fields.first).or(self.value)?;
        let typed = field.secret(&self.form);
        if typed.is_empty() { None } else { Some(Confidential::new(typed.copy(false))) }
    }

    /// Text that the field with the focus does not take is meant to be the value, unless there is one already. A single
    /// character is a key that has followed a paste closely.
    pub fn paste(&mut self, text: &str) -> Result<(), FormError> {
        let may_be_value = text.len() > 1 && self.typed_value().is_some_and(SecretInput::is_empty);
        match self.form.paste(text) {
            Err(FormError::NoFocus | FormError::TakesNoPaste | FormError::SeveralLines | FormError::NotANumber)
                if may_be_value && self.value.is_some_and(|value| self.form.focus_hidden(value)) =>
            {
                self.form.paste(text)
            }
            pasted => pasted,
        }
    }

    /// Refuses a form that is not complete, or changes nothing.
    pub fn check(&self) -> Result<(), FormError> {
        self.form.check()?;
        if self.unchanged.as_ref().is_some_and(|unchanged| *unchanged == self.lines()) {
            return Err(FormError::Unchanged);
        }
        Ok(())
    }

    /// What is wrong with the new passphrase, if the form asks for one.
    pub fn passphrase_problem(&self) -> Option<String> {
        self.wrong_passphrase_field().map(|(_, problem)| problem)
    }

    /// The first field of the new passphrase that has to be corrected, and why.
    pub fn wrong_passphrase_field(&self) -> Option<(FieldRef<Hidden>, String)> {
        let PassphraseFields { first, repeated } = self.passphrase()?;
        let typed = Zeroizing::new(first.secret(&self.form).copy(false));
        if let Err(report) = check_new_passphrase(&typed) {
            return Some((first, report.message));
        }
        if std::str::from_utf8(&typed).map_or(0, |text| text.chars().count()) < PASSPHRASE_MIN {
            return Some((first, format!("type a passphrase of at least {PASSPHRASE_MIN} characters")));
        }
        let problem = match repeated.secret(&self.form) {
            again if again.is_empty() => "type the passphrase again",
            again if again.same_as(first.secret(&self.form)) => return None,
            _ => "the passphrases do not match",
        };
        Some((repeated, problem.to_owned()))
    }

    /// The field for the value of a secret, if it is shown.
    pub fn value_field(&self) -> Option<FieldRef<Hidden>> {
        self.value.filter(|field| field.is_visible(&self.form))
    }

    /// The title while the command line is not valid yet.
    pub fn title(&self) -> String {
        let title = self.title.as_deref().unwrap_or_else(|| title_of(&(self.compose)(&self.form, 0)));
        match self.subjects.as_slice() {
            [only] if !title.contains(only.name()) => format!("{title}: {}", only.name()),
            _ => title.to_owned(),
        }
    }

    /// `None` if the form has no field for the value of a secret.
    pub fn typed_value(&self) -> Option<&SecretInput> {
        self.value.map(|field| field.secret(&self.form))
    }

    /// `None` if the form does not ask for a passphrase now.
    pub fn passphrase(&self) -> Option<PassphraseFields> {
        self.passphrase.filter(|fields| fields.first.is_visible(&self.form))
    }

    /// The arguments of `wardroom`, one line for each object.
    pub fn lines(&self) -> Vec<Vec<String>> {
        (0..self.objects).map(|index| (self.compose)(&self.form, index)).collect()
    }

    /// The command lines for a shell, without the options that select the cluster.
    pub fn shell(&self) -> Vec<String> {
        self.shell_lines().collect()
    }

    /// The same, of which a screen builds only the first.
    pub fn shell_lines(&self) -> impl ExactSizeIterator<Item = String> {
        let shell = |words: Vec<String>| {
            // A shell knows the home folder only outside of quotes.
            let quoted = words.iter().map(|word| match word.strip_prefix("~/") {
                Some(below_home) => format!("~/{}", quoted(below_home)).into(),
                None => quoted(word),
            });
            let line = std::iter::once("wardroom".into()).chain(quoted);
            line.collect::<Vec<_>>().join(" ")
        };
        (0..self.objects).map(move |index| shell((self.compose)(&self.form, index)))
    }
}

impl fmt::Debug for Page {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Page")
            .field("form", &self.form)
            .field("console_change", &self.console_change)
            .finish_non_exhaustive()
    }
}

/// What the command does that the line begins with.
pub fn title_of(line: &[String]) -> &'static str {
    let begins_line = |command: &&Command| match line {
        [verb, ..] if command.noun.is_empty() => verb == command.verb,
        [noun, verb, ..] => noun == command.noun && verb == command.verb,
        _ => false,
    };
    COMMANDS.iter().rfind(begins_line).map_or("Change the cluster", |command| command.help)
}

/// The option with its value, unless the value is empty.
pub fn option(name: &str, value: &str) -> Vec<String> {
    if value.is_empty() { Vec::new() } else { words([name, value]) }
}

/// The words of a command line, without the empty ones.
pub fn words<const N: usize>(texts: [&str; N]) -> Vec<String> {
    texts.iter().filter(|text| !text.is_empty()).map(|text| (*text).to_owned()).collect()
}
