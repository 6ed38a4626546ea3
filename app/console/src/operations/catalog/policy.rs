//! Changes the labels of a secret, its maximum age, its expiry date, its retire hook, and how many old versions it
//! keeps.

use wardroom_api::ClusterView;
use wardroom_api::v1::Secret;
use wardroom_api::v1::schedule::Source;
use wardroom_spec::duration;
use wardroom_view::{Capabilities, secrets, time};

use crate::operations::Page;
use crate::operations::form::{FieldRef, Form, Line, Switch, number, proposed_line, switch, word_list};
use crate::operations::page::args;

/// The length of generated values when the user turns on automatic rotation. It applies only if the secret has no
/// current value whose length could be kept.
const DEFAULT_LENGTH: u32 = 32;

/// The fields for a secret's rotation policy, which a Docker Swarm does not support.
struct PolicyFields {
    max_age: FieldRef<Line>,
    expires: FieldRef<Line>,
    /// The switch for automatic rotation. `None` unless the secret has a rotation schedule or a generated value.
    is_automatic: Option<FieldRef<Switch>>,
    /// The field for the hours of the day in which the secret may be rotated. `None` if no rotation is ever due.
    hours: Option<FieldRef<Line>>,
    keep: FieldRef<Line>,
    retire_hook: FieldRef<Line>,
    /// `None` unless the secret is a database account or a key with a retire hook.
    retire_after: Option<FieldRef<Line>>,
}

fn max_age_text(secret: &Secret) -> String {
    if secret.max_age_ms == 0 { String::new() } else { duration::format(secret.max_age_ms) }
}

fn expiry_text(secret: &Secret) -> String {
    secrets::expires_at_ms(secret).map_or_default(time::date_and_time)
}

fn retire_after_text(secret: &Secret) -> String {
    duration::format(wardroom_view::credentials::retire_after_ms(secret))
}

fn retire_hook_name(secret: &Secret) -> &str {
    match &secret.retire_hook {
        Some(hook) => &hook.name,
        None => "",
    }
}

/// Describes how the secret is, or could be, rotated automatically. `None` if it has no schedule and its value was not
/// generated.
fn automatic_rotation_text(secret: &Secret) -> Option<String> {
    let is_generated = secret.current_version().is_some_and(|version| version.generated);
    match secret.schedule.as_ref().and_then(|schedule| schedule.source.as_ref()) {
        Some(Source::Follow(follow)) => Some(format!("sync from {}", follow.from)),
        Some(Source::Hook(name)) => Some(format!("run the hook {name} at the maximum age")),
        None if !is_generated => None,
        Some(Source::Generate(_)) | None => Some("generate a new value at the maximum age".to_owned()),
    }
}

impl PolicyFields {
    fn add(form: &mut Form, secret: &Secret) -> Self {
        let max_age = form.add(proposed_line("Maximum age", &max_age_text(secret)).hint("such as 90d; empty: none"));
        let is_automatic =
            automatic_rotation_text(secret).map(|text| form.add(switch("Automatic", secret.schedule.is_some(), text)));
        let hours = proposed_line("Hours", &secret.rotate_hours).hint("such as 02:00-05:00; empty: any");
        // The hours restrict when a due rotation may start, so they are offered only if one will become due.
        let has_due_date = secret.due_at_ms > 0;
        let hours = has_due_date.then(|| form.add(hours));
        let keep = form.add(number("Keep", secret.keep_versions).hint("old versions to keep for rollback"));
        let expires =
            form.add(proposed_line("Expires", &expiry_text(secret)).hint("such as 2027-03-01; empty: unknown"));
        let retire_hook =
            form.add(proposed_line("Retire hook", retire_hook_name(secret)).hint("revokes old values; empty: none"));
        let retire_after =
            proposed_line("Retire after", &retire_after_text(secret)).hint("the time for a rollback, or 0");
        let retire_after = (!secret.credentials.is_empty()).then(|| form.add(retire_after));
        Self { max_age, expires, is_automatic, hours, keep, retire_hook, retire_after }
    }

    /// Returns the options of `secret update` for the fields that differ from the secret's current settings.
    fn to_args(&self, form: &Form, secret: &Secret) -> Vec<String> {
        let mut line = Vec::new();

        let max_age = self.max_age.text(form);
        if max_age != max_age_text(secret) {
            line.extend(args(["--max-age", if max_age.is_empty() { "0" } else { max_age }]));
        }

        let expires = self.expires.text(form);
        if expires != expiry_text(secret) {
            line.extend(args(["--expires", if expires.is_empty() { "never" } else { expires }]));
        }

        if let Some(is_automatic) = self.is_automatic {
            let was_automatic = secret.schedule.is_some();
            if is_automatic.is_on(form) && !was_automatic {
                let length = secret.current_version().map_or(DEFAULT_LENGTH, |version| version.size);
                line.extend(args(["--rotate-generate", &length.to_string()]));
            } else if !is_automatic.is_on(form) && was_automatic {
                line.extend(args(["--rotate-off"]));
            }
        }

        if let Some(hours) = self.hours
            && hours.text(form) != secret.rotate_hours
        {
            line.extend(args(["--rotate-hours", wardroom_view::alerts::setting_or_any(hours.text(form))]));
        }

        let hook = self.retire_hook.text(form);
        if hook != retire_hook_name(secret) {
            line.extend(if hook.is_empty() { args(["--retire-off"]) } else { args(["--retire-hook", hook]) });
        }

        if let Some(wait) = self.retire_after
            && wait.text(form) != retire_after_text(secret)
        {
            line.extend(args(["--retire-after", wait.text(form)]));
        }
        if self.keep.text(form) != secret.keep_versions.to_string() {
            line.extend(args(["--keep", self.keep.text(form)]));
        }
        line
    }
}

/// Builds the page that edits a secret's rotation policy and labels. Its command has only the settings that the user
/// has changed.
pub fn page(view: &ClusterView, secret: &Secret) -> Page {
    let secret = secret.clone();
    let old_labels: Vec<String> = secret.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();

    let mut form = Form::default();
    let has_policy = Capabilities::of(view).has_rotation_policies;
    let policy = has_policy.then(|| PolicyFields::add(&mut form, &secret));
    let quoted_labels: Vec<_> = old_labels.iter().map(|label| wardroom_commands::advice::quoted(label)).collect();
    let labels = form.add(word_list("Labels", &quoted_labels.join(" ")).hint("such as tier=1 app=shop"));

    let title = format!("Edit {}", secret.name);
    let page = Page::new(form, move |form| {
        let mut line = args(["secret", "update"]);
        if let Some(policy) = &policy {
            line.extend(policy.to_args(form, &secret));
        }
        let new_labels = labels.words(form);
        for label in new_labels.iter().filter(|label| !old_labels.contains(label)) {
            line.extend(args(["--label-add", label]));
        }
        for key in secret.labels.keys() {
            let is_still_listed = new_labels.iter().any(|label| label.split('=').next() == Some(key));
            if !is_still_listed {
                line.extend(args(["--label-rm", key]));
            }
        }
        line.push(secret.name.clone());
        line
    });
    page.titled(title).requiring_change()
}
