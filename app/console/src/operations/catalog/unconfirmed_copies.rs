//! Builds the page that writes off unconfirmed copies of a secret. Such a copy is on a machine that will never confirm
//! its erasure, such as a removed node. Writing it off tells the cluster to stop reporting it.

use std::collections::BTreeSet;

use wardroom_api::v1::{FileRecord, Secret};
use wardroom_api::{ClusterView, VersionScope};
use wardroom_view::copies::{self, Copies, swarm};

use crate::operations::form::{Form, choice, line};
use crate::operations::page::args;
use crate::operations::selected::Targets;
use crate::operations::{Page, PageError};

/// Builds the page for `secret write-off`. The names may include secrets that have been removed.
pub fn write_off_page(view: &ClusterView, names: &Targets<'_, str>) -> Result<Page, PageError> {
    if let Some(name) = names.iter().find(|name| hosts_to_write_off(view, name).is_empty()) {
        return Err(PageError::NoUnconfirmedCopy { secret: name.to_owned() });
    }

    // With several secrets, only the machines of the first are offered individually. A machine whose hostname is not
    // known cannot be named in `--node`, so only "all" covers it.
    let mut machines = vec![(None, "all")];
    for hostname in hosts_to_write_off(view, names.first()) {
        if !hostname.is_empty() {
            machines.push((Some(hostname.to_owned()), hostname));
        }
    }
    let mut form = Form::default();
    let machine = form.add(choice("Machine", machines));
    let reason = form.add(line("Reason", "").hint("for the audit log"));

    Ok(Page::for_each(form, names.to_vec(), move |form, name| {
        let mut line = args(["secret", "write-off"]);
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

/// Whether the secret is granted to a service that copies its secrets into a Docker Swarm.
pub fn is_synced(view: &ClusterView, secret_id: &str) -> bool {
    let mut syncing_services = view.services.values().filter(|service| swarm::is_sync_service(service));
    syncing_services.any(|service| service.spec.as_ref().is_some_and(|spec| spec.grants_secret(secret_id)))
}

/// Whether machines may still have copies of the secret whose erasure nobody will confirm, so that an operator has to
/// dismiss them with `secret write-off`. A copy in a Docker Swarm does not count while a service that syncs secrets
/// there can still confirm its erasure.
pub fn needs_write_off(view: &ClusterView, secret: &Secret) -> bool {
    !hosts_with_copies(view, &secret.name, Some(secret), |copy| !is_confirmable_swarm_copy(view, copy)).is_empty()
}

fn is_confirmable_swarm_copy(view: &ClusterView, copy: &FileRecord) -> bool {
    swarm::copy_of(copy).is_some() && copies::can_confirm_erasure(view, copy)
}

fn hosts_to_write_off<'a>(view: &'a ClusterView, secret_name: &str) -> BTreeSet<&'a str> {
    hosts_with_copies(view, secret_name, view.secret_named(secret_name), |_| true)
}

/// Returns the hostnames of the machines that may still have the secret's value, with no erasure confirmed.
///
/// These are the hosts of the unconfirmed copies that pass `include_copy`, and the removed machines that may have kept
/// the value. `secret` is `None` if the secret itself has been removed.
fn hosts_with_copies<'a>(
    view: &'a ClusterView,
    secret_name: &str,
    secret: Option<&Secret>,
    include_copy: impl Fn(&FileRecord) -> bool,
) -> BTreeSet<&'a str> {
    let mut hostnames = BTreeSet::new();
    for copy in view.unconfirmed_copies.values() {
        if copy.secret_name.eq_ignore_ascii_case(secret_name) && include_copy(copy) {
            hostnames.insert(copies::hostname(view, copy));
        }
    }
    if let Some(secret) = secret {
        for machine in Copies::find(view, &secret.id, VersionScope::All).suspect_machines {
            if copies::is_machine_removed(view, machine) {
                hostnames.insert(machine.hostname.as_str());
            }
        }
    }
    hostnames
}
