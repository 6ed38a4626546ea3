//! Reads the console's settings from `config.toml`, and reports where each value comes from. Errors in the file are
//! reported with their line.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Display;
use std::ops::Range;
use std::{fs, io};

use clap::ValueEnum;
use serde_json::{Value, json};
use toml_edit::{Document, Item};
use wardroom_commands::arguments::Background;
use wardroom_commands::connection::context_store;
use wardroom_commands::output::{Output, Table};
use wardroom_report::Report;
use wardroom_spec::did_you_mean;

use crate::input::{Key, KeyOverrides};
use crate::keymap;
use crate::theme::Tone;
use crate::toml_file::{read_text, syntax_error};

const FILE: &str = "config.toml";
/// The size limit for the file, in bytes. It is far above the size of any file that is written by hand.
const FILE_SIZE_MAX: u64 = 64 * 1024;
const SETTING_NAMES: [&str; 6] = ["theme", "mouse", "motion", "ascii", "contexts", "keys"];
/// The colours that a user can assign to a context (a saved cluster connection), so that production is not mistaken for
/// a test cluster.
const COLOURS: [(&str, Tone); 4] =
    [("red", Tone::Bad), ("yellow", Tone::Warning), ("green", Tone::Good), ("cyan", Tone::Accent)];

#[derive(Debug)]
pub struct Settings {
    pub theme: Background,
    pub mouse: bool,
    pub ascii: bool,
    pub motion: bool,
    pub contexts: BTreeMap<String, Tone>,
    pub keys: KeyOverrides,
    /// Every setting with its value and origin, for `wardroom settings`.
    listing: Vec<ListedSetting>,
}

/// A setting as `wardroom settings` prints it.
#[derive(Debug)]
struct ListedSetting {
    name: String,
    value: String,
    /// The file and line that set the value, or `default`.
    origin: String,
}

impl ListedSetting {
    fn to_json(&self) -> Value {
        json!({ "name": self.name, "value": self.value, "from": self.origin })
    }
}

/// Loads the settings. Without a file, the defaults apply. `env_var` looks up an environment variable.
pub fn load(env_var: &dyn Fn(&str) -> Option<OsString>) -> Result<Settings, Report> {
    let Some(directory) = context_store::config_dir(env_var) else { return parse("", "") };
    let path = directory.join(FILE);
    let display_path = path.display().to_string();
    let content = match fs::metadata(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Ok(metadata) if metadata.len() > FILE_SIZE_MAX => {
            return Err(read_error(&display_path, "the file is too large"));
        }
        _ => read_text(&path).map_err(|error| read_error(&display_path, error))?,
    };
    parse(&content, &display_path)
}

fn read_error(path: &str, reason: impl Display) -> Report {
    Report::failure(format!("cannot read {path}: {reason}"))
}

/// Parses the content of the settings file. `path` is only used to tell the user where a value or an error is.
fn parse(content: &str, path: &str) -> Result<Settings, Report> {
    let mut parser = SettingsParser { content, path, listing: Vec::new() };
    let document =
        Document::parse(content).map_err(|error| parser.error_at(error.span(), &syntax_error(content, &error)))?;
    for (name, item) in document.iter() {
        parser.check_name(name, item)?;
    }

    let theme = parser.parse_theme(document.get("theme"))?;
    let mouse = parser.parse_bool("mouse", document.get("mouse"), true)?;
    let ascii = parser.parse_bool("ascii", document.get("ascii"), false)?;
    let motion = parser.parse_bool("motion", document.get("motion"), true)?;
    let contexts = parser.parse_context_colours(document.get("contexts"))?;
    let keys = parser.parse_key_overrides(document.get("keys"))?;
    Ok(Settings { theme, mouse, ascii, motion, contexts, keys, listing: parser.listing })
}

/// Parses the settings file, and records in `listing` where each setting's value comes from. Its methods take `None`
/// for a setting that the file does not have.
struct SettingsParser<'a> {
    content: &'a str,
    path: &'a str,
    listing: Vec<ListedSetting>,
}

impl SettingsParser<'_> {
    /// Returns the path and the line at which a range of bytes starts, such as `config.toml, line 3`.
    fn location(&self, span: Option<Range<usize>>) -> String {
        let text_before = match span {
            Some(span) => self.content.get(..span.start).unwrap_or_default(),
            None => "",
        };
        let line = text_before.matches('\n').count() + 1;
        format!("{}, line {line}", self.path)
    }

    fn error_at(&self, span: Option<Range<usize>>, message: &str) -> Report {
        Report::usage(format!("{}: {message}", self.location(span)))
            .hint("`wardroom help console` shows what can be set")
    }

    fn add_to_listing(&mut self, name: &str, value: String, item: Option<&Item>) {
        let origin = match item {
            Some(item) => self.location(item.span()),
            None => "default".to_owned(),
        };
        self.listing.push(ListedSetting { name: name.to_owned(), value, origin });
    }

    /// Refuses an unknown setting, and suggests a similar name if there is one.
    fn check_name(&self, name: &str, item: &Item) -> Result<(), Report> {
        if SETTING_NAMES.contains(&name) {
            return Ok(());
        }
        let suggestion = match did_you_mean::suggest(name, SETTING_NAMES.into_iter()) {
            Some(similar_name) => format!("; did you mean {similar_name}?"),
            None => String::new(),
        };
        Err(self.error_at(item.span(), &format!("unknown setting {name}{suggestion}")))
    }

    fn parse_theme(&mut self, item: Option<&Item>) -> Result<Background, Report> {
        let theme = match item {
            None => Background::Auto,
            Some(item) => {
                let theme = item.as_str().and_then(|name| Background::from_str(name, true).ok());
                theme.ok_or_else(|| self.error_at(item.span(), "theme must be \"auto\", \"dark\" or \"light\""))?
            }
        };
        self.add_to_listing("theme", format!("{theme:?}").to_lowercase(), item);
        Ok(theme)
    }

    fn parse_bool(&mut self, name: &str, item: Option<&Item>, default: bool) -> Result<bool, Report> {
        let value = match item {
            None => default,
            Some(item) => {
                item.as_bool().ok_or_else(|| self.error_at(item.span(), &format!("{name} must be true or false")))?
            }
        };
        self.add_to_listing(name, value.to_string(), item);
        Ok(value)
    }

    /// Parses the `[contexts]` table, which assigns colours to the names of contexts.
    fn parse_context_colours(&mut self, section: Option<&Item>) -> Result<BTreeMap<String, Tone>, Report> {
        let mut tones = BTreeMap::new();
        let Some(section) = section else { return Ok(tones) };
        let Some(table) = section.as_table_like() else {
            return Err(self.error_at(section.span(), "contexts must be a table: [contexts]"));
        };

        for (name, item) in table.iter() {
            let Some((colour, tone)) = COLOURS.iter().find(|(colour, _)| item.as_str() == Some(colour)) else {
                let colours = COLOURS.map(|(colour, _)| colour).join(", ");
                return Err(self.error_at(item.span(), &format!("the color of {name} must be one of {colours}")));
            };
            tones.insert(name.to_owned(), *tone);
            self.add_to_listing(&format!("contexts.{name}"), (*colour).to_owned(), Some(item));
        }
        Ok(tones)
    }

    /// Parses the `[keys]` table, which assigns other keys to actions.
    fn parse_key_overrides(&mut self, section: Option<&Item>) -> Result<KeyOverrides, Report> {
        let default_keys = keymap::default_keys();
        let mut overrides = KeyOverrides::new();
        if let Some(section) = section {
            let Some(table) = section.as_table_like() else {
                return Err(self.error_at(section.span(), "keys must be a table: [keys]"));
            };
            for (action, item) in table.iter() {
                if !default_keys.contains_key(action) {
                    return Err(self.error_at(item.span(), &format!("unknown action {action}")));
                }
                let Some(keys) = parse_keys(item) else {
                    let message = format!("{action} must be a key such as \"r\" or \"ctrl-r\", or a list of them");
                    return Err(self.error_at(item.span(), &message));
                };
                overrides.insert(action.to_owned(), keys);
            }
        }

        // The listing also contains the actions that keep their default keys.
        for (action, defaults) in &default_keys {
            let keys = overrides.get(*action).unwrap_or(defaults);
            let key_names: Vec<String> = keys.iter().map(|key| key.name()).collect();
            let item = section.and_then(|table| table.get(action));
            self.add_to_listing(&format!("keys.{action}"), key_names.join(" "), item);
        }
        Ok(overrides)
    }
}

/// Parses the name of a key, or an array of such names. Returns `None` if any of them is invalid.
fn parse_keys(item: &Item) -> Option<Vec<Key>> {
    match item.as_array() {
        Some(array) => array.iter().map(|value| Key::from_name(value.as_str()?)).collect(),
        None => Some(vec![Key::from_name(item.as_str()?)?]),
    }
}

/// Runs `wardroom settings`.
pub fn show(settings: &Settings, output: &Output) -> Result<(), Report> {
    if output.is_json() {
        output.json(&settings.listing.iter().map(ListedSetting::to_json).collect::<Value>())?;
    } else {
        let mut table = Table::new(&["SETTING", "VALUE", "FROM"]);
        for setting in &settings.listing {
            table.row([&setting.name, &setting.value, &setting.origin]);
        }
        output.table(&table)?;
    }
    output.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_settings_have_their_defaults() {
        let settings = parse("", "f").unwrap();
        assert_eq!((settings.theme, settings.mouse, settings.ascii), (Background::Auto, true, false));
        let settings =
            parse("theme = \"Light\"\r\nmouse = false\r\n[keys]\r\nrotate = [\"R\", \"ctrl-t\"]\r\n", "f").unwrap();
        assert_eq!((settings.theme, settings.mouse), (Background::Light, false));
        assert_eq!(settings.keys["rotate"].len(), 2);
        let theme = &settings.listing[0];
        assert_eq!([&theme.name, &theme.value, &theme.origin], ["theme", "light", "f, line 1"]);
        assert_eq!(settings.listing[2].origin, "default");
    }

    #[test]
    fn errors_are_reported_with_their_line() {
        for (text, message) in [
            ("\nthem = 1", "f, line 2: unknown setting them; did you mean theme?"),
            ("mouse = \"yes\"", "f, line 1: mouse must be true or false"),
            ("theme = \"blue\"", "f, line 1: theme must be \"auto\", \"dark\" or \"light\""),
            ("[contexts]\nprod = \"pink\"", "f, line 2: the color of prod must be one of red, yellow, green, cyan"),
            ("[keys]\nrotat = \"r\"", "f, line 2: unknown action rotat"),
            (
                "[keys]\nrotate = \"hyper-r\"",
                "f, line 2: rotate must be a key such as \"r\" or \"ctrl-r\", or a list of them",
            ),
        ] {
            assert_eq!(parse(text, "f").unwrap_err().message, message);
        }
        assert!(parse("mouse = ", "f").unwrap_err().message.starts_with("f, line 1: "));
    }

    #[test]
    fn a_file_is_read_in_the_encodings_that_editors_write() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(FILE);
        let wide: Vec<u8> = "\u{feff}mouse = false".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [b"\xef\xbb\xbfmouse = false".to_vec(), wide] {
            fs::write(&path, bytes).unwrap();
            assert_eq!(read_text(&path).unwrap(), "mouse = false");
        }
        fs::write(&path, b"\xe4=1").unwrap();
        assert_eq!(read_text(&path).unwrap_err().to_string(), "save it as UTF-8");
    }
}
