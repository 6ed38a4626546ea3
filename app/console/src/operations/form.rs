//! Defines the form of an operation: its fields, the keys that they take, and the command lines that it produces.

use std::fmt;

use wardroom_cli::selected_cluster::{complete, quoted};

use crate::input::{Code, Key, LineInput, SecretInput};

#[derive(Debug)]
pub enum Input {
    Line(LineInput),
    /// Accepts only digits, so that other keys keep their function. The first digit replaces the number that stands there.
    Number(LineInput),
    /// Each option has a value for the command and a text for the screen.
    Choice {
        options: Vec<(String, String)>,
        chosen: usize,
    },
    Switch(bool),
    Hidden(SecretInput),
}

#[derive(Debug)]
pub struct Field {
    pub label: &'static str,
    /// The text beside a switch, or the hint below another field.
    pub hint: String,
    /// The hint for an operation on several objects, whose own hints differ.
    general: &'static str,
    pub input: Input,
    shown: Shown,
    /// Whether the first character replaces the text that stands in the field, because that is only a proposal.
    is_replaced: bool,
    /// Whether the text is split into words as in a shell.
    has_words: bool,
    /// The option to select for several objects whose own pages select different ones.
    if_mixed: Option<&'static str>,
    /// Whether the user has changed the text since the field got the focus.
    touched: bool,
}

/// When a field is shown, by the label and the value of another field.
#[derive(Clone, Copy, Debug)]
enum Shown {
    Always,
    With(&'static str, &'static str),
    Without(&'static str, &'static str),
}

fn field(label: &'static str, input: Input) -> Field {
    let (hint, is_replaced) = (String::new(), matches!(input, Input::Number(_)));
    Field {
        label,
        hint,
        general: "",
        input,
        shown: Shown::Always,
        is_replaced,
        has_words: false,
        if_mixed: None,
        touched: false,
    }
}

pub fn line(label: &'static str, text: &str) -> Field {
    field(label, Input::Line(LineInput::with(text)))
}

/// A line with a short text that typing replaces.
pub fn proposal(label: &'static str, text: &str) -> Field {
    Field { is_replaced: true, ..line(label, text) }
}

/// A line of words. A word with blanks stands in quotes.
pub fn word_list(label: &'static str, text: &str) -> Field {
    Field { has_words: true, ..line(label, text) }
}

pub fn number(label: &'static str, number: u32) -> Field {
    field(label, Input::Number(LineInput::with(&number.to_string())))
}

pub fn switch(label: &'static str, on: bool, text: impl Into<String>) -> Field {
    field(label, Input::Switch(on)).hint(text)
}

pub fn hidden(label: &'static str) -> Field {
    field(label, Input::Hidden(SecretInput::default()))
}

pub fn choice<V: Into<String>, T: Into<String>>(
    label: &'static str,
    options: impl IntoIterator<Item = (V, T)>,
) -> Field {
    let options = options.into_iter().map(|(value, text)| (value.into(), text.into()));
    let options = options.collect();
    field(label, Input::Choice { options, chosen: 0 })
}

impl Field {
    pub fn hint(self, text: impl Into<String>) -> Self {
        Self { hint: text.into(), ..self }
    }

    pub fn hint_for_several(self, text: &'static str) -> Self {
        Self { general: text, ..self }
    }

    pub fn only_with(self, label: &'static str, value: &'static str) -> Self {
        Self { shown: Shown::With(label, value), ..self }
    }

    pub fn only_without(self, label: &'static str, value: &'static str) -> Self {
        Self { shown: Shown::Without(label, value), ..self }
    }

    pub fn if_mixed(self, value: &'static str) -> Self {
        Self { if_mixed: Some(value), ..self }
    }

    /// Selects the option with that value, if it exists.
    pub fn choose(mut self, value: &str) -> Self {
        self.select(value);
        self
    }

    fn select(&mut self, value: &str) {
        if let Input::Choice { options, chosen } = &mut self.input
            && let Some(at) = options.iter().position(|(option, _)| option == value)
        {
            *chosen = at;
        }
    }

    /// Removes a proposed text before the first input, unless another key has begun to edit it.
    fn begin_input(&mut self, is_text: bool) {
        let is_first = !std::mem::replace(&mut self.touched, true);
        if let Input::Line(line) | Input::Number(line) = &mut self.input
            && is_first
            && is_text
            && self.is_replaced
        {
            line.clear();
        }
    }

    fn takes_text(&self) -> bool {
        matches!(self.input, Input::Line(_) | Input::Hidden(_))
    }
}

#[derive(Debug, Default)]
pub struct Form {
    pub fields: Vec<Field>,
    /// The position among the visible fields. After the last one, no field has the focus.
    pub focus: usize,
}

impl Form {
    pub fn new(fields: impl Into<Vec<Field>>) -> Self {
        Self { fields: fields.into(), focus: 0 }
    }

    /// Makes the form fit another object, too: removes the hints that do not apply to it, and keeps only the defaults that
    /// are harmless for both.
    fn combine(&mut self, other: &Self) {
        for field in &mut self.fields {
            if other.get(field.label).is_none_or(|same| same.hint != field.hint) {
                field.hint = field.general.to_owned();
            }
            if let Input::Switch(on) = &mut field.input {
                *on &= other.get(field.label).is_none() || other.is_on(field.label);
            }
            if let Some(value) = field.if_mixed.filter(|value| other.text(field.label) == *value) {
                field.select(value);
            }
        }
    }

    /// Refuses a text that cannot be split into words.
    pub fn check(&self) -> Result<(), String> {
        let mut lists = self.visible().into_iter().map(|at| &self.fields[at]).filter(|field| field.has_words);
        match lists.find(|field| shlex::split(self.text(field.label)).is_none()) {
            Some(field) => Err(format!("a quote is not closed in {}", field.label)),
            None => Ok(()),
        }
    }

    /// The words of a field. A text that [`Self::check`] refuses is one word.
    pub fn words(&self, label: &str) -> Vec<String> {
        shlex::split(self.text(label)).unwrap_or_else(|| vec![self.text(label).to_owned()])
    }

    /// Whether the field with the focus hides what it gets.
    pub fn hides_input(&self) -> bool {
        self.focused().is_some_and(|at| matches!(self.fields[at].input, Input::Hidden(_)))
    }

    fn get(&self, label: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.label == label)
    }

    /// The text of a line, number or choice. Empty if the field does not exist.
    pub fn text(&self, label: &str) -> &str {
        match self.get(label).map(|field| &field.input) {
            Some(Input::Line(line) | Input::Number(line)) => line.text().trim(),
            Some(Input::Choice { options, chosen }) => options.get(*chosen).map_or("", |(value, _)| value),
            _ => "",
        }
    }

    pub fn is_on(&self, label: &str) -> bool {
        matches!(self.get(label).map(|field| &field.input), Some(Input::Switch(true)))
    }

    pub fn hidden(&self, label: &str) -> Option<&SecretInput> {
        match self.get(label).map(|field| &field.input) {
            Some(Input::Hidden(secret)) => Some(secret),
            _ => None,
        }
    }

    /// Wipes every typed or loaded value.
    pub fn wipe(&mut self) {
        for field in &mut self.fields {
            if let Input::Hidden(secret) = &mut field.input {
                secret.clear();
            }
        }
    }

    pub fn visible(&self) -> Vec<usize> {
        let shown = |field: &Field| match field.shown {
            Shown::Always => true,
            Shown::With(label, value) => self.text(label) == value,
            Shown::Without(label, value) => self.text(label) != value,
        };
        (0..self.fields.len()).filter(|at| shown(&self.fields[*at])).collect()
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
        self.fields.iter_mut().for_each(|field| field.touched = false);
        self.focus = match (forward, self.focus) {
            (true, at) if at >= last => 0,
            (true, at) => at + 1,
            (false, 0) => last,
            (false, at) => at - 1,
        };
    }

    /// Applies a key to the focused field. An error says why the key was refused.
    pub fn key(&mut self, key: Key) -> Result<(), &'static str> {
        let Some(at) = self.focused() else { return Ok(()) };
        let before = self.visible();
        let mut result = Ok(());
        let field = &mut self.fields[at];
        if matches!(field.input, Input::Number(_)) && key.typed().is_some_and(|typed| !typed.is_ascii_digit()) {
            return Ok(());
        }
        field.begin_input(key.typed().is_some());
        match &mut field.input {
            Input::Line(line) | Input::Number(line) => line.input(key),
            Input::Choice { options, chosen } if !options.is_empty() => match key.code {
                Code::Left => *chosen = (*chosen + options.len() - 1) % options.len(),
                Code::Right | Code::Char(' ') => *chosen = (*chosen + 1) % options.len(),
                _ => {}
            },
            Input::Switch(on) => *on ^= matches!(key.code, Code::Left | Code::Right | Code::Char(' ')),
            Input::Hidden(secret) if key.code == Code::Backspace => secret.erase(),
            Input::Hidden(secret) => result = key.typed().map_or(Ok(()), |character| secret.push(character)),
            Input::Choice { .. } => {}
        }
        // Wipes values that were typed for another choice, so that they cannot be sent for this one.
        if self.visible() != before {
            self.wipe();
        }
        result
    }

    pub fn clear(&mut self) {
        if let Some(at) = self.focused() {
            match &mut self.fields[at].input {
                Input::Line(line) | Input::Number(line) => line.clear(),
                Input::Hidden(secret) => secret.clear(),
                Input::Choice { .. } | Input::Switch(_) => {}
            }
        }
    }

    /// Inserts pasted text, which the caller wipes. A visible field only accepts one line of plain text, because
    /// several lines may be a value in the wrong field.
    pub fn paste(&mut self, text: &str) -> Result<(), &'static str> {
        let Some(at) = self.focused() else { return Err("no field is selected: press tab") };
        let next = self.visible().get(self.focus + 1).map(|next| &self.fields[*next].input);
        // The choice "type or paste" has its field below it.
        if matches!((&self.fields[at].input, next), (Input::Choice { .. }, Some(Input::Hidden(_)))) {
            self.step(true);
            return self.paste(text);
        }
        let field = &mut self.fields[at];
        match &mut field.input {
            Input::Hidden(secret) => return secret.paste(text),
            Input::Choice { .. } | Input::Switch(_) => return Err("this field does not accept pasted text"),
            _ if text.trim_end().contains(['\r', '\n']) => {
                return Err("several lines were not pasted: a value belongs into the hidden field");
            }
            Input::Number(_) if !text.trim().bytes().all(|byte| byte.is_ascii_digit()) => {
                return Err("a number is expected here");
            }
            Input::Line(_) | Input::Number(_) => field.begin_input(true),
        }
        let fits = match &mut field.input {
            Input::Line(line) => line.paste(text),
            Input::Number(line) => line.paste(text.trim()),
            _ => true,
        };
        fits.then_some(()).ok_or("the text was too long: its end was cut off")
    }
}

type Compose = Box<dyn Fn(&Form) -> Vec<String>>;

pub struct Page {
    pub form: Form,
    /// Creates the command line of each object.
    compose: Vec<Compose>,
}

impl Page {
    pub fn new(fields: impl Into<Vec<Field>>, compose: impl Fn(&Form) -> Vec<String> + 'static) -> Self {
        Self { form: Form::new(fields), compose: vec![Box::new(compose)] }
    }

    /// An operation without options.
    pub fn of_line(words: Vec<String>) -> Self {
        Self::new([], move |_| words.clone())
    }

    /// A command line that the user has typed, for correction.
    pub fn of_typed(line: &str) -> Self {
        let field = self::line("Command", line);
        let mut page = Self::new([field], |form| shlex::split(form.text("Command")).unwrap_or_default());
        // Moves the focus behind the field, so that `y` confirms the line.
        page.form.focus = 1;
        page
    }

    /// Combines the pages of several objects, so that each input applies to all of them. `None` without pages.
    pub fn together(pages: impl IntoIterator<Item = Self>) -> Option<Self> {
        let mut pages = pages.into_iter();
        let mut whole = pages.next()?;
        for page in pages {
            whole.form.combine(&page.form);
            whole.compose.extend(page.compose);
        }
        Some(whole)
    }

    /// The arguments of `wardroom`, one line for each object.
    pub fn lines(&self) -> Vec<Vec<String>> {
        self.compose.iter().map(|compose| compose(&self.form)).collect()
    }

    /// The command lines for a shell, with the options that selected the cluster.
    pub fn shell(&self) -> Vec<String> {
        let shell = |words: Vec<String>| {
            let quoted = words.iter().map(|word| quoted(word));
            let line = std::iter::once("wardroom".into()).chain(quoted);
            complete(&line.collect::<Vec<_>>().join(" ")).into_owned()
        };
        self.lines().into_iter().map(shell).collect()
    }
}

impl fmt::Debug for Page {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Page").field("form", &self.form).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form() -> Form {
        Form::new([
            choice("From", [("random", "random"), ("typed", "typed")]),
            number("Length", 32).only_with("From", "random"),
            hidden("Value").only_with("From", "typed"),
        ])
    }

    fn press(form: &mut Form, script: &str) {
        for key in Key::script(script) {
            assert_eq!(form.key(key), Ok(()));
        }
    }

    #[test]
    fn a_choice_selects_the_visible_fields_and_wipes_the_others() {
        let mut form = form();
        assert_eq!(form.visible(), [0, 1]);
        press(&mut form, "<right>");
        form.step(true);
        press(&mut form, "hunter2");
        assert_eq!(form.hidden("Value").map(SecretInput::len), Some(7));
        form.step(false);
        press(&mut form, " ");
        assert_eq!(form.hidden("Value").map(SecretInput::len), Some(0));
    }

    #[test]
    fn a_number_accepts_only_digits() {
        let mut form = form();
        form.step(true);
        press(&mut form, "<bksp>y6");
        assert_eq!((form.text("Length"), form.takes_text()), ("36", false));
        assert!(form.paste("1 or 2").is_err());
    }

    #[test]
    fn the_first_digit_replaces_the_number() {
        let mut form = form();
        form.step(true);
        press(&mut form, "64");
        assert_eq!(form.text("Length"), "64");
        form.step(false);
        form.step(true);
        assert_eq!(form.paste("100"), Ok(()));
        press(&mut form, "0");
        assert_eq!(form.text("Length"), "1000");
    }

    #[test]
    fn a_private_key_cannot_be_pasted_into_a_visible_field() {
        let mut form = Form::new([line("Name", "")]);
        assert!(form.paste("-----BEGIN PRIVATE KEY-----\rMIIE").is_err());
        assert_eq!(form.text("Name"), "");
        assert_eq!(form.paste("db_password\r"), Ok(()));
        assert_eq!(form.text("Name"), "db_password");
    }
}
