//! Creates and rotates secrets.

use wardroom_api::ClusterView;
use wardroom_api::v1::Secret;
use wardroom_api::v1::schedule::Source;
use wardroom_commands::nouns::secret::requests::followed;
use wardroom_view::secrets::next_version;
use wardroom_view::sources;
use wardroom_view::{Capabilities, environments};

use crate::operations::Page;
use crate::operations::form::path;
use crate::operations::form::{
    Choice, FieldRef, Form, Hidden, Line, Switch, choice, hidden, line, number, switch, word_list,
};
use crate::operations::page::words;
use crate::operations::selected::Targets;

/// The length of a value that the leader generates.
const LENGTH: u32 = 32;

/// The kinds of sources that create a value for each request.
const ISSUERS: [&str; 3] = ["certificate", "postgres", "mariadb"];

const SOURCE_LABEL: &str = "New value";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ValueSource {
    Random,
    Typed,
    File,
    /// Only for a new secret.
    AtSource,
}

/// The fields for a new value, which several pages share.
struct ValueFields {
    source: FieldRef<Choice<ValueSource>>,
    length: FieldRef<Line>,
    typed: FieldRef<Hidden>,
    path: FieldRef<Line>,
    trim: FieldRef<Switch>,
    store: FieldRef<Choice<String>>,
    store_path: FieldRef<Line>,
}

impl ValueFields {
    fn add(form: &mut Form, default: ValueSource, length: u32, stores: &[&str]) -> Self {
        let sources = [
            (ValueSource::Random, "random"),
            (ValueSource::Typed, "type or paste"),
            (ValueSource::File, "from a file"),
        ];
        let at_source = stores.first().map(|_| (ValueSource::AtSource, "a source"));
        let source = choice(SOURCE_LABEL, sources.into_iter().chain(at_source)).choose(&default);
        let source = form.add(source);
        let length = form.add(
            number("Characters", length)
                .hint("never shown; does not change a password in another system")
                .only_with(&source, &ValueSource::Random),
        );
        let typed = form.add(hidden("Value").only_with(&source, &ValueSource::Typed));
        let path = form.add(path("File", "").required().only_with(&source, &ValueSource::File));
        let trim = form.add(switch("Final newline", false, "remove it").only_with(&source, &ValueSource::File));
        let store = choice("Source", stores.iter().map(|&name| (name.to_owned(), name)));
        let store = form.add(store.only_with(&source, &ValueSource::AtSource));
        let store_path = line("Path", "").required().hint("PATH, or PATH#FIELD");
        let store_path = form.add(store_path.only_with(&source, &ValueSource::AtSource));
        Self { source, length, typed, path, trim, store, store_path }
    }

    /// The same choice as words of the command line.
    fn words(&self, form: &Form) -> Vec<String> {
        match self.source.chosen(form) {
            ValueSource::Random => words(["--generate", self.length.text(form)]),
            ValueSource::Typed => words(["-"]),
            ValueSource::AtSource => {
                words(["--from", &format!("{}:{}", self.store.chosen(form), self.store_path.text(form))])
            }
            ValueSource::File => {
                let trim = if self.trim.is_on(form) { "--trim" } else { "" };
                words([trim, self.path.text(form)])
            }
        }
    }
}

/// The fields for the age at which a value is due. One of them is shown, by the source of the value.
#[derive(Clone, Copy)]
struct AgeFields {
    generated: FieldRef<Line>,
    /// For a source that only stores values.
    stored: FieldRef<Line>,
    /// For a source that issues certificates or accounts, which needs to know their lifetime.
    issued: FieldRef<Line>,
    manual: FieldRef<Line>,
}

impl AgeFields {
    fn add(form: &mut Form, value: &ValueFields, view: &ClusterView) -> Self {
        let names = |issues: bool| -> Vec<String> {
            let found = sources::Source::all(view).into_iter().filter(|it| ISSUERS.contains(&it.kind()) == issues);
            found.map(|source| source.name().to_owned()).collect()
        };
        let optional = || line("Rotate after", "").hint("such as 90d; empty: no auto-rotation");
        let required = line("Rotate after", "").required().hint("required, such as 30d");
        let manual = line("Remind after", "").hint("such as 90d; you rotate it manually");
        Self {
            generated: form.add(optional().only_with(&value.source, &ValueSource::Random)),
            stored: form.add(optional().only_with_any(&value.store, &names(false))),
            issued: form.add(required.only_with_any(&value.store, &names(true))),
            manual: form.add(manual.only_with_any(&value.source, &[ValueSource::Typed, ValueSource::File])),
        }
    }

    fn words(self, form: &Form, value: &ValueFields) -> Vec<String> {
        let is_random = *value.source.chosen(form) == ValueSource::Random;
        let fields = [self.generated, self.stored, self.issued, self.manual];
        let shown = fields.into_iter().find(|field| field.is_visible(form));
        match shown.map_or("", |field| field.text(form)) {
            "" => Vec::new(),
            age if is_random => words(["--max-age", age, "--rotate-generate", value.length.text(form)]),
            age => words(["--max-age", age]),
        }
    }
}

pub fn create_page(view: &ClusterView, name: &str) -> Page {
    let mut form = Form::default();
    let is_environment = |wanted: &&str| {
        view.secrets.values().filter_map(environments::variable).any(|variable| variable.environment == *wanted)
    };
    let environment = name.split_once('.').map(|(prefix, _)| prefix).filter(is_environment);
    let labels = environment.map_or_else(String::new, |it| format!("{}={it}", environments::LABEL));
    let default = if environment.is_some() { ValueSource::Typed } else { ValueSource::Random };
    let name = form.add(line("Name", name).required());
    let mut stores: Vec<&str> = view.sources.values().map(sources::name).collect();
    stores.sort_unstable();
    let value = ValueFields::add(&mut form, default, LENGTH, &stores);
    if environment.is_some() {
        // The value comes next. Typed into the name, it would be shown and stored in clear.
        form.focus = 2;
    }
    let labels = form.add(word_list("Labels", &labels).hint("such as tier=1 app=shop"));
    let age = Capabilities::of(view).has_rotation_policies.then(|| AgeFields::add(&mut form, &value, view));
    let typed = value.typed;
    let page = Page::new(form, move |form| {
        let mut line = words(["secret", "create"]);
        for label in labels.words(form) {
            line.extend(["--label".to_owned(), label]);
        }
        if let Some(age) = age {
            line.extend(age.words(form, &value));
        }
        line.push(name.text(form).to_owned());
        line.extend(value.words(form));
        line
    });
    page.titled("New secret").with_value(Some(typed))
}

/// The number of characters, if the managers generate the value, so that any other random one can take its place.
fn generated_length(secret: &Secret) -> Option<u32> {
    if let Some(Source::Generate(length)) = secret.schedule.as_ref().and_then(|it| it.source.as_ref()) {
        return Some(*length);
    }
    let version = secret.current_version().or(secret.versions.last())?;
    version.generated.then_some(version.size)
}

/// How the form of a rotation begins: whether it erases the old value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OldValue {
    /// The operator has typed `--erase-old`.
    Erased,
    /// Erased only if the secret gets its values from a generator or a source.
    ByKindOfSecret,
}

/// A manual value may exist nowhere else. If one of the secrets has such a value, by default none is
/// replaced at random or erased.
pub fn rotate_page(view: &ClusterView, secrets: &Targets<'_, Secret>, old_value: OldValue) -> Page {
    let is_replaceable = |secret: &Secret| followed(secret).is_some() || generated_length(secret).is_some();
    let mut form = Form::default();
    let value = if let Some(follow) = followed(secrets.first()) {
        form.add(choice(SOURCE_LABEL, [((), format!("the current value of {}", follow.from))]));
        None
    } else {
        let default = if secrets.iter().all(is_replaceable) { ValueSource::Random } else { ValueSource::Typed };
        let length = secrets.iter().map(|secret| generated_length(secret).unwrap_or(LENGTH)).max();
        Some(ValueFields::add(&mut form, default, length.unwrap_or(LENGTH), &[]))
    };
    let mut erase_old = Vec::new();
    if secrets.iter().any(|secret| secret.current > 0) {
        let is_wanted = old_value == OldValue::Erased;
        let is_on = is_wanted || secrets.iter().filter(|secret| secret.current > 0).all(is_replaceable);
        let field = |is_on| switch("Old value", is_on, erase_old_text(view, secrets));
        match &value {
            // A manual value may be the wrong one, so by default the way back stays open.
            Some(ValueFields { source, .. }) if is_on && !is_wanted => {
                erase_old.push(form.add(field(true).only_with(source, &ValueSource::Random)));
                erase_old.push(form.add(field(false).only_without(source, &ValueSource::Random)));
            }
            _ => erase_old.push(form.add(field(is_on))),
        }
    }
    let typed = value.as_ref().map(|value| value.typed);
    let targets = secrets.iter().map(|secret| (secret.name.clone(), followed(secret).is_some())).collect();
    let page = Page::for_each(form, targets, move |form, (name, has_source)| {
        let mut line = words(["secret", "rotate", name]);
        if let Some(value) = value.as_ref().filter(|_| !has_source) {
            line.extend(value.words(form));
        }
        if erase_old.iter().any(|field| field.is_visible(form) && field.is_on(form)) {
            line.push("--erase-old".to_owned());
        }
        line
    });
    page.with_value(typed)
}

/// Names the versions, if they are the same for all secrets.
fn erase_old_text(view: &ClusterView, secrets: &Targets<'_, Secret>) -> String {
    let old = secrets.common(|secret| secret.current);
    match old.and_then(|old| Some((old, secrets.common(|secret| next_version(view, secret))?))) {
        Some((old, new)) => format!("erase v{old} everywhere once every task has v{new}; no rollback"),
        None => "erase each old value once every task has the new one".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use wardroom_api::v1::{Follow, Schedule, schedule};
    use wardroom_view::testing;

    use super::*;

    #[test]
    fn a_secret_that_follows_a_source_gets_its_value_from_the_source() {
        let follow = Follow { from: "vault:db".into(), every_ms: 300_000 };
        let secret = Secret {
            schedule: Some(Schedule { source: Some(schedule::Source::Follow(follow)) }),
            ..testing::secret("s", "db")
        };
        let view = ClusterView { secrets: [("s".to_owned(), secret.clone())].into(), ..ClusterView::default() };
        let page = rotate_page(&view, &Targets::one(&secret), OldValue::ByKindOfSecret);
        assert_eq!(page.lines(), [["secret", "rotate", "db"]], "the line gives no value");
    }
}
