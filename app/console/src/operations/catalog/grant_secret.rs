//! Builds the page that grants a secret to a service, and the page that applies the edits which the user has collected
//! in the grant matrix (the grid of services and secrets).

use std::collections::BTreeMap;

use wardroom_api::v1::{Grant, GrantChange, OnChange};
use wardroom_api::{ClusterView, Labeled};
use wardroom_view::format::{self, service_name, stack_name};
use wardroom_view::order::Natural;
use wardroom_view::{Backend, Capabilities, grants};

use super::{edit_config, services};
use crate::operations::Request;
use crate::operations::form::{Choice, FieldRef, Form, Item, Line, choice, line, objects, proposed_line};
use crate::operations::page::args;
use crate::operations::{ConsoleChange, Operation, Page, PageError, Selected};

/// The choices for what happens to a service's tasks when the granted secret is rotated, each with its label.
const ON_ROTATION: [(OnChange, &str); 4] = [
    (OnChange::Auto, "restart unless re-read"),
    (OnChange::Swap, "no restart"),
    (OnChange::Restart, ALWAYS_RESTART),
    (OnChange::Signal, "send a signal"),
];

const ALWAYS_RESTART: &str = "always restart";
const HAS_IT: &str = "has it already";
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
    /// Adds the fields with the settings of an existing grant. For a new grant, they are folded.
    fn add(form: &mut Form, existing: Option<&Grant>, view: &ClusterView) -> Self {
        let default_grant = Grant { mode: DEFAULT_MODE, ..Grant::default() };
        let grant = existing.unwrap_or(&default_grant);
        let first_index = form.fields.len();
        let target = form.add(line("File", &grant.target).hint("name in /run/secrets; empty: the secret's name"));
        let mode = proposed_line("Mode", &format::mode(grant.mode)).hint("permission bits, such as 0400");
        let mode = form.add(mode.required().with_rule(check_mode));
        let owner = proposed_line("Owner", &format!("{}:{}", grant.uid, grant.gid)).hint("uid:gid");
        let owner = form.add(owner.required().with_rule(check_owner));
        let can_swap = Capabilities::of(view).changes_files_in_place;
        let options = if can_swap { &ON_ROTATION[..] } else { &[(OnChange::Auto, ALWAYS_RESTART)] };
        let on_change = form.add(choice("On rotation", options.iter().copied()).choose(&grant.on_change()));
        let signal = if grant.signal.is_empty() { "SIGHUP" } else { &grant.signal };
        let signal = form.add(proposed_line("Signal", signal).only_with(&on_change, &OnChange::Signal));
        for field in &mut form.fields[first_index..] {
            field.is_rare = existing.is_none();
        }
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

fn check_mode(text: &str) -> Result<(), String> {
    u32::from_str_radix(text, 8).map(drop).map_err(|_| "type an octal number, such as 0400".to_owned())
}

fn check_owner(text: &str) -> Result<(), String> {
    let are_numbers = text.splitn(2, ':').all(|id| id.parse::<u32>().is_ok());
    if are_numbers { Ok(()) } else { Err("type the numbers of a user and a group, such as 33:33".to_owned()) }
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

/// Builds the page that grants secrets to services. If there is no service yet, the page offers to start one.
pub fn page(selected: &Selected<'_>) -> Result<Page, PageError> {
    if let Some(secret) = selected.secret.filter(|secret| !edit_config::is_config(secret))
        && selected.view.services.is_empty()
        && Capabilities::of(selected.view).backend == Backend::Wardroom
    {
        return Ok(services::sample_page(&secret.name));
    }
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
    if view.secrets.is_empty() {
        return Err(PageError::NoSecretYet);
    } else if view.services.is_empty() {
        return Err(PageError::NoServiceYet);
    }
    // The names to preselect. An empty name means that the user has to choose.
    let mut secret = selected.secret.map_or_default(|secret| secret.name.clone());
    let mut service = selected.service.map_or_default(service_name).to_owned();
    let proposes_pair = preselection == Preselection::ProposePair;

    let mut form = Form::default();
    let mut add = |label, items: Vec<Item>, name: &mut String| {
        let preselected = items.iter().position(|item| item.label == *name);
        let without_grant = || items.iter().position(|item| !item.is_granted);
        let cursor = preselected.or_else(without_grant).unwrap_or(0);
        if proposes_pair {
            name.clone_from(&items[cursor].label);
        }
        let field = objects(label, items, cursor, preselected.is_some()).required();
        form.add(if proposes_pair { field.single() } else { field })
    };
    let service_field = add("Services", service_items(view, &secret, proposes_pair), &mut service);
    // If the selected row determines the secret, the title names it, and the form needs no field for it.
    let is_secret_fixed = !secret.is_empty() && !proposes_pair;
    let secret_field = (!is_secret_fixed).then(|| add("Secrets", secret_items(view, &service), &mut secret));
    // The service is already chosen, so start on the second field.
    if selected.service.is_some() {
        form.focus = 1;
    }
    let existing_grant = find_grant(view, &service, &secret).cloned();
    let file = FileFields::add(&mut form, existing_grant.as_ref(), view);

    let title = match (secret.as_str(), service.as_str()) {
        ("", "") => "Grant secrets to services".to_owned(),
        ("", service) => format!("Grant secrets to {service}"),
        (secret, _) => format!("Grant {secret}"),
    };
    let page = Page::for_each_chosen(form, service_field, move |form, chosen_service| {
        let mut line = args(["service", "update"]);
        for secret in secret_field.map_or_else(|| vec![secret.as_str()], |field| field.names(form)) {
            // The form was filled from this grant, so the command replaces it.
            let replaced =
                existing_grant.as_ref().filter(|grant| chosen_service == service && grant.secret_name == secret);
            if replaced.is_some() {
                line.extend(args(["--secret-rm", secret]));
            }
            let pinned = replaced.map_or(NOT_PINNED, |grant| grant.pinned);
            line.extend(args(["--secret-add", &file.to_option_value(form, secret, pinned)]));
        }
        line.push(chosen_service.to_owned());
        line
    });
    Ok(page.with_own_wording(title, "grant it"))
}

/// Lists the services by stack, or only by name if `is_flat`, and notes which of them have `secret`. Those come last
/// in their stack.
fn service_items(view: &ClusterView, secret: &str, is_flat: bool) -> Vec<Item> {
    let tasks = grants::ActiveTasks::collect(view, |_| true);
    let items = view.services.values().map(|service| {
        let task_count = format::count(tasks.of_service(&service.id).len(), "task");
        let has_it = grants::of_service(service).iter().any(|grant| grant.secret_name == secret);
        Item {
            label: service_name(service).to_owned(),
            stack: stack_name(service).filter(|_| !is_flat).map(str::to_owned),
            note: if has_it { format!("{task_count}, {HAS_IT}") } else { task_count },
            is_granted: has_it,
        }
    });
    let mut items: Vec<Item> = items.collect();
    items.sort_by_cached_key(|item| {
        (item.stack.clone(), item.is_granted && item.stack.is_some(), Natural(item.label.clone()))
    });
    items
}

/// Lists the secrets by name, and notes which of them `service` has.
pub(super) fn secret_items(view: &ClusterView, service: &str) -> Vec<Item> {
    let mut names: Vec<String> = view.secrets.values().map(|secret| secret.name.clone()).collect();
    names.sort_unstable();
    let mut items: Vec<Item> = names.into_iter().map(Item::new).collect();
    for grant in view.service_named(service).into_iter().flat_map(grants::of_service) {
        if let Ok(index) = items.binary_search_by_key(&&grant.secret_name, |item| &item.label) {
            HAS_IT.clone_into(&mut items[index].note);
            items[index].is_granted = true;
        }
    }
    items
}

fn find_grant<'a>(view: &'a ClusterView, service: &str, secret: &str) -> Option<&'a Grant> {
    let spec = view.service_named(service)?.spec.as_ref()?;
    spec.grants.iter().find(|grant| grant.secret_name == secret)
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
