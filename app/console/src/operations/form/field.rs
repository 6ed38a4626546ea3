//! Defines the kinds of fields, and the typed references by which a page reads them.

use std::slice;

use zeroize::Zeroizing;

use super::search::Search;
use super::{Form, FormError};
use crate::input::{LineInput, SecretInput};

#[derive(Debug)]
pub enum Input {
    Line(LineInput),
    /// Accepts only digits, so that other keys keep their function. The first digit replaces the number that stands
    /// there.
    Number(LineInput),
    /// The texts of the options. Their values are in the field's [`FieldRef`].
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
    /// Only for the screen and for messages. Nothing finds a field by it.
    pub label: &'static str,
    /// The text beside a switch, or the hint beside another field.
    pub hint: String,
    pub input: Input,
    pub(super) visibility: Visibility,
    /// Whether the first character replaces the text that stands in the field, because that is only a proposal.
    is_proposal: bool,
    /// Whether the text is split into words as in a shell.
    pub(super) has_words: bool,
    /// If the text is a path on this machine, which `tab` completes: what has to be there.
    pub path: Option<PathUse>,
    /// The letters that were typed into a choice.
    pub search: Search,
    pub(super) is_required: bool,
    /// Says what is wrong with a text that is not empty. That of a hidden field must not repeat the text.
    pub(super) rule: Option<Rule>,
    /// Describes the part of a hidden text that is no secret.
    public_part: Option<PublicPart>,
    /// Whether the user has changed the text since the field got the focus.
    pub(super) touched: bool,
    /// Whether the user has ever typed or pasted into it.
    pub is_edited: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathUse {
    Existing,
    New,
}

pub type Rule = fn(&str) -> Result<(), String>;
pub type PublicPart = fn(&str) -> Option<String>;

impl Field {
    /// What may be shown of a hidden text, once it is complete.
    pub fn public_part(&self) -> Option<String> {
        let (Input::Hidden(secret), Some(describe)) = (&self.input, self.public_part) else { return None };
        let bytes = Zeroizing::new(secret.copy(false));
        describe(std::str::from_utf8(&bytes).ok()?.trim())
    }

    /// Removes a proposed text before the first input, unless another key has begun to edit it.
    pub(super) fn begin_input(&mut self, is_text: bool) {
        self.is_edited |= is_text && matches!(self.input, Input::Line(_) | Input::Hidden(_));
        let is_first = !std::mem::replace(&mut self.touched, true);
        if let Input::Line(line) | Input::Number(line) = &mut self.input
            && is_first
            && is_text
            && self.is_proposal
        {
            line.clear();
        }
    }

    pub(super) fn takes_text(&self) -> bool {
        matches!(self.input, Input::Line(_) | Input::Hidden(_)) || self.search.is_active()
    }

    /// Refuses a text that is missing or wrong.
    pub(super) fn check(&self) -> Result<(), FormError> {
        if self.search.has_failed() {
            return Err(FormError::NoSuchOption { label: self.label });
        }
        match &self.input {
            Input::Line(line) => self.check_text(line.text()),
            Input::Hidden(secret) if self.is_required || self.rule.is_some() => {
                let bytes = Zeroizing::new(secret.copy(false));
                self.check_text(std::str::from_utf8(&bytes).unwrap_or("?"))
            }
            Input::Choice { options, chosen } if self.is_required && options[*chosen].is_empty() => {
                Err(FormError::NotChosen { label: self.label })
            }
            _ => Ok(()),
        }
    }

    fn check_text(&self, text: &str) -> Result<(), FormError> {
        let label = self.label;
        match text.trim() {
            "" if self.is_required => Err(FormError::Missing { label }),
            "" => Ok(()),
            text if self.has_words && shlex::split(text).is_none() => Err(FormError::OpenQuote { label }),
            text => self.rule.map_or(Ok(()), |rule| rule(text)).map_err(|cause| FormError::Invalid { label, cause }),
        }
    }
}

/// When a field is shown, by the option that is chosen in an earlier field. A choice that is not shown has none.
#[derive(Clone, Debug)]
pub(super) enum Visibility {
    Always,
    With(OptionsRef),
    Without(OptionsRef),
}

/// Some options of a choice in a form.
#[derive(Clone, Debug)]
pub(super) struct OptionsRef {
    pub field: usize,
    /// Without the values that the choice does not offer.
    pub options: Vec<usize>,
}

/// A field that is not in a form yet. `K` is its kind: [`Line`], [`Words`], [`Switch`], [`Hidden`] or [`Choice`].
pub struct NewField<K> {
    pub(super) field: Field,
    pub(super) kind: K,
}

/// The only way to read a field. [`Form::add`] returns it, and it is valid for that form only. A field that only some
/// forms of a page have is an `Option` of it.
#[derive(Clone, Copy, Debug)]
pub struct FieldRef<K> {
    pub(super) index: usize,
    pub(super) kind: K,
}

/// A line of text, or a number.
#[derive(Clone, Copy, Debug)]
pub struct Line;

/// A line of words. A word with blanks stands in quotes.
#[derive(Clone, Copy, Debug)]
pub struct Words;

#[derive(Clone, Copy, Debug)]
pub struct Switch;

/// A secret value, which is never shown.
#[derive(Clone, Copy, Debug)]
pub struct Hidden;

/// One of these values.
#[derive(Debug)]
pub struct Choice<T>(Vec<T>);

pub fn line(label: &'static str, text: &str) -> NewField<Line> {
    NewField::new(label, Input::Line(LineInput::with(text)), Line)
}

/// A line with a short text that typing replaces.
pub fn proposal(label: &'static str, text: &str) -> NewField<Line> {
    let mut new = line(label, text);
    new.field.is_proposal = true;
    new
}

/// A path on this machine. Typing replaces the proposed one.
pub fn path(label: &'static str, proposed: &str) -> NewField<Line> {
    let mut new = proposal(label, proposed).hint("a path on this machine; tab completes it");
    new.field.path = Some(PathUse::Existing);
    new.field.is_proposal = !proposed.is_empty();
    new
}

/// The same for a file that will be created.
pub fn new_path(label: &'static str, proposed: &str) -> NewField<Line> {
    let mut new = path(label, proposed);
    new.field.path = Some(PathUse::New);
    new
}

pub fn word_list(label: &'static str, text: &str) -> NewField<Words> {
    let mut new = NewField::new(label, Input::Line(LineInput::with(text)), Words);
    new.field.has_words = true;
    new
}

pub fn number(label: &'static str, number: u32) -> NewField<Line> {
    let mut new = NewField::new(label, Input::Number(LineInput::with(&number.to_string())), Line);
    new.field.is_proposal = true;
    new
}

pub fn switch(label: &'static str, on: bool, text: impl Into<String>) -> NewField<Switch> {
    NewField::new(label, Input::Switch(on), Switch).hint(text)
}

pub fn hidden(label: &'static str) -> NewField<Hidden> {
    NewField::new(label, Input::Hidden(SecretInput::default()), Hidden)
}

/// Each option is a value with its text for the screen. The first is chosen.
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
            touched: false,
            is_edited: false,
        };
        Self { field, kind }
    }

    pub fn hint(mut self, text: impl Into<String>) -> Self {
        self.field.hint = text.into();
        self
    }

    /// Shows the field only while that value is chosen.
    pub fn only_with<T: PartialEq>(self, choice: &FieldRef<Choice<T>>, value: &T) -> Self {
        self.only_with_any(choice, slice::from_ref(value))
    }

    /// Shows the field only while one of these values is chosen.
    pub fn only_with_any<T: PartialEq>(mut self, choice: &FieldRef<Choice<T>>, values: &[T]) -> Self {
        self.field.visibility = Visibility::With(choice.options(values));
        self
    }

    /// Refuses the form while this line, or the text of the chosen option, is empty.
    pub fn required(mut self) -> Self {
        self.field.is_required = true;
        self
    }

    /// Refuses the form while the text of this line breaks the rule.
    pub fn checked(mut self, rule: Rule) -> Self {
        self.field.rule = Some(rule);
        self
    }

    /// Hides the field while that value is chosen.
    pub fn only_without<T: PartialEq>(mut self, choice: &FieldRef<Choice<T>>, value: &T) -> Self {
        self.field.visibility = Visibility::Without(choice.options(slice::from_ref(value)));
        self
    }
}

impl NewField<Hidden> {
    pub fn showing(mut self, public_part: PublicPart) -> Self {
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
    /// Chooses that value, if it is offered.
    pub fn choose(mut self, value: &T) -> Self {
        if let (Input::Choice { chosen, .. }, Some(position)) = (&mut self.field.input, self.kind.position(value)) {
            *chosen = position;
        }
        self
    }
}

impl<K> FieldRef<K> {
    pub fn is_visible(&self, form: &Form) -> bool {
        self.place(form).is_some()
    }

    /// Its position among the visible fields.
    pub fn place(&self, form: &Form) -> Option<usize> {
        form.visible().iter().position(|at| *at == self.index)
    }

    fn input<'a>(&self, form: &'a Form) -> &'a Input {
        &form.fields[self.index].input
    }

    fn trimmed_text<'a>(&self, form: &'a Form) -> &'a str {
        match self.input(form) {
            Input::Line(line) | Input::Number(line) => line.text().trim(),
            _ => of_another_form(),
        }
    }
}

impl FieldRef<Line> {
    /// The text without the blanks around it. Empty while the field is not shown.
    pub fn text(self, form: &Form) -> &str {
        if self.is_visible(form) { self.trimmed_text(form) } else { "" }
    }
}

impl FieldRef<Words> {
    /// A text that [`Form::check`] refuses is one word.
    pub fn words(self, form: &Form) -> Vec<String> {
        let text = self.trimmed_text(form);
        shlex::split(text).unwrap_or_else(|| vec![text.to_owned()])
    }
}

impl FieldRef<Switch> {
    pub fn is_on(self, form: &Form) -> bool {
        let Input::Switch(on) = self.input(form) else { of_another_form() };
        *on
    }
}

impl FieldRef<Hidden> {
    pub fn secret(self, form: &Form) -> &SecretInput {
        let Input::Hidden(secret) = self.input(form) else { of_another_form() };
        secret
    }
}

impl<T: PartialEq> FieldRef<Choice<T>> {
    /// The choice must have an option.
    pub fn chosen(&self, form: &Form) -> &T {
        self.chosen_if_any(form).expect("the choice has an option")
    }

    /// For a choice among the objects of a cluster, which may have none.
    pub fn chosen_if_any(&self, form: &Form) -> Option<&T> {
        let Input::Choice { chosen, .. } = self.input(form) else { of_another_form() };
        self.kind.0.get(*chosen)
    }

    fn options(&self, values: &[T]) -> OptionsRef {
        OptionsRef { field: self.index, options: values.iter().filter_map(|value| self.kind.position(value)).collect() }
    }
}

fn of_another_form() -> ! {
    unreachable!("a page reads a field from the form to which it has added it")
}
