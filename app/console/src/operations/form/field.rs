//! Defines one field of a form: its input, how it handles keys and pasted text, and when it is valid.

use wardroom_commands::backup_file::has_private_key;
use zeroize::Zeroizing;

use super::FormError;
use super::options::Options;
use crate::input::{Code, Key, LineInput, SecretInput, SecretInputError};

#[derive(Debug)]
pub enum Input {
    Line(LineInput),
    /// A number. Only digits are typed into it, so letters still trigger the page's actions. The first digit replaces
    /// the initial number.
    Number(LineInput),
    /// A choice between several options. The values behind their labels are stored in the field's [`super::FieldRef`].
    Choice(Options),
    Switch(bool),
    Hidden(SecretInput),
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
pub struct Field {
    /// The name of the field on the screen and in messages. Code refers to a field by its [`super::FieldRef`] instead.
    pub label: &'static str,
    /// The text beside a switch, or the hint beside another field.
    pub hint: String,
    pub input: Input,
    pub(super) visibility: Visibility,
    /// Whether the initial text is only a suggested default, which disappears when the user types the first character.
    pub(super) is_proposal: bool,
    /// Whether the text is split into words as in a shell.
    pub(super) has_words: bool,
    /// Set if the text is a path on this machine, which `tab` completes.
    pub path: Option<PathUse>,
    /// Whether few users need the field. Such fields share one line until the focus reaches them.
    pub is_rare: bool,
    pub(super) is_required: bool,
    /// A function that validates the text, unless that is empty. For a hidden field, its error message must not quote
    /// the text, which is secret.
    pub(super) rule: Option<Rule>,
    /// Extracts the part of a hidden text that may be displayed, such as the host of a webhook address.
    pub(super) public_part: Option<PublicPart>,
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
            Input::Choice(options) => options.handle_key(key),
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
                // A lone `y` was an attempt to confirm, and not the start of this value.
                if is_complete || secret.is_only_confirmation() {
                    secret.clear();
                }
                Ok(secret.paste(text)?)
            }
            Input::Choice(_) | Input::Switch(_) => Err(FormError::TakesNoPaste),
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
            Input::Choice(_) | Input::Switch(_) | Input::Hidden(_) => true,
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
            Input::Line(line) | Input::Number(line) => self.is_required && line.text().trim().is_empty(),
            Input::Choice(options) => self.is_required && options.chosen_labels().is_empty(),
            Input::Switch(_) => false,
        }
    }

    pub(super) fn takes_text(&self) -> bool {
        matches!(self.input, Input::Line(_) | Input::Hidden(_)) || self.options().is_some_and(Options::is_filtered)
    }

    pub fn options(&self) -> Option<&Options> {
        if let Input::Choice(options) = &self.input { Some(options) } else { None }
    }

    /// Returns an error if the field's input is missing or invalid.
    pub(super) fn check(&self) -> Result<(), FormError> {
        match &self.input {
            Input::Line(line) | Input::Number(line) => self.check_text(line.text()),
            Input::Hidden(secret) if self.is_required || self.rule.is_some() => {
                let bytes = Zeroizing::new(secret.copy());
                // A value that is not UTF-8 is checked as `?`, so that it does not count as empty.
                self.check_text(std::str::from_utf8(&bytes).unwrap_or("?"))
            }
            Input::Choice(options) if options.has_no_match() => Err(FormError::NoSuchOption { label: self.label }),
            Input::Choice(_) if self.needs_input() => Err(FormError::NotChosen { label: self.label }),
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
