//! Represents a key press, and parses key names such as `<ctrl-d>`.

use std::collections::BTreeMap;
use std::fmt;

pub use crossterm::event::KeyCode as Code;

/// A key press. Shift has no flag, because it shows in the character (`N` instead of `n`).
///
/// For arrows and backspace, `ctrl` is also set if alt was pressed. Some terminals use ctrl to move by a word and
/// others use alt, so we treat both alike.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Key {
    pub code: Code,
    pub ctrl: bool,
}

/// The keys that the user has rebound in the settings. Maps a binding's name, such as `prune`, to its new keys.
pub type KeyOverrides = BTreeMap<String, Vec<Key>>;

pub const fn key(code: Code) -> Key {
    Key { code, ctrl: false }
}

pub const fn char_key(character: char) -> Key {
    key(Code::Char(character))
}

pub const fn ctrl(character: char) -> Key {
    Key { code: Code::Char(character), ctrl: true }
}

const NAMES: [(Code, &str); 15] = [
    (Code::Enter, "enter"),
    (Code::Esc, "esc"),
    (Code::Tab, "tab"),
    (Code::BackTab, "shift-tab"),
    (Code::Backspace, "bksp"),
    (Code::Delete, "del"),
    (Code::Up, "up"),
    (Code::Down, "down"),
    (Code::Left, "left"),
    (Code::Right, "right"),
    (Code::Home, "home"),
    (Code::End, "end"),
    (Code::PageUp, "pgup"),
    (Code::PageDown, "pgdn"),
    (Code::Char(' '), "space"),
];

impl Key {
    /// The character that this key types into a field, if it types one.
    pub fn typed_char(self) -> Option<char> {
        match self.code {
            Code::Char(character) if !self.ctrl => Some(character),
            _ => None,
        }
    }

    /// The character that this key stands for if it is part of pasted text. This includes line ends and tabs.
    pub fn pasted_char(self) -> Option<char> {
        match self.code {
            Code::Enter => Some('\r'),
            Code::Tab => Some('\t'),
            Code::Char('j') if self.ctrl => Some('\n'),
            _ => self.typed_char(),
        }
    }

    /// Returns the key's name, such as `enter`, `ctrl-d`, `N` or `j`.
    pub fn name(self) -> String {
        let name = match NAMES.iter().find(|(code, _)| *code == self.code) {
            Some((_, name)) => (*name).to_owned(),
            None => self.code.to_string(),
        };
        if self.ctrl { format!("ctrl-{name}") } else { name }
    }

    /// Parses the name of a key, such as `r`, `R`, `shift-r`, `ctrl-r` or `enter`.
    pub fn from_name(name: &str) -> Option<Self> {
        if let Some(code) = special_key_code(name) {
            return Some(key(code));
        }
        // `Key` has no flag for alt. With a special key, such as an arrow, alt counts as ctrl.
        if let Some(("ctrl" | "alt", base)) = name.split_once('-')
            && let Some(code) = special_key_code(base)
        {
            return Some(Key { code, ctrl: true });
        }
        match name.split_once('-') {
            Some(("ctrl", base)) => Some(ctrl(single_character(base)?)),
            Some(("shift", base)) => Some(char_key(single_character(base)?.to_ascii_uppercase())),
            _ => Some(char_key(single_character(name)?)),
        }
    }

    /// Parses raw terminal input into keys, skipping the terminal's replies to queries. If the input contains a paste,
    /// no keys are returned at all.
    pub fn parse_terminal_input(input: &str) -> Vec<Self> {
        let mut keys = Vec::new();
        let mut unparsed = input;
        while let Some(character) = unparsed.chars().next() {
            unparsed = &unparsed[character.len_utf8()..];
            if character == '\x1b'
                && let Some((sequence, after_sequence)) = split_escape_sequence(unparsed)
            {
                unparsed = after_sequence;
                match sequence {
                    // This sequence starts a bracketed paste.
                    "[200~" => return Vec::new(),
                    "[A" | "OA" => keys.push(key(Code::Up)),
                    "[B" | "OB" => keys.push(key(Code::Down)),
                    "[C" | "OC" => keys.push(key(Code::Right)),
                    "[D" | "OD" => keys.push(key(Code::Left)),
                    _ => {}
                }
            } else {
                keys.push(key_for_character(character));
            }
        }
        keys
    }
}

/// Returns the code of a key that is named by a word, such as `enter`.
fn special_key_code(name: &str) -> Option<Code> {
    let (code, _) = NAMES.iter().find(|(_, special_name)| *special_name == name)?;
    Some(*code)
}

/// Returns the character if the text consists of exactly one.
fn single_character(text: &str) -> Option<char> {
    text.parse().ok()
}

/// Splits the text that follows an escape character into the escape sequence and the remainder. `None` if the text
/// does not start with a sequence.
fn split_escape_sequence(text: &str) -> Option<(&str, &str)> {
    let length = match text.chars().next()? {
        // A control sequence (CSI) is the `[`, any parameters, and one final character from `@` to `~`.
        '[' => {
            let parameters_length = text[1..].find(|character: char| matches!(character, '@'..='~'))?;
            parameters_length + 2
        }
        // Some terminals send a special key as `O` and one letter, such as `OA` for the up arrow.
        'O' => 2,
        // An operating system command (OSC) ends with BEL or ESC `\`. Its end may not have arrived yet.
        ']' => match text.find(['\x07', '\\']) {
            Some(terminator) => terminator + 1,
            None => text.len(),
        },
        _ => return None,
    };
    text.split_at_checked(length)
}

/// Returns the key for which a terminal sends this character.
fn key_for_character(character: char) -> Key {
    match character {
        '\x1b' => key(Code::Esc),
        // Until the terminal is in raw mode, the kernel converts CR to LF.
        '\r' | '\n' => key(Code::Enter),
        '\t' => key(Code::Tab),
        '\x08' | '\x7f' => key(Code::Backspace),
        // The control characters 1 to 26 are ctrl-a to ctrl-z. Setting the bits 0x60 gives the lower-case letter.
        '\x01'..='\x1a' => ctrl(char::from_u32(u32::from(character) | 0x60).unwrap_or(character)),
        _ => char_key(character),
    }
}

/// Hides the typed character, which may be part of a secret.
impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.typed_char() {
            Some(_) => f.write_str("Key(typed)"),
            None => write!(f, "Key({})", self.name()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Key {
        /// Parses a script of keys: `jj<enter>db<ctrl-d>`. An unknown name is typed as text.
        pub fn script(text: &str) -> Vec<Self> {
            let mut keys = Vec::new();
            let mut rest = text;
            while let Some(first) = rest.chars().next() {
                if let Some((name, after)) = rest.strip_prefix('<').and_then(|rest| rest.split_once('>'))
                    && let Some(found) = Self::from_name(name)
                {
                    keys.push(found);
                    rest = after;
                    continue;
                }
                keys.push(char_key(first));
                rest = &rest[first.len_utf8()..];
            }
            keys
        }
    }

    #[test]
    fn scripts_and_names_agree() {
        let keys = Key::script("j<enter>N<ctrl-d> <shift-tab><x");
        let names: Vec<String> = keys.iter().map(|key| key.name()).collect();
        assert_eq!(names, ["j", "enter", "N", "ctrl-d", "space", "shift-tab", "<", "x"]);
    }

    #[test]
    fn keys_are_found_between_the_answers_of_a_terminal() {
        let read =
            |sent: &str| Key::parse_terminal_input(sent).iter().map(|key| key.name()).collect::<Vec<_>>().join(" ");
        let answers = ["\x1b]11;rgb:0000/0000/0000\x1b\\", "\x1b[?62;4c"];
        assert_eq!(read(&format!("4{}/ä\r{}\x1b[B\x03", answers[0], answers[1])), "4 / ä enter down ctrl-c");
        assert_eq!(read("\x1b]11;rgb:ffff/ffff/ffff\x07\x1b"), "esc");
        assert_eq!(read("4\x1b]11;rgb:1e"), "4", "the rest of the answer comes later");
        assert_eq!(read("\x1b[200~rm all\r\x1b[201~"), "", "a paste");
    }

    #[test]
    fn debug_does_not_show_typed_characters() {
        assert_eq!(format!("{:?}", Key::script("s<enter>")), "[Key(typed), Key(enter)]");
    }
}
