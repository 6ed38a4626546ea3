//! Defines the form of an operation: its fields, the focus, and how it handles keys and pasted text.

mod field;
mod kinds;
mod options;

use crate::input::{Code, Key, LineInput, SecretInputError};
pub use field::{Field, Input, PathUse};
use field::{OptionsRef, Visibility};
pub use kinds::{
    Choice, FieldRef, Hidden, Line, NewField, Objects, Switch, Words, choice, hidden, line, new_path, number, objects,
    path, proposed_line, switch, word_list,
};
pub use options::{Item, Options};

/// Why a form refuses its input.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormError {
    #[error("unclosed quote in {label}")]
    OpenQuote { label: &'static str },
    #[error("fill in {label}")]
    Missing { label: &'static str },
    #[error("{label}: choose some with space, or the highlighted one with enter")]
    NotChosen { label: &'static str },
    #[error("{label}: {cause}")]
    Invalid { label: &'static str, cause: String },
    #[error("{label}: no option matches what you typed; press backspace to correct it")]
    NoSuchOption { label: &'static str },
    #[error("no field is selected: press tab")]
    NoFocus,
    #[error("this field does not accept pasted text")]
    TakesNoPaste,
    #[error("cannot paste several lines here: paste a secret value into the hidden field")]
    SeveralLines,
    #[error("that is a private key, so it was not pasted; `age-keygen -y FILE` prints its public key")]
    PrivateKey,
    #[error("you have not changed anything yet")]
    Unchanged,
    #[error("a number is expected here")]
    NotANumber,
    #[error("the text was too long and has been truncated")]
    Truncated,
    #[error(transparent)]
    Hidden(#[from] SecretInputError),
}

#[derive(Debug, Default)]
pub struct Form {
    pub fields: Vec<Field>,
    /// The position of the focused field among the visible fields. One past the last field means that none is focused.
    pub focus: usize,
}

impl Form {
    /// Adds a field below the others.
    pub fn add<K>(&mut self, new: NewField<K>) -> FieldRef<K> {
        self.fields.push(new.field);
        FieldRef { index: self.fields.len() - 1, kind: new.kind }
    }

    /// Returns the error of the first visible field whose input is missing or invalid.
    pub fn check(&self) -> Result<(), FormError> {
        self.visible_indexes().into_iter().try_for_each(|index| self.fields[index].check())
    }

    /// Whether `letter` goes into the filter of the focused choice, instead of triggering the action that it is bound
    /// to. It does if an option starts with it, and in a list always, except for the key that runs the change.
    pub fn searches_with_letter(&self, letter: char, is_run_key: bool) -> bool {
        let Some(index) = self.focused_index() else { return false };
        let Some(options) = self.fields[index].options() else { return false };
        let starts_option = || options.items.iter().any(|item| item.label.starts_with(letter));
        // On a choice such as "type or paste", the letter may be the start of a secret value.
        !self.can_show_secret_field(index) && ((options.is_list() && !is_run_key) || starts_option())
    }

    /// The options of the focused field, if they are a list.
    pub fn focused_list(&self) -> Option<&Options> {
        self.focused_field()?.options().filter(|options| options.is_list())
    }

    /// Moves the cursor of the focused choice by one row.
    pub fn step_in_list(&mut self, step: isize) {
        if let Some(index) = self.focused_index()
            && let Input::Choice(options) = &mut self.fields[index].input
        {
            options.step(step);
        }
    }

    /// Lets `enter` choose the highlighted object of the focused list.
    pub fn accept_in_list(&mut self) {
        if let Some(index) = self.focused_index()
            && let Field { input: Input::Choice(options), is_required, .. } = &mut self.fields[index]
        {
            options.accept(*is_required);
        }
    }

    /// Whether the user is probably about to type a secret value: the focus is on a choice that is set to something
    /// like "type or paste", and the hidden field right below it is still empty.
    pub fn awaits_value_below(&self) -> bool {
        self.awaits_value_after(self.focus)
    }

    fn awaits_value_after(&self, position: usize) -> bool {
        let visible = self.visible_indexes();
        let Some(index_below) = visible.get(position + 1) else { return false };
        let Input::Hidden(secret) = &self.fields[*index_below].input else { return false };
        secret.is_empty() && self.can_show_secret_field(visible[position])
    }

    /// Whether the focus is on the choice that selects where a secret value comes from.
    pub fn is_on_value_source_choice(&self) -> bool {
        self.focused_index().is_some_and(|index| self.can_show_secret_field(index))
    }

    /// Whether the focus is on a number field.
    pub fn takes_digits(&self) -> bool {
        self.focused_field().is_some_and(|field| matches!(field.input, Input::Number(_)))
    }

    /// Whether the focused field accepts this character as input.
    pub fn accepts_character(&self, character: char) -> bool {
        let Some(field) = self.focused_field() else { return false };
        match field.input {
            Input::Line(_) | Input::Hidden(_) | Input::Choice(_) => true,
            Input::Number(_) => character.is_ascii_digit(),
            Input::Switch(_) => character == ' ',
        }
    }

    /// Returns the paths of the files that the command would create, each with its position among the visible fields.
    pub fn new_paths(&self) -> impl Iterator<Item = (usize, &str)> {
        self.visible_indexes().into_iter().enumerate().filter_map(|(position, index)| match &self.fields[index] {
            Field { input: Input::Line(line), path: Some(PathUse::New), .. } => Some((position, line.text().trim())),
            _ => None,
        })
    }

    /// Whether the choice field at `choice_index` has an option, such as "type or paste", that brings up a field for a
    /// secret value. Letters typed on such a choice may be meant as that value.
    fn can_show_secret_field(&self, choice_index: usize) -> bool {
        self.option_showing_secret_field(choice_index).is_some()
    }

    /// Returns the index of the option that brings up a field for a secret value, in the choice field at
    /// `choice_index`. A secret field that appears with several options does not count.
    fn option_showing_secret_field(&self, choice_index: usize) -> Option<usize> {
        for field in &self.fields {
            if field.is_secret()
                && let Visibility::With(condition) = &field.visibility
                && condition.field == choice_index
                && let [option] = condition.options.as_slice()
            {
                return Some(*option);
            }
        }
        None
    }

    /// If the focused field is a path, returns whether it names an existing file or a new one.
    pub fn focused_path_use(&self) -> Option<PathUse> {
        self.focused_field()?.path
    }

    /// Returns the text of the focused field, if that field is a path.
    pub fn focused_path(&self) -> Option<&str> {
        match self.focused_field()? {
            Field { input: Input::Line(line), path: Some(_), .. } => Some(line.text().trim()),
            _ => None,
        }
    }

    /// Replaces the text of the focused field.
    pub fn set_focused_text(&mut self, text: &str) {
        if let Some(index) = self.focused_index() {
            self.fields[index].input = Input::Line(LineInput::with_text(text));
            self.fields[index].has_input_since_focus = true;
        }
    }

    /// Replaces the text of the focused field, unless the user has typed into it. Returns whether it was replaced.
    pub fn propose(&mut self, text: &str) -> bool {
        let Some(index) = self.focused_index() else { return false };
        if self.fields[index].is_edited {
            return false;
        }
        self.fields[index].input = Input::Line(LineInput::with_text(text));
        true
    }

    /// Whether the focus is on a hidden field.
    pub fn hides_input(&self) -> bool {
        self.focused_field().is_some_and(Field::is_secret)
    }

    /// Whether closing the form would lose enough input to warrant a warning: a secret value, or text in two or more
    /// fields.
    pub fn has_typed_input(&self) -> bool {
        let has_hidden_value =
            self.fields.iter().any(|field| matches!(&field.input, Input::Hidden(secret) if !secret.is_empty()));
        has_hidden_value || self.fields.iter().filter(|field| field.is_edited).count() > 1
    }

    /// Returns the label of the first visible field whose text, or one word of it, is `text`.
    pub fn label_of(&self, text: &str) -> Option<&'static str> {
        for index in self.visible_indexes() {
            let field = &self.fields[index];
            if let Input::Line(line) | Input::Number(line) = &field.input
                && (line.text().trim() == text || line.text().split_whitespace().any(|word| word == text))
            {
                return Some(field.label);
            }
        }
        None
    }

    /// In the choice field at `choice_index`, selects the option that brings up a field for a secret value, if any.
    fn choose_option_showing_secret_field(&mut self, choice_index: usize) {
        if let Some(option) = self.option_showing_secret_field(choice_index)
            && let Input::Choice(options) = &mut self.fields[choice_index].input
        {
            options.cursor = option;
        }
    }

    /// Moves the focus to a field for a secret value. If the field appears only with a certain option, such as "type or
    /// paste", selects that option first. Returns false if the field could not be made visible.
    pub fn focus_secret_field(&mut self, field: FieldRef<Hidden>) -> bool {
        if let Visibility::With(OptionsRef { field: choice_index, .. }) = self.fields[field.index].visibility {
            self.choose_option_showing_secret_field(choice_index);
        }
        let Some(position) = field.visible_position(self) else { return false };
        self.focus = position;
        true
    }

    /// Wipes the values in all hidden fields.
    pub fn wipe(&mut self) {
        for field in &mut self.fields {
            if let Input::Hidden(secret) = &mut field.input {
                secret.clear();
            }
        }
    }

    /// Wipes the secret fields, and moves the focus to the first of them. When the user types the value again, it then
    /// goes into that field and is not taken for commands.
    pub fn reset_secret_fields(&mut self) {
        self.wipe();
        if let Some(position) = self.visible_indexes().iter().position(|index| self.fields[*index].is_secret()) {
            self.focus = position;
        }
    }

    /// Returns the indexes of the visible fields. A field can depend on the option chosen in an earlier, visible field.
    pub fn visible_indexes(&self) -> Vec<usize> {
        let mut visible = Vec::new();
        for (index, field) in self.fields.iter().enumerate() {
            let is_visible = match &field.visibility {
                Visibility::Always => true,
                Visibility::With(options) => self.is_any_chosen(options, &visible),
                Visibility::Without(options) => !self.is_any_chosen(options, &visible),
            };
            if is_visible {
                visible.push(index);
            }
        }
        visible
    }

    /// Whether the choice field at index `field` is among the `visible` fields, and is set to one of `options`.
    fn is_any_chosen(&self, OptionsRef { field, options }: &OptionsRef, visible: &[usize]) -> bool {
        visible.contains(field) && self.fields[*field].options().is_some_and(|choice| options.contains(&choice.cursor))
    }

    fn focused_index(&self) -> Option<usize> {
        self.visible_indexes().get(self.focus).copied()
    }

    pub fn focused_field(&self) -> Option<&Field> {
        Some(&self.fields[self.focused_index()?])
    }

    /// Whether letters go into a field instead of being commands.
    pub fn takes_text(&self) -> bool {
        self.focused_field().is_some_and(Field::takes_text)
    }

    /// The value of `focus` at which no field is focused: one past the last visible field.
    pub fn position_after_fields(&self) -> usize {
        self.visible_indexes().len()
    }

    /// Moves the focus to the next field. After the last field, none is focused, and then the first one again.
    pub fn focus_next(&mut self) {
        self.end_input();
        self.focus = if self.focus >= self.position_after_fields() { 0 } else { self.focus + 1 };
    }

    /// Moves the focus through the same cycle as [`Self::focus_next`], but backwards.
    pub fn focus_previous(&mut self) {
        self.end_input();
        self.focus = if self.focus == 0 { self.position_after_fields() } else { self.focus - 1 };
    }

    /// Resets what the fields remember about the input since they got the focus, such as the search in a choice.
    fn end_input(&mut self) {
        for field in &mut self.fields {
            field.has_input_since_focus = false;
            // Keep a search that matched no option, because it keeps the form invalid. Otherwise the form would
            // silently use the option that was chosen before the user mistyped.
            if let Input::Choice(options) = &mut field.input
                && !options.has_no_match()
            {
                options.clear_filter();
            }
        }
    }

    /// Moves the focus to the next field that still has to be filled in. Does nothing if the focused field is invalid.
    ///
    /// If no such field follows, `may_leave` decides. If it is set, no field gets the focus, so that the user can
    /// confirm. Otherwise the focus goes to the first invalid field, or stays where it was.
    pub fn focus_next_required(&mut self, may_leave: bool) {
        if self.focused_field().is_some_and(|field| field.check().is_err()) {
            return;
        }

        let original_focus = self.focus;
        while self.focused_field().is_some() {
            self.focus_next();
            if self.focused_field().is_some_and(Field::needs_input) {
                return;
            }
        }

        if !may_leave {
            let first_invalid = self.visible_indexes().iter().position(|index| self.fields[*index].check().is_err());
            self.focus = first_invalid.unwrap_or(original_focus);
        }
    }

    /// Applies a key to the focused field. An error says why the key was refused.
    pub fn handle_key(&mut self, key: Key) -> Result<(), FormError> {
        // A character that is typed on the choice "type or paste" is the start of the value in the field below.
        // A space is the exception, because it selects the next option.
        let may_start_value = key.typed_char().is_some_and(|character| character != ' ');
        if may_start_value && self.awaits_value_below() && !self.takes_text() {
            self.focus_next();
        }
        // The arrows have no use in an empty hidden field, so they change the choice above it.
        if matches!(key.code, Code::Left | Code::Right) && self.focus > 0 && self.awaits_value_after(self.focus - 1) {
            self.focus_previous();
        }
        let Some(index) = self.focused_index() else { return Ok(()) };
        if key.typed_char().is_some_and(|character| !self.accepts_character(character)) {
            return Ok(());
        }

        let visible_before = self.visible_indexes();
        let result = self.fields[index].handle_key(key);
        // If the key has changed which fields are visible, wipe the secret values. A value that was typed for the
        // previous option must not be sent.
        if self.visible_indexes() != visible_before {
            self.wipe();
        }
        Ok(result?)
    }

    /// Clears the text of the focused field, or its search if it is a choice.
    pub fn clear(&mut self) {
        let Some(index) = self.focused_index() else { return };
        let field = &mut self.fields[index];
        match &mut field.input {
            Input::Line(line) | Input::Number(line) => line.clear(),
            Input::Hidden(secret) => secret.clear(),
            Input::Choice(options) => options.clear_filter(),
            Input::Switch(_) => {}
        }
    }

    /// Inserts pasted text into the focused field. On the choice of where a value comes from, this selects "type or
    /// paste" and pastes into the hidden field instead. The caller wipes the text.
    pub fn paste(&mut self, text: &str) -> Result<(), FormError> {
        let Some(index) = self.focused_index() else { return Err(FormError::NoFocus) };
        self.choose_option_showing_secret_field(index);

        let is_choice = matches!(self.fields[index].input, Input::Choice(_));
        let is_secret_field_below =
            self.visible_indexes().get(self.focus + 1).is_some_and(|below| self.fields[*below].is_secret());
        if is_choice && is_secret_field_below {
            self.focus_next();
            return self.paste(text);
        }
        self.fields[index].paste(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Example {
        form: Form,
        length: FieldRef<Line>,
        value: FieldRef<Hidden>,
    }

    fn example() -> Example {
        let mut form = Form::default();
        let is_typed = form.add(choice("From", [(false, "random"), (true, "typed")]));
        let length = form.add(number("Length", 32).only_with(&is_typed, &false));
        let value = form.add(hidden("Value").only_with(&is_typed, &true));
        Example { form, length, value }
    }

    fn press(form: &mut Form, script: &str) {
        for key in Key::script(script) {
            assert_eq!(form.handle_key(key), Ok(()));
        }
    }

    #[test]
    fn a_choice_selects_the_visible_fields_and_wipes_the_others() {
        let Example { mut form, value, .. } = example();
        assert_eq!(form.visible_indexes(), [0, 1]);
        press(&mut form, "<right>");
        form.focus_next();
        press(&mut form, "hunter2");
        assert_eq!(value.secret(&form).len(), 7);
        form.focus_previous();
        press(&mut form, " ");
        assert_eq!(value.secret(&form).len(), 0);
    }

    #[test]
    fn a_number_accepts_only_digits() {
        let Example { mut form, length, .. } = example();
        form.focus_next();
        press(&mut form, "<bksp>y6");
        assert_eq!((length.text(&form), form.takes_text()), ("36", false));
        assert!(form.paste("1 or 2").is_err());
    }

    #[test]
    fn the_first_digit_replaces_the_number() {
        let Example { mut form, length, .. } = example();
        form.focus_next();
        press(&mut form, "64");
        assert_eq!(length.text(&form), "64");
        form.focus_previous();
        form.focus_next();
        assert_eq!(form.paste("100"), Ok(()));
        press(&mut form, "0");
        assert_eq!(length.text(&form), "1000");
    }

    #[test]
    fn a_private_key_cannot_be_pasted_into_a_visible_field() {
        let mut form = Form::default();
        let name = form.add(line("Name", ""));
        assert!(form.paste("-----BEGIN PRIVATE KEY-----\rMIIE").is_err());
        assert_eq!(name.text(&form), "");
        assert_eq!(form.paste("db_password\r"), Ok(()));
        assert_eq!(name.text(&form), "db_password");
    }
}
