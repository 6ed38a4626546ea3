//! Builds the pages that rotate a join token and create a backup.

use wardroom_api::v1::Role;
use wardroom_api::{ClusterView, Labeled};
use wardroom_view::members;

use crate::operations::Page;
use crate::operations::form::{Form, choice, hidden, line, new_path};
use crate::operations::page::{PassphraseFields, args, option_args};

pub fn token_page(role: Role) -> Page {
    let mut form = Form::default();
    let ttl = form.add(line("Expires after", "").hint("such as 1h or 7d; empty: never"));
    let max_uses = form.add(line("Machines", "").hint("how many may join; empty: no limit"));
    Page::new(form, move |form| {
        let mut line = args(["swarm", "join-token", "--rotate"]);
        line.extend(option_args("--ttl", ttl.text(form)));
        line.extend(option_args("--max-uses", max_uses.text(form)));
        line.push(role.label().to_owned());
        line
    })
}

#[derive(PartialEq, Eq)]
enum BackupKey {
    Passphrase,
    Recipients,
}

pub fn backup_page(view: &ClusterView, file: Option<&str>) -> Page {
    let mut form = Form::default();
    let default_file = format!("{}.age", members::cluster_name(view));
    let path = form.add(new_path("File", file.unwrap_or(&default_file)).required().hint("a new file on this machine"));
    let options = [(BackupKey::Passphrase, "a passphrase"), (BackupKey::Recipients, "age recipients")];
    let key = form.add(choice("Encrypt with", options));
    let first = form.add(hidden("Passphrase").only_with(&key, &BackupKey::Passphrase));
    let repeated = hidden("Repeat").hint("a typo would make the backup unreadable");
    let repeated = form.add(repeated.only_with(&key, &BackupKey::Passphrase));
    let recipients = line("Recipients", "")
        .required()
        .with_rule(super::monitoring::backups::check_recipients)
        .hint("age1..., separated by spaces");
    let recipients = form.add(recipients.only_with(&key, &BackupKey::Recipients));

    let page = Page::new(form, move |form| {
        let mut line = args(["backup", "create"]);
        if *key.chosen(form) == BackupKey::Recipients {
            for recipient in recipients.text(form).split_whitespace() {
                line.extend(args(["--recipient", recipient]));
            }
        }
        line.push(path.text(form).to_owned());
        line
    });
    page.with_passphrase(PassphraseFields { first, repeated })
}
