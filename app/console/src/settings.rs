//! Reads the console's settings from `config.toml`, and reports where each value comes from. Errors in the file are
//! reported with their line.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Display;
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
use crate::toml_file::{syntax_error, text};

const FILE: &str = "config.toml";
/// Far above the size of a file written by hand.
const LENGTH_MAX: u64 = 64 * 1024;
const NAMES: [&str; 6] = ["theme", "mouse", "motion", "ascii", "contexts", "keys"];
/// The colours that mark contexts, so that production is not mistaken for a test.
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
    shown: Vec<ShownSetting>,
}

/// A setting as `wardroom settings` prints it.
#[derive(Debug)]
struct ShownSetting {
    name: String,
    value: String,
    origin: String,
}

/// Loads the settings. Without a file, the defaults apply.
pub fn load(variable: &dyn Fn(&str) -> Option<OsString>) -> Result<Settings, Report> {
    let Some(path) = context_store::folder(variable).map(|folder| folder.join(FILE)) else { return read("", "") };
    let shown = path.display().to_string();
    let unreadable = |why: &dyn Display| Report::failure(format!("cannot read {shown}: {why}"));
    let text = match fs::metadata(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Ok(about) if about.len() > LENGTH_MAX => return Err(unreadable(&"the file is too large")),
        _ => text(&path).map_err(|error| unreadable(&error))?,
    };
    read(&text, &shown)
}

fn read(text: &str, path: &str) -> Result<Settings, Report> {
    let line = |at: Option<std::ops::Range<usize>>| {
        let before = at.and_then(|at| text.get(..at.start)).unwrap_or_default();
        before.matches('\n').count() + 1
    };
    let wrong = |at, what: String| {
        Report::usage(format!("{path}, line {}: {what}", line(at)))
            .hint("`wardroom help console` shows what can be set")
    };
    let document = Document::parse(text).map_err(|error| wrong(error.span(), syntax_error(text, &error)))?;
    for (name, item) in document.iter() {
        if !NAMES.contains(&name) {
            let near = did_you_mean::suggest(name, NAMES.into_iter())
                .map_or_else(String::new, |near| format!("; did you mean {near}?"));
            return Err(wrong(item.span(), format!("unknown setting {name}{near}")));
        }
    }
    let mut shown = Vec::new();
    let mut note = |name: &str, value: String, item: Option<&Item>| {
        let origin = item.map_or_else(|| "default".to_owned(), |item| format!("{path}, line {}", line(item.span())));
        shown.push(ShownSetting { name: name.to_owned(), value, origin });
    };
    let theme = match document.get("theme") {
        None => Background::Auto,
        Some(item) => {
            let value = item.as_str().and_then(|text| Background::from_str(text, true).ok());
            value.ok_or_else(|| wrong(item.span(), "theme must be \"auto\", \"dark\" or \"light\"".to_owned()))?
        }
    };
    note("theme", format!("{theme:?}").to_lowercase(), document.get("theme"));
    let mut switch = |name: &str, default: bool| {
        let item = document.get(name);
        let value = item.map_or(Some(default), Item::as_bool);
        let value = value.ok_or_else(|| wrong(item.and_then(Item::span), format!("{name} must be true or false")))?;
        note(name, value.to_string(), item);
        Ok::<bool, Report>(value)
    };
    let mouse = switch("mouse", true)?;
    let ascii = switch("ascii", false)?;
    let motion = switch("motion", true)?;
    let mut contexts = BTreeMap::new();
    if let Some(item) = document.get("contexts") {
        let table = item
            .as_table_like()
            .ok_or_else(|| wrong(item.span(), "contexts must be a table: [contexts]".to_owned()))?;
        for (name, item) in table.iter() {
            let known = COLOURS.iter().find(|(colour, _)| item.as_str() == Some(colour));
            let (colour, tone) = known.ok_or_else(|| {
                let colours = COLOURS.map(|(colour, _)| colour).join(", ");
                wrong(item.span(), format!("the color of {name} must be one of {colours}"))
            })?;
            contexts.insert(name.to_owned(), *tone);
            note(&format!("contexts.{name}"), (*colour).to_owned(), Some(item));
        }
    }
    let default = keymap::default_keys();
    let mut keys = KeyOverrides::new();
    if let Some(item) = document.get("keys") {
        let table =
            item.as_table_like().ok_or_else(|| wrong(item.span(), "keys must be a table: [keys]".to_owned()))?;
        for (name, item) in table.iter() {
            if !default.contains_key(name) {
                return Err(wrong(item.span(), format!("unknown action {name}")));
            }
            let own = names_of_keys(item).ok_or_else(|| {
                wrong(item.span(), format!("{name} must be a key such as \"r\" or \"ctrl-r\", or a list of them"))
            })?;
            keys.insert(name.to_owned(), own);
        }
    }
    for (name, default) in &default {
        let names: Vec<String> = keys.get(*name).unwrap_or(default).iter().map(|key| key.name()).collect();
        let item = document.get("keys").and_then(|table| table.get(name));
        note(&format!("keys.{name}"), names.join(" "), item);
    }
    Ok(Settings { theme, mouse, ascii, motion, contexts, keys, shown })
}

fn names_of_keys(item: &Item) -> Option<Vec<Key>> {
    match item.as_array() {
        Some(array) => array.iter().map(|value| Key::named(value.as_str()?)).collect(),
        None => Some(vec![Key::named(item.as_str()?)?]),
    }
}

/// Runs `wardroom settings`.
pub fn show(settings: &Settings, output: &Output) -> Result<(), Report> {
    if output.is_json() {
        let setting = |it: &ShownSetting| json!({ "name": it.name, "value": it.value, "from": it.origin });
        output.json(&settings.shown.iter().map(setting).collect::<Value>())?;
    } else {
        let mut table = Table::new(&["SETTING", "VALUE", "FROM"]);
        settings.shown.iter().for_each(|it| table.row([&it.name, &it.value, &it.origin]));
        output.table(&table)?;
    }
    output.flush()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    #[test]
    fn missing_settings_have_their_defaults() {
        let found = read("", "f").unwrap();
        assert_eq!((found.theme, found.mouse, found.ascii), (Background::Auto, true, false));
        let found =
            read("theme = \"Light\"\r\nmouse = false\r\n[keys]\r\nrotate = [\"R\", \"ctrl-t\"]\r\n", "f").unwrap();
        assert_eq!((found.theme, found.mouse), (Background::Light, false));
        assert_eq!(found.keys["rotate"].len(), 2);
        let theme = &found.shown[0];
        assert_eq!([&theme.name, &theme.value, &theme.origin], ["theme", "light", "f, line 1"]);
        assert_eq!(found.shown[2].origin, "default");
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
            assert_eq!(read(text, "f").unwrap_err().message, message);
        }
        assert!(read("mouse = ", "f").unwrap_err().message.starts_with("f, line 1: "));
    }

    #[test]
    fn a_file_is_read_in_the_encodings_that_editors_write() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FILE);
        let wide: Vec<u8> = "\u{feff}mouse = false".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [b"\xef\xbb\xbfmouse = false".to_vec(), wide] {
            fs::write(&path, bytes).unwrap();
            assert_eq!(text(&path).unwrap(), "mouse = false");
        }
        fs::write(&path, b"\xe4=1").unwrap();
        assert_eq!(text(&path).unwrap_err().to_string(), "save it as UTF-8");
    }
}
