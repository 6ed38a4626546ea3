//! `wardroom config`: manages configs. A config is stored as a secret whose name begins with [`CONFIG_PREFIX`], so it
//! also has versions and rotations. Unlike the value of a secret, its data can be read back.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;
use clap::Subcommand;
use serde_json::{Value, json};
use wardroom_api::v1::PlanAction;
use wardroom_api::v1::{self, Kind};
use wardroom_report::sanitize::sanitize_lines;
use wardroom_report::{Exit, Report};
use wardroom_spec::config_name::{CONFIG_PREFIX, display_name};
use wardroom_spec::labels;

use crate::arguments::References;
use crate::arguments::{Inspect, List, Source};
use crate::batch;
use crate::command::{Command, command};
use crate::filter::{Filters, NAMED};
use crate::input::config_data;
use crate::nouns::secret;
use crate::nouns::secret::rotate::SecretRollback;
use crate::nouns::secret::rotate::SecretRotate;
use crate::output::Ask;
use crate::output::CreatedKind;
use crate::output::Plan;
use crate::output::{Table, natural_order};
use crate::session::id_prefix::{ExplainedPrefixes, SelectedObject};
use crate::session::{Calls, Session};
use crate::{inspect, object, time};

#[derive(Debug, Subcommand)]
pub enum Config {
    Create(ConfigCreate),
    Ls(List),
    Inspect(Inspect),
    Rotate(ConfigRotate),
    Rollback(SecretRollback),
    Rm(References),
}

#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("config", "create", "Create a config from a file or standard input").key("4 ] n").changing(),
    command("config", "ls", "List configs").key("4 ]").alias("list"),
    command("config", "inspect", "Show configs with their data").key("4 ] d"),
    command("config", "rotate", "Replace the data of a config").key("4 ] e").changing().asking(),
    command("config", "rollback", "Roll a config back to an earlier version").key("4 ] b").changing().asking(),
    command("config", "rm", "Remove configs that no service uses").key("4 ] x").alias("remove").changing().destroying(),
];

pub async fn dispatch(command: &Config, session: &mut Session) -> Result<(), Report> {
    match command {
        Config::Create(arguments) => create(arguments, session).await,
        Config::Ls(arguments) => list(arguments, session).await,
        Config::Inspect(arguments) => inspect(arguments, session).await,
        Config::Rotate(arguments) => rotate(arguments, session).await,
        Config::Rollback(arguments) => roll_back(arguments, session).await,
        Config::Rm(arguments) => remove(&arguments.references, session).await,
    }
}

#[derive(Debug, Args)]
pub struct ConfigCreate {
    /// Name of the new config
    pub name: String,
    /// File that contains the data (- for stdin)
    #[arg(value_name = "FILE|-")]
    pub file: PathBuf,
    /// Set a label (repeatable)
    #[arg(short = 'l', long = "label", value_name = "k=v")]
    pub labels: Vec<String>,
    /// Render the data as a template for each task; the only driver is golang
    #[arg(long, value_name = "DRIVER")]
    pub template_driver: Option<String>,
}

#[derive(Debug, Args)]
pub struct ConfigRotate {
    /// Id, name or unique id prefix
    pub name: String,
    /// File that contains the data (- for stdin)
    #[arg(value_name = "FILE|-")]
    pub file: PathBuf,
    /// Return without waiting for the tasks to confirm
    #[arg(short, long)]
    pub detach: bool,
}

pub async fn create(create: &ConfigCreate, session: &mut Session) -> Result<(), Report> {
    let name = &create.name;
    let value = (!session.is_typed_later(&create.file))
        .then(|| config_data::read(&create.file, &session.input, &session.output))
        .transpose()?;
    let message = v1::CreateSecretRequest {
        name: format!("{CONFIG_PREFIX}{name}"),
        value,
        labels: labels::parse(&create.labels)?,
        template_driver: create.template_driver.clone().unwrap_or_default(),
        ..Default::default()
    };

    let plan = async {
        let mut plan = Plan::new(format!("New config {name}"), "create it", name);
        plan.step(PlanAction::Create, name, "v1, not used by any service yet");
        secret::create::check_new_name(&message.name, &mut plan, session).await?;
        Ok(plan)
    };
    if !session.approve(Ask::Never, Calls::creating(&message), plan).await? {
        return Ok(());
    }

    let response = session.call(message).await?;
    session.output.created(CreatedKind::Config, name, format!("created config {name}"));
    let document = json!({ "id": response.id, "name": create.name, "version": 1, "index": response.index });
    session.output.line_or_json(&response.id, &document)
}

/// All configs, sorted by name.
async fn all_configs(session: &Session) -> Result<Vec<v1::Secret>, Report> {
    let mut configs = session.secrets_with_prefix(CONFIG_PREFIX).await?;
    configs.sort_by(|a, b| natural_order(&a.name, &b.name));
    Ok(configs)
}

/// The config with this name, id or unique id prefix.
async fn find_config(reference: &str, session: &Session) -> Result<v1::Secret, Report> {
    let configs = all_configs(session).await?;
    let mut matches: Vec<&v1::Secret> =
        configs.iter().filter(|config| display_name(&config.name).eq_ignore_ascii_case(reference)).collect();
    if matches.is_empty() && !reference.is_empty() {
        matches = configs.iter().filter(|config| config.id.starts_with(reference)).collect();
    }
    match matches.as_slice() {
        [config] => Ok((*config).clone()),
        [] => Err(Report::new(Exit::NotFound, format!("config {reference} not found"))
            .hint("`wardroom config ls` lists all configs")),
        _ => Err(Report::usage(format!("the prefix {reference} matches several ids")).hint("use a longer prefix")),
    }
}

/// Finds the config that a command is about to change. If `reference` is an id prefix, this fails when the prefix is
/// too short to be safe, and otherwise prints a note with the config's name.
async fn find_config_to_change(reference: &str, session: &Session) -> Result<v1::Secret, Report> {
    let config = find_config(reference, session).await?;
    let selected = SelectedObject { noun: "config", reference, id: &config.id, name: display_name(&config.name) };
    selected.check_for_change()?;
    ExplainedPrefixes::default().note(&selected, &session.output);
    Ok(config)
}

pub async fn list(list: &List, session: &mut Session) -> Result<(), Report> {
    let filters = Filters::parse(&list.filters, NAMED)?;
    let mut configs = all_configs(session).await?;
    configs.retain(|config| filters.matches_object(&config.id, display_name(&config.name), &config.labels));
    session.output.list(&configs, list.quiet, |config| &config.id, list_json, || list_table(&configs))
}

fn list_json(config: &v1::Secret) -> Value {
    object!(config =>
        id,
        name: display_name(&config.name),
        version: config.current,
        versions: config.versions.len(),
        labels,
        created: time::rfc3339(config.created_at_ms),
        updated: time::rfc3339(config.updated_at_ms),
    )
}

fn list_table(configs: &[v1::Secret]) -> Table {
    let now = time::now_ms();
    Table::with_rows(configs)
        .column("ID", |config| &config.id)
        .column("NAME", |config| display_name(&config.name))
        .column("VERSION", |config| format!("v{}", config.current))
        .column("CREATED", |config| time::ago(config.created_at_ms, now))
        .column("UPDATED", |config| time::ago(config.updated_at_ms, now))
        .build()
}

pub async fn inspect(arguments: &Inspect, session: &mut Session) -> Result<(), Report> {
    let is_pretty = arguments.pretty;
    let mut pages = String::new();
    let mut documents = Vec::new();
    let outcome = batch::for_each(&arguments.of.references, session, async |session, reference| {
        let (config, data) = read_config_and_data(reference, session).await?;
        if is_pretty {
            append_page(&mut pages, &config, &data);
        } else {
            documents.push(document(&config, &data));
        }
        Ok(())
    })
    .await;

    if is_pretty {
        let end = if pages.is_empty() { "" } else { "\n" };
        session.output.text(&(sanitize_lines(&pages) + end))?;
    } else {
        session.output.json(&Value::Array(documents))?;
    }
    outcome
}

async fn read_config_and_data(reference: &str, session: &Session) -> Result<(v1::Secret, Vec<u8>), Report> {
    let config = find_config(reference, session).await?;
    // Version 0 means the current version.
    let message = v1::ReadConfigRequest { reference: config.id.clone(), version: 0 };
    let answer = session.call(message).await?;
    Ok((config, answer.data))
}

/// Describes a config in JSON, with Docker's field names and the data in base64.
fn document(config: &v1::Secret, data: &[u8]) -> Value {
    use base64::Engine;
    let mut document = inspect::secret(config);
    document["Spec"]["Name"] = display_name(&config.name).into();
    document["Spec"]["Data"] = base64::engine::general_purpose::STANDARD.encode(data).into();
    document
}

/// Appends the text that `config inspect --pretty` prints for one config.
fn append_page(pages: &mut String, config: &v1::Secret, data: &[u8]) {
    // Writing to a string cannot fail.
    let _ = writeln!(pages, "ID:          {}\nName:        {}", config.id, display_name(&config.name));
    for (key, value) in &config.labels {
        let _ = writeln!(pages, " - {key}={value}");
    }
    let _ = writeln!(
        pages,
        "Version:     {}\nCreated at:  {}\nUpdated at:  {}\nData:\n{}",
        config.current,
        time::rfc3339(config.created_at_ms),
        time::rfc3339(config.updated_at_ms),
        String::from_utf8_lossy(data).replace('\t', "    ")
    );
}

pub async fn rotate(rotate: &ConfigRotate, session: &mut Session) -> Result<(), Report> {
    let config = find_config_to_change(&rotate.name, session).await?;
    let secret_arguments = SecretRotate {
        name: config.name,
        source: Source { file: Some(rotate.file.clone()), ..Source::default() },
        erase_old: false,
        expires: None,
        detach: rotate.detach,
    };
    secret::rotate::run(&secret_arguments, session).await
}

pub async fn roll_back(arguments: &SecretRollback, session: &mut Session) -> Result<(), Report> {
    let config = find_config_to_change(&arguments.name, session).await?;
    secret::rotate::roll_back(&config.name, arguments, session).await
}

pub async fn remove(references: &[String], session: &mut Session) -> Result<(), Report> {
    batch::change(references, session, async |session, reference| {
        let config = find_config_to_change(reference, session).await?;
        let message = v1::RemoveSecretRequest { reference: config.id.clone() };
        if !session.approve(Ask::Never, Calls::of(&message), secret::remove::plan(&config, session)).await? {
            return Ok(None);
        }
        let answer = session.explain_result(session.call(message).await, Kind::Secret, reference).await?;
        session.output.done(format!("removed config {}", display_name(&config.name)));
        Ok(Some(answer.id))
    })
    .await
}
