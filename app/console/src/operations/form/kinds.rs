//! Creates the fields of each kind, and the typed references by which a page reads them.

use std::collections::BTreeSet;
use std::slice;

use super::Form;
use super::field::{Field, Input, OptionsRef, PathUse, PublicPart, Rule, Visibility};
use super::options::{Item, Options};
use crate::input::{LineInput, SecretInput};

/// A field that is not in a form yet. `K` is its kind, such as [`Line`] or [`Choice`].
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

/// Marks a field as a list of objects, of which the user chooses any number by name.
#[derive(Clone, Copy, Debug)]
pub struct Objects;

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
    new.required()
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
    let (values, options) = options.into_iter().map(|(value, text)| (value, Item::new(text))).unzip();
    NewField::new(label, Input::Choice(Options::new(options)), Choice(values))
}

/// A filtered list of objects. It starts on the item with the index `cursor`, and `is_chosen` says if that is chosen.
pub fn objects(label: &'static str, items: Vec<Item>, cursor: usize, is_chosen: bool) -> NewField<Objects> {
    let mut options = Options::new(items);
    options.cursor = cursor;
    options.ticked = Some(BTreeSet::from_iter(is_chosen.then_some(cursor)));
    NewField::new(label, Input::Choice(options), Objects)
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
            is_rare: false,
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

    pub fn rare(mut self) -> Self {
        self.field.is_rare = true;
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

    /// Makes the form invalid while this field is empty.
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

impl NewField<Objects> {
    /// Makes the highlighted object the one and only choice.
    pub fn single(mut self) -> Self {
        if let Input::Choice(options) = &mut self.field.input {
            options.ticked = None;
        }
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
        if let (Input::Choice(options), Some(position)) = (&mut self.field.input, self.kind.position(value)) {
            options.cursor = position;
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

impl FieldRef<Objects> {
    pub fn names(self, form: &Form) -> Vec<&str> {
        let Input::Choice(options) = self.input(form) else { panic_wrong_form() };
        options.chosen_labels()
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
        let Input::Choice(options) = self.input(form) else { panic_wrong_form() };
        self.kind.0.get(options.cursor)
    }

    /// Returns a reference to the options with these values. Values that the choice does not offer are skipped.
    fn options(&self, values: &[T]) -> OptionsRef {
        OptionsRef { field: self.index, options: values.iter().filter_map(|value| self.kind.position(value)).collect() }
    }
}

fn panic_wrong_form() -> ! {
    unreachable!("a page reads a field from the form to which it has added it")
}
