//! Grants a secret to a service, as a file in each task, and sends all changes that are staged in the matrix.

use std::collections::BTreeMap;

use wardroom_api::Word;
use wardroom_api::v1::{Grant, GrantChange, OnChange};
use wardroom_view::format::{self, service_name};

use crate::operations::Request;
use crate::operations::form::{Choice, FieldRef, Form, Line, NewField, choice, line, proposal};
use crate::operations::page::words;
use crate::operations::{ConsoleChange, Operation, Page, PageError, Selected};

/// The effects of a rotation on the tasks with the file.
const ON_ROTATION: [(OnChange, &str); 4] = [
    (OnChange::Auto, "restart unless re-read"),
    (OnChange::Swap, "no restart"),
    (OnChange::Restart, "always restart"),
    (OnChange::Signal, "send a signal"),
];

const DEFAULT_MODE: u32 = 0o444;

/// The fields for the file that the tasks get.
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
        let mode = form.add(proposal("Mode", &format::mode(grant.mode)).hint("permission bits, such as 0400"));
        let owner = form.add(proposal("Owner", &format!("{}:{}", grant.uid, grant.gid)).hint("uid:gid"));
        let on_change = form.add(choice("On rotation", ON_ROTATION).choose(&grant.on_change()));
        let signal = if grant.signal.is_empty() { "SIGHUP" } else { &grant.signal };
        let signal = form.add(proposal("Signal", signal).only_with(&on_change, &OnChange::Signal));
        Self { target, mode, owner, on_change, signal }
    }

    /// The grant in the format of `--secret-add`, without the settings that have their default.
    fn option(&self, form: &Form, secret: &str, pinned: u32) -> String {
        let version = if pinned == 0 { String::new() } else { format!("@{pinned}") };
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
            other => settings.push(format!("on-change={}", other.word())),
        }
        if settings.is_empty() && pinned == 0 {
            return secret.to_owned();
        }
        std::iter::once(format!("source={secret}{version}")).chain(settings).collect::<Vec<_>>().join(",")
    }
}

/// Preselects only the service and the secret of the selected row, so that one key cannot grant a secret to a service
/// that nobody has chosen.
pub fn page(selected: &Selected<'_>) -> Result<Page, PageError> {
    page_with(selected, false)
}

/// The page as lessons expect it, which also proposes a pair without a grant.
pub fn former_page(selected: &Selected<'_>) -> Result<Page, PageError> {
    page_with(selected, true)
}

/// The page replaces only the grant whose settings it has shown.
fn page_with(selected: &Selected<'_>, proposes: bool) -> Result<Page, PageError> {
    let view = selected.view;
    let mut services: Vec<&str> = view.services.values().map(service_name).collect();
    let mut secrets: Vec<&str> = match selected.secret {
        Some(secret) if !proposes => vec![&secret.name],
        _ => view.secrets.values().map(|secret| secret.name.as_str()).collect(),
    };
    services.sort_unstable();
    secrets.sort_unstable();
    let (Some(&first_service), Some(&first_secret)) = (services.first(), secrets.first()) else {
        return Err(PageError::NothingToGrant);
    };
    let grant = |service: &str, secret: &str| {
        view.service_named(service)?.spec.as_ref()?.grants.iter().find(|grant| grant.secret_name == secret)
    };
    let mut secret = selected.secret.map_or("", |secret| secret.name.as_str());
    let mut service = selected.service.map_or("", service_name);
    if proposes && service.is_empty() {
        service = services.iter().copied().find(|name| grant(name, secret).is_none()).unwrap_or(first_service);
    }
    if proposes && secret.is_empty() {
        secret = secrets.iter().copied().find(|name| grant(service, name).is_none()).unwrap_or(first_secret);
    }
    let mut form = Form::default();
    let service_field = form.add(name_choice("Service", &services, service));
    // The title names a secret that the user has selected.
    let has_secret = selected.secret.is_some() && !proposes;
    let secret_field = if has_secret { None } else { Some(form.add(name_choice("Secret", &secrets, secret))) };
    let selected_secret = secret.to_owned();
    form.focus = usize::from(selected.service.is_some());
    let shown = grant(service, secret).cloned();
    let file = FileFields::add(&mut form, shown.as_ref().unwrap_or(&Grant { mode: DEFAULT_MODE, ..Grant::default() }));
    let title = match (secret, service) {
        ("", "") => "Grant a secret to a service".to_owned(),
        ("", service) => format!("Grant a secret to {service}"),
        (secret, _) => format!("Grant {secret} to a service"),
    };
    let shown_service = service.to_owned();
    let page = Page::new(form, move |form| {
        let service = service_field.chosen(form);
        let secret = secret_field.as_ref().map_or(&selected_secret, |field| field.chosen(form));
        let mut line = words(["service", "update"]);
        let replaced = shown.as_ref().filter(|grant| *service == shown_service && grant.secret_name == *secret);
        if replaced.is_some() {
            line.extend(words(["--secret-rm", secret]));
        }
        let pinned = replaced.map_or(0, |grant| grant.pinned);
        line.extend(words(["--secret-add", &file.option(form, secret, pinned), service]));
        line
    });
    Ok(page.titled(title))
}

/// An empty `chosen` leaves the choice to the user.
fn name_choice(label: &'static str, names: &[&str], chosen: &str) -> NewField<Choice<String>> {
    let none = if chosen.is_empty() { Some("") } else { None };
    let options = none.into_iter().chain(names.iter().copied()).map(|name| (name.to_owned(), name));
    choice(label, options).choose(&chosen.to_owned()).required()
}

/// A service and a secret: one cell of the matrix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pair {
    pub service_id: String,
    pub secret_id: String,
}

impl Pair {
    pub fn new(service_id: &str, secret_id: &str) -> Self {
        Self { service_id: service_id.to_owned(), secret_id: secret_id.to_owned() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    Add(Grant),
    Remove,
}

impl Edit {
    /// The grant that the cell would contain.
    pub fn grant(&self) -> Option<&Grant> {
        match self {
            Self::Add(grant) => Some(grant),
            Self::Remove => None,
        }
    }
}

/// Groups the edits by service, because a request may contain each service only once.
fn changes(edits: &BTreeMap<Pair, Edit>) -> Vec<GrantChange> {
    let mut found: BTreeMap<&str, GrantChange> = BTreeMap::new();
    for (Pair { service_id, secret_id }, edit) in edits {
        let change = found.entry(service_id).or_default();
        change.service.clone_from(service_id);
        match edit {
            Edit::Add(grant) => change.add.push(grant.clone()),
            Edit::Remove => change.remove.push(secret_id.clone()),
        }
    }
    found.into_values().collect()
}

pub fn staged_page() -> Page {
    Page::of_console_change(ConsoleChange::Staged, Vec::new()).titled("Change access to secrets")
}

/// Sends all grant changes that are staged in the matrix in one request.
pub fn staged(edits: &BTreeMap<Pair, Edit>) -> Operation {
    Operation::of_services(Request::Grants(changes(edits)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_contains_every_service_once() {
        let edits = BTreeMap::from([
            (Pair::new("web", "a"), Edit::Remove),
            (Pair::new("web", "b"), Edit::Add(Grant::default())),
            (Pair::new("api", "b"), Edit::Remove),
        ]);
        let found = changes(&edits);
        let shape = found.iter().map(|it| (it.service.as_str(), it.add.len(), it.remove.len()));
        assert_eq!(shape.collect::<Vec<_>>(), [("api", 0, 1), ("web", 1, 1)]);
    }
}
