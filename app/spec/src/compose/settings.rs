//! Reads and writes the settings of a service, a mount or a network in a stack file, by the tables of settings.

use std::collections::BTreeSet;

use wardroom_engine::settings::{Form, Setting};

use super::fields::{At, Fields, KeyReason, Reasons, at, each, pairs, text, texts};
use super::file_mode;
use super::problem::Problems;
use super::write_yaml::{self, Map};
use super::yaml_tree::{Node, Value};
use crate::setting_text;

/// What a map and the maps below it can contain. Each key is a path, such as `deploy.mode`.
pub struct Keys<O: 'static> {
    pub settings: Vec<(&'static str, &'static Setting<O>)>,
    pub ignored: Reasons<'static>,
    pub refused: Reasons<'static>,
}

impl<O> Keys<O> {
    pub fn of(settings: &'static [Setting<O>], ignored: Reasons<'static>, refused: Reasons<'static>) -> Self {
        let settings = settings.iter().filter(|setting| !setting.key.is_empty());
        Self { settings: settings.map(|setting| (setting.key, setting)).collect(), ignored, refused }
    }

    /// Reads the settings below `path`, which is empty or ends with a dot. The caller takes other keys, and then calls
    /// [`Keys::finish`].
    pub fn read(&self, path: &str, fields: &mut Fields<'_, '_>, to: &mut O) {
        let mut groups = BTreeSet::new();
        for (key, setting) in &self.settings {
            let Some(key) = key.strip_prefix(path) else { continue };
            match key.split_once('.') {
                None => drop(fields.read(key, |node, what, problems| value(&setting.form, node, what, to, problems))),
                Some((group, _)) if groups.insert(group) => {
                    if let Some(mut inner) = fields.below(group) {
                        let path = format!("{path}{group}.");
                        self.read(&path, &mut inner, to);
                        self.finish(&path, inner);
                    }
                }
                Some(_) => {}
            }
        }
    }

    /// Notes the keys without effect, and refuses all that were not taken.
    pub fn finish(&self, path: &str, mut fields: Fields<'_, '_>) {
        let below = |keys: Reasons<'static>| -> Vec<KeyReason> {
            let keys = each(keys).filter_map(|row| Some(KeyReason { keys: row.keys.strip_prefix(path)?, ..row }));
            keys.filter(|row| !row.keys.contains('.')).collect()
        };
        fields.ignore(&below(self.ignored));
        fields.refuse_rest(&below(self.refused));
    }

    /// Reads a map that contains nothing else.
    pub fn read_all(&self, mut fields: Fields<'_, '_>, to: &mut O) {
        self.read("", &mut fields, to);
        self.finish("", fields);
    }
}

pub fn value<O>(form: &Form<O>, node: &Node, what: &str, to: &mut O, problems: &mut Problems) {
    let written = match (form, &node.value) {
        // Read by others, because a variable can have its value elsewhere, and other parts of the file matter.
        (Form::Environment(_) | Form::Part(_), _) => return,
        (Form::Command(list), Value::List(_)) => {
            *list(to) = texts(node, what, problems).into_iter().map(|word| word.value).collect();
            return;
        }
        (Form::Test(list), Value::List(_)) => {
            *list(to) = test(node, what, problems);
            return;
        }
        (Form::Ulimits(_), Value::Map(entries)) => {
            let limit = |entry: &super::yaml_tree::Entry| {
                let limits = limits(&entry.node, &format!("{what}.{}", entry.key), problems)?;
                Some(At { place: entry.place.clone(), value: format!("{}={limits}", entry.key) })
            };
            entries.iter().filter_map(limit).collect()
        }
        (Form::Pairs(_) | Form::Labels(_) | Form::LogOptions(_), _) | (Form::Hosts(_), Value::Map(_)) => {
            let pairs = pairs(node, what, problems).into_iter();
            let text = |key: String, value: Option<String>| format!("{key}={}", value.unwrap_or_default());
            pairs.map(|(key, at)| At { place: at.place, value: text(key, at.value) }).collect()
        }
        (Form::Permissions(_), _) => {
            file_mode::in_octal(node, what, file_mode::FOLDER_MAX, problems).into_iter().collect()
        }
        (_, Value::List(_)) if form.is_list() => texts(node, what, problems),
        _ => at(node, what, problems).into_iter().collect(),
    };
    for written in written {
        if let Err(error) = setting_text::put(form, &written.value, to) {
            problems.refuse(&written.place, format!("{what}: {error}"));
        }
    }
}

/// The command of a health check, which begins with its type.
fn test(node: &Node, what: &str, problems: &mut Problems) -> Vec<String> {
    let words: Vec<String> = texts(node, what, problems).into_iter().map(|word| word.value).collect();
    let fits = match words.first().map(String::as_str) {
        Some("NONE") => words.len() == 1,
        Some("CMD") => words.len() > 1,
        Some("CMD-SHELL") => words.len() == 2,
        _ => false,
    };
    if !fits {
        let text = format!("{what} must be [CMD, program, ...], [CMD-SHELL, line], [NONE] or one line of text");
        problems.refuse(&node.place, text);
    }
    words
}

/// One number for both limits, or `soft` and `hard`.
fn limits(node: &Node, what: &str, problems: &mut Problems) -> Option<String> {
    let Value::Map(_) = &node.value else {
        return text(node, what, problems);
    };
    let mut fields = Fields::of(node, what, problems);
    let soft = fields.text("soft");
    let hard = fields.text("hard");
    fields.refuse_rest(&[]);
    let both = soft.clone().or(hard.clone())?;
    Some(format!("{}:{}", soft.unwrap_or(both.clone()), hard.unwrap_or(both)))
}

/// Writes the settings that differ from those of a new object.
pub fn write<O: Default + Clone>(settings: &[Setting<O>], of: &O) -> Map {
    let mut map = Map::default();
    let mut of = of.clone();
    for setting in settings.iter().filter(|setting| !setting.key.is_empty()) {
        let written = setting_text::texts(&setting.form, &mut of);
        if !written.is_empty() {
            map.put(setting.key, node(&setting.form, &written, &mut of));
        }
    }
    map
}

fn node<O>(form: &Form<O>, written: &[String], of: &mut O) -> Node {
    match form {
        Form::Text(_) | Form::Signal(_) | Form::Cpus(_) | Form::Span(_) | Form::OptionalSpan(_) | Form::Choice(..) => {
            write_yaml::text(&written.concat())
        }
        Form::Pairs(at) | Form::Labels(at) | Form::LogOptions(at) => write_yaml::pairs(at(of)),
        Form::Ulimits(at) => {
            let mut map = Map::default();
            for limit in at(of) {
                let mut both = Map::default();
                both.put("soft", write_yaml::plain(limit.soft));
                both.put("hard", write_yaml::plain(limit.hard));
                map.put_key(&limit.name, both.node());
            }
            map.node()
        }
        _ if form.is_list() || matches!(form, Form::Command(_) | Form::Test(_)) => {
            write_yaml::list(written.iter().map(|text| write_yaml::text(text)))
        }
        _ => write_yaml::plain(written.concat()),
    }
}
