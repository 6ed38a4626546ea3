//! Grants a secret to a service, as a file in each task, and sends all changes that are staged in the matrix.

use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Grant, GrantChange, UpdateGrantsRequest};
use wardroom_view::format::{self, mode, on_change, service_name};

use super::{Call, Field, Form, Operation, Page, TrackedChange, choice, line, proposal, words};

/// The effects of a rotation on the tasks with the file: the option's value, and its description.
const ON_ROTATION: [(&str, &str); 4] = [
    ("auto", "restart if read only once"),
    ("swap", "no restart"),
    ("restart", "always restart"),
    ("signal", "send a signal"),
];

fn fields(grant: &Grant) -> Vec<Field> {
    let signal = if grant.signal.is_empty() { "SIGHUP" } else { &grant.signal };
    vec![
        line("File", &grant.target).hint("its name below /run/secrets; empty: the secret's name"),
        proposal("Mode", &mode(grant.mode)).hint("permission bits, such as 0400"),
        proposal("Owner", &format!("{}:{}", grant.uid, grant.gid)).hint("uid:gid"),
        choice("On rotation", ON_ROTATION).choose(on_change(grant.on_change())),
        proposal("Signal", signal).only_with("On rotation", "signal"),
    ]
}

/// The grant in the format of `--secret-add`.
fn option(secret: &str, pinned: u32, form: &Form) -> String {
    let version = if pinned == 0 { String::new() } else { format!("@{pinned}") };
    let file = if form.text("File").is_empty() { secret } else { form.text("File") };
    let (uid, gid) = form.text("Owner").split_once(':').unwrap_or((form.text("Owner"), "0"));
    let signal = match form.text("On rotation") {
        "signal" => format!(":{}", form.text("Signal")),
        _ => String::new(),
    };
    let (mode, change) = (form.text("Mode"), form.text("On rotation"));
    format!("source={secret}{version},target={file},uid={uid},gid={gid},mode={mode},on-change={change}{signal}")
}

/// Preselects the service and the secret if they are known. An existing grant is replaced.
pub fn page(view: &ClusterView, service: Option<&str>, secret: Option<&str>) -> Result<Page, String> {
    let named = |mut names: Vec<&str>| {
        names.sort_unstable();
        names.into_iter().map(|name| (name.to_owned(), name.to_owned())).collect::<Vec<_>>()
    };
    let services = named(view.services.values().map(service_name).collect());
    let secrets = named(view.secrets.values().map(|secret| secret.name.as_str()).collect());
    if services.is_empty() || secrets.is_empty() {
        return Err("a grant needs a secret and a service: create them first".to_owned());
    }
    let mut fields = vec![
        choice("Service", services).choose(service.unwrap_or_default()),
        choice("Secret", secrets).choose(secret.unwrap_or_default()),
    ];
    let granted: Vec<(String, Grant)> = view
        .services
        .values()
        .flat_map(|service| {
            service.spec.iter().flat_map(|spec| &spec.grants).map(|it| (service_name(service).to_owned(), it.clone()))
        })
        .collect();
    let known =
        granted.iter().find(|(name, it)| Some(name.as_str()) == service && Some(it.secret_name.as_str()) == secret);
    let usual = Grant { mode: 0o444, ..Grant::default() };
    fields.extend(self::fields(known.map_or(&usual, |(_, grant)| grant)));
    let mut page = Page::new(fields, move |form| {
        let (service, secret) = (form.text("Service"), form.text("Secret"));
        let mut line = words(["service", "update"]);
        let before = granted.iter().find(|(name, it)| name == service && it.secret_name == secret);
        if before.is_some() {
            line.extend(words(["--secret-rm", secret]));
        }
        let pinned = before.map_or(0, |(_, grant)| grant.pinned);
        line.extend(words(["--secret-add", &option(secret, pinned, form), service]));
        line
    });
    page.form.focus = usize::from(service.is_some());
    Ok(page)
}

/// The ids of a service and a secret.
pub type Cell = (String, String);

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
fn changes(edits: &BTreeMap<Cell, Edit>) -> Vec<GrantChange> {
    let mut found: BTreeMap<&str, GrantChange> = BTreeMap::new();
    for ((service, secret), edit) in edits {
        let change = found.entry(service).or_default();
        change.service.clone_from(service);
        match edit {
            Edit::Add(grant) => change.add.push(grant.clone()),
            Edit::Remove => change.remove.push(secret.clone()),
        }
    }
    found.into_values().collect()
}

/// Sends all grant changes that are staged in the matrix in one request.
pub fn staged(edits: &BTreeMap<Cell, Edit>, view: &ClusterView) -> Operation {
    let changes = changes(edits);
    let names = changes.iter().filter_map(|change| view.services.get(&change.service)).map(service_name);
    let names: Vec<&str> = names.collect();
    let title = format!("{} for {}", format::count(edits.len(), "change"), names.join(", "));
    let follow = match names.as_slice() {
        [one] => TrackedChange::Service((*one).to_owned()),
        names => TrackedChange::Done(format!("the secrets of {} services are changed", names.len())),
    };
    let call = Call::UpdateGrants(UpdateGrantsRequest { changes, ..UpdateGrantsRequest::default() });
    Operation::new(title, "change them", call, follow)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_contains_every_service_once() {
        let cell = |service: &str, secret: &str| (service.to_owned(), secret.to_owned());
        let edits = BTreeMap::from([
            (cell("web", "a"), Edit::Remove),
            (cell("web", "b"), Edit::Add(Grant::default())),
            (cell("api", "b"), Edit::Remove),
        ]);
        let found = changes(&edits);
        let shape = found.iter().map(|it| (it.service.as_str(), it.add.len(), it.remove.len()));
        assert_eq!(shape.collect::<Vec<_>>(), [("api", 0, 1), ("web", 1, 1)]);
    }
}
