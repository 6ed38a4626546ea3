//! Revokes secrets and versions, and destroys old versions.

use wardroom_api::ClusterView;
use wardroom_api::v1::Secret;
use wardroom_view::format::count;
use wardroom_view::{Capabilities, secrets};

use crate::operations::Page;
use crate::operations::form::{FieldRef, Form, NewField, Switch, choice, number, switch};
use crate::operations::page::{title_of, words};
use crate::operations::selected::Targets;

/// What the page of one secret revokes.
#[derive(PartialEq, Eq)]
enum Scope {
    /// Every version but the current one.
    OldVersions,
    Version(u32),
    WholeSecret,
}

/// The option to destroy old copies. A Docker Swarm has no keys that could be destroyed.
fn shred_field(view: &ClusterView) -> Option<NewField<Switch>> {
    let shred = switch("Disks", false, "also make old logs and snapshots unreadable");
    if Capabilities::of(view).has_master_key { Some(shred) } else { None }
}

fn revoke_line(form: &Form, shred: Option<FieldRef<Switch>>, reference: &str) -> Vec<String> {
    let shred = if shred.is_some_and(|shred| shred.is_on(form)) { "--shred" } else { "" };
    words(["secret", "revoke", shred, reference])
}

/// The page to revoke secrets with all their versions.
pub fn all_versions_page(view: &ClusterView, names: &Targets<'_, str>) -> Page {
    let mut form = Form::default();
    let shred = shred_field(view).map(|field| form.add(field));
    Page::for_each(form, names.to_vec(), move |form, name| revoke_line(form, shred, name))
}

/// Whether a version is named whose value does not exist. It gets no form: the leader says why it cannot be revoked.
pub fn is_gone(view: &ClusterView, secret: &Secret, version: u32) -> bool {
    version > 0 && !secrets::is_encrypted(view, &secret.id, version)
}

/// `version` is the selected version; 0 for none.
pub fn version_page(view: &ClusterView, secret: &Secret, version: u32) -> Page {
    if is_gone(view, secret, version) {
        return Page::of_line(words(["secret", "revoke", &format!("{}@{version}", secret.name)]));
    }
    scope_page(view, secret, &if version == 0 { Scope::WholeSecret } else { Scope::Version(version) })
}

/// The same page, which starts with the old versions if there are any.
pub fn old_versions_page(view: &ClusterView, secret: &Secret) -> Page {
    scope_page(view, secret, &Scope::OldVersions)
}

fn scope_page(view: &ClusterView, secret: &Secret, first: &Scope) -> Page {
    let name = secret.name.clone();
    let users = view.services_granted(&secret.id).count();
    let used = if users == 0 { String::new() } else { format!(", used by {} now", count(users, "service")) };
    let numbers = secret.versions.iter().rev().map(|version| version.number);
    let old: Vec<u32> = numbers
        .filter(|number| secrets::is_encrypted(view, &secret.id, *number) && *number != secret.current)
        .collect();
    let mut options = Vec::new();
    if secret.current > 0 && !old.is_empty() {
        options.push((Scope::OldVersions, "only old versions".to_owned()));
    }
    options.extend(old.iter().map(|number| (Scope::Version(*number), format!("v{number}, an old version"))));
    if secret.current > 0 {
        options.push((Scope::Version(secret.current), format!("v{}{used}", secret.current)));
    }
    options.push((Scope::WholeSecret, format!("all of {name}{used}")));
    let scope = choice("Versions", options).choose(&Scope::WholeSecret).choose(first);
    let mut form = Form::default();
    let scope = form.add(scope);
    let shred = shred_field(view).map(|field| form.add(field.only_without(&scope, &Scope::OldVersions)));
    let page = Page::new(form, move |form| match scope.chosen(form) {
        Scope::OldVersions => words(["secret", "prune", "--keep", "0", &name]),
        Scope::Version(number) => revoke_line(form, shred, &format!("{name}@{number}")),
        Scope::WholeSecret => revoke_line(form, shred, &name),
    });
    page.titled(title_of(&words(["secret", "revoke"])))
}

/// The page to destroy old versions that no task needs.
pub fn prune_page(names: &Targets<'_, str>) -> Page {
    let mut form = Form::default();
    let keep = form.add(number("Keep", 1).hint("how many old versions to keep for a rollback"));
    Page::for_each(form, names.to_vec(), move |form, name| words(["secret", "prune", "--keep", keep.text(form), name]))
}
