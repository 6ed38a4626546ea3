//! Represents a key press, and parses key names such as `<ctrl-d>`.

use std::collections::BTreeMap;
use std::fmt;

pub use crossterm::event::KeyCode as Code;

/// A key press. Shift is part of the character (`N`). With an arrow or backspace, `ctrl` also stands for alt, because
/// terminals differ in which of them moves by a word.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Key {
    pub code: Code,
    pub ctrl: bool,
}

/// Keys that the user's settings assign to actions, by the name of the binding.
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
    pub fn typed(self) -> Option<char> {
        match self.code {
            Code::Char(character) if !self.ctrl => Some(character),
            _ => None,
        }
    }

    /// The character of a text for which a terminal sends this key.
    pub fn text(self) -> Option<char> {
        match self.code {
            Code::Enter => Some('\r'),
            Code::Tab => Some('\t'),
            Code::Char('j') if self.ctrl => Some('\n'),
            _ => self.typed(),
        }
    }

    /// Without the angle brackets: `enter`, `ctrl-d`, `N`, `j`.
    pub fn name(self) -> String {
        let name = match (NAMES.iter().find(|(code, _)| *code == self.code), self.code) {
            (Some((_, name)), _) => (*name).to_owned(),
            (None, code) => code.to_string(),
        };
        if self.ctrl { format!("ctrl-{name}") } else { name }
    }

    /// The key with that name: `r`, `R`, `shift-r`, `ctrl-r`, `enter`.
    pub fn named(name: &str) -> Option<Self> {
        let special = |name: &str| NAMES.iter().find(|(_, known)| *known == name).map(|(code, _)| *code);
        if let Some(code) = special(name) {
            return Some(key(code));
        }
        let one = |text: &str| {
            let mut characters = text.chars();
            characters.next().filter(|_| characters.next().is_none())
        };
        match name.split_once('-') {
            Some(("ctrl" | "alt", rest)) if special(rest).is_some() => Some(Key { code: special(rest)?, ctrl: true }),
            Some(("ctrl", rest)) => one(rest).map(ctrl),
            Some(("shift", rest)) => one(rest).map(|character| char_key(character.to_ascii_uppercase())),
            _ => one(name).map(char_key),
        }
    }

    /// The keys in what a terminal has sent, without its answers. A paste is no key, so it is left out with all others.
    pub fn read(sent: &str) -> Vec<Self> {
        let mut keys = Vec::new();
        let mut rest = sent;
        while let Some(first) = rest.chars().next() {
            rest = &rest[first.len_utf8()..];
            let sequence = if first == '\x1b' { rest.chars().next() } else { None };
            let end = match sequence {
                Some('[') => rest[1..].find(|end: char| matches!(end, '@'..='~')).map(|at| at + 2),
                Some('O') => Some(2),
                Some(']') => Some(rest.find(['\x07', '\\']).map_or(rest.len(), |at| at + 1)),
                _ => None,
            };
            if let Some((sequence, after)) = end.and_then(|end| rest.split_at_checked(end)) {
                rest = after;
                keys.extend(match sequence {
                    "[200~" => return Vec::new(),
                    "[A" | "OA" => Some(key(Code::Up)),
                    "[B" | "OB" => Some(key(Code::Down)),
                    "[C" | "OC" => Some(key(Code::Right)),
                    "[D" | "OD" => Some(key(Code::Left)),
                    _ => None,
                });
                continue;
            }
            keys.push(match first {
                '\x1b' => key(Code::Esc),
                // Before raw mode begins, the kernel turns the first into the second.
                '\r' | '\n' => key(Code::Enter),
                '\t' => key(Code::Tab),
                '\x08' | '\x7f' => key(Code::Backspace),
                '\x01'..='\x1a' => ctrl(char::from_u32(u32::from(first) | 0x60).unwrap_or(first)),
                _ => char_key(first),
            });
        }
        keys
    }
}

/// Hides the typed character, which may be part of a secret.
impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.typed() {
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
                    && let Some(found) = Self::named(name)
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
        let read = |sent: &str| Key::read(sent).iter().map(|key| key.name()).collect::<Vec<_>>().join(" ");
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
