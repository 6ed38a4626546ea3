//! Defines the kinds of fields, and the typed references by which a page reads them.

use std::slice;

use wardroom_commands::backup_file::has_private_key;
use zeroize::Zeroizing;

use super::search::Search;
use super::{Form, FormError};
use crate::input::{Code, Key, LineInput, SecretInput, SecretInputError};

#[derive(Debug)]
pub enum Input {
    Line(LineInput),
    /// A number. Only digits are typed into it, so letters still trigger the page's actions. The first digit replaces
    /// the initial number.
    Number(LineInput),
    /// A choice between several options. `options` has only their labels. The values behind the labels are stored in
    /// the field's [`FieldRef`].
    Choice {
        options: Vec<String>,
        chosen: usize,
    },
    Switch(bool),
    Hidden(SecretInput),
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
pub struct Field {
    /// The name of the field on the screen and in messages. Code refers to a field by its [`FieldRef`] instead.
    pub label: &'static str,
    /// The text beside a switch, or the hint beside another field.
    pub hint: String,
    pub input: Input,
    pub(super) visibility: Visibility,
    /// Whether the initial text is only a suggested default, which disappears when the user types the first character.
    is_proposal: bool,
    /// Whether the text is split into words as in a shell.
    pub(super) has_words: bool,
    /// Set if the text is a path on this machine, which `tab` completes.
    pub path: Option<PathUse>,
    /// The letters that the user has typed to jump to an option, if the field is a choice.
    pub search: Search,
    pub(super) is_required: bool,
    /// A function that validates the text, unless that is empty. For a hidden field, its error message must not quote
    /// the text, which is secret.
    pub(super) rule: Option<Rule>,
    /// Extracts the part of a hidden text that may be displayed, such as the host of a webhook address.
    public_part: Option<PublicPart>,
    /// Whether the field has received any input since it got the focus.
    pub(super) has_input_since_focus: bool,
    /// Whether the user has ever typed or pasted into the field.
    pub is_edited: bool,
}

/// Whether a path names a file that must exist, or a file that the command will create.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathUse {
    Existing,
    New,
}

pub type Rule = fn(&str) -> Result<(), String>;
pub type PublicPart = fn(&str) -> Option<String>;

impl Field {
    /// Returns the part of a secret text that may be displayed, such as the host of a webhook address. `None` if there
    /// is none, or the text is incomplete.
    pub fn public_part(&self) -> Option<String> {
        let (Input::Hidden(secret), Some(extract)) = (&self.input, self.public_part) else { return None };
        let bytes = Zeroizing::new(secret.copy());
        extract(std::str::from_utf8(&bytes).ok()?.trim())
    }

    /// Must be called before a key or paste is applied to the field. `is_text` says whether that input adds text.
    ///
    /// If the field has a suggested default and the first input is text, this clears the default. If the first input is
    /// another key, such as an arrow, the default stays so that the user can edit it.
    pub(super) fn begin_input(&mut self, is_text: bool) {
        if is_text && matches!(self.input, Input::Line(_) | Input::Hidden(_)) {
            self.is_edited = true;
        }

        let replaces_proposal = self.is_proposal && is_text && !self.has_input_since_focus;
        self.has_input_since_focus = true;
        if replaces_proposal && let Input::Line(line) | Input::Number(line) = &mut self.input {
            line.clear();
        }
    }

    /// Applies a key press: edits the text, chooses an option or toggles the switch.
    pub(super) fn handle_key(&mut self, key: Key) -> Result<(), SecretInputError> {
        let is_text = key.typed_char().is_some();
        self.begin_input(is_text);
        match &mut self.input {
            Input::Line(line) | Input::Number(line) => line.handle_key(key),
            Input::Choice { options, chosen } => {
                if let Some(option) = option_after_key(key, options, *chosen, &mut self.search) {
                    *chosen = option;
                }
            }
            Input::Switch(on) => {
                if matches!(key.code, Code::Left | Code::Right | Code::Char(' ')) {
                    *on = !*on;
                }
            }
            Input::Hidden(secret) => {
                if key.code == Code::Backspace {
                    secret.erase_last_char();
                } else if let Some(character) = key.typed_char() {
                    secret.push(character)?;
                }
            }
        }
        Ok(())
    }

    /// Inserts pasted text, if this kind of field accepts it.
    pub(super) fn paste(&mut self, text: &str) -> Result<(), FormError> {
        match &mut self.input {
            Input::Hidden(secret) => {
                // If the pasted text is a complete, valid value by itself, it replaces the field's content. The user
                // cannot see what is in a hidden field, and would not notice two values stuck together.
                let is_complete = self.rule.is_some_and(|rule| rule(text.trim()).is_ok());
                if is_complete {
                    secret.clear();
                }
                Ok(secret.paste(text)?)
            }
            Input::Choice { .. } | Input::Switch(_) => Err(FormError::TakesNoPaste),
            Input::Line(_) | Input::Number(_) => self.paste_visible_text(text),
        }
    }

    /// Inserts pasted text into a field that displays it. Refuses private keys and text with several lines, because
    /// they are probably secret values that were meant for a hidden field.
    fn paste_visible_text(&mut self, text: &str) -> Result<(), FormError> {
        if has_private_key(text) {
            return Err(FormError::PrivateKey);
        }
        if text.trim_end().contains(['\r', '\n']) {
            return Err(FormError::SeveralLines);
        }
        if matches!(self.input, Input::Number(_)) && !text.trim().bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(FormError::NotANumber);
        }

        self.begin_input(true);
        let fits = match &mut self.input {
            Input::Line(line) => line.paste(text),
            Input::Number(line) => line.paste(text.trim()),
            Input::Choice { .. } | Input::Switch(_) | Input::Hidden(_) => true,
        };
        if fits { Ok(()) } else { Err(FormError::Truncated) }
    }

    pub(super) fn is_secret(&self) -> bool {
        matches!(self.input, Input::Hidden(_))
    }

    /// Whether the user still has to fill in this field: it is empty, and is for a secret or for required text.
    pub(super) fn needs_input(&self) -> bool {
        match &self.input {
            Input::Hidden(secret) => secret.is_empty(),
            Input::Line(line) => self.is_required && line.text().trim().is_empty(),
            _ => false,
        }
    }

    pub(super) fn takes_text(&self) -> bool {
        matches!(self.input, Input::Line(_) | Input::Hidden(_)) || self.search.is_active()
    }

    /// Returns an error if the field's input is missing or invalid.
    pub(super) fn check(&self) -> Result<(), FormError> {
        if self.search.has_failed() {
            return Err(FormError::NoSuchOption { label: self.label });
        }
        match &self.input {
            Input::Line(line) => self.check_text(line.text()),
            Input::Hidden(secret) if self.is_required || self.rule.is_some() => {
                let bytes = Zeroizing::new(secret.copy());
                // A value that is not UTF-8 is checked as `?`, so that it does not count as empty.
                self.check_text(std::str::from_utf8(&bytes).unwrap_or("?"))
            }
            // A choice that the user has yet to make starts on an option without a label.
            Input::Choice { options, chosen } if self.is_required && options[*chosen].is_empty() => {
                Err(FormError::NotChosen { label: self.label })
            }
            _ => Ok(()),
        }
    }

    fn check_text(&self, text: &str) -> Result<(), FormError> {
        let label = self.label;
        let text = text.trim();
        if text.is_empty() {
            return if self.is_required { Err(FormError::Missing { label }) } else { Ok(()) };
        }
        if self.has_words && shlex::split(text).is_none() {
            return Err(FormError::OpenQuote { label });
        }
        match self.rule {
            Some(rule) => rule(text).map_err(|cause| FormError::Invalid { label, cause }),
            None => Ok(()),
        }
    }
}

/// Returns the option of a choice that a key selects, or `None` to keep the `chosen` one. Arrows and space cycle
/// through the options, and letters search them.
fn option_after_key(key: Key, options: &[String], chosen: usize, search: &mut Search) -> Option<usize> {
    if options.is_empty() {
        return None;
    }
    match key.code {
        Code::Left => {
            *search = Search::default();
            Some((chosen + options.len() - 1) % options.len())
        }
        Code::Right | Code::Char(' ') => {
            *search = Search::default();
            Some((chosen + 1) % options.len())
        }
        Code::Backspace => search.pop(options),
        _ => search.push(key.typed_char()?, options),
    }
}

/// When a field is visible: always, or depending on the option that is chosen in an earlier field. If that earlier
/// field is itself invisible, it counts as having no option chosen.
#[derive(Clone, Debug)]
pub(super) enum Visibility {
    Always,
    With(OptionsRef),
    Without(OptionsRef),
}

/// Identifies some of the options of a choice field, so that another field's visibility can depend on them.
#[derive(Clone, Debug)]
pub(super) struct OptionsRef {
    /// The index of the choice in the form's fields.
    pub field: usize,
    /// Indexes into the options of the choice.
    pub options: Vec<usize>,
}

/// A field that is not in a form yet. `K` is its kind: [`Line`], [`Words`], [`Switch`], [`Hidden`] or [`Choice`].
pub struct NewField<K> {
    pub(super) field: Field,
    pub(super) kind: K,
}

/// A handle with which a page reads a field. [`Form::add`] returns it, and it is valid only for that form.
#[derive(Clone, Copy, Debug)]
pub struct FieldRef<K> {
    pub(super) index: usize,
    pub(super) kind: K,
}

/// Marks a field as a line of text or a number.
#[derive(Clone, Copy, Debug)]
pub struct Line;

/// Marks a field as a line that is split into words as in a shell. A word that contains spaces must be quoted.
#[derive(Clone, Copy, Debug)]
pub struct Words;

#[derive(Clone, Copy, Debug)]
pub struct Switch;

/// Marks a field as holding a secret value, which is not shown on the screen.
#[derive(Clone, Copy, Debug)]
pub struct Hidden;

/// Marks a field as a choice, and holds the value behind each of its options, in order.
#[derive(Debug)]
pub struct Choice<T>(Vec<T>);

pub fn line(label: &'static str, text: &str) -> NewField<Line> {
    NewField::new(label, Input::Line(LineInput::with_text(text)), Line)
}

/// Creates a text field with a suggested default, which disappears when the user types the first character.
pub fn proposed_line(label: &'static str, text: &str) -> NewField<Line> {
    let mut new = line(label, text);
    new.field.is_proposal = true;
    new
}

/// Creates a field for the path of an existing local file. `proposed` is a default that disappears when the user types.
pub fn path(label: &'static str, proposed: &str) -> NewField<Line> {
    let mut new = proposed_line(label, proposed).hint("a path on this machine; tab completes it");
    new.field.path = Some(PathUse::Existing);
    new.field.is_proposal = !proposed.is_empty();
    new
}

/// Creates a field for the path of a local file that the command will create. `proposed` is a default that disappears
/// when the user types.
pub fn new_path(label: &'static str, proposed: &str) -> NewField<Line> {
    let mut new = path(label, proposed);
    new.field.path = Some(PathUse::New);
    new
}

pub fn word_list(label: &'static str, text: &str) -> NewField<Words> {
    let mut new = NewField::new(label, Input::Line(LineInput::with_text(text)), Words);
    new.field.has_words = true;
    new
}

pub fn number(label: &'static str, number: u32) -> NewField<Line> {
    let mut new = NewField::new(label, Input::Number(LineInput::with_text(&number.to_string())), Line);
    new.field.is_proposal = true;
    new
}

pub fn switch(label: &'static str, on: bool, text: impl Into<String>) -> NewField<Switch> {
    NewField::new(label, Input::Switch(on), Switch).hint(text)
}

pub fn hidden(label: &'static str) -> NewField<Hidden> {
    NewField::new(label, Input::Hidden(SecretInput::default()), Hidden)
}

/// A choice between `options`, each given as a value and its text on the screen. The first one is preselected.
pub fn choice<T>(
    label: &'static str,
    options: impl IntoIterator<Item = (T, impl Into<String>)>,
) -> NewField<Choice<T>> {
    let (values, options) = options.into_iter().map(|(value, text)| (value, text.into())).unzip();
    NewField::new(label, Input::Choice { options, chosen: 0 }, Choice(values))
}

impl<K> NewField<K> {
    fn new(label: &'static str, input: Input, kind: K) -> Self {
        let field = Field {
            label,
            hint: String::new(),
            input,
            visibility: Visibility::Always,
            is_proposal: false,
            has_words: false,
            path: None,
            search: Search::default(),
            is_required: false,
            rule: None,
            public_part: None,
            has_input_since_focus: false,
            is_edited: false,
        };
        Self { field, kind }
    }

    pub fn hint(mut self, text: impl Into<String>) -> Self {
        self.field.hint = text.into();
        self
    }

    /// Shows this field only while `value` is chosen in the field `choice`.
    pub fn only_with<T: PartialEq>(self, choice: &FieldRef<Choice<T>>, value: &T) -> Self {
        self.only_with_any(choice, slice::from_ref(value))
    }

    /// Shows this field only while one of `values` is chosen in the field `choice`.
    pub fn only_with_any<T: PartialEq>(mut self, choice: &FieldRef<Choice<T>>, values: &[T]) -> Self {
        self.field.visibility = Visibility::With(choice.options(values));
        self
    }

    /// Makes the form invalid while the text of this field, or of its chosen option, is empty.
    pub fn required(mut self) -> Self {
        self.field.is_required = true;
        self
    }

    /// Makes the form invalid while `rule` rejects the text of this field.
    pub fn with_rule(mut self, rule: Rule) -> Self {
        self.field.rule = Some(rule);
        self
    }

    /// Hides this field while `value` is chosen in the field `choice`.
    pub fn only_without<T: PartialEq>(mut self, choice: &FieldRef<Choice<T>>, value: &T) -> Self {
        self.field.visibility = Visibility::Without(choice.options(slice::from_ref(value)));
        self
    }
}

impl NewField<Hidden> {
    /// Sets a function that picks a harmless part of the hidden text for display, such as the host of a webhook URL.
    pub fn with_public_part(mut self, public_part: PublicPart) -> Self {
        self.field.public_part = Some(public_part);
        self
    }
}

impl<T: PartialEq> Choice<T> {
    fn position(&self, value: &T) -> Option<usize> {
        self.0.iter().position(|option| option == value)
    }
}

impl<T: PartialEq> NewField<Choice<T>> {
    /// Preselects the option with this value. Does nothing if there is no such option.
    pub fn choose(mut self, value: &T) -> Self {
        if let (Input::Choice { chosen, .. }, Some(position)) = (&mut self.field.input, self.kind.position(value)) {
            *chosen = position;
        }
        self
    }
}

impl<K> FieldRef<K> {
    pub fn is_visible(&self, form: &Form) -> bool {
        self.visible_position(form).is_some()
    }

    /// Returns the field's position among the visible fields, or `None` if it is invisible.
    pub fn visible_position(&self, form: &Form) -> Option<usize> {
        form.visible_indexes().iter().position(|index| *index == self.index)
    }

    fn input<'a>(&self, form: &'a Form) -> &'a Input {
        &form.fields[self.index].input
    }

    fn trimmed_text<'a>(&self, form: &'a Form) -> &'a str {
        match self.input(form) {
            Input::Line(line) | Input::Number(line) => line.text().trim(),
            _ => panic_wrong_form(),
        }
    }
}

impl FieldRef<Line> {
    /// Returns the trimmed text, or an empty string while the field is invisible.
    pub fn text(self, form: &Form) -> &str {
        if self.is_visible(form) { self.trimmed_text(form) } else { "" }
    }
}

impl FieldRef<Words> {
    /// Splits the text into words as a shell does. If it has an unclosed quote, the whole text is returned as one word.
    pub fn words(self, form: &Form) -> Vec<String> {
        let text = self.trimmed_text(form);
        shlex::split(text).unwrap_or_else(|| vec![text.to_owned()])
    }
}

impl FieldRef<Switch> {
    pub fn is_on(self, form: &Form) -> bool {
        let Input::Switch(on) = self.input(form) else { panic_wrong_form() };
        *on
    }
}

impl FieldRef<Hidden> {
    pub fn secret(self, form: &Form) -> &SecretInput {
        let Input::Hidden(secret) = self.input(form) else { panic_wrong_form() };
        secret
    }
}

impl<T: PartialEq> FieldRef<Choice<T>> {
    /// Returns the chosen value. Panics if the choice has no options.
    pub fn chosen(&self, form: &Form) -> &T {
        self.chosen_if_any(form).expect("the choice has an option")
    }

    /// Returns the chosen value, or `None` if the choice has no options, such as a list of nodes that is empty.
    pub fn chosen_if_any(&self, form: &Form) -> Option<&T> {
        let Input::Choice { chosen, .. } = self.input(form) else { panic_wrong_form() };
        self.kind.0.get(*chosen)
    }

    /// Returns a reference to the options with these values. Values that the choice does not offer are skipped.
    fn options(&self, values: &[T]) -> OptionsRef {
        OptionsRef { field: self.index, options: values.iter().filter_map(|value| self.kind.position(value)).collect() }
    }
}

fn panic_wrong_form() -> ! {
    unreachable!("a page reads a field from the form to which it has added it")
}
