//! Defines the page of an operation: its form, and the command lines that the form produces.

use std::fmt;

use wardroom_api::v1::Confidential;
use wardroom_api::{ClusterView, PASSPHRASE_MIN};
use wardroom_commands::advice::quoted;
use wardroom_commands::backup_file::check_new_passphrase;
use wardroom_commands::command::Command;
use wardroom_commands::nouns::grammar::COMMANDS;
use zeroize::Zeroizing;

use super::form::{FieldRef, Form, FormError, Hidden, Objects, hidden, line};
use super::{EditedConfig, EditedService};
use super::{OperationId, Subject};
use crate::input::SecretInput;

/// A change whose input exists only in the console, such as text from the editor, so that no command line can express
/// it.
#[derive(Debug, PartialEq, Eq)]
pub enum ConsoleChange {
    /// Applies the grants that the user has added or removed in the table of services and secrets.
    GrantEdits,
    /// Updates a service with the text from the editor.
    Edited(EditedService),
    /// Stores the text from the editor as the next version of a config.
    Config(EditedConfig),
}

/// How a page was opened, so that it can be built again with current data.
#[derive(Clone, Debug)]
pub enum Origin {
    /// By a key or a menu entry.
    Action(OperationId),
    Typed(Vec<String>),
}

/// A new passphrase, which is typed twice.
#[derive(Clone, Copy, Debug)]
pub struct PassphraseFields {
    pub first: FieldRef<Hidden>,
    pub repeated: FieldRef<Hidden>,
}

/// Builds a command line from the form's input. A page can apply to several objects, such as marked secrets, and the
/// index says which of them the line is for.
type Compose = Box<dyn Fn(&Form, usize) -> Vec<String>>;

/// A form, and the recipe for turning its input into commands: one for each object that the page applies to.
///
/// Secret input is kept out of the command lines. The command gets it separately when it runs.
pub struct Page {
    pub form: Form,
    /// A change that no command line can express, such as edited text. If set, it replaces the page's command lines.
    pub console_change: Option<ConsoleChange>,
    /// If `None`, the help text of the command is the title.
    title: Option<String>,
    /// The hidden field whose content the command reads as its input.
    secret_field: Option<FieldRef<Hidden>>,
    /// Whether a failure of the command probably means that the hidden input is wrong and must be typed again.
    pub retype_value_on_failure: bool,
    passphrase: Option<PassphraseFields>,
    /// For a page that edits an object: the command lines before the user changed anything. While the form still
    /// produces these, there is nothing to run.
    unedited_command_lines: Option<Vec<Vec<String>>>,
    pub origin: Option<Origin>,
    pub subjects: Vec<Subject>,
    /// Whether planning reads files or queries other systems. Such a plan is not requested while the user is typing.
    pub has_slow_plan: bool,
    /// The label of the key that confirms the change, such as `search`. A plan's own verb takes precedence.
    pub verb: &'static str,
    /// Whether the page's title and verb take precedence after all, because it does one specific thing with a general
    /// command.
    pub has_own_wording: bool,
    count_objects: Box<dyn Fn(&Form) -> usize>,
    build_command_line: Compose,
}

impl Page {
    /// A page with one command line.
    pub fn new(form: Form, compose: impl Fn(&Form) -> Vec<String> + 'static) -> Self {
        Self::for_each(form, vec![()], move |form, ()| compose(form))
    }

    /// A page with one command line for each of the `objects`, which must not be empty.
    pub fn for_each<T: 'static>(
        form: Form,
        objects: Vec<T>,
        compose: impl Fn(&Form, &T) -> Vec<String> + 'static,
    ) -> Self {
        let count = objects.len();
        Self::with_lines(form, Box::new(move |_| count), Box::new(move |form, index| compose(form, &objects[index])))
    }

    /// A page with one command line for each object that the user chooses in the field `chosen`, which is required.
    pub fn for_each_chosen(
        form: Form,
        chosen: FieldRef<Objects>,
        compose: impl Fn(&Form, &str) -> Vec<String> + 'static,
    ) -> Self {
        let compose = move |form: &Form, index| compose(form, chosen.names(form).into_iter().nth(index).unwrap_or(""));
        Self::with_lines(form, Box::new(move |form| chosen.names(form).len().max(1)), Box::new(compose))
    }

    fn with_lines(form: Form, count_objects: Box<dyn Fn(&Form) -> usize>, build_command_line: Compose) -> Self {
        Self {
            form,
            console_change: None,
            title: None,
            secret_field: None,
            retype_value_on_failure: false,
            passphrase: None,
            unedited_command_lines: None,
            origin: None,
            subjects: Vec::new(),
            has_slow_plan: false,
            verb: "run it",
            has_own_wording: false,
            count_objects,
            build_command_line,
        }
    }

    /// A page without fields that runs one command line.
    pub fn from_line(line: Vec<String>) -> Self {
        Self::from_lines(vec![line])
    }

    /// A page without fields that runs several command lines.
    pub fn from_lines(lines: Vec<Vec<String>>) -> Self {
        Self::for_each(Form::default(), lines, |_, line| line.clone())
    }

    /// A page on which the user can correct a typed command line. If the command reads standard input (`-`), the page
    /// has a hidden field for that input.
    pub fn from_typed_command(text: &str) -> Self {
        let mut form = Form::default();
        let command = form.add(line("Command", text));
        let reads_input = text.split(' ').any(|arg| arg == "-");
        let input = reads_input.then(|| form.add(hidden("Input")));
        // The focus starts after the command, so that `y` confirms the command instead of being typed into it.
        form.focus = 1;
        Self::new(form, move |form| shlex::split(command.text(form)).unwrap_or_default())
            .with_secret_field(input)
            .with_slow_plan()
    }

    /// A page for a change that is not run as a command line. `similar_line` is the equivalent shell command, or empty
    /// if there is none.
    pub fn from_console_change(change: ConsoleChange, similar_line: Vec<String>) -> Self {
        Self { console_change: Some(change), ..Self::from_line(similar_line) }
    }

    pub fn titled(self, title: impl Into<String>) -> Self {
        Self { title: Some(title.into()), ..self }
    }

    /// Sets the hidden field whose content the command reads as its input.
    pub fn with_secret_field(self, secret_field: Option<FieldRef<Hidden>>) -> Self {
        Self { secret_field, ..self }
    }

    /// Like [`Self::with_secret_field`], but for a passphrase that we cannot check in advance, such as that of a
    /// backup. If the command fails, the user is asked to type it again.
    pub fn with_existing_passphrase(self, field: FieldRef<Hidden>) -> Self {
        Self { secret_field: Some(field), retype_value_on_failure: true, ..self }
    }

    pub fn with_passphrase(self, fields: PassphraseFields) -> Self {
        Self { passphrase: Some(fields), ..self }
    }

    /// Marks the page as editing an existing object, so that it cannot be run until the user has changed a field.
    pub fn requiring_change(self) -> Self {
        Self { unedited_command_lines: Some(self.command_lines()), ..self }
    }

    /// Marks the page's plan as too slow to recompute while the user types. See [`Self::has_slow_plan`].
    pub fn with_slow_plan(self) -> Self {
        Self { has_slow_plan: true, ..self }
    }

    pub fn with_verb(self, verb: &'static str) -> Self {
        Self { verb, ..self }
    }

    /// Sets a title and a verb that the plan does not replace.
    pub fn with_own_wording(self, title: String, verb: &'static str) -> Self {
        Self { has_own_wording: true, ..self.titled(title).with_verb(verb) }
    }

    /// Returns the first of the page's objects that has been changed or removed since the page was opened.
    pub fn changed_subject(&self, view: &ClusterView) -> Option<&Subject> {
        self.subjects.iter().find(|subject| subject.is_changed_or_removed(view))
    }

    /// Returns a copy of the command's hidden input: a new passphrase, or the value of a secret. `None` if it is empty.
    pub fn hidden_input(&self) -> Option<Confidential> {
        let field = match self.passphrase() {
            Some(passphrase) => passphrase.first,
            None => self.secret_field?,
        };
        let secret = field.secret(&self.form);
        (!secret.is_empty()).then(|| Confidential::new(secret.copy()))
    }

    /// Pastes text into the focused field.
    ///
    /// If that field cannot take the text, or none has the focus, the user probably meant to paste the secret value.
    /// The text then goes into the value field, provided that is empty. A private key that was refused is not moved
    /// there.
    pub fn paste(&mut self, text: &str) -> Result<(), FormError> {
        // A single character is probably a key pressed right after a paste and mistaken for more of it. Do not make
        // that the secret's value.
        let may_be_value = text.len() > 1;
        let result = self.form.paste(text);
        let is_wrong_field = matches!(
            result,
            Err(FormError::NoFocus | FormError::TakesNoPaste | FormError::SeveralLines | FormError::NotANumber)
        );
        if is_wrong_field && may_be_value && self.focus_empty_value() {
            return self.form.paste(text);
        }
        result
    }

    /// Moves the focus to the field for a secret's value, and chooses "type or paste". Returns false, and does neither,
    /// if there is no such field or it is filled.
    pub fn focus_empty_value(&mut self) -> bool {
        let Some(field) = self.secret_field else { return false };
        field.secret(&self.form).is_empty() && self.form.focus_secret_field(field)
    }

    /// Returns an error if the form is incomplete or invalid, or if it edits an object without changing anything.
    pub fn check(&self) -> Result<(), FormError> {
        self.form.check()?;
        if self.unedited_command_lines.as_ref().is_some_and(|lines| *lines == self.command_lines()) {
            return Err(FormError::Unchanged);
        }
        Ok(())
    }

    /// What is wrong with the new passphrase, if the form asks for one.
    pub fn passphrase_problem(&self) -> Option<String> {
        self.wrong_passphrase_field().map(|(_, problem)| problem)
    }

    /// If the new passphrase or its repetition is invalid, returns the first field to correct, and the reason.
    pub fn wrong_passphrase_field(&self) -> Option<(FieldRef<Hidden>, String)> {
        let PassphraseFields { first, repeated } = self.passphrase()?;
        let passphrase = Zeroizing::new(first.secret(&self.form).copy());
        if let Err(report) = check_new_passphrase(&passphrase) {
            return Some((first, report.message));
        }
        let is_long_enough = std::str::from_utf8(&passphrase).is_ok_and(|text| text.chars().count() >= PASSPHRASE_MIN);
        if !is_long_enough {
            return Some((first, format!("type a passphrase of at least {PASSPHRASE_MIN} characters")));
        }

        let repetition = repeated.secret(&self.form);
        if repetition.is_empty() {
            return Some((repeated, "type the passphrase again".to_owned()));
        }
        if !repetition.same_as(first.secret(&self.form)) {
            return Some((repeated, "the passphrases do not match".to_owned()));
        }
        None
    }

    /// The field for the value of a secret, if it is visible.
    pub fn value_field(&self) -> Option<FieldRef<Hidden>> {
        let field = self.secret_field?;
        field.is_visible(&self.form).then_some(field)
    }

    /// Returns the title to show while there is no plan. If the page applies to a single object, its name is appended,
    /// unless the title already contains it.
    pub fn title(&self) -> String {
        let title = match &self.title {
            Some(title) => title.as_str(),
            // The default is the help text of the command for the page's first object.
            None => command_title(&(self.build_command_line)(&self.form, 0)),
        };
        match self.subjects.as_slice() {
            [subject] if !self.has_own_wording && !title.contains(subject.name()) => {
                format!("{title}: {}", subject.name())
            }
            _ => title.to_owned(),
        }
    }

    /// Returns the content of the field for a secret's value, if the form has such a field.
    pub fn typed_value(&self) -> Option<&SecretInput> {
        self.secret_field.map(|field| field.secret(&self.form))
    }

    /// Returns the fields for a new passphrase, if the form has them and they are visible.
    pub fn passphrase(&self) -> Option<PassphraseFields> {
        let fields = self.passphrase?;
        fields.first.is_visible(&self.form).then_some(fields)
    }

    /// Returns the commands that the form currently describes, one per object, as arguments without the program's name.
    pub fn command_lines(&self) -> Vec<Vec<String>> {
        (0..(self.count_objects)(&self.form)).map(|index| (self.build_command_line)(&self.form, index)).collect()
    }

    /// The command lines for a shell, without the options that select the cluster.
    pub fn shell_commands(&self) -> Vec<String> {
        self.shell_lines().collect()
    }

    /// Like [`Self::shell_commands`], but lazy, because the screen needs only the first line and the number of lines.
    pub fn shell_lines(&self) -> impl ExactSizeIterator<Item = String> {
        (0..(self.count_objects)(&self.form))
            .map(move |index| shell_command(&(self.build_command_line)(&self.form, index)))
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

/// Formats the arguments as a `wardroom` command, quoted for a shell.
fn shell_command(line: &[String]) -> String {
    let mut command = "wardroom".to_owned();
    for arg in line {
        command.push(' ');
        // A shell expands `~` to the home directory only outside of quotes.
        if let Some(below_home) = arg.strip_prefix("~/") {
            command.push_str("~/");
            command.push_str(&quoted(below_home));
        } else {
            command.push_str(&quoted(arg));
        }
    }
    command
}

/// Returns the help text of the command that the line runs, or a general title if the command is unknown.
pub fn command_title(line: &[String]) -> &'static str {
    match COMMANDS.iter().rfind(|command| starts_with_command(line, command)) {
        Some(command) => command.help,
        None => "Change the cluster",
    }
}

fn starts_with_command(line: &[String], command: &Command) -> bool {
    match line {
        [verb, ..] if command.noun.is_empty() => verb == command.verb,
        [noun, verb, ..] => noun == command.noun && verb == command.verb,
        _ => false,
    }
}

/// Returns the arguments for a command-line option and its value, or none if the value is empty.
pub fn option_args(name: &str, value: &str) -> Vec<String> {
    if value.is_empty() { Vec::new() } else { args([name, value]) }
}

/// Converts the texts to command-line arguments. Empty texts are skipped, so that `""` stands for an omitted flag.
pub fn args<const N: usize>(texts: [&str; N]) -> Vec<String> {
    texts.iter().filter(|text| !text.is_empty()).map(|text| (*text).to_owned()).collect()
}
