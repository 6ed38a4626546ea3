//! `wardroom node`: lists and shows nodes and their tasks; [`update`] changes and removes them.

pub mod requests;
pub mod update;

use std::fmt::Write as _;

use clap::Args;
use clap::Subcommand;
use serde_json::Value;
use wardroom_api::Labeled;
use wardroom_api::v1::{self, Role};
use wardroom_report::{Report, sanitize};
use wardroom_spec::enum_names;

use crate::arguments::{Format, List, TaskListing};
use crate::command::{Command, command};
use crate::filter::Filters;
use crate::nouns::node::update::NodeChange;
use crate::nouns::node::update::NodeRm;
use crate::nouns::node::update::NodeUpdate;
use crate::output::{Table, natural_order};
use crate::session::Session;
use crate::{batch, tasks};
use crate::{inspect, object, time};

#[derive(Debug, Subcommand)]
pub enum Node {
    Ls(List),
    Inspect(NodeInspect),
    Ps {
        /// Id, hostname or unique id prefix (default: the connected node)
        #[arg(value_name = "NODE")]
        references: Vec<String>,
        #[command(flatten)]
        listing: TaskListing,
    },
    Update(NodeUpdate),
    Promote(NodeChange),
    Demote(NodeChange),
    Rm(NodeRm),
}

#[rustfmt::skip] // a table reads by its rows
pub const COMMANDS: &[Command] = &[
    command("node", "ls", "List nodes").alias("list").key("6"),
    command("node", "inspect", "Show details of nodes").key("6 enter"),
    command("node", "ps", "List the tasks of nodes (default: the connected node)").key("6 enter"),
    command("node", "update", "Update the availability, labels or role of a node").key("6 .").changing().asking(),
    command("node", "promote", "Promote workers to managers").key("6 .").changing().asking(),
    command("node", "demote", "Demote managers to workers").key("6 .").changing().asking(),
    command("node", "rm", "Remove offline nodes from the cluster")
        .alias("remove").key("6 x").changing().asking().destroying(),
];

pub async fn dispatch(command: &Node, session: &mut Session) -> Result<(), Report> {
    match command {
        Node::Ls(args) => list(args, session).await,
        Node::Inspect(args) => inspect(args, session).await,
        Node::Ps { references, listing } => tasks(references, listing, session).await,
        Node::Update(args) => update::update(args, session).await,
        Node::Promote(args) => update::set_role(args, Role::Manager, session).await,
        Node::Demote(args) => update::set_role(args, Role::Worker, session).await,
        Node::Rm(args) => update::remove(args, session).await,
    }
}

#[derive(Debug, Args)]
pub struct NodeInspect {
    /// Id, hostname or unique id prefix; self for the connected node
    #[arg(value_name = "self|NODE", required = true)]
    pub references: Vec<String>,
    /// Print readable text instead of JSON
    #[arg(long)]
    pub pretty: bool,
}

/// Docker's name for the node that the client is connected to.
const SELF: &str = "self";

/// The keys that `node ls --filter` accepts, which are the same as Docker's.
const FILTERS: &[&str] = &["id", "name", "label", "node.label", "role", "membership"];

fn is_selected(node: &v1::Node, filters: &Filters) -> bool {
    filters.matches_any("id", |id| node.id.starts_with(id))
        && filters.matches_any("name", |name| node.hostname.to_lowercase().contains(&name.to_lowercase()))
        && filters.matches_any("role", |role| node.role().label() == role)
        // Unlike in Docker, no node is ever listed as a pending member, so only `accepted` matches.
        && filters.matches_any("membership", |membership| membership == "accepted")
        && filters.matches_labels("label", &node.labels)
        && filters.matches_labels("node.label", &node.labels)
}

pub async fn list(list: &List, session: &mut Session) -> Result<(), Report> {
    let filters = Filters::parse(&list.filters, FILTERS)?;
    let mut nodes = session.nodes().await?;
    nodes.retain(|node| is_selected(node, &filters));
    nodes.sort_by(|a, b| natural_order(&a.hostname, &b.hostname));
    let status = session.status().await?;
    session.output.list(
        &nodes,
        list.quiet,
        |node| &node.id,
        |node| list_json(node, &status),
        || list_table(&nodes, &status),
    )
}

/// Builds the table of nodes. As in Docker, an asterisk marks the connected node.
fn list_table(nodes: &[v1::Node], status: &v1::StatusResponse) -> Table {
    Table::with_rows(nodes)
        .column("ID", |node| if node.id == status.answered_by { format!("{} *", node.id) } else { node.id.clone() })
        .column("HOSTNAME", |node| &node.hostname)
        .column("STATUS", |node| enum_names::node_state_name(node.state))
        .column("AVAILABILITY", |node| enum_names::availability_name(node.availability))
        .column("MANAGER STATUS", |node| manager_status(node, status).label())
        .column("VERSION", |node| version(node, status))
        .build()
}

/// Returns the wardroom version that a node runs. For a manager, we prefer the version in its live status, because the
/// one stored in the node object may be out of date.
fn version<'a>(node: &'a v1::Node, status: &'a v1::StatusResponse) -> &'a str {
    match status.managers.iter().find(|manager| manager.node_id == node.id) {
        Some(manager) if !manager.version.is_empty() => &manager.version,
        _ => &node.version,
    }
}

/// A value of the MANAGER STATUS column in `node ls`. The values are the same as Docker's.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ManagerStatus {
    /// The node is a worker, or is still being promoted.
    NotAManager,
    Leader,
    Reachable,
    Unreachable,
}

impl ManagerStatus {
    fn label(self) -> &'static str {
        match self {
            Self::NotAManager => "",
            Self::Leader => "Leader",
            Self::Reachable => "Reachable",
            Self::Unreachable => "Unreachable",
        }
    }
}

fn manager_status(node: &v1::Node, status: &v1::StatusResponse) -> ManagerStatus {
    if node.role() != Role::Manager {
        ManagerStatus::NotAManager
    } else if node.id == status.leader {
        ManagerStatus::Leader
    } else if status.lost.iter().any(|lost| lost.node_id == node.id) {
        ManagerStatus::Unreachable
    } else {
        ManagerStatus::Reachable
    }
}

fn list_json(node: &v1::Node, status: &v1::StatusResponse) -> Value {
    object!(node =>
        id, hostname,
        role: node.role().label(),
        desired_role: inspect::desired_role(node).label(),
        status: enum_names::node_state_name(node.state).to_lowercase(),
        message,
        availability: enum_names::availability_name(node.availability).to_lowercase(),
        manager_status: manager_status(node, status).label().to_lowercase(),
        address,
        version: version(node, status),
        labels, runs_tasks, runner,
        certificate_not_after: time::rfc3339(node.certificate_not_after_ms),
        certificate_issuer,
        self: node.id == status.answered_by,
    )
}

pub async fn inspect(arguments: &NodeInspect, session: &mut Session) -> Result<(), Report> {
    if arguments.pretty && session.output.format != Format::Table {
        return Err(Report::usage("cannot supply extra formatting options to the pretty template")
            .hint("use only one of --pretty and --format"));
    }
    let status = session.status().await?;
    if arguments.pretty {
        return batch::for_each(&arguments.references, session, async |session, reference| {
            let node = session.look_up::<v1::Node>(resolve_self(reference, &status)).await?;
            session.output.text(&render_page(&node, manager_status(&node, &status), time::now_ms()))
        })
        .await;
    }
    batch::inspect(&arguments.references, batch::Layout::Json, session, async |session, reference| {
        let node = session.look_up::<v1::Node>(resolve_self(reference, &status)).await?;
        Ok(inspect::node(&node, &status.leader))
    })
    .await
}

fn resolve_self<'a>(reference: &'a str, status: &'a v1::StatusResponse) -> &'a str {
    if reference == SELF { &status.answered_by } else { reference }
}

/// Appends a label and its value, with all values in one column. Without a value, the label is a heading.
fn add_line(page: &mut String, label: &str, value: &str) {
    // Writing to a string cannot fail.
    let _ = if value.is_empty() { writeln!(page, "{label}") } else { writeln!(page, "{label:<24}{}", sanitize(value)) };
}

/// Renders the output of `node inspect --pretty`: Docker's layout, with some additional fields.
fn render_page(node: &v1::Node, manager_status: ManagerStatus, now_ms: i64) -> String {
    let mut page = String::new();
    add_line(&mut page, "ID:", &node.id);
    if !node.labels.is_empty() {
        add_line(&mut page, "Labels:", "");
        for (key, value) in &node.labels {
            add_line(&mut page, &format!(" - {}={}", sanitize(key), sanitize(value)), "");
        }
    }
    add_line(&mut page, "Hostname:", &node.hostname);
    add_line(&mut page, "Joined at:", &time::rfc3339(node.created_at_ms));
    add_line(&mut page, "Status:", "");
    add_line(&mut page, " State:", enum_names::node_state_name(node.state));
    if !node.message.is_empty() {
        add_line(&mut page, " Message:", &node.message);
    }
    add_line(&mut page, " Availability:", enum_names::availability_name(node.availability));
    if manager_status != ManagerStatus::NotAManager {
        let is_leader = manager_status == ManagerStatus::Leader;
        add_line(&mut page, "Manager Status:", "");
        add_line(&mut page, " Address:", &node.address);
        add_line(&mut page, " Raft Status:", if is_leader { "Reachable" } else { manager_status.label() });
        add_line(&mut page, " Leader:", if is_leader { "Yes" } else { "No" });
    }
    if node.desired_role != Role::Unspecified as i32 && node.desired_role != node.role {
        add_line(&mut page, "Becomes:", node.desired_role().label());
    }
    add_line(&mut page, "Certificate:", &time::validity(node.certificate_not_after_ms, now_ms));
    if !node.version.is_empty() {
        add_line(&mut page, "Version:", &node.version);
    }
    page
}

pub async fn tasks(references: &[String], listing: &TaskListing, session: &mut Session) -> Result<(), Report> {
    let status = session.status().await?;
    let connected_node = [SELF.to_owned()];
    let references = if references.is_empty() { &connected_node[..] } else { references };
    tasks::print_for_each(references, listing, session, async |session, reference| {
        let node = session.look_up::<v1::Node>(resolve_self(reference, &status)).await?.id;
        Ok(v1::ListRequest { node, ..Default::default() })
    })
    .await
}

#[cfg(test)]
mod tests {
    use wardroom_view::testing;

    use super::*;

    fn node(id: &str, role: Role) -> v1::Node {
        v1::Node {
            role: role.into(),
            state: v1::NodeState::Ready.into(),
            availability: v1::Availability::Active.into(),
            version: "0.1.0".into(),
            ..testing::node(id, format!("host-{id}"))
        }
    }

    fn status() -> v1::StatusResponse {
        v1::StatusResponse {
            answered_by: "b".into(),
            leader: "a".into(),
            managers: vec![v1::ManagerStatus { node_id: "a".into(), version: "0.2.0".into(), ..Default::default() }],
            lost: vec![v1::ManagerLost { node_id: "c".into(), reason: "timeout".into() }],
            ..v1::StatusResponse::default()
        }
    }

    #[test]
    fn the_leader_and_the_connected_manager_are_marked() {
        let nodes =
            [node("a", Role::Manager), node("b", Role::Manager), node("c", Role::Manager), node("w", Role::Worker)];
        assert_eq!(
            list_table(&nodes, &status()).render(),
            "ID    HOSTNAME   STATUS   AVAILABILITY   MANAGER STATUS   VERSION\n\
             a     host-a     Ready    Active         Leader           0.2.0\n\
             b *   host-b     Ready    Active         Reachable        0.1.0\n\
             c     host-c     Ready    Active         Unreachable      0.1.0\n\
             w     host-w     Ready    Active                          0.1.0\n"
        );
    }

    #[test]
    fn the_page_has_dockers_layout() {
        let node = v1::Node {
            labels: [("zone".to_owned(), "eu\u{1b}".to_owned())].into(),
            created_at_ms: 1_767_323_045_595,
            certificate_not_after_ms: 1_767_323_045_595,
            address: "10.0.0.1:2377".into(),
            ..node("a", Role::Manager)
        };
        assert_eq!(
            render_page(&node, manager_status(&node, &status()), 1_767_323_044_000),
            "ID:                     a\n\
             Labels:\n \
             - zone=eu\u{fffd}\n\
             Hostname:               host-a\n\
             Joined at:              2026-01-02T03:04:05.595Z\n\
             Status:\n \
             State:                 Ready\n \
             Availability:          Active\n\
             Manager Status:\n \
             Address:               10.0.0.1:2377\n \
             Raft Status:           Reachable\n \
             Leader:                Yes\n\
             Certificate:            valid for 1 second (2026-01-02T03:04:05Z)\n\
             Version:                0.1.0\n"
        );
        let promoted = v1::Node { desired_role: Role::Manager.into(), ..self::node("w", Role::Worker) };
        assert!(render_page(&promoted, ManagerStatus::NotAManager, 0).contains("Becomes:                manager\n"));
    }
}
