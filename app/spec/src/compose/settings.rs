//! Reads and writes the settings of a service, a mount or a network in a stack file. The tables in
//! `wardroom_engine::settings` define the key and the type of each setting.

use std::collections::BTreeSet;

use wardroom_api::v1::Ulimit;
use wardroom_engine::settings::{Form, Setting};

use super::fields::{
    Fields, KeyReason, KeyReasons, Located, keys_with_reasons, read_located_text, read_pairs, read_text, read_text_list,
};
use super::file_mode;
use super::problem::Problems;
use super::write_yaml::{MapBuilder, map_node, plain_node, text_list_node, text_node};
use super::yaml_tree::{Entry, Node, Value};
use crate::setting_text;

/// Lists the keys that may appear in the YAML map for an object of type `O`, and says how each is treated. Keys of
/// nested maps are written as paths, such as `deploy.mode`.
pub struct KeyTable<O: 'static> {
    /// Pairs each supported YAML key, written as a path such as `deploy.mode`, with the setting that gets its value.
    pub settings: Vec<(&'static str, &'static Setting<O>)>,
    pub ignored: KeyReasons<'static>,
    pub refused: KeyReasons<'static>,
}

impl<O> KeyTable<O> {
    /// Creates a table from those settings that have a key in stack files.
    pub fn new(settings: &'static [Setting<O>], ignored: KeyReasons<'static>, refused: KeyReasons<'static>) -> Self {
        let settings_with_key = settings.iter().filter(|setting| !setting.key.is_empty());
        Self { settings: settings_with_key.map(|setting| (setting.key, setting)).collect(), ignored, refused }
    }

    /// Reads the settings in `fields`, and in the maps nested in it, into `object`. Afterwards the caller may take
    /// further keys itself, and must then call [`KeyTable::check_remaining`].
    pub fn read_settings(&self, fields: &mut Fields<'_, '_>, object: &mut O) {
        self.read_settings_below("", fields, object);
    }

    /// Finishes reading an object's map. Warns about the keys that wardroom ignores, and reports an error for any other
    /// key that has not been read.
    pub fn check_remaining(&self, fields: Fields<'_, '_>) {
        self.check_remaining_below("", fields);
    }

    /// Reads the settings whose paths start with `prefix` into `object`. `fields` is the map at that path, and `prefix`
    /// is either empty or ends with a dot, as in `deploy.`.
    fn read_settings_below(&self, prefix: &str, fields: &mut Fields<'_, '_>, object: &mut O) {
        let mut visited_maps = BTreeSet::new();
        for (path, setting) in &self.settings {
            let Some(key) = path.strip_prefix(prefix) else { continue };
            if let Some((map_key, _)) = key.split_once('.') {
                // The key is in a nested map, such as `deploy`. One recursive call reads all settings in that map, so
                // make the call only for the first such key.
                let is_first_visit = visited_maps.insert(map_key);
                if is_first_visit && let Some(mut nested_fields) = fields.take_map(map_key) {
                    let nested_prefix = format!("{prefix}{map_key}.");
                    self.read_settings_below(&nested_prefix, &mut nested_fields, object);
                    self.check_remaining_below(&nested_prefix, nested_fields);
                }
            } else if let Some(node) = fields.take(key) {
                read_setting(&setting.form, node, &fields.key_subject(key), object, fields.problems);
            }
        }
    }

    /// Like [`Self::check_remaining`], for the map at the path `prefix`.
    fn check_remaining_below(&self, prefix: &str, mut fields: Fields<'_, '_>) {
        fields.ignore(&keys_directly_below(prefix, self.ignored));
        fields.refuse_remaining_with_reasons(&keys_directly_below(prefix, self.refused));
    }

    /// Reads a map into `object`, and refuses every key that the table does not list.
    pub fn read_whole_map(&self, mut fields: Fields<'_, '_>, object: &mut O) {
        self.read_settings(&mut fields, object);
        self.check_remaining(fields);
    }
}

/// From a table of ignored or refused compose file keys, selects those directly below `prefix`, and removes that
/// prefix. For example, `deploy.` turns `deploy.mode` into `mode`, and omits `deploy.placement.preferences`.
fn keys_directly_below(prefix: &str, rows: KeyReasons<'static>) -> Vec<KeyReason> {
    let mut selected = Vec::new();
    for (path, reason) in keys_with_reasons(rows) {
        if let Some(key) = path.strip_prefix(prefix)
            && !key.contains('.')
        {
            selected.push(KeyReason { keys: key, reason });
        }
    }
    selected
}

/// Reads the value of one setting from a node, and stores it in `object`. `form` gives the type of the setting and
/// access to its field.
pub fn read_setting<O>(form: &Form<O>, node: &Node, subject: &str, object: &mut O, problems: &mut Problems) {
    match (form, &node.value) {
        // Environment variables and lists such as mounts are read by the `schema` module instead, because they depend
        // on the user's environment or on other parts of the file.
        (Form::Environment(_) | Form::Part(_), _) => {}
        (Form::Command(field), Value::List(_)) => *field(object) = read_arguments(node, subject, problems),
        (Form::HealthCommand(field), Value::List(_)) => *field(object) = read_health_test(node, subject, problems),
        _ => {
            for text in read_as_option_values(form, node, subject, problems) {
                if let Err(error) = setting_text::set_value(form, &text.value, object) {
                    problems.refuse(&text.location, format!("{subject}: {error}"));
                }
            }
        }
    }
}

/// Converts the YAML value of a setting to the texts that its command-line option would take, so that the same parser
/// handles both. For example, the map `{a: 1, b: 2}` becomes `a=1` and `b=2`. `form` is the type of the setting. A
/// value of the wrong type is reported and yields no text.
fn read_as_option_values<O>(
    form: &Form<O>,
    node: &Node,
    subject: &str,
    problems: &mut Problems,
) -> Vec<Located<String>> {
    match (form, &node.value) {
        (Form::Ulimits(_), Value::Map(entries)) => {
            entries.iter().filter_map(|entry| read_ulimit(entry, subject, problems)).collect()
        }
        (Form::Pairs(_) | Form::Labels(_) | Form::LogOptions(_), _) | (Form::Hosts(_), Value::Map(_)) => {
            read_pairs(node, subject, problems)
                .into_iter()
                .map(|(key, pair)| Located::new(pair.location, format!("{key}={}", pair.value.unwrap_or_default())))
                .collect()
        }
        (Form::Permissions(_), _) => {
            Vec::from_iter(file_mode::read_as_octal(node, subject, file_mode::DIRECTORY_MAX, problems))
        }
        (_, Value::List(_)) if form.is_list() => read_text_list(node, subject, problems),
        _ => Vec::from_iter(read_located_text(node, subject, problems)),
    }
}

/// Reads a command that is written as a list of arguments.
fn read_arguments(node: &Node, subject: &str, problems: &mut Problems) -> Vec<String> {
    read_text_list(node, subject, problems).into_iter().map(|argument| argument.value).collect()
}

/// Reads the list form of `healthcheck.test`, whose first element says how the other elements are run.
fn read_health_test(node: &Node, subject: &str, problems: &mut Problems) -> Vec<String> {
    let arguments = read_arguments(node, subject, problems);
    let is_valid = match arguments.first().map(String::as_str) {
        Some("NONE") => arguments.len() == 1,
        Some("CMD") => arguments.len() > 1,
        Some("CMD-SHELL") => arguments.len() == 2,
        _ => false,
    };
    if !is_valid {
        let message = format!("{subject} must be [CMD, program, ...], [CMD-SHELL, line], [NONE] or one line of text");
        problems.refuse(&node.location, message);
    }
    arguments
}

/// Reads one entry of `ulimits:`, and returns it as `NAME=LIMIT` or `NAME=SOFT:HARD`.
fn read_ulimit(entry: &Entry, ulimits_subject: &str, problems: &mut Problems) -> Option<Located<String>> {
    let subject = format!("{ulimits_subject}.{}", entry.key);
    let limits = match entry.node.value {
        Value::Map(_) => read_soft_and_hard_limit(&entry.node, &subject, problems)?,
        _ => read_text(&entry.node, &subject, problems)?,
    };
    Some(Located::new(entry.location.clone(), format!("{}={limits}", entry.key)))
}

/// Reads a map with the keys `soft` and `hard`, and returns `SOFT:HARD`. If only one is given, it is used for both.
fn read_soft_and_hard_limit(node: &Node, subject: &str, problems: &mut Problems) -> Option<String> {
    let mut fields = Fields::nested(node, subject, problems);
    let soft = fields.take_text("soft");
    let hard = fields.take_text("hard");
    fields.refuse_remaining();
    match (soft, hard) {
        (Some(soft), Some(hard)) => Some(format!("{soft}:{hard}")),
        (Some(limit), None) | (None, Some(limit)) => Some(format!("{limit}:{limit}")),
        (None, None) => None,
    }
}

/// Builds a YAML map with those settings of `object` that have a key in stack files and differ from their defaults.
pub fn write_settings<O: Default + Clone>(settings: &[Setting<O>], object: &O) -> MapBuilder {
    // The accessors of the settings need a mutable object, even for reading.
    let mut object = object.clone();
    let mut map = MapBuilder::default();
    for setting in settings.iter().filter(|setting| !setting.key.is_empty()) {
        let texts = setting_text::format_unless_default(&setting.form, &mut object);
        if !texts.is_empty() {
            map.set(setting.key, setting_node(&setting.form, &texts, &mut object));
        }
    }
    map
}

/// Builds the YAML value of a setting. `texts` is its formatted value, which has only one element unless it is a list.
/// Maps are read from `object` instead, which is mutable only because the accessors in [`Form`] require that.
fn setting_node<O>(form: &Form<O>, texts: &[String], object: &mut O) -> Node {
    match form {
        Form::Text(_)
        | Form::Signal(_)
        | Form::Cpus(_)
        | Form::Duration(_)
        | Form::OptionalDuration(_)
        | Form::Choice(..) => text_node(&texts.concat()),
        Form::Pairs(field) | Form::Labels(field) | Form::LogOptions(field) => map_node(field(object)),
        Form::Ulimits(field) => ulimits_node(field(object)),
        Form::Command(_) | Form::HealthCommand(_) => text_list_node(texts),
        _ if form.is_list() => text_list_node(texts),
        // The remaining forms, such as numbers and booleans, are written without quotes.
        _ => plain_node(texts.concat()),
    }
}

fn ulimits_node(ulimits: &[Ulimit]) -> Node {
    let mut limits_by_name = MapBuilder::default();
    for ulimit in ulimits {
        let mut limits = MapBuilder::default();
        limits.set("soft", plain_node(ulimit.soft));
        limits.set("hard", plain_node(ulimit.hard));
        limits_by_name.set_key(&ulimit.name, limits.into_node());
    }
    limits_by_name.into_node()
}
