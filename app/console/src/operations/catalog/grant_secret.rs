//! Builds the page that grants a secret to a service, and the page that applies the edits which the user has collected
//! in the grant matrix (the grid of services and secrets).

use std::collections::BTreeMap;

use wardroom_api::v1::{Grant, GrantChange, OnChange};
use wardroom_api::{ClusterView, Labeled};
use wardroom_view::format::{self, service_name};

use crate::operations::Request;
use crate::operations::form::{Choice, FieldRef, Form, Line, NewField, choice, line, proposed_line};
use crate::operations::page::args;
use crate::operations::{ConsoleChange, Operation, Page, PageError, Selected};

/// The choices for what happens to a service's tasks when the granted secret is rotated, each with its label.
const ON_ROTATION: [(OnChange, &str); 4] = [
    (OnChange::Auto, "restart unless re-read"),
    (OnChange::Swap, "no restart"),
    (OnChange::Restart, "always restart"),
    (OnChange::Signal, "send a signal"),
];

pub const DEFAULT_MODE: u32 = 0o444;
/// The value of [`Grant::pinned`] for a grant that follows the secret's current version.
const NOT_PINNED: u32 = 0;

/// The fields that describe the file in which tasks receive the secret.
struct FileFields {
    target: FieldRef<Line>,
    mode: FieldRef<Line>,
    owner: FieldRef<Line>,
    on_change: FieldRef<Choice<OnChange>>,
    signal: FieldRef<Line>,
}

impl FileFields {
    fn add(form: &mut Form, grant: &Grant) -> Self {
        let target = line("File", &grant.target).hint("name in /run/secrets; empty: the secret's name");
        let target = form.add(target);
        let mode = form.add(proposed_line("Mode", &format::mode(grant.mode)).hint("permission bits, such as 0400"));
        let owner = form.add(proposed_line("Owner", &format!("{}:{}", grant.uid, grant.gid)).hint("uid:gid"));
        let on_change = form.add(choice("On rotation", ON_ROTATION).choose(&grant.on_change()));
        let signal = if grant.signal.is_empty() { "SIGHUP" } else { &grant.signal };
        let signal = form.add(proposed_line("Signal", signal).only_with(&on_change, &OnChange::Signal));
        Self { target, mode, owner, on_change, signal }
    }

    /// Formats the fields as the argument of `--secret-add`, such as `source=db,mode=0400`, leaving out default
    /// settings. `pinned` is the secret version that the grant is fixed to, or `NOT_PINNED`.
    fn to_option_value(&self, form: &Form, secret: &str, pinned: u32) -> String {
        let mut settings = Vec::new();
        let target = self.target.text(form);
        if !target.is_empty() && target != secret {
            settings.push(format!("target={target}"));
        }
        let owner = self.owner.text(form);
        let (uid, gid) = owner.split_once(':').unwrap_or((owner, "0"));
        if (uid, gid) != ("0", "0") {
            settings.push(format!("uid={uid},gid={gid}"));
        }
        let mode = self.mode.text(form);
        if mode != format::mode(DEFAULT_MODE) {
            settings.push(format!("mode={mode}"));
        }
        match self.on_change.chosen(form) {
            OnChange::Auto => {}
            OnChange::Signal => settings.push(format!("on-change=signal:{}", self.signal.text(form))),
            other => settings.push(format!("on-change={}", other.label())),
        }

        if settings.is_empty() && pinned == NOT_PINNED {
            return secret.to_owned();
        }
        let version = if pinned == NOT_PINNED { String::new() } else { format!("@{pinned}") };
        settings.insert(0, format!("source={secret}{version}"));
        settings.join(",")
    }
}

/// Which service and secret a grant page starts with.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Preselection {
    /// Preselect only the service or secret of the selected row. The user must choose the other, so that one careless
    /// key press cannot grant a secret to an arbitrary service.
    SelectedRow,
    /// Preselect both a service and a secret. Whichever the selected row does not supply is picked automatically,
    /// preferring a pair that has no grant yet.
    ProposePair,
}

/// Builds the page that grants a secret to a service.
pub fn page(selected: &Selected<'_>) -> Result<Page, PageError> {
    build_page(selected, Preselection::SelectedRow)
}

/// Builds the grant page with both the service and the secret preselected, as it used to be. Lessons in the old file
/// format 1 replay keys that depend on this.
pub fn legacy_page(selected: &Selected<'_>) -> Result<Page, PageError> {
    build_page(selected, Preselection::ProposePair)
}

/// Builds the grant page. If the preselected service already has a grant of the preselected secret, the form starts
/// with that grant's settings, and the command replaces it.
fn build_page(selected: &Selected<'_>, preselection: Preselection) -> Result<Page, PageError> {
    let view = selected.view;
    let is_secret_fixed = selected.secret.is_some() && preselection == Preselection::SelectedRow;
    let mut services: Vec<&str> = view.services.values().map(service_name).collect();
    let mut secrets: Vec<&str> = match selected.secret {
        Some(secret) if is_secret_fixed => vec![&secret.name],
        _ => view.secrets.values().map(|secret| secret.name.as_str()).collect(),
    };
    services.sort_unstable();
    secrets.sort_unstable();
    let (Some(&first_service), Some(&first_secret)) = (services.first(), secrets.first()) else {
        return Err(PageError::NothingToGrant);
    };

    // The names to preselect. An empty name means that the user has to choose.
    let mut secret = selected.secret.map(|secret| secret.name.as_str()).unwrap_or_default();
    let mut service = selected.service.map(service_name).unwrap_or_default();
    if preselection == Preselection::ProposePair {
        if service.is_empty() {
            let without_grant = services.iter().copied().find(|name| find_grant(view, name, secret).is_none());
            service = without_grant.unwrap_or(first_service);
        }
        if secret.is_empty() {
            let without_grant = secrets.iter().copied().find(|name| find_grant(view, service, name).is_none());
            secret = without_grant.unwrap_or(first_secret);
        }
    }

    let mut form = Form::default();
    let service_field = form.add(name_choice("Service", &services, service));
    // If the selected row determines the secret, the title names it, and the form needs no field for it.
    let secret_field = (!is_secret_fixed).then(|| form.add(name_choice("Secret", &secrets, secret)));
    // The service is already chosen, so start on the second field.
    if selected.service.is_some() {
        form.focus = 1;
    }
    let existing_grant = find_grant(view, service, secret).cloned();
    let default_grant = Grant { mode: DEFAULT_MODE, ..Grant::default() };
    let file = FileFields::add(&mut form, existing_grant.as_ref().unwrap_or(&default_grant));

    let initial_secret = secret.to_owned();
    let initial_service = service.to_owned();
    let page = Page::new(form, move |form| {
        let service = service_field.chosen(form);
        let secret = match &secret_field {
            Some(field) => field.chosen(form),
            None => &initial_secret,
        };
        let mut line = args(["service", "update"]);
        let mut pinned = NOT_PINNED;
        // The form was filled from an existing grant. Replace that grant only if the user has not switched to another
        // service or secret since.
        if let Some(grant) = &existing_grant
            && *service == initial_service
            && grant.secret_name == *secret
        {
            line.extend(args(["--secret-rm", secret]));
            pinned = grant.pinned;
        }
        line.extend(args(["--secret-add", &file.to_option_value(form, secret, pinned), service]));
        line
    });
    Ok(page.titled(page_title(secret, service)))
}

/// Returns the title of the grant page. `secret` and `service` are the preselected names, or empty if there is none.
fn page_title(secret: &str, service: &str) -> String {
    match (secret, service) {
        ("", "") => "Grant a secret to a service".to_owned(),
        ("", service) => format!("Grant a secret to {service}"),
        (secret, _) => format!("Grant {secret} to a service"),
    }
}

fn find_grant<'a>(view: &'a ClusterView, service: &str, secret: &str) -> Option<&'a Grant> {
    let spec = view.service_named(service)?.spec.as_ref()?;
    spec.grants.iter().find(|grant| grant.secret_name == secret)
}

/// A required choice between `names`. If `preselected` is empty, the field starts blank and the user has to choose.
fn name_choice(label: &'static str, names: &[&str], preselected: &str) -> NewField<Choice<String>> {
    let mut options = Vec::new();
    if preselected.is_empty() {
        options.push((String::new(), ""));
    }
    options.extend(names.iter().map(|&name| (name.to_owned(), name)));
    choice(label, options).choose(&preselected.to_owned()).required()
}

/// A service and a secret, which together identify one cell of the grant matrix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GrantCell {
    pub service_id: String,
    pub secret_id: String,
}

impl GrantCell {
    pub fn new(service_id: &str, secret_id: &str) -> Self {
        Self { service_id: service_id.to_owned(), secret_id: secret_id.to_owned() }
    }
}

/// A change that the user has made to one cell of the grant matrix, but has not sent to the cluster yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GrantEdit {
    Add(Grant),
    Remove,
}

impl GrantEdit {
    /// The grant that this edit adds. `None` if it removes one.
    pub fn grant(&self) -> Option<&Grant> {
        match self {
            Self::Add(grant) => Some(grant),
            Self::Remove => None,
        }
    }
}

/// Groups the added and removed grants by service, because a request may contain each service only once.
fn changes(edits: &BTreeMap<GrantCell, GrantEdit>) -> Vec<GrantChange> {
    let mut by_service: BTreeMap<&str, GrantChange> = BTreeMap::new();
    for (GrantCell { service_id, secret_id }, edit) in edits {
        let change = by_service.entry(service_id).or_default();
        change.service.clone_from(service_id);
        match edit {
            GrantEdit::Add(grant) => change.add.push(grant.clone()),
            GrantEdit::Remove => change.remove.push(secret_id.clone()),
        }
    }
    by_service.into_values().collect()
}

pub fn staged_page() -> Page {
    Page::from_console_change(ConsoleChange::GrantEdits, Vec::new()).titled("Change access to secrets")
}

/// Creates the operation that sends, in one request, all grants that the user has marked for adding or removing.
pub fn staged_operation(edits: &BTreeMap<GrantCell, GrantEdit>) -> Operation {
    Operation::from_service_request(Request::Grants(changes(edits)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_contains_every_service_once() {
        let edits = BTreeMap::from([
            (GrantCell::new("web", "a"), GrantEdit::Remove),
            (GrantCell::new("web", "b"), GrantEdit::Add(Grant::default())),
            (GrantCell::new("api", "b"), GrantEdit::Remove),
        ]);
        let changes = changes(&edits);
        let shape = changes.iter().map(|change| (change.service.as_str(), change.add.len(), change.remove.len()));
        assert_eq!(shape.collect::<Vec<_>>(), [("api", 0, 1), ("web", 1, 1)]);
    }
}
