//! `wardroom team`: creates, lists, changes and removes teams.

use clap::Args;
use clap::Subcommand;
use serde_json::{Value, json};
use wardroom_api::ClusterView;
use wardroom_api::teams::{owns, owns_path};
use wardroom_api::v1::{self, Kind};
use wardroom_report::Report;
use wardroom_view::format::{count, service_name};
use wardroom_view::{access, copies};

use super::plans;
use crate::batch;
use crate::command::{Command, command};
use crate::nouns::secret::requests::external_source_settings;
use crate::output::Ask;
use crate::output::CreatedKind;
use crate::output::{Table, natural_order};
use crate::session::{Calls, Session};

#[derive(Debug, Subcommand)]
pub enum Team {
    Create {
        /// Name of the team
        name: String,
        /// Patterns for the names ('shop_*') or source paths ('vault:kv/shop/*') that the team owns
        #[arg(value_name = "PATTERN", required = true)]
        patterns: Vec<String>,
    },
    Ls,
    Update(TeamUpdate),
    Rm {
        /// Team names
        #[arg(value_name = "TEAM", required = true)]
        names: Vec<String>,
    },
}

#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("team", "create", "Create a team that owns secrets and services by name pattern").key("9 +").changing(),
    command("team", "ls", "List teams with their patterns, members and nodes").key(":teams").alias("list"),
    command("team", "update", "Add or remove a team's name patterns").key(":teams e").changing(),
    command("team", "rm", "Remove teams that have no members").key(":teams x").alias("remove").changing().destroying(),
];

pub async fn dispatch(command: &Team, session: &mut Session) -> Result<(), Report> {
    match command {
        Team::Create { name, patterns } => create(name, patterns, session).await,
        Team::Ls => list(session).await,
        Team::Update(args) => update(args, session).await,
        Team::Rm { names } => remove(names, session).await,
    }
}

#[derive(Debug, Args)]
pub struct TeamUpdate {
    /// Name of the team
    #[arg(value_name = "TEAM")]
    pub name: String,
    /// Add a pattern (repeatable)
    #[arg(long, value_name = "PATTERN")]
    pub add: Vec<String>,
    /// Remove a pattern (repeatable)
    #[arg(long = "rm", value_name = "PATTERN")]
    pub remove: Vec<String>,
}

const FEATURE: &str = "teams";

pub async fn create(name: &str, patterns: &[String], session: &mut Session) -> Result<(), Report> {
    session.view_requiring(FEATURE, &[Kind::Cluster]).await?;
    let request = v1::CreateTeamRequest { name: name.to_owned(), patterns: patterns.to_vec() };
    if !session.approve(Ask::Never, Calls::of(&request), plans::create_team(name, patterns, session)).await? {
        return Ok(());
    }
    let index = session.call(request).await?.index;
    session.output.created(CreatedKind::Team, name, format!("created team {name}"));
    print_result(name, index, session).await
}

pub async fn update(update: &TeamUpdate, session: &mut Session) -> Result<(), Report> {
    let TeamUpdate { name, add, remove } = update;
    if add.is_empty() && remove.is_empty() {
        return Err(Report::usage("nothing to change").hint("specify --add PATTERN or --rm PATTERN"));
    }
    session.view_requiring(FEATURE, &[Kind::Cluster]).await?;
    let request = v1::UpdateTeamRequest { name: name.clone(), add: add.clone(), remove: remove.clone() };
    if !session.approve(Ask::Never, Calls::of(&request), plans::update_team(&request, session)).await? {
        return Ok(());
    }
    let index = session.call(request).await?.index;
    session.output.done(format!("updated team {name}"));
    print_result(name, index, session).await?;
    if remove.is_empty() {
        return Ok(());
    }
    // The members may still know the values of the secrets that the team has lost.
    let operators = session.operators().await?;
    let members: Vec<&str> =
        operators.iter().filter(|operator| operator.team == *name).map(|operator| operator.name.as_str()).collect();
    super::exposure::note_exposed_values(&members, session).await
}

/// Prints the team's name, and how many secrets and services it owns after the change. This helps the user notice if a
/// pattern matches more names than they expected. Also notes the secrets and source paths that the team can read but
/// doesn't own.
async fn print_result(name: &str, index: u64, session: &mut Session) -> Result<(), Report> {
    session.output.line_or_json(name, &json!({ "name": name, "index": index }))?;
    session.output.flush()?;

    let view = session.view(&[Kind::Cluster, Kind::Teams, Kind::Service, Kind::Secret]).await?;
    let Some(team) = access::teams(&view).iter().find(|team| team.name == name) else { return Ok(()) };
    let services = access::team_services(&view, team);
    let secret_count = view.secrets.values().filter(|secret| owns(&team.patterns, &secret.name)).count();
    let owned = format!("{} and {}", count(secret_count, "secret"), count(services.len(), "service"));
    session.output.info(&format!("Team {name} ({}) owns {owned}.", team.patterns.join(" ")));

    let granted = services.into_iter().flat_map(access::granted_secret_ids).filter_map(|id| view.secrets.get(id));
    let mut shared: Vec<String> =
        granted.filter(|secret| !owns(&team.patterns, &secret.name)).map(|secret| secret.name.clone()).collect();
    shared.sort();
    shared.dedup();
    if !shared.is_empty() {
        session.output.note(&format!(
            "through the team's services, its members can also read {}",
            copies::abbreviated_list(&shared)
        ));
    }
    for secret in view.secrets.values().filter(|secret| owns(&team.patterns, &secret.name)) {
        if let Some(follow) = external_source_settings(secret).filter(|follow| !owns_path(&team.patterns, &follow.from))
        {
            session.output.warn(&format!(
                "the team does not own {}, but gets its new values through {name}; to stop that, run `wardroom secret \
                 update --rotate-off {name}`",
                follow.from,
                name = secret.name
            ));
        }
    }
    Ok(())
}

pub async fn remove(names: &[String], session: &mut Session) -> Result<(), Report> {
    session.view_requiring(FEATURE, &[Kind::Cluster]).await?;
    batch::change(names, session, async |session, name| {
        let request = v1::RemoveTeamRequest { name: name.to_owned() };
        if !session.approve(Ask::Never, Calls::of(&request), plans::remove_team(name, session)).await? {
            return Ok(None);
        }
        session.call(request).await?;
        session.output.done(format!("removed team {name}"));
        Ok(Some(name.to_owned()))
    })
    .await
}

pub async fn list(session: &mut Session) -> Result<(), Report> {
    let kinds = [Kind::Cluster, Kind::Teams, Kind::Operator, Kind::Node, Kind::Service];
    let view = session.view_requiring(FEATURE, &kinds).await?;
    let mut teams = access::teams(&view).to_vec();
    teams.sort_by(|a, b| natural_order(&a.name, &b.name));
    session.output.full_list(&teams, |team| document(&view, team), || table(&view, &teams))
}

fn table(view: &ClusterView, teams: &[v1::Team]) -> Table {
    use crate::output::columns::team::{MEMBERS, NAME, NODES, PATTERNS, SERVICES};
    Table::of(&[NAME, PATTERNS, MEMBERS, SERVICES, NODES], teams, view)
}

fn document(view: &ClusterView, team: &v1::Team) -> Value {
    json!({
        "name": team.name,
        "patterns": team.patterns,
        "members": access::team_members(view, team),
        "services": access::team_services(view, team).into_iter().map(service_name).collect::<Vec<_>>(),
        "nodes": access::team_hostnames(view, team),
    })
}
