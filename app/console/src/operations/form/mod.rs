//! Defines the form of an operation: its fields, and the keys that they take.

mod field;
mod search;

use wardroom_commands::backup_file::has_private_key;

use crate::input::LineInput;
use crate::input::{Code, Key, SecretInputError};
pub use field::{
    Choice, Field, FieldRef, Hidden, Input, Line, NewField, PathUse, Switch, choice, hidden, line, new_path, number,
    path, proposal, switch, word_list,
};
use field::{OptionsRef, Visibility};
use search::Search;

/// Why a form refuses its input.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormError {
    #[error("unclosed quote in {label}")]
    OpenQuote { label: &'static str },
    #[error("fill in {label}")]
    Missing { label: &'static str },
    #[error("{label}: choose one with left and right, or type its name")]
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
    /// The position among the visible fields. After the last one, no field has the focus.
    pub focus: usize,
}

impl Form {
    /// Adds a field below the others.
    pub fn add<K>(&mut self, new: NewField<K>) -> FieldRef<K> {
        self.fields.push(new.field);
        FieldRef { index: self.fields.len() - 1, kind: new.kind }
    }

    /// Refuses the first field whose text is missing or wrong.
    pub fn check(&self) -> Result<(), FormError> {
        self.visible().into_iter().try_for_each(|at| self.fields[at].check())
    }

    /// Whether a letter on the choice with the focus searches it, although it may also be a key of the page.
    pub fn claims(&self, letter: char) -> bool {
        let Some(at) = self.focused() else { return false };
        let Input::Choice { options, .. } = &self.fields[at].input else { return false };
        let begins = |option: &String| option.starts_with(letter);
        !self.decides_on_value(at) && options.iter().any(begins)
    }

    /// Whether the focus is on a choice such as "type or paste", whose hidden field below it is still empty.
    pub fn awaits_value_below(&self) -> bool {
        let visible = self.visible();
        let below = visible.get(self.focus + 1).map(|at| &self.fields[*at].input);
        let is_empty_value = matches!(below, Some(Input::Hidden(secret)) if secret.is_empty());
        is_empty_value && self.decides_on_value(visible[self.focus])
    }

    /// Whether the focus is on a choice of where a value comes from.
    pub fn chooses_value(&self) -> bool {
        self.focused().is_some_and(|at| self.decides_on_value(at))
    }

    pub fn takes_digits(&self) -> bool {
        self.focused().is_some_and(|at| matches!(self.fields[at].input, Input::Number(_)))
    }

    /// Whether the field with the focus does something with this character.
    pub fn takes(&self, character: char) -> bool {
        match self.focused().map(|at| &self.fields[at].input) {
            Some(Input::Line(_) | Input::Hidden(_) | Input::Choice { .. }) => true,
            Some(Input::Number(_)) => character.is_ascii_digit(),
            Some(Input::Switch(_)) => character == ' ',
            None => false,
        }
    }

    /// The files that the change would create, each with the place of its field.
    pub fn new_paths(&self) -> impl Iterator<Item = (usize, &str)> {
        self.visible().into_iter().enumerate().filter_map(|(place, at)| match &self.fields[at] {
            Field { input: Input::Line(line), path: Some(PathUse::New), .. } => Some((place, line.text().trim())),
            _ => None,
        })
    }

    /// Whether this choice shows or hides a hidden field. Letters that are typed on it may be meant as the value.
    fn decides_on_value(&self, choice: usize) -> bool {
        let depends = |field: &Field| match &field.visibility {
            Visibility::With(options) => options.field == choice && options.options.len() == 1,
            _ => false,
        };
        let values = || self.fields.iter().filter(|field| matches!(field.input, Input::Hidden(_)));
        values().any(depends)
    }

    /// What has to be at the path that has the focus.
    pub fn focused_path_use(&self) -> Option<PathUse> {
        self.fields[self.focused()?].path
    }

    /// The text of the field with the focus, if that is a path.
    pub fn focused_path(&self) -> Option<&str> {
        match &self.fields[self.focused()?] {
            Field { input: Input::Line(line), path: Some(_), .. } => Some(line.text().trim()),
            _ => None,
        }
    }

    /// Replaces the text of the field with the focus.
    pub fn set_focused(&mut self, text: &str) {
        if let Some(at) = self.focused() {
            self.fields[at].input = Input::Line(LineInput::with(text));
            self.fields[at].touched = true;
        }
    }

    /// Proposes another text in the field with the focus, unless the user has typed there. Returns whether it did.
    pub fn propose(&mut self, text: &str) -> bool {
        let Some(at) = self.focused().filter(|at| !self.fields[*at].is_edited) else { return false };
        self.fields[at].input = Input::Line(LineInput::with(text));
        true
    }

    /// Whether the field with the focus hides what it gets.
    pub fn hides_input(&self) -> bool {
        self.focused().is_some_and(|at| matches!(self.fields[at].input, Input::Hidden(_)))
    }

    /// Whether it would be work to fill in the form again: it has a hidden value, or text in several fields.
    pub fn has_typed_input(&self) -> bool {
        let has_value = |field: &Field| matches!(&field.input, Input::Hidden(secret) if !secret.is_empty());
        self.fields.iter().any(has_value) || self.fields.iter().filter(|field| field.is_edited).count() > 1
    }

    /// The label of the visible field that has this text.
    pub fn label_of(&self, text: &str) -> Option<&'static str> {
        let mut fields = self.visible().into_iter().map(|at| &self.fields[at]);
        let has_text = |field: &&Field| matches!(&field.input, Input::Line(line) if line.text().trim() == text);
        fields.find(has_text).map(|field| field.label)
    }

    /// If exactly one option of this choice shows a hidden field, chooses that option.
    fn choose_hidden_input(&mut self, choice: usize) {
        let shown_by = |field: &Field| match (&field.input, &field.visibility) {
            (Input::Hidden(_), Visibility::With(OptionsRef { field, options })) if *field == choice => {
                options.first().copied().filter(|_| options.len() == 1)
            }
            _ => None,
        };
        let option = self.fields.iter().find_map(shown_by);
        if let (Some(option), Input::Choice { chosen, .. }) = (option, &mut self.fields[choice].input) {
            *chosen = option;
        }
    }

    /// Moves the focus to a hidden field, and chooses the option that shows it. Returns whether it has the focus.
    pub fn focus_hidden(&mut self, field: FieldRef<Hidden>) -> bool {
        if let Visibility::With(OptionsRef { field: choice, .. }) = self.fields[field.index].visibility {
            self.choose_hidden_input(choice);
        }
        let place = self.visible().iter().position(|at| *at == field.index);
        self.focus = place.unwrap_or(self.focus);
        place.is_some()
    }

    /// Wipes every typed or loaded value.
    pub fn wipe(&mut self) {
        for field in &mut self.fields {
            if let Input::Hidden(secret) = &mut field.input {
                secret.clear();
            }
        }
    }

    /// Wipes the hidden fields and selects the first, so that what is typed next is not taken for commands.
    pub fn ask_again(&mut self) {
        self.wipe();
        let is_hidden = |at: &usize| matches!(self.fields[*at].input, Input::Hidden(_));
        self.focus = self.visible().iter().position(is_hidden).unwrap_or(self.focus);
    }

    /// The indexes of the fields that are shown.
    pub fn visible(&self) -> Vec<usize> {
        let mut visible = Vec::new();
        for (at, field) in self.fields.iter().enumerate() {
            let is_chosen = |OptionsRef { field, options }: &OptionsRef| match &self.fields[*field].input {
                Input::Choice { chosen, .. } => visible.contains(field) && options.contains(chosen),
                _ => false,
            };
            let is_shown = match &field.visibility {
                Visibility::Always => true,
                Visibility::With(options) => is_chosen(options),
                Visibility::Without(options) => !is_chosen(options),
            };
            visible.extend(is_shown.then_some(at));
        }
        visible
    }

    fn focused(&self) -> Option<usize> {
        self.visible().get(self.focus).copied()
    }

    /// Whether letters go into a field instead of being commands.
    pub fn takes_text(&self) -> bool {
        self.focused().is_some_and(|at| self.fields[at].takes_text())
    }

    /// Moves the focus. After the last field, no field has it.
    pub fn step(&mut self, forward: bool) {
        let last = self.visible().len();
        for field in &mut self.fields {
            field.touched = false;
            // A failed search stays, so that the option from before it is not taken by mistake.
            if !field.search.has_failed() {
                field.search = Search::default();
            }
        }
        self.focus = match (forward, self.focus) {
            (true, at) if at >= last => 0,
            (true, at) => at + 1,
            (false, 0) => last,
            (false, at) => at - 1,
        };
    }

    /// Moves the focus to the next field that has to be filled in. Without one it goes past the last field if it
    /// `may_leave` them, and otherwise to the first mistake. It stays on a field that is empty or wrong.
    pub fn go_on(&mut self, may_leave: bool) {
        let before = self.focus;
        if self.focused().is_some_and(|at| self.fields[at].check().is_err()) {
            return;
        }
        let is_missing = |field: &Field| match &field.input {
            Input::Hidden(secret) => secret.is_empty(),
            Input::Line(line) => field.is_required && line.text().trim().is_empty(),
            _ => false,
        };
        while self.focused().is_some() {
            self.step(true);
            if self.focused().is_some_and(|at| is_missing(&self.fields[at])) {
                return;
            }
        }
        if !may_leave {
            self.focus = self.visible().iter().position(|at| self.fields[*at].check().is_err()).unwrap_or(before);
        }
    }

    /// Applies a key to the focused field. An error says why the key was refused.
    pub fn key(&mut self, key: Key) -> Result<(), FormError> {
        if key.typed().is_some_and(|typed| typed != ' ') && self.awaits_value_below() && !self.takes_text() {
            self.step(true);
        }
        let Some(at) = self.focused() else { return Ok(()) };
        if key.typed().is_some_and(|character| !self.takes(character)) {
            return Ok(());
        }
        let before = self.visible();

        let mut result = Ok(());
        let field = &mut self.fields[at];

        field.begin_input(key.typed().is_some());
        match &mut field.input {
            Input::Line(line) | Input::Number(line) => line.input(key),
            Input::Choice { options, chosen } if !options.is_empty() => {
                let option = match key.code {
                    Code::Left | Code::Right | Code::Char(' ') => {
                        field.search = Search::default();
                        let step = if key.code == Code::Left { options.len() - 1 } else { 1 };
                        Some((*chosen + step) % options.len())
                    }
                    Code::Backspace => field.search.pop(options),
                    _ => key.typed().and_then(|letter| field.search.push(letter, options)),
                };
                *chosen = option.unwrap_or(*chosen);
            }
            Input::Switch(on) => *on ^= matches!(key.code, Code::Left | Code::Right | Code::Char(' ')),
            Input::Hidden(secret) if key.code == Code::Backspace => secret.erase(),
            Input::Hidden(secret) => result = key.typed().map_or(Ok(()), |character| secret.push(character)),
            Input::Choice { .. } => {}
        }
        // Wipes values that were typed for another choice, so that they cannot be sent for this one.
        if self.visible() != before {
            self.wipe();
        }
        Ok(result?)
    }

    pub fn clear(&mut self) {
        if let Some(at) = self.focused() {
            match &mut self.fields[at].input {
                Input::Line(line) | Input::Number(line) => line.clear(),
                Input::Hidden(secret) => secret.clear(),
                Input::Choice { .. } | Input::Switch(_) => self.fields[at].search = Search::default(),
            }
        }
    }

    /// Inserts pasted text, which the caller wipes. A visible field only accepts one line of plain text, because
    /// several lines may be a value in the wrong field.
    pub fn paste(&mut self, text: &str) -> Result<(), FormError> {
        let Some(at) = self.focused() else { return Err(FormError::NoFocus) };
        self.choose_hidden_input(at);
        let next = self.visible().get(self.focus + 1).map(|next| &self.fields[*next].input);
        // The choice "type or paste" has its field below it.
        if matches!((&self.fields[at].input, next), (Input::Choice { .. }, Some(Input::Hidden(_)))) {
            self.step(true);
            return self.paste(text);
        }
        let field = &mut self.fields[at];
        match &mut field.input {
            Input::Hidden(secret) => {
                // The user cannot see the old text, and two complete ones in a row are never meant.
                let is_complete = field.rule.is_some_and(|rule| rule(text.trim()).is_ok());
                if is_complete {
                    secret.clear();
                }
                return Ok(secret.paste(text)?);
            }
            Input::Choice { .. } | Input::Switch(_) => return Err(FormError::TakesNoPaste),
            _ if has_private_key(text) => return Err(FormError::PrivateKey),
            _ if text.trim_end().contains(['\r', '\n']) => {
                return Err(FormError::SeveralLines);
            }
            Input::Number(_) if !text.trim().bytes().all(|byte| byte.is_ascii_digit()) => {
                return Err(FormError::NotANumber);
            }
            Input::Line(_) | Input::Number(_) => field.begin_input(true),
        }
        let fits = match &mut field.input {
            Input::Line(line) => line.paste(text),
            Input::Number(line) => line.paste(text.trim()),
            _ => true,
        };
        fits.then_some(()).ok_or(FormError::Truncated)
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
            assert_eq!(form.key(key), Ok(()));
        }
    }

    #[test]
    fn a_choice_selects_the_visible_fields_and_wipes_the_others() {
        let Example { mut form, value, .. } = example();
        assert_eq!(form.visible(), [0, 1]);
        press(&mut form, "<right>");
        form.step(true);
        press(&mut form, "hunter2");
        assert_eq!(value.secret(&form).len(), 7);
        form.step(false);
        press(&mut form, " ");
        assert_eq!(value.secret(&form).len(), 0);
    }

    #[test]
    fn a_number_accepts_only_digits() {
        let Example { mut form, length, .. } = example();
        form.step(true);
        press(&mut form, "<bksp>y6");
        assert_eq!((length.text(&form), form.takes_text()), ("36", false));
        assert!(form.paste("1 or 2").is_err());
    }

    #[test]
    fn the_first_digit_replaces_the_number() {
        let Example { mut form, length, .. } = example();
        form.step(true);
        press(&mut form, "64");
        assert_eq!(length.text(&form), "64");
        form.step(false);
        form.step(true);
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
