//! Changes the labels of a secret, its maximum age, its expiry date, its retire hook, and how many old versions it
//! keeps.

use wardroom_api::ClusterView;
use wardroom_api::v1::Secret;
use wardroom_api::v1::schedule::Source;
use wardroom_spec::duration;
use wardroom_view::{Capabilities, secrets, time};

use crate::operations::Page;
use crate::operations::form::{FieldRef, Form, Line, Switch, number, proposal, switch, word_list};
use crate::operations::page::words;

/// The length of the values that a new schedule generates, if that of the current value is not known.
const LENGTH: u32 = 32;

/// The fields that a Docker Swarm does not have.
struct PolicyFields {
    max_age: FieldRef<Line>,
    ends: FieldRef<Line>,
    /// Only for a secret that has a schedule, or whose value was generated.
    is_automatic: Option<FieldRef<Switch>>,
    /// Only for a secret that is rotated for its age.
    hours: Option<FieldRef<Line>>,
    keep: FieldRef<Line>,
    retire_hook: FieldRef<Line>,
}

fn age_text(secret: &Secret) -> String {
    if secret.max_age_ms == 0 { String::new() } else { duration::text(secret.max_age_ms) }
}

fn end_text(secret: &Secret) -> String {
    secrets::ends_at_ms(secret).map(time::date).unwrap_or_default()
}

fn hook_text(secret: &Secret) -> &str {
    secret.retire_hook.as_ref().map_or("", |hook| &hook.name)
}

impl PolicyFields {
    fn add(form: &mut Form, secret: &Secret) -> Self {
        let max_age = form.add(proposal("Maximum age", &age_text(secret)).hint("such as 90d; empty: none"));
        let renewal = match secret.schedule.as_ref().and_then(|schedule| schedule.source.as_ref()) {
            Some(Source::Follow(follow)) => Some(format!("sync from {}", follow.from)),
            Some(Source::Hook(name)) => Some(format!("run the hook {name} at the maximum age")),
            None if !secret.current_version().is_some_and(|version| version.generated) => None,
            Some(Source::Generate(_)) | None => Some("generate a new value at the maximum age".to_owned()),
        };
        let is_automatic = renewal.map(|text| form.add(switch("Automatic", secret.schedule.is_some(), text)));
        let hours = proposal("Hours", &secret.rotate_hours).hint("such as 02:00-05:00; empty: any");
        let hours = (secret.due_at_ms > 0).then(|| form.add(hours));
        let keep = form.add(number("Keep", secret.keep_versions).hint("old versions to keep for rollback"));
        let ends = form.add(proposal("Expires", &end_text(secret)).hint("such as 2027-03-01; empty: unknown"));
        let retire_hook = form.add(proposal("Retire hook", hook_text(secret)).hint("revokes old values; empty: none"));
        Self { max_age, ends, is_automatic, hours, keep, retire_hook }
    }

    /// The options for what the user has changed.
    fn words(&self, form: &Form, secret: &Secret) -> Vec<String> {
        let mut line = Vec::new();
        match self.max_age.text(form) {
            same if same == age_text(secret) => {}
            "" => line.extend(words(["--max-age", "0"])),
            age => line.extend(words(["--max-age", age])),
        }
        match self.ends.text(form) {
            same if same == end_text(secret) => {}
            "" => line.extend(words(["--expires", "never"])),
            end => line.extend(words(["--expires", end])),
        }
        let length = secret.current_version().map_or(LENGTH, |version| version.size);
        match (self.is_automatic.map(|field| field.is_on(form)), secret.schedule.is_some()) {
            (Some(true), false) => line.extend(words(["--rotate-generate", &length.to_string()])),
            (Some(false), true) => line.extend(words(["--rotate-off"])),
            _ => {}
        }
        if let Some(hours) = self.hours.map(|field| field.text(form)).filter(|hours| *hours != secret.rotate_hours) {
            line.extend(words(["--rotate-hours", wardroom_view::alerts::or_any(hours)]));
        }
        match self.retire_hook.text(form) {
            same if same == hook_text(secret) => {}
            "" => line.extend(words(["--retire-off"])),
            name => line.extend(words(["--retire-hook", name])),
        }
        if self.keep.text(form) != secret.keep_versions.to_string() {
            line.extend(words(["--keep", self.keep.text(form)]));
        }
        line
    }
}

pub fn page(view: &ClusterView, secret: &Secret) -> Page {
    let secret = secret.clone();
    let before: Vec<String> = secret.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let mut form = Form::default();
    let policy = Capabilities::of(view).has_rotation_policies.then(|| PolicyFields::add(&mut form, &secret));
    let quoted: Vec<_> = before.iter().map(|label| wardroom_commands::advice::quoted(label)).collect();
    let labels = form.add(word_list("Labels", &quoted.join(" ")).hint("such as tier=1 app=shop"));
    let title = format!("Edit {}", secret.name);
    let page = Page::new(form, move |form| {
        let mut line = words(["secret", "update"]);
        line.extend(policy.iter().flat_map(|policy| policy.words(form, &secret)));
        let after = labels.words(form);
        let is_kept = |key: &&String| after.iter().any(|label| label.split('=').next() == Some(key));
        line.extend(
            after.iter().filter(|label| !before.contains(label)).flat_map(|label| words(["--label-add", label])),
        );
        line.extend(secret.labels.keys().filter(|key| !is_kept(key)).flat_map(|key| words(["--label-rm", key])));
        line.push(secret.name.clone());
        line
    });
    page.titled(title).editing()
}
