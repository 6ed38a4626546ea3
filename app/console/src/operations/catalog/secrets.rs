//! Creates and rotates secrets.

use wardroom_api::ClusterView;
use wardroom_api::v1::Secret;
use wardroom_api::v1::schedule::Source;
use wardroom_commands::nouns::secret::requests::external_source_settings;
use wardroom_view::sources;
use wardroom_view::{Capabilities, environments};

use crate::operations::Page;
use crate::operations::form::path;
use crate::operations::form::{
    Choice, FieldRef, Form, Hidden, Line, NewField, Switch, choice, hidden, line, number, switch, word_list,
};
use crate::operations::page::args;
use crate::operations::selected::Targets;

/// The default length of a value that the leader generates.
const DEFAULT_LENGTH: u32 = 32;

/// The kinds of external source that issue a new value on each request, as opposed to storing values.
const ISSUERS: [&str; 3] = ["certificate", "postgres", "mariadb"];

const SOURCE_LABEL: &str = "New value";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ValueOrigin {
    Random,
    Typed,
    File,
    /// Read from an external source. This is offered only for a new secret.
    ExternalStore,
    /// Created by the secret's rotate hook. This is offered only where it is the default.
    Hook,
}

/// The form fields that say where a secret's new value comes from. The pages for creating and rotating share them.
struct ValueFields {
    origin: FieldRef<Choice<ValueOrigin>>,
    length: FieldRef<Line>,
    typed: FieldRef<Hidden>,
    path: FieldRef<Line>,
    trims_newline: FieldRef<Switch>,
    store: FieldRef<Choice<String>>,
    store_path: FieldRef<Line>,
}

impl ValueFields {
    /// Adds the fields to the form. `stores` are the names of the external sources to offer.
    fn add(form: &mut Form, default: ValueOrigin, length: u32, stores: &[&str]) -> Self {
        let mut options = vec![
            (ValueOrigin::Random, "random"),
            (ValueOrigin::Typed, "type or paste"),
            (ValueOrigin::File, "from a file"),
        ];
        if default == ValueOrigin::Hook {
            options.insert(0, (ValueOrigin::Hook, "its hook"));
        }
        if !stores.is_empty() {
            options.push((ValueOrigin::ExternalStore, "a source"));
        }
        let origin = form.add(choice(SOURCE_LABEL, options).choose(&default));

        let length =
            form.add(number("Characters", length).hint("never shown").only_with(&origin, &ValueOrigin::Random));
        let typed = form.add(hidden("Value").only_with(&origin, &ValueOrigin::Typed));
        let path = form.add(path("File", "").required().only_with(&origin, &ValueOrigin::File));
        let trims_newline =
            form.add(switch("Final newline", false, "remove it").only_with(&origin, &ValueOrigin::File));
        let store = choice("Source", stores.iter().map(|&name| (name.to_owned(), name)));
        let store = form.add(store.only_with(&origin, &ValueOrigin::ExternalStore));
        let store_path = line("Path", "").required().hint("PATH, or PATH#FIELD");
        let store_path = form.add(store_path.only_with(&origin, &ValueOrigin::ExternalStore));
        Self { origin, length, typed, path, trims_newline, store, store_path }
    }

    /// Returns the command-line arguments that say where the value comes from.
    fn to_args(&self, form: &Form) -> Vec<String> {
        match self.origin.chosen(form) {
            ValueOrigin::Random => args(["--generate", self.length.text(form)]),
            ValueOrigin::Typed => args(["-"]),
            ValueOrigin::Hook => Vec::new(),
            ValueOrigin::ExternalStore => {
                args(["--from", &format!("{}:{}", self.store.chosen(form), self.store_path.text(form))])
            }
            ValueOrigin::File if self.trims_newline.is_on(form) => args(["--trim", self.path.text(form)]),
            ValueOrigin::File => args([self.path.text(form)]),
        }
    }
}

/// The fields for a value's maximum age. Only one of them is visible, depending on where the value comes from.
#[derive(Clone, Copy)]
struct AgeFields {
    generated: FieldRef<Line>,
    /// The field to show if the value comes from an external source that stores values, such as Vault.
    stored: FieldRef<Line>,
    /// The maximum-age field that is shown if an external source issues the value, as a certificate or a database
    /// account. It is required, because the source needs to know how long the value should be valid.
    issued: FieldRef<Line>,
    manual: FieldRef<Line>,
}

impl AgeFields {
    /// Adds a maximum-age field for each way to get a secret's value, such as generating or typing it. Only the field
    /// for the way that the user has chosen in `value` is visible.
    fn add(form: &mut Form, value: &ValueFields, view: &ClusterView) -> Self {
        let mut issuing_sources = Vec::new();
        let mut storing_sources = Vec::new();
        for source in sources::Source::all(view) {
            if ISSUERS.contains(&source.kind()) {
                issuing_sources.push(source.name().to_owned());
            } else {
                storing_sources.push(source.name().to_owned());
            }
        }

        let required = line("Rotate after", "").required().hint("required, such as 30d");
        let manual = line("Remind after", "").hint("such as 90d; you rotate it manually").rare();
        Self {
            generated: form.add(optional_age_field().only_with(&value.origin, &ValueOrigin::Random)),
            stored: form.add(optional_age_field().only_with_any(&value.store, &storing_sources)),
            issued: form.add(required.only_with_any(&value.store, &issuing_sources)),
            manual: form.add(manual.only_with_any(&value.origin, &[ValueOrigin::Typed, ValueOrigin::File])),
        }
    }

    /// Returns the options for the maximum age, if one is given. A random value is then also rotated automatically.
    fn to_args(self, form: &Form, value: &ValueFields) -> Vec<String> {
        // The form has one field for each origin of a value, and shows only one of them.
        let fields = [self.generated, self.stored, self.issued, self.manual];
        let Some(visible_field) = fields.into_iter().find(|field| field.is_visible(form)) else { return Vec::new() };
        let age = visible_field.text(form);
        if age.is_empty() {
            Vec::new()
        } else if *value.origin.chosen(form) == ValueOrigin::Random {
            args(["--max-age", age, "--rotate-generate", value.length.text(form)])
        } else {
            args(["--max-age", age])
        }
    }
}

fn optional_age_field() -> NewField<Line> {
    line("Rotate after", "").hint("such as 90d; empty: no auto-rotation").rare()
}

/// For a name such as `prod.API_KEY`, returns `prod` if that environment (a named set of variables) exists.
fn existing_environment<'a>(view: &ClusterView, name: &'a str) -> Option<&'a str> {
    let (prefix, _) = name.split_once('.')?;
    let mut variables = view.secrets.values().filter_map(environments::variable);
    variables.any(|variable| variable.environment == prefix).then_some(prefix)
}

/// Builds the page for `secret create`. For a name such as `prod.API_KEY`, where the environment `prod` exists, the
/// form starts with that environment's label, and asks for a value instead of generating one.
pub fn create_page(view: &ClusterView, name: &str) -> Page {
    let environment = existing_environment(view, name);
    let (labels, default_origin) = match environment {
        Some(environment) => (format!("{}={environment}", environments::LABEL), ValueOrigin::Typed),
        None => (String::new(), ValueOrigin::Random),
    };
    let mut stores: Vec<&str> = view.sources.values().map(sources::name).collect();
    stores.sort_unstable();

    let mut form = Form::default();
    let name = form.add(line("Name", name).required().hint("letters, digits, - _ ."));
    let value = ValueFields::add(&mut form, default_origin, DEFAULT_LENGTH, &stores);
    if environment.is_some() {
        // The name is already filled in, so start on the value (the third field). A user who typed the value into the
        // name field by mistake would have it shown and stored in plaintext.
        form.focus = 2;
    }
    let labels = form.add(word_list("Labels", &labels).hint("such as tier=1 app=shop").rare());
    let has_policy = Capabilities::of(view).has_rotation_policies;
    let age = has_policy.then(|| AgeFields::add(&mut form, &value, view));

    let hidden_field = value.typed;
    let page = Page::new(form, move |form| {
        let mut line = args(["secret", "create"]);
        for label in labels.words(form) {
            line.extend(["--label".to_owned(), label]);
        }
        if let Some(age) = age {
            line.extend(age.to_args(form, &value));
        }
        line.push(name.text(form).to_owned());
        line.extend(value.to_args(form));
        line
    });
    page.titled("New secret").with_secret_field(Some(hidden_field))
}

/// Returns the length of the secret's value if the managers generate it. `None` if the value comes from elsewhere.
fn generated_length(secret: &Secret) -> Option<u32> {
    if let Some(schedule) = &secret.schedule
        && let Some(Source::Generate(length)) = &schedule.source
    {
        return Some(*length);
    }
    let version = secret.current_version().or(secret.versions.last())?;
    version.generated.then_some(version.size)
}

/// Whether a new value for the secret is easy to get, because it is generated or comes from an external source. A value
/// that a person has entered is different: wardroom may hold the only copy.
fn is_replaceable(secret: &Secret) -> bool {
    external_source_settings(secret).is_some() || generated_length(secret).is_some()
}

/// When the page that rotates a secret proposes to erase the old value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum EraseDefault {
    /// Always, because the user has typed `--erase-old`.
    On,
    /// Only if the secret's values are generated or come from an external source.
    OnIfReplaceable,
}

/// Builds the page for `secret rotate`.
///
/// If a person has entered the value of any of these secrets, the page defaults to typing the new value and keeping the
/// old one. Otherwise it defaults to a random value, or to the value of the secret's source.
pub fn rotate_page(secrets: &Targets<'_, Secret>, erase_default: EraseDefault) -> Page {
    let mut form = Form::default();
    // The first secret decides the form for all of them. If it follows a source, there is nothing to choose: the form
    // only names the source, and has no fields for a value.
    let value_fields = if let Some(follow) = external_source_settings(secrets.first()) {
        form.add(choice(SOURCE_LABEL, [((), format!("the current value of {}", follow.from))]));
        None
    } else {
        let default = if secrets.iter().all(|secret| sources::rotate_hook(secret).is_some()) {
            ValueOrigin::Hook
        } else if secrets.iter().all(is_replaceable) {
            ValueOrigin::Random
        } else {
            ValueOrigin::Typed
        };
        let length = secrets.iter().map(|secret| generated_length(secret).unwrap_or(DEFAULT_LENGTH)).max();
        Some(ValueFields::add(&mut form, default, length.unwrap_or(DEFAULT_LENGTH), &[]))
    };
    let erase_choices = add_erase_choices(&mut form, secrets, value_fields.as_ref(), erase_default);

    let hidden_field = value_fields.as_ref().map(|fields| fields.typed);
    let targets =
        secrets.iter().map(|secret| (secret.name.clone(), external_source_settings(secret).is_some())).collect();
    let page = Page::for_each(form, targets, move |form, (name, follows_source)| {
        let mut line = args(["secret", "rotate", name]);
        if !follows_source && let Some(fields) = &value_fields {
            line.extend(fields.to_args(form));
        }
        if erase_choices.iter().any(|erases| erases.is_visible(form) && *erases.chosen(form)) {
            line.push("--erase-old".to_owned());
        }
        line
    });
    page.titled("Rotate").with_secret_field(hidden_field)
}

/// Adds the choice for `--erase-old` to the form, and returns it. Adds nothing if there is no old value to erase.
///
/// The default can depend on where the new value comes from. In that case this adds two choices with different
/// defaults, and only one of them is visible at a time. `value` is `None` if the secret follows a source.
fn add_erase_choices(
    form: &mut Form,
    secrets: &Targets<'_, Secret>,
    value: Option<&ValueFields>,
    erase_default: EraseDefault,
) -> Vec<FieldRef<Choice<bool>>> {
    let secrets_with_value: Vec<&Secret> = secrets.iter().filter(|secret| secret.current > 0).collect();
    if secrets_with_value.is_empty() {
        return Vec::new();
    }
    let field = |erases| choice("Old value", [(true, "erase it"), (false, "keep it for a rollback")]).choose(&erases);
    if erase_default == EraseDefault::On {
        return vec![form.add(field(true))];
    }
    // If a person has entered the old value, the cluster may hold the only copy, so by default it is kept.
    if !secrets_with_value.into_iter().all(is_replaceable) {
        return vec![form.add(field(false))];
    }
    let Some(value) = value else { return vec![form.add(field(true))] };
    // A new value that is typed or read from a file may be wrong, so by default the old one is kept for a rollback.
    vec![
        form.add(field(true).only_with(&value.origin, &ValueOrigin::Random)),
        form.add(field(false).only_without(&value.origin, &ValueOrigin::Random)),
    ]
}

#[cfg(test)]
mod tests {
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
        let page = rotate_page(&Targets::one(&secret), EraseDefault::OnIfReplaceable);
        assert_eq!(page.command_lines(), [["secret", "rotate", "db"]], "the line gives no value");
    }
}
