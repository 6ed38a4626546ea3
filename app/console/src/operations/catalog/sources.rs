//! Adds a source or gives it new credentials, and imports its values.

use wardroom_api::ClusterView;
use wardroom_view::sources::Source;

use crate::operations::Page;
use crate::operations::form::{Form, choice, hidden, line, path, switch, word_list};
use crate::operations::page::{option, words};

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

/// The name of a kind, as the field knows it.
pub fn kind_name(kind: &str) -> &str {
    KINDS.iter().find(|(word, _)| *word == kind).map_or(kind, |(_, name)| name)
}

/// With the name of a source that exists, the page replaces its credentials.
pub fn add_page(view: &ClusterView, name: &str) -> Page {
    let known = Source::all(view).into_iter().find(|source| source.name() == name);
    let (known_kind, known_address) = known.as_ref().map_or(("", ""), |source| (source.kind(), source.address()));
    let known_kind = KINDS.iter().map(|(word, _)| *word).find(|word| *word == known_kind).unwrap_or_default();
    let mut form = Form::default();
    let name = form.add(line("Name", name).required().hint("such as vault"));
    let kind = form.add(choice("Kind", KINDS).choose(&known_kind));
    let address = line("Address", known_address).hint("https://HOST:PORT; for a database, HOST:PORT");
    let address = form.add(address.only_with_any(&kind, &WITH_ADDRESS));
    let program = line("Program", known_address).required().hint("a file in the managers' hooks directory");
    let program = form.add(program.only_with(&kind, &"exec"));
    let region = form.add(line("Region", "").hint("empty: this machine's AWS region").only_with_any(&kind, &AWS));
    let user = form.add(line("User", "").hint("a user who may create other users").only_with_any(&kind, &DATABASES));
    let role = form.add(line("Role id", "").hint("for AppRole; empty: use a token").only_with(&kind, &"vault"));
    let credentials = hidden("Credentials").hint("token, secret id or password; empty: local credentials");
    let credentials = form.add(credentials.only_with_any(&kind, &WITH_PASSWORD));
    let ca = form.add(path("CA file", "").hint("empty: the managers' system CAs").only_with_any(&kind, &WITH_ADDRESS));
    let no_tls = form.add(switch("Without TLS", false, "for private networks only").only_with_any(&kind, &DATABASES));
    let more =
        form.add(word_list("More options", "").hint("as on the command line").only_with_any(&kind, &WITH_ADDRESS));
    let replaces = known.is_some();
    let page = Page::new(form, move |form| {
        let kind = *kind.chosen(form);
        let mut line = words(["source", "add", name.text(form), kind, if replaces { "--replace" } else { "" }]);
        let options = [
            ("--endpoint", address),
            ("--program", program),
            ("--region", region),
            ("--user", user),
            ("--role-id", role),
            ("--ca-file", ca),
        ];
        line.extend(options.into_iter().flat_map(|(name, field)| option(name, field.text(form))));
        if !role.text(form).is_empty() {
            line.extend(words(["--secret-id-file", "-"]));
        } else if !credentials.secret(form).is_empty() {
            line.extend(words([if kind == "vault" { "--token-file" } else { "--password-file" }, "-"]));
        }
        line.extend((no_tls.is_visible(form) && no_tls.is_on(form)).then(|| "--no-tls".to_owned()));
        line.extend(more.words(form).into_iter().filter(|_| more.is_visible(form)));
        line
    });
    page.titled(if replaces { "New credentials for a source" } else { "New source" }).with_value(Some(credentials))
}

pub fn import_page(source: &str) -> Page {
    let mut form = Form::default();
    let below = form.add(line("Path", "").required().hint("such as kv/shop; imports every value under it"));
    let prefix = form.add(line("Prefix", "").hint("added to the start of each secret name"));
    let title = format!("Import from {source}");
    let source = source.to_owned();
    let page = Page::new(form, move |form| {
        let mut line = words(["source", "import", &format!("{source}:{}", below.text(form))]);
        line.extend(option("--prefix", prefix.text(form)));
        line
    });
    page.titled(title).with_slow_plan()
}
