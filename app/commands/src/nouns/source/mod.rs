//! `wardroom source`: manages the external stores, databases and CAs that secrets take their values from. A source's
//! credentials are tested first, and then stored as a secret whose name begins with [`SOURCE`].

mod client_files;
mod credentials;
pub mod import;

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use clap::Subcommand;
use serde_json::{Value, json};
use wardroom_api::v1::PlanAction;
use wardroom_api::{SOURCE, v1};
use wardroom_report::{Exit, Report, sanitize};
use wardroom_sources::{Definition, Key, Kind, SslMode};
use wardroom_view::copies;
use wardroom_view::sources::{self, ADDRESS_LABEL, KIND_LABEL};

use crate::arguments::Choice;
use crate::arguments::List;
use crate::arguments::References;
use crate::arguments::choice;
use crate::batch;
use crate::command::{Command, command};
use crate::filter::{Filters, NAMED};
use crate::nouns::source::import::SourceImport;
use crate::output::CreatedKind;
use crate::output::Plan;
use crate::output::{Ask, PlanRefusal};
use crate::output::{Table, natural_order};
use crate::session::{Calls, Session};

#[derive(Debug, Subcommand)]
pub enum Sources {
    Add(Box<SourceAdd>),
    Ls(List),
    #[command(mut_arg("references", |arg| arg.help("Source name, or SOURCE:PATH to test one value")))]
    Test(References),
    Import(SourceImport),
    Ca {
        /// Name of a certificate source
        name: String,
    },
    Rm(References),
}

#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("source", "add", "Add a source, using credentials from this machine").key(":sources n").changing(),
    command("source", "ls", "List sources and the secrets synced from them").key(":sources").alias("list"),
    command("source", "test", "Test a source's credentials, or read a value and show its size").key(":sources t"),
    command("source", "import", "Create a secret for each value under a source path")
        .key(":sources i").changing().asking(),
    command("source", "ca", "Print the CA certificate of a source"),
    command("source", "rm", "Remove sources that no secret uses")
        .key(":sources x").alias("remove").changing().destroying(),
];

pub async fn dispatch(command: &Sources, session: &mut Session) -> Result<(), Report> {
    match command {
        // On a Docker Swarm, `ls` prints a note and an empty list, while the other commands fail.
        Sources::Ls(arguments) => list(arguments, session).await,
        _ if !session.target.capabilities().has_sources => Err(Session::not_on_docker_swarm("sources")),
        Sources::Add(arguments) => add(arguments, session).await,
        Sources::Test(arguments) => test(&arguments.references, session).await,
        Sources::Import(arguments) => import::run(arguments, session).await,
        Sources::Ca { name } => print_certificate(name, session).await,
        Sources::Rm(arguments) => remove(&arguments.references, session).await,
    }
}

const KINDS: &[Choice<Kind>] = &[
    Choice {
        word: "vault",
        help: "Vault or OpenBao, using the credentials of the vault or bao CLI",
        value: Kind::Vault,
    },
    Choice {
        word: "aws-sm",
        help: "AWS Secrets Manager, using credentials from the environment or a profile",
        value: Kind::AwsSm,
    },
    Choice {
        word: "aws-ssm",
        help: "AWS Systems Manager Parameter Store, using credentials from the environment or a profile",
        value: Kind::AwsSsm,
    },
    Choice {
        word: "azure-kv",
        help: "Azure Key Vault, using application credentials from the AZURE_... variables",
        value: Kind::AzureKv,
    },
    Choice { word: "exec", help: "Program in the managers' hooks directory", value: Kind::Exec },
    Choice {
        word: "postgres",
        help: "PostgreSQL; creates credentials for a role, alternating between two accounts",
        value: Kind::Postgres,
    },
    Choice {
        word: "mariadb",
        help: "MariaDB; creates credentials for a role, alternating between two accounts",
        value: Kind::Mariadb,
    },
    Choice { word: "certificate", help: "CA that issues certificates for services", value: Kind::Certificate },
];

const SSLMODES: &[Choice<SslMode>] = &[
    Choice { word: "verify-full", help: "Programs verify the server, and need its CA", value: SslMode::VerifyFull },
    Choice { word: "require", help: "Programs use TLS, but ignore their PGSSLMODE", value: SslMode::Require },
    Choice { word: "omit", help: "Programs use their own settings, or maybe no TLS", value: SslMode::Omit },
];

#[derive(Debug, Args)]
pub struct SourceAdd {
    /// Name of the source, as used in --from NAME:PATH
    pub name: String,
    /// Kind of source
    #[arg(value_name = "KIND", value_parser = choice(KINDS))]
    pub kind: Kind,
    #[arg(
        long,
        value_name = "URL|HOST",
        help = "Set the source's address, e.g. https://vault.example:8200, or HOST:PORT for a database"
    )]
    pub endpoint: Option<String>,
    /// Trust only the CA certificates in this file
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// Vault: set the namespace
    #[arg(long, value_name = "NAME")]
    pub namespace: Option<String>,
    /// Vault: set the KV engine version, if it cannot be detected with these credentials
    #[arg(long, value_name = "VERSION", value_parser = ["1", "2"])]
    pub kv: Option<String>,
    /// Vault: read the token from a file (- for stdin)
    #[arg(long, value_name = "FILE|-")]
    pub token_file: Option<PathBuf>,
    /// Vault: log in with this AppRole role id
    #[arg(long, value_name = "ID", requires = "secret_id_file")]
    pub role_id: Option<String>,
    /// Vault: read the AppRole secret id from a file (- for stdin)
    #[arg(long, value_name = "FILE|-", requires = "role_id")]
    pub secret_id_file: Option<PathBuf>,
    /// Vault: log in with the certificate in this file
    #[arg(long, value_name = "FILE", requires = "key_file")]
    pub cert_file: Option<PathBuf>,
    /// Vault: read the certificate's private key from this file
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    pub key_file: Option<PathBuf>,
    /// AWS: set the region
    #[arg(long, value_name = "REGION")]
    pub region: Option<String>,
    /// AWS: use the access keys from this profile
    #[arg(long, value_name = "NAME")]
    pub profile: Option<String>,
    /// AWS and Azure: use the role of the manager's instance or container
    #[arg(
        long,
        value_name = "instance|container",
        value_parser = ["instance", "container"],
        conflicts_with = "profile"
    )]
    pub role: Option<String>,
    /// Set the endpoint that provides the credentials for --role
    #[arg(long, value_name = "URL", requires = "role")]
    pub role_endpoint: Option<String>,
    /// Databases: log in as this user, who must be allowed to create other users
    #[arg(long, value_name = "NAME")]
    pub user: Option<String>,
    /// Databases: read the password from a file (- for stdin)
    #[arg(long, value_name = "FILE|-")]
    pub password_file: Option<PathBuf>,
    /// Databases: connect to this database, and put its name into the credentials
    #[arg(long, value_name = "NAME")]
    pub database: Option<String>,
    /// Databases: connect without TLS; use only on private networks
    #[arg(long, conflicts_with = "ca_file")]
    pub no_tls: bool,
    /// PostgreSQL: set the sslmode in the credentials (default verify-full; --replace keeps it)
    #[arg(long, value_name = "MODE", value_parser = choice(SSLMODES), conflicts_with = "no_tls")]
    pub client_sslmode: Option<SslMode>,
    /// Databases: make the database refuse a password after twice the secret's --max-age
    #[arg(long)]
    pub expire_accounts: bool,
    /// Exec: run this program from the managers' hooks directory
    #[arg(long, value_name = "NAME")]
    pub program: Option<String>,
    /// Replace the credentials of an existing source
    #[arg(long)]
    pub replace: bool,
}

/// For a source that is a certificate authority, the label in which its own certificate is stored.
const CERTIFICATE_LABEL: &str = "certificate";
const SSLMODE_LABEL: &str = "client-sslmode";

/// The settings that `--replace` can drop without failing its test, and their options.
const OPTIONAL_SETTINGS: [(&str, &str); 7] = [
    ("roots", "--ca-file"),
    ("namespace", "--namespace"),
    ("kv-version", "--kv"),
    ("role-endpoint", "--role-endpoint"),
    ("database", "--database"),
    ("plain", "--no-tls"),
    ("expire-accounts", "--expire-accounts"),
];

pub async fn test(references: &[String], session: &mut Session) -> Result<(), Report> {
    batch::for_each(references, session, async |session, from| {
        let answer = test_on_manager(test_request(from), session).await?;
        if let Some((name, _)) = from.split_once(':')
            && find_source(name, session).await.is_ok_and(|source| label(&source, KIND_LABEL) == "postgres")
        {
            session.output.note("to see or cancel its own queries with SQL, a program must first run SET ROLE NONE");
        }
        session.output.line_or_json(&test_result_text(from, &answer), &json!({ "from": from, "size": answer.size }))
    })
    .await
}

pub async fn print_certificate(name: &str, session: &mut Session) -> Result<(), Report> {
    let source = find_source(name, session).await?;
    let Some(certificate) = source.labels.get(CERTIFICATE_LABEL) else {
        return Err(
            Report::usage(format!("source {name} is not a CA")).hint("only sources of the kind `certificate` are CAs")
        );
    };
    session.output.text(certificate)
}

pub async fn remove(names: &[String], session: &mut Session) -> Result<(), Report> {
    batch::change(names, session, async |session, name| {
        let source = find_source(name, session).await?;
        let message = v1::RemoveSecretRequest { reference: source.id.clone() };
        if !session.approve(Ask::Never, Calls::of(&message), removal_plan(&source, session)).await? {
            return Ok(None);
        }
        session.call(message).await?;
        session.output.done(format!("removed source {name}"));
        Ok(Some(name.to_owned()))
    })
    .await
}

/// Plans the removal of a source. The plan is refused while any secret is still synced from the source.
async fn removal_plan(source: &v1::Secret, session: &Session) -> Result<Plan, Report> {
    let name = sources::name(source);
    let mut plan = Plan::new(format!("Remove the source {name}"), "remove it", name);
    match source.labels.get(ADDRESS_LABEL) {
        Some(address) => {
            plan.step(PlanAction::Destroy, name, "the credentials stored on the managers");
            plan.step(PlanAction::Keep, address, "the values in the source are not changed");
        }
        // A source without an address, such as a CA, has nothing outside the cluster that we could list as kept.
        None => plan.step(PlanAction::Destroy, name, "the private key or credentials stored on the managers"),
    }
    let secrets = session.secrets().await?.into_iter();
    let synced_secrets: Vec<String> = secrets
        .filter(|secret| sources::followed_source_name(secret) == Some(name))
        .map(|secret| secret.name)
        .collect();
    if !synced_secrets.is_empty() {
        let refusal = PlanRefusal::SourceInUse { secrets: &copies::abbreviated_list(&synced_secrets) };
        plan.refuse(format!("{refusal}; turn their rotation off first"));
    }
    Ok(plan)
}

/// Gets approval to add a source, or to replace the credentials of the `existing` one. Returns whether to go ahead.
///
/// Making a plan must not send the credentials anywhere. So the managers only check the user's permissions and the
/// source's name here.
async fn approve_addition(
    name: &str,
    existing: Option<&v1::Secret>,
    definition: Option<&Definition>,
    session: &Session,
) -> Result<bool, Report> {
    let (calls, mut plan) = if let Some(existing) = existing {
        let plan = Plan::new(format!("New credentials for source {name}"), "test and save them", name);
        let detail = "the new credentials are saved only if they work; its secrets are kept";
        let request = v1::UpdateSecretRequest { reference: existing.id.clone(), ..Default::default() };
        (Calls::of(&request), plan.with_step(PlanAction::Swap, name, detail))
    } else {
        let plan = Plan::new(format!("New source {name}"), "test and save it", name);
        let detail = "a manager tests the credentials, and stores them only if they work";
        let request = v1::CreateSecretRequest { name: format!("{SOURCE}{name}"), ..Default::default() };
        (Calls::creating(&request), plan.with_step(PlanAction::Create, name, detail))
    };
    let warning = existing.zip(definition).and_then(|(existing, definition)| replacement_warning(existing, definition));
    let ask = Ask::on_terminal_if(warning.is_some());
    match warning {
        Some(warning) if session.needs_plan(ask)? => plan.warn(warning),
        Some(warning) => session.output.warn(&warning),
        None => {}
    }
    session.approve(ask, calls.partial(), async { Ok(plan) }).await
}

/// Warns if `--replace` changes more than the credentials.
fn replacement_warning(existing: &v1::Secret, definition: &Definition) -> Option<String> {
    let labels = source_labels(definition);
    let (old, new) = (label(existing, ADDRESS_LABEL), labels.get(ADDRESS_LABEL).map_or("", String::as_str));
    if existing.labels.contains_key(CERTIFICATE_LABEL) {
        Some("the old CA's private key is destroyed; clients must trust the new CA before the next rotation".to_owned())
    } else {
        let accounts = "; rotate them, and disable their old accounts there yourself";
        let is_database = matches!(definition.kind, Kind::Postgres | Kind::Mariadb);
        let next_step = if is_database { accounts } else { "" };
        (old != new)
            .then(|| format!("the source's secrets get their next values from {new} instead of {old}{next_step}"))
    }
}

/// `source add`: collects the source's address and credentials, has a manager test them, and stores them. With
/// `--replace`, an existing source gets the new ones.
pub async fn add(add: &SourceAdd, session: &mut Session) -> Result<(), Report> {
    let name = &add.name;
    let existing = all_sources(session).await?.into_iter().find(|source| sources::name(source) == name);
    if existing.is_some() && !add.replace {
        let effect = if matches!(add.kind, Kind::Certificate) { "create a new CA" } else { "change its credentials" };
        return Err(Report::failure(format!("source {name} already exists"))
            .hint(format!("add --replace to {effect}; its secrets are kept")));
    }

    // A command that only shows its plan does not prompt for credentials.
    let files = [&add.ca_file, &add.token_file, &add.secret_id_file, &add.cert_file, &add.key_file, &add.password_file];
    if files.iter().any(|file| file.as_ref().is_some_and(|file| session.is_typed_later(file))) {
        approve_addition(name, existing.as_ref(), None, session).await?;
        return Ok(());
    }
    let mut definition = credentials::definition(add, &session.input)?;
    if add.kind == Kind::Postgres {
        // A stricter mode would lock out the programs of an existing source at their next rotation.
        let default = existing.as_ref().map_or("verify-full", |source| label(source, SSLMODE_LABEL));
        let default = SSLMODES.iter().find(|mode| mode.word == default).map(|mode| mode.value);
        definition.client_sslmode = add.client_sslmode.or(default);
    }
    if !approve_addition(name, existing.as_ref(), Some(&definition), session).await? {
        return Ok(());
    }

    test_definition(name, &definition, session).await?;
    match existing {
        Some(existing) => replace_source(name, existing, &definition, session).await,
        None => create_source(name, &definition, session).await,
    }
}

/// Warns of what would keep a new database secret from rotating, or makes its accounts differ from their role.
pub async fn warn_about_accounts(from: &str, session: &Session) {
    let name = from.split(':').next().unwrap_or_default();
    if find_source(name, session).await.is_ok_and(|source| matches!(label(&source, KIND_LABEL), "postgres" | "mariadb"))
    {
        match test_on_manager(test_request(from), session).await {
            Ok(answer) => answer.remark.lines().for_each(|warning| session.output.warn(warning)),
            Err(report) => session.output.warn(&format!("the next rotation would fail: {}", report.message)),
        }
    }
}

/// Has a manager log in with the new credentials, and prints any warnings about them.
async fn test_definition(name: &str, definition: &Definition, session: &Session) -> Result<(), Report> {
    if definition.is_unencrypted() {
        session.output.note("the credentials and all values are sent unencrypted; use https:// if possible");
    }
    let message = v1::TestSourceRequest { definition: Some(encode(definition)), ..test_request(name) };
    let answer = test_on_manager(message, session)
        .await
        .map_err(|report| report.hint("the source was not added; fix the problem, then add the source again"))?;
    if definition.kind.creates_values() {
        for warning in answer.remark.lines() {
            session.output.warn(warning);
        }
    }
    for (_, option) in OPTIONAL_SETTINGS.iter().filter(|(key, _)| answer.dropped.iter().any(|dropped| dropped == key)) {
        session.output.warn(&format!("the source loses its {option}; to keep that, repeat this command with it"));
    }
    if wardroom_sources::issues_verify_full(definition) {
        session.output.note(
            "the credentials have sslmode=verify-full, so programs need the server's CA, as in PGSSLROOTCERT; \
             --client-sslmode changes that",
        );
    }
    Ok(())
}

async fn create_source(name: &str, definition: &Definition, session: &Session) -> Result<(), Report> {
    let message = v1::CreateSecretRequest {
        name: format!("{SOURCE}{name}"),
        value: Some(encode(definition)),
        labels: source_labels(definition),
        ..Default::default()
    };
    let answer = session.call(message).await?;
    session.output.created(CreatedKind::Source, name, format!("added source {name}; a manager has tested it"));
    session.output.line_or_json(name, &json!({ "name": name, "id": answer.id, "index": answer.index }))
}

/// Stores a new definition for an existing source, erases the old one, and updates the source's labels.
async fn replace_source(
    name: &str,
    existing: v1::Secret,
    definition: &Definition,
    session: &Session,
) -> Result<(), Report> {
    let labels = source_labels(definition);
    let obsolete_labels = [KIND_LABEL, ADDRESS_LABEL, CERTIFICATE_LABEL, SSLMODE_LABEL]
        .into_iter()
        .filter(|key| existing.labels.contains_key(*key) && !labels.contains_key(*key))
        .map(str::to_owned)
        .collect();
    let update_labels = v1::UpdateSecretRequest {
        reference: existing.id.clone(),
        label_rm: obsolete_labels,
        label_add: labels,
        ..Default::default()
    };
    let rotate = v1::RotateSecretRequest {
        reference: existing.id,
        value: Some(encode(definition)),
        if_changed: true,
        erase_old: true,
        ..Default::default()
    };

    session.call(rotate).await?;
    let answer = session.call(update_labels).await?;
    session.output.done(format!("updated source {name}; a manager has tested it"));
    session.output.line_or_json(name, &json!({ "name": name, "index": answer.index }))
}

/// Serializes a source's address and credentials. The cluster stores a source as a secret, and this is that secret's
/// value.
fn encode(definition: &Definition) -> v1::Value {
    v1::Value::from_bytes(definition.to_bytes().expose().to_vec())
}

/// Returns the labels that record a source's kind, address and CA certificate. Clients need these labels for display,
/// because the source's definition is a secret value that they can't read back.
fn source_labels(definition: &Definition) -> BTreeMap<String, String> {
    let kind = serde_json::to_value(definition.kind).unwrap_or_default();
    let address = definition.get(Key::Endpoint).or(definition.get(Key::Program));
    let sslmode = SSLMODES.iter().find(|mode| Some(mode.value) == definition.client_sslmode);
    let mut labels = BTreeMap::from([
        (SSLMODE_LABEL.to_owned(), sslmode.map_or("", |mode| mode.word).to_owned()),
        (KIND_LABEL.to_owned(), kind.as_str().unwrap_or_default().to_owned()),
        (ADDRESS_LABEL.to_owned(), address.unwrap_or_default().to_owned()),
        (CERTIFICATE_LABEL.to_owned(), definition.ca_certificate().unwrap_or_default()),
    ]);
    labels.retain(|_, value| !value.is_empty());
    labels
}

async fn all_sources(session: &Session) -> Result<Vec<v1::Secret>, Report> {
    let mut sources = session.secrets_with_prefix(SOURCE).await?;
    sources.sort_by(|a, b| natural_order(&a.name, &b.name));
    Ok(sources)
}

async fn find_source(name: &str, session: &Session) -> Result<v1::Secret, Report> {
    let source = all_sources(session).await?.into_iter().find(|source| sources::name(source) == name);
    source.ok_or_else(|| {
        Report::new(Exit::NotFound, format!("source {name} not found")).hint("`wardroom source ls` lists all sources")
    })
}

/// One row of `source ls`.
struct Row<'a> {
    source: &'a v1::Secret,
    /// The names of the secrets that are synced from the source.
    synced_secrets: &'a [String],
    /// Whether the source is barred from changing credentials for now. That is the case for database sources after a
    /// restore, until an operator confirms that the old cluster has stopped.
    is_suspended: bool,
}

pub async fn list(list: &List, session: &mut Session) -> Result<(), Report> {
    let filters = Filters::parse(&list.filters, NAMED)?;
    if !session.target.capabilities().has_sources {
        session.output.note(&wardroom_api::not_on_docker_swarm("sources"));
    }

    let mut synced_secrets: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for secret in session.secrets().await? {
        if let Some(source) = sources::followed_source_name(&secret).map(str::to_owned) {
            synced_secrets.entry(source).or_default().push(secret.name);
        }
    }
    let mut sources = all_sources(session).await?;
    sources.retain(|source| filters.matches_object(&source.id, sources::name(source), &source.labels));
    // After a restore, database sources are suspended until an operator confirms that the old cluster is gone.
    let old_cluster_may_run = session.cluster().await?.outside_held_since_ms > 0;
    let rows: Vec<Row<'_>> = sources
        .iter()
        .map(|source| Row {
            source,
            synced_secrets: synced_secrets.get(sources::name(source)).map_or_default(Vec::as_slice),
            is_suspended: old_cluster_may_run && matches!(label(source, KIND_LABEL), "postgres" | "mariadb"),
        })
        .collect();
    session.output.list(&rows, list.quiet, |row| sources::name(row.source), list_json, || list_table(&rows))?;

    let suspended: Vec<&str> =
        rows.iter().filter(|row| row.is_suspended).map(|row| sources::name(row.source)).collect();
    if !suspended.is_empty() && !list.quiet && !session.output.is_json() {
        session.output.note(&format!(
            "{} will not change any credentials yet, because this cluster's old managers may still be running and \
             using them; after the old managers have stopped, run `wardroom swarm update --old-cluster-gone`",
            suspended.join(", ")
        ));
    }
    Ok(())
}

fn list_json(row: &Row<'_>) -> Value {
    json!({
        "name": sources::name(row.source),
        "kind": label(row.source, KIND_LABEL),
        "at": label(row.source, ADDRESS_LABEL),
        "certificate": label(row.source, CERTIFICATE_LABEL),
        "followed_by": row.synced_secrets,
        "waits": row.is_suspended,
    })
}

fn list_table(rows: &[Row<'_>]) -> Table {
    Table::with_rows(rows)
        .column("NAME", |row| sources::name(row.source))
        .column("KIND", |row| label(row.source, KIND_LABEL))
        .column("ADDRESS", |row| label(row.source, ADDRESS_LABEL))
        .column("SECRETS", |row| row.synced_secrets.join(", "))
        .build()
}

/// Returns the value of a source's label, or an empty text if it has none.
fn label<'a>(source: &'a v1::Secret, key: &str) -> &'a str {
    source.labels.get(key).map_or_default(String::as_str)
}

/// Describes a successful `source test`. For example, `vault: the credentials work` for a source, or
/// `vault:kv/app#password: 32 bytes` for one value.
fn test_result_text(from: &str, answer: &v1::TestSourceResponse) -> String {
    let has_path = from.contains(':');
    let result = if !has_path {
        "the credentials work".to_owned()
    } else if answer.size == 0 {
        // A database or a CA has no stored value whose size could be shown.
        "a value can be created".to_owned()
    } else {
        format!("{} bytes", answer.size)
    };
    let mut parts = vec![format!("{from}: {result}")];
    parts.extend(answer.remark.lines().map(|line| sanitize(line).to_string()));
    parts.join("; ")
}

fn test_request(from: &str) -> v1::TestSourceRequest {
    v1::TestSourceRequest { from: from.to_owned(), ..Default::default() }
}

async fn test_on_manager(message: v1::TestSourceRequest, session: &Session) -> Result<v1::TestSourceResponse, Report> {
    Ok(session.call(message).await?)
}
