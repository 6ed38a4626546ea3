//! Prints the tasks of a service or node as `docker service ps` does: sorted by name, and in each slot with the newest
//! first.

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

pub fn short(id: &str) -> &str {
    id.get(..SHORT_ID).unwrap_or(id)
}

/// Prints the tasks of several objects. `request` finds an object, and asks for its tasks.
pub async fn of_each(
    references: &[String],
    listing: &TaskListing,
    session: &mut Session,
    request: impl AsyncFn(&Session, &str) -> Result<v1::ListRequest, Report>,
) -> Result<(), Report> {
    let mut tasks = Vec::new();
    let outcome = batch::each(references, session, async |session, reference| {
        tasks.extend(listed(session, request(session, reference).await?).await?);
        Ok(())
    })
    .await;
    print(tasks, listing, outcome.is_ok(), session).await?;
    outcome
}

/// The tasks that match the request, sorted for output.
pub async fn listed(session: &Session, request: v1::ListRequest) -> Result<Vec<v1::Task>, Report> {
    let (_, mut tasks): (_, Vec<v1::Task>) = session.list(request).await?;
    tasks.sort_by(|a, b| {
        natural_order(&a.name, &b.name).then(b.created_at_ms.cmp(&a.created_at_ms)).then_with(|| a.id.cmp(&b.id))
    });
    Ok(tasks)
}

const FILTERS: [&str; 4] = ["id", "name", "node", "desired-state"];
/// The length of an error in Docker's tables.
const SHORT_ERROR: usize = 30;

/// The facts that a row needs in addition to its task.
struct TaskContext {
    /// The nodes and services.
    view: ClusterView,
    /// The id of the connected node.
    myself: String,
}

impl TaskContext {
    async fn of(session: &Session) -> Result<Self, Report> {
        let view = session.view(&[Kind::Node, Kind::Service]).await?;
        Ok(Self { view, myself: session.status().await?.answered_by })
    }

    /// What the task runs. Its generation tells whether that is the current or the previous spec of the service.
    fn run(&self, task: &v1::Task) -> Option<&v1::RunSpec> {
        let service = self.view.services.get(&task.service_id)?;
        let spec = match (&service.spec, &service.previous_spec) {
            (_, Some(before)) if task.generation != service.generation => Some(before),
            (now, _) => now.as_ref(),
        };
        spec?.run.as_ref()
    }
}

/// Prints the tasks. An empty table is printed only if it is the whole answer.
pub async fn print(
    mut tasks: Vec<v1::Task>,
    listing: &TaskListing,
    complete: bool,
    session: &mut Session,
) -> Result<(), Report> {
    let filters = Filters::parse(&listing.filters, &FILTERS)?;
    let context = TaskContext::of(session).await?;
    tasks.retain(|task| is_selected(task, &filters, &context));
    if tasks.is_empty() && !complete && !session.output.is_json() {
        return Ok(());
    }
    let table = || table(&tasks, &context, listing, time::now_ms());
    session.output.list(&tasks, listing.quiet, |task| &task.id, |task| document(task, &context), table)
}

fn is_selected(task: &v1::Task, filters: &Filters, context: &TaskContext) -> bool {
    let desired = enum_names::task_state(task.desired).to_lowercase();
    filters.any("id", |id| task.id.starts_with(id))
        && filters.any("name", |name| task.name.to_lowercase().starts_with(&name.to_lowercase()))
        && filters.any("node", |node| {
            let named = if node == "self" { &context.myself } else { node };
            task.node_id == named || context.view.hostname(&task.node_id) == named
        })
        && filters.any("desired-state", |state| desired == state.to_lowercase())
}

fn table(tasks: &[v1::Task], context: &TaskContext, listing: &TaskListing, now_ms: i64) -> Table {
    let mut table = Table::new(&["ID", "NAME", "IMAGE", "NODE", "DESIRED STATE", "CURRENT STATE", "ERROR", "PORTS"]);
    let mut previous = "";
    for task in tasks {
        let shown = if task.name == previous { format!(" \\_ {}", task.name) } else { task.name.clone() };
        previous = &task.name;
        let run = context.run(task);
        let node = if listing.no_resolve { &task.node_id } else { context.view.hostname(&task.node_id) };
        let is_unreachable = wardroom_view::members::is_unreachable(&context.view, task);
        let problem = if is_unreachable { Some("its node is down") } else { wardroom_view::format::task_problem(task) };
        table.row([
            if listing.no_trunc { &task.id } else { short(&task.id) },
            &shown,
            image(task, run),
            node,
            enum_names::task_state(task.desired),
            &format!(
                "{} {}",
                enum_names::task_state(task.state),
                time::ago(task.state_since_ms, now_ms).to_lowercase()
            ),
            &quoted(problem.unwrap_or_default(), listing.no_trunc),
            &ports(task, run),
        ]);
    }
    table
}

/// The image of a task. Earlier versions of managers do not report it, so it may come from the spec.
fn image<'a>(task: &'a v1::Task, run: Option<&'a v1::RunSpec>) -> &'a str {
    image_name(match task.image.as_str() {
        "" => run.map_or("", |run| &run.image),
        image => image,
    })
}

fn quoted(error: &str, whole: bool) -> String {
    match error {
        "" => String::new(),
        error if whole || error.chars().count() <= SHORT_ERROR => format!("\"{error}\""),
        error => format!("\"{}…\"", error.chars().take(SHORT_ERROR - 1).collect::<String>()),
    }
}

/// The ports on the node while the task runs.
fn ports(task: &v1::Task, run: Option<&v1::RunSpec>) -> String {
    let published = run.iter().flat_map(|run| &run.ports).filter(|port| port.published > 0);
    let shown: Vec<String> = published
        .filter(|_| task.state() == TaskState::Running)
        .map(|port| format!("*:{}->{}/{}", port.published, port.target, enum_names::protocol(port.protocol)))
        .collect();
    shown.join(",")
}

fn document(task: &v1::Task, context: &TaskContext) -> Value {
    let file = |file: &v1::SecretFile| object!(file => secret: file.secret_name, version, target, mode);
    object!(task =>
        id, name, slot, generation,
        image: image(task, context.run(task)),
        node: context.view.hostname(&task.node_id),
        node_id,
        desired_state: enum_names::task_state(task.desired).to_lowercase(),
        state: enum_names::task_state(task.state).to_lowercase(),
        since: time::rfc3339(task.state_since_ms),
        health, error, message, exit_code, pid, secrets_dir,
        secrets: task.files.iter().map(file).collect::<Value>(),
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
        let context = TaskContext { view, myself: String::new() };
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
        let context = TaskContext { view: nodes(&[("n1", "worker-1")]), myself: "n1".to_owned() };
        let meant = |text: &str| {
            let filters = Filters::parse(&[text.to_owned()], &FILTERS).unwrap_or_default();
            is_selected(&task, &filters, &context)
        };
        assert!(meant("desired-state=shutdown") && meant("node=worker-1") && meant("id=ab") && meant("node=self"));
        assert!(!meant("desired-state=running") && !meant("node=worker-2") && !meant("name=db"));
    }
}
