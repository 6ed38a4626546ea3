//! Builds the pages that add an external source of values (such as Vault), replace its credentials, and import from it.

use wardroom_api::ClusterView;
use wardroom_view::sources::Source;

use crate::operations::Page;
use crate::operations::form::{Form, choice, hidden, line, path, switch, word_list};
use crate::operations::page::{args, option_args};

const KINDS: [(&str, &str); 8] = [
    ("vault", "Vault or OpenBao"),
    ("aws-sm", "AWS Secrets Manager"),
    ("aws-ssm", "AWS Parameter Store"),
    ("azure-kv", "Azure Key Vault"),
    ("postgres", "PostgreSQL"),
    ("mariadb", "MariaDB"),
    ("certificate", "a CA for services"),
    ("exec", "a program on the managers"),
];
const DATABASES: [&str; 2] = ["postgres", "mariadb"];
const AWS: [&str; 2] = ["aws-sm", "aws-ssm"];
const WITH_PASSWORD: [&str; 3] = ["vault", "postgres", "mariadb"];
const WITH_ADDRESS: [&str; 6] = ["vault", "aws-sm", "aws-ssm", "azure-kv", "postgres", "mariadb"];

/// Returns the display name of a kind of source, such as "PostgreSQL" for `postgres`.
pub fn kind_name(kind: &str) -> &str {
    match KINDS.iter().find(|(id, _)| *id == kind) {
        Some((_, display_name)) => display_name,
        None => kind,
    }
}

/// Builds the page that adds a source. If a source with that name exists, the page replaces its credentials.
pub fn add_page(view: &ClusterView, name: &str) -> Page {
    let existing = Source::all(view).into_iter().find(|source| source.name() == name);
    let (old_kind, old_address) = match &existing {
        Some(source) => (source.kind(), source.address()),
        None => ("", ""),
    };
    let preselected_kind = KINDS.iter().map(|(id, _)| *id).find(|id| *id == old_kind).unwrap_or_default();

    let mut form = Form::default();
    let name = form.add(line("Name", name).required().hint("such as vault"));
    let kind = form.add(choice("Kind", KINDS).choose(&preselected_kind));
    let address = line("Address", old_address).hint("https://HOST:PORT; for a database, HOST:PORT");
    let address = form.add(address.only_with_any(&kind, &WITH_ADDRESS));
    // An `exec` source stores the name of its program as its address.
    let program = line("Program", old_address).required().hint("a file in the managers' hooks directory");
    let program = form.add(program.only_with(&kind, &"exec"));
    let region = form.add(line("Region", "").hint("empty: this machine's AWS region").only_with_any(&kind, &AWS));
    let user = form.add(line("User", "").hint("a user who may create other users").only_with_any(&kind, &DATABASES));
    let role = form.add(line("Role id", "").hint("for AppRole; empty: use a token").only_with(&kind, &"vault"));
    let credentials = hidden("Credentials").hint("token, secret id or password; empty: local credentials");
    let credentials = form.add(credentials.only_with_any(&kind, &WITH_PASSWORD));
    let ca = form.add(path("CA file", "").hint("empty: the managers' system CAs").only_with_any(&kind, &WITH_ADDRESS));
    let no_tls = form.add(switch("Without TLS", false, "for private networks only").only_with_any(&kind, &DATABASES));
    let more_options = word_list("More options", "").hint("as on the command line");
    let more_options = form.add(more_options.only_with_any(&kind, &WITH_ADDRESS));

    let replaces = existing.is_some();
    let page = Page::new(form, move |form| {
        let kind = *kind.chosen(form);
        let mut line = args(["source", "add", name.text(form), kind, if replaces { "--replace" } else { "" }]);
        // The text of an invisible field is empty, so its option is left out.
        line.extend(option_args("--endpoint", address.text(form)));
        line.extend(option_args("--program", program.text(form)));
        line.extend(option_args("--region", region.text(form)));
        line.extend(option_args("--user", user.text(form)));
        line.extend(option_args("--role-id", role.text(form)));
        line.extend(option_args("--ca-file", ca.text(form)));
        // The hidden field is an AppRole's secret id, a Vault token or a database password. It is read from `-`.
        if !role.text(form).is_empty() {
            line.extend(args(["--secret-id-file", "-"]));
        } else if !credentials.secret(form).is_empty() {
            line.extend(args([if kind == "vault" { "--token-file" } else { "--password-file" }, "-"]));
        }
        if no_tls.is_visible(form) && no_tls.is_on(form) {
            line.push("--no-tls".to_owned());
        }
        if more_options.is_visible(form) {
            line.extend(more_options.words(form));
        }
        line
    });
    page.titled(if replaces { "New credentials for a source" } else { "New source" })
        .with_secret_field(Some(credentials))
}

pub fn import_page(source: &str) -> Page {
    let mut form = Form::default();
    let path = form.add(line("Path", "").required().hint("such as kv/shop; imports every value under it"));
    let prefix = form.add(line("Prefix", "").hint("added to the start of each secret name"));
    let owned_source = source.to_owned();
    let page = Page::new(form, move |form| {
        let mut line = args(["source", "import", &format!("{owned_source}:{}", path.text(form))]);
        line.extend(option_args("--prefix", prefix.text(form)));
        line
    });
    page.titled(format!("Import from {source}")).with_slow_plan()
}
