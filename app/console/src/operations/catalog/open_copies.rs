//! Writes off copies of a secret whose erasure nobody will confirm.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_view::copies::{self, Copies};

use crate::operations::form::{Form, choice, line};
use crate::operations::page::words;
use crate::operations::selected::Targets;
use crate::operations::{Page, PageError};

/// A name may be that of a removed secret.
pub fn write_off_page(view: &ClusterView, names: &Targets<'_, str>) -> Result<Page, PageError> {
    if let Some(name) = names.iter().find(|name| hostnames(view, name).is_empty()) {
        return Err(PageError::NoOpenCopy { secret: name.to_owned() });
    }
    let known = hostnames(view, names.first()).into_iter().filter(|hostname| !hostname.is_empty());
    let machines = std::iter::once((None, "all")).chain(known.map(|hostname| (Some(hostname.to_owned()), hostname)));
    let mut form = Form::default();
    let machine = form.add(choice("Machine", machines));
    let reason = form.add(line("Reason", "").hint("for the audit chain"));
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

/// The machines that have open copies of the secret.
pub fn hostnames<'a>(view: &'a ClusterView, secret_name: &str) -> BTreeSet<&'a str> {
    let open = view.open_copies.values().filter(|copy| copy.secret_name.eq_ignore_ascii_case(secret_name));
    let mut hostnames: BTreeSet<&str> = open.map(|copy| copies::hostname(view, copy)).collect();
    if let Some(secret) = view.secret_named(secret_name) {
        let machines = Copies::of(view, &secret.id, 0).machines;
        hostnames.extend(machines.into_iter().filter(|it| copies::is_removed(view, it)).map(|it| it.hostname.as_str()));
    }
    hostnames
}
