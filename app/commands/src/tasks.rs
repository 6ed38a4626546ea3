//! Prints the tasks of a service or node as `docker service ps` does. Tasks are sorted by name, and tasks with the same
//! name (successive runs of one replica) are listed newest first.

use serde_json::Value;
use wardroom_api::ClusterView;
use wardroom_api::v1::{self, Kind, TaskState};
use wardroom_report::Report;
use wardroom_spec::enum_names;
use wardroom_view::format::image_name;

use crate::arguments::TaskListing;
use crate::batch;
use crate::filter::Filters;
use crate::output::{Table, natural_order};
use crate::session::Session;
use crate::{object, time};

/// The length of an id in Docker's tables.
const SHORT_ID: usize = 12;

/// Shortens an id to the length that Docker's tables show.
pub fn short_id(id: &str) -> &str {
    id.get(..SHORT_ID).unwrap_or(id)
}

/// Prints the tasks of the services or nodes that `references` name. `request` builds the request that lists the tasks
/// of one of them.
pub async fn print_for_each(
    references: &[String],
    listing: &TaskListing,
    session: &mut Session,
    request: impl AsyncFn(&Session, &str) -> Result<v1::ListRequest, Report>,
) -> Result<(), Report> {
    let mut tasks = Vec::new();
    let outcome = batch::for_each(references, session, async |session, reference| {
        let request = request(session, reference).await?;
        tasks.extend(list_sorted(session, request).await?);
        Ok(())
    })
    .await;
    let is_complete = outcome.is_ok();
    print(tasks, listing, is_complete, session).await?;
    outcome
}

/// Returns the tasks that match the request, sorted by name and then with the newest first.
pub async fn list_sorted(session: &Session, request: v1::ListRequest) -> Result<Vec<v1::Task>, Report> {
    let (_, mut tasks): (_, Vec<v1::Task>) = session.list(request).await?;
    tasks.sort_by(|a, b| {
        natural_order(&a.name, &b.name).then(b.created_at_ms.cmp(&a.created_at_ms)).then_with(|| a.id.cmp(&b.id))
    });
    Ok(tasks)
}

const FILTERS: [&str; 4] = ["id", "name", "node", "desired-state"];
/// The length of an error in Docker's tables.
const TRUNCATED_ERROR_CHARS: usize = 30;

/// The cluster data that is needed to filter tasks and to print their table rows.
struct TaskContext {
    /// The nodes and services.
    view: ClusterView,
    /// The id of the connected node, which the filter `node=self` selects.
    connected_node_id: String,
}

impl TaskContext {
    async fn load(session: &Session) -> Result<Self, Report> {
        let view = session.view(&[Kind::Node, Kind::Service]).await?;
        Ok(Self { view, connected_node_id: session.status().await?.answered_by })
    }

    /// Returns the settings that a task was started with. If the service has been updated since then, they are taken
    /// from the service's previous spec.
    fn run_spec(&self, task: &v1::Task) -> Option<&v1::RunSpec> {
        let service = self.view.services.get(&task.service_id)?;
        let spec = match &service.previous_spec {
            Some(previous) if task.generation != service.generation => previous,
            _ => service.spec.as_ref()?,
        };
        spec.run.as_ref()
    }
}

/// Prints the tasks that match the filters. `is_complete` is false if the tasks of some service or node could not be
/// listed. An empty table is then omitted, so that only the error is shown.
pub async fn print(
    mut tasks: Vec<v1::Task>,
    listing: &TaskListing,
    is_complete: bool,
    session: &mut Session,
) -> Result<(), Report> {
    let filters = Filters::parse(&listing.filters, &FILTERS)?;
    let context = TaskContext::load(session).await?;
    tasks.retain(|task| is_selected(task, &filters, &context));
    if tasks.is_empty() && !is_complete && !session.output.is_json() {
        return Ok(());
    }
    session.output.list(
        &tasks,
        listing.quiet,
        |task| &task.id,
        |task| task_json(task, &context),
        || table(&tasks, &context, listing, time::now_ms()),
    )
}

fn is_selected(task: &v1::Task, filters: &Filters, context: &TaskContext) -> bool {
    let desired = enum_names::task_state_name(task.desired).to_lowercase();
    filters.matches_any("id", |id| task.id.starts_with(id))
        && filters.matches_any("name", |name| task.name.to_lowercase().starts_with(&name.to_lowercase()))
        && filters.matches_any("node", |node| {
            let node = if node == "self" { &context.connected_node_id } else { node };
            task.node_id == node || context.view.hostname(&task.node_id) == node
        })
        && filters.matches_any("desired-state", |state| desired == state.to_lowercase())
}

fn table(tasks: &[v1::Task], context: &TaskContext, listing: &TaskListing, now_ms: i64) -> Table {
    let mut table = Table::new(&["ID", "NAME", "IMAGE", "NODE", "DESIRED STATE", "CURRENT STATE", "ERROR", "PORTS"]);
    let mut previous_name = "";
    for task in tasks {
        // As in Docker, older tasks of the same replica are indented below the newest one.
        let name = if task.name == previous_name { format!(" \\_ {}", task.name) } else { task.name.clone() };
        previous_name = &task.name;

        let id = if listing.no_trunc { &task.id } else { short_id(&task.id) };
        let run = context.run_spec(task);
        let node = if listing.no_resolve { &task.node_id } else { context.view.hostname(&task.node_id) };
        let age = time::ago(task.state_since_ms, now_ms).to_lowercase();
        let is_unreachable = wardroom_view::members::is_task_unreachable(&context.view, task);
        let problem = if is_unreachable { Some("its node is down") } else { wardroom_view::format::task_problem(task) };
        table.row([
            id,
            &name,
            image(task, run),
            node,
            enum_names::task_state_name(task.desired),
            &format!("{} {age}", enum_names::task_state_name(task.state)),
            &error_cell(problem.unwrap_or_default(), listing.no_trunc),
            &ports_cell(task, run),
        ]);
    }
    table
}

/// Returns the image of a task. Managers of earlier releases leave `task.image` empty, so we fall back to `run`.
fn image<'a>(task: &'a v1::Task, run: Option<&'a v1::RunSpec>) -> &'a str {
    match run {
        Some(run) if task.image.is_empty() => image_name(&run.image),
        _ => image_name(&task.image),
    }
}

/// Puts an error in quotes, and truncates it to Docker's length unless `no_trunc` is set.
fn error_cell(error: &str, no_trunc: bool) -> String {
    if error.is_empty() {
        String::new()
    } else if no_trunc || error.chars().count() <= TRUNCATED_ERROR_CHARS {
        format!("\"{error}\"")
    } else {
        format!("\"{}…\"", error.chars().take(TRUNCATED_ERROR_CHARS - 1).collect::<String>())
    }
}

/// Lists the ports that a task publishes on its node. Empty unless the task is running.
fn ports_cell(task: &v1::Task, run: Option<&v1::RunSpec>) -> String {
    let Some(run) = run else { return String::new() };
    if task.state() != TaskState::Running {
        return String::new();
    }
    let ports: Vec<String> = run
        .ports
        .iter()
        .filter(|port| port.published > 0)
        .map(|port| format!("*:{}->{}/{}", port.published, port.target, enum_names::protocol_name(port.protocol)))
        .collect();
    ports.join(",")
}

fn task_json(task: &v1::Task, context: &TaskContext) -> Value {
    let files = task.files.iter().map(|file| object!(file => secret: file.secret_name, version, target, mode));
    object!(task =>
        id, name, slot, generation,
        image: image(task, context.run_spec(task)),
        node: context.view.hostname(&task.node_id),
        node_id,
        desired_state: enum_names::task_state_name(task.desired).to_lowercase(),
        state: enum_names::task_state_name(task.state).to_lowercase(),
        since: time::rfc3339(task.state_since_ms),
        health, error, message, exit_code, pid, secrets_dir,
        secrets: files.collect::<Value>(),
    )
}

#[cfg(test)]
mod tests {
    use wardroom_view::testing;

    use super::*;
    use crate::fixture::nodes;

    #[test]
    fn earlier_tasks_are_listed_below_their_slot() {
        let task = |id: &str, state: TaskState, error: &str| v1::Task {
            name: "web.1".into(),
            desired: TaskState::Running.into(),
            state: state.into(),
            state_since_ms: 1_000,
            error: error.into(),
            ..testing::task(id, "s", "n1")
        };
        let tasks = [
            task("n8kdc5qz2w0x4v6", TaskState::Running, ""),
            task("a8kdc5qz2w0x4v6", TaskState::Failed, "exit 1: the password was not accepted"),
        ];
        let service = testing::service(
            "s",
            v1::ServiceSpec {
                run: Some(v1::RunSpec {
                    image: "redis:7".into(),
                    ports: vec![v1::Port { published: 80, target: 6379, ..v1::Port::default() }],
                    ..v1::RunSpec::default()
                }),
                ..v1::ServiceSpec::default()
            },
        );
        let mut view = nodes(&[("n1", "worker-1")]);
        view.services.insert("s".to_owned(), service);
        let context = TaskContext { view, connected_node_id: String::new() };
        assert_eq!(
            table(&tasks, &context, &TaskListing::default(), 361_000).render(),
            "ID             NAME        IMAGE     NODE       DESIRED STATE   CURRENT STATE           \
             ERROR                              PORTS\n\
             n8kdc5qz2w0x   web.1       redis:7   worker-1   Running         Running 6 minutes \
             ago                                      *:80->6379/tcp\n\
             a8kdc5qz2w0x    \\_ web.1   redis:7   worker-1   Running         Failed 6 minutes ago    \"exit 1: the \
             password was not …\"\n"
        );
        let whole = TaskListing { no_trunc: true, no_resolve: true, ..TaskListing::default() };
        let text = table(&tasks, &context, &whole, 361_000).render();
        assert!(text.contains("n8kdc5qz2w0x4v6 ") && text.contains(" n1 ") && text.contains("accepted\""), "{text}");
    }

    #[test]
    fn filters_select_the_rows() {
        let task = v1::Task {
            id: "abc".into(),
            name: "web.1".into(),
            node_id: "n1".into(),
            desired: TaskState::Shutdown.into(),
            ..v1::Task::default()
        };
        let context = TaskContext { view: nodes(&[("n1", "worker-1")]), connected_node_id: "n1".to_owned() };
        let meant = |text: &str| {
            let filters = Filters::parse(&[text.to_owned()], &FILTERS).unwrap_or_default();
            is_selected(&task, &filters, &context)
        };
        assert!(meant("desired-state=shutdown") && meant("node=worker-1") && meant("id=ab") && meant("node=self"));
        assert!(!meant("desired-state=running") && !meant("node=worker-2") && !meant("name=db"));
    }
}
