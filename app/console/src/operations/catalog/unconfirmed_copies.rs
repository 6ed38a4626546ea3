//! Writes off copies of a secret whose erasure nobody will confirm.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::{FileRecord, Secret, Service};
use wardroom_view::copies::{self, Copies, swarm};

use crate::operations::form::{Form, choice, line};
use crate::operations::page::words;
use crate::operations::selected::Targets;
use crate::operations::{Page, PageError};

/// A name may be that of a removed secret.
pub fn write_off_page(view: &ClusterView, names: &Targets<'_, str>) -> Result<Page, PageError> {
    if let Some(name) = names.iter().find(|name| hostnames(view, name, view.secret_named(name), |_| true).is_empty()) {
        return Err(PageError::NoUnconfirmedCopy { secret: name.to_owned() });
    }
    let known = hostnames(view, names.first(), view.secret_named(names.first()), |_| true);
    let known = known.into_iter().filter(|hostname| !hostname.is_empty());
    let machines = std::iter::once((None, "all")).chain(known.map(|hostname| (Some(hostname.to_owned()), hostname)));
    let mut form = Form::default();
    let machine = form.add(choice("Machine", machines));
    let reason = form.add(line("Reason", "").hint("for the audit log"));
    Ok(Page::for_each(form, names.to_vec(), move |form, name| {
        let mut line = words(["secret", "write-off"]);
        if let Some(hostname) = machine.chosen(form) {
            line.push(format!("--node={hostname}"));
        }
        if !reason.text(form).is_empty() {
            line.push(format!("--reason={}", reason.text(form)));
        }
        line.push(name.clone());
        line
    }))
}

/// Whether a service puts the secret into a Docker Swarm.
pub fn is_synced(view: &ClusterView, secret_id: &str) -> bool {
    let has_secret = |service: &Service| service.spec.as_ref().is_some_and(|spec| spec.grants_secret(secret_id));
    view.services.values().any(|service| swarm::syncs(service) && has_secret(service))
}

/// Whether the secret has other open copies than those in a Docker Swarm that a service looks after.
pub fn needs_write_off(view: &ClusterView, secret: &Secret) -> bool {
    let is_looked_after = |copy: &FileRecord| swarm::copy_of(copy).is_some() && copies::is_watched(view, copy);
    !hostnames(view, &secret.name, Some(secret), |copy| !is_looked_after(copy)).is_empty()
}

/// The machines that have such open copies of the secret, which may have been removed.
fn hostnames<'a>(
    view: &'a ClusterView,
    secret_name: &str,
    secret: Option<&Secret>,
    is_meant: impl Fn(&FileRecord) -> bool,
) -> BTreeSet<&'a str> {
    let open = view
        .unconfirmed_copies
        .values()
        .filter(|copy| copy.secret_name.eq_ignore_ascii_case(secret_name) && is_meant(copy));
    let mut hostnames: BTreeSet<&str> = open.map(|copy| copies::hostname(view, copy)).collect();
    if let Some(secret) = secret {
        let machines = Copies::of(view, &secret.id, 0).machines;
        hostnames.extend(machines.into_iter().filter(|it| copies::is_removed(view, it)).map(|it| it.hostname.as_str()));
    }
    hostnames
}
