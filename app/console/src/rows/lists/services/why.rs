//! Describes the list on the Why screen, which explains why a program does or does not have a secret. Each row is a
//! chain of steps, from the grant to the program reading the file, and ends at the first step that fails.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_view::format;
use wardroom_view::why::{self, Link, Step, StepResult, TaskChain, Why};

use crate::input::char_key;
use crate::model::screen_cache::ScreenCache;
use crate::model::size::WIDEST;
use crate::model::{ListId, Model, ScreenId};
use crate::operations::GrantCell;
use crate::rows::binding::{Action, Binding};
use crate::rows::by_stack::ByStack;
use crate::rows::lists::actions;
use crate::rows::lists::services::swarm::is_sync_task;
use crate::rows::lists::services::tasks;
use crate::rows::{Description, Row, Selection, Table};
use crate::theme::symbol;
use crate::widgets::{Column, Text, accent, bad, dim, good, plain, warning};

pub static WHY: Description = Description {
    gather,
    select,
    details: tasks::details,
    fix: |model, _| selected_chain(model)?.fix(),
    actions: &[
        actions::OPEN,
        Binding::new("remedy", &[char_key('f')], Action::Fix).writing().bar("fix").help("open the suggested command"),
        Binding::new("copy", &[char_key('c')], Action::Copy).bar("copy").help("copy the suggested command"),
    ],
    ..Description::new(table)
};

/// The lines of the screen around the list's rows.
const OTHER_LINES: usize = 9;
const EXPLANATION_LINES: usize = 11;

/// One row of the Why screen: the steps by which one secret gets from its grant to one task. If no task has the
/// secret's file, the row has only the steps that concern the service.
pub struct Chain<'a> {
    view: &'a ClusterView,
    /// The row key. `PAIR_INDEX/TASK_ID/FILE` consists of `pair_index`, the task's id and the secret's file name. For a
    /// service in a Docker Swarm, the service's name is appended.
    pub key: String,
    /// The Why screen can explain several pairs of a service and a secret at once. This is the index of this row's
    /// pair.
    pub pair_index: usize,
    pub service: &'a str,
    pub secret: &'a str,
    /// The name of the task, or of the service if there is no task.
    pub name: String,
    /// The steps by which a secret gets from its grant to a program, each with its result. Steps that concern the whole
    /// service come before those that concern the task.
    pub links: Vec<&'a Link>,
    /// If the secret is synced into a Docker Swarm, the first step of its delivery that wardroom cannot verify itself
    /// and knows only from Docker's reports.
    unverified_from: Option<Step>,
}

/// A parsed row key of the Why screen. `pair_index` says which of the screen's pairs of a service and a secret it is.
struct RowKey<'a> {
    pair_index: usize,
    /// Empty if the row is about a whole service, or about a service in a Docker Swarm.
    task_id: &'a str,
}

impl<'a> RowKey<'a> {
    fn parse(key: &'a str) -> Option<Self> {
        let mut parts = key.split('/');
        Some(Self { pair_index: parts.next()?.parse().ok()?, task_id: parts.next()? })
    }
}

impl Chain<'_> {
    /// Describes one step (`link`) in the delivery of a secret to a task, with hostnames in place of node ids.
    pub fn text(&self, link: &Link) -> String {
        format::with_hostnames(self.view, &link.text)
    }

    /// Like [`Self::text`], but names a secret file only by the path that its program sees, not by its path on the
    /// host.
    pub fn text_without_host_path(&self, link: &Link) -> String {
        format::with_hostnames(self.view, link.text_without_host_path.as_ref().unwrap_or(&link.text))
    }

    /// Returns the step that needs attention, if any. A failed step is preferred, then a step that is waiting, then a
    /// step which shows that the program still uses an old value.
    pub fn problem(&self) -> Option<&Link> {
        for result in [StepResult::Failed, StepResult::Waiting] {
            if let Some(link) = self.links.iter().find(|link| link.result == result) {
                return Some(link);
            }
        }
        self.links.iter().copied().find(|link| link.uses_earlier_version())
    }

    pub fn stack(&self) -> Option<&str> {
        format::stack_name(self.view.service_named(self.service)?)
    }

    pub fn is_unverified(&self, link: &Link) -> bool {
        self.unverified_from.is_some_and(|step| link.step >= step)
    }

    /// Returns the command that fixes or investigates the step at which the secret's delivery has a problem, if any.
    pub fn fix(&self) -> Option<String> {
        let command = &self.problem()?.command;
        (!command.is_empty()).then(|| command.clone())
    }
}

/// For each pair of a service and a secret that the Why screen is about, works out how far the secret has got. Stores
/// the results in the screen cache.
fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let ScreenId::Why { pairs, task } = model.screen() else { return };
    for GrantCell { service_id, secret_id } in pairs {
        screen_cache.delivery_explanations.push(why::explain(&model.cluster, service_id, secret_id, task.as_deref()));
    }
}

/// Builds all rows of the Why screen.
pub fn chains(model: &Model) -> Vec<Chain<'_>> {
    chains_of_pairs(model, |_| true)
}

fn chains_of_pairs(model: &Model, includes_pair: impl Fn(usize) -> bool) -> Vec<Chain<'_>> {
    let mut chains = Vec::new();
    let explanations = model.screen_cache.delivery_explanations.iter().enumerate();
    for (pair_index, why) in explanations.filter(|(index, _)| includes_pair(*index)) {
        if why.tasks.is_empty() {
            chains.push(service_chain(model, pair_index, why));
        }
        chains.extend(why.tasks.iter().map(|task| task_chain(model, pair_index, why, task)));
    }
    chains
}

/// Builds the Why screen's row for a service in which no task has the secret's file.
fn service_chain<'a>(model: &'a Model, pair_index: usize, why: &'a Why) -> Chain<'a> {
    Chain {
        view: &model.cluster,
        // A key has the form `PAIR_INDEX/TASK_ID/FILE`, and this row has neither a task nor a file.
        key: format!("{pair_index}//"),
        pair_index,
        unverified_from: None,
        service: &why.service,
        secret: &why.secret,
        name: why.service.clone(),
        links: why.links.iter().collect(),
    }
}

/// Builds the Why screen's row for one secret file in a task, or in a service of a Docker Swarm.
fn task_chain<'a>(model: &'a Model, pair_index: usize, why: &'a Why, task: &'a TaskChain) -> Chain<'a> {
    let view = &model.cluster;
    let is_swarm_service = task.task_id.is_empty();
    let key = if is_swarm_service {
        format!("{pair_index}//{}/{}", task.target, task.task_name)
    } else {
        format!("{pair_index}/{}/{}", task.task_id, task.target)
    };
    // For a Swarm's own service, everything after the version is known only from Docker. A task that syncs into the
    // Swarm is an ordinary task up to its file.
    let unverified_from = if is_swarm_service {
        Some(Step::Assignment)
    } else if view.tasks.get(&task.task_id).is_some_and(|task| is_sync_task(view, task)) {
        Some(Step::Digest)
    } else {
        None
    };
    // The service has two steps for each grant: the grant itself, then its version.
    let service_links = &why.links[task.grant_link_index..task.grant_link_index + 2];
    Chain {
        view,
        key,
        pair_index,
        unverified_from,
        service: &why.service,
        secret: &why.secret,
        name: format::with_hostnames(view, &task.task_name),
        links: service_links.iter().chain(&task.links).collect(),
    }
}

pub fn selected_chain(model: &Model) -> Option<Chain<'_>> {
    find_chain(model, model.selected(ListId::Why)?)
}

/// Builds only the row with this key. The Why screen may have thousands of rows, so building them all would be slow.
fn find_chain<'a>(model: &'a Model, key: &str) -> Option<Chain<'a>> {
    let RowKey { pair_index, task_id } = RowKey::parse(key)?;
    let why = model.screen_cache.delivery_explanations.get(pair_index)?;
    if why.tasks.is_empty() {
        return Some(service_chain(model, pair_index, why));
    }
    // A task has several rows if it gets the secret in several files.
    let candidates = why.tasks.iter().filter(|task| task.task_id == task_id);
    candidates.map(|task| task_chain(model, pair_index, why, task)).find(|chain| chain.key == key)
}

/// Builds the table of the Why screen. Each row follows a secret from its grant to the program in one task.
pub fn table(model: &Model) -> Table<'_> {
    let delivery_explanations = &model.screen_cache.delivery_explanations;
    let has_several_secrets = delivery_explanations.iter().any(|why| why.secret != delivery_explanations[0].secret);

    // If every grant is fine, this column is the same in all rows, and may be dropped to make space for long names.
    let mut grant_column = Column::new("MAY READ");
    if delivery_explanations.iter().all(|why| why.links.iter().all(|link| link.result == StepResult::Passed)) {
        grant_column = grant_column.optional(1);
    }
    let columns = vec![
        Column::new("TASK"),
        grant_column,
        Column::new("VERSION"),
        Column::new("WORKER"),
        Column::new("FILE"),
        Column::new("PROGRAM"),
    ];
    // On a wide screen, the explanation of the selected row is beside the list.
    let explanation_lines = if model.size.width >= WIDEST { 0 } else { EXPLANATION_LINES };
    Table::new(
        columns,
        || chains(model).into_iter().map(chain_row).collect(),
        move |key| Some(chain_cells(&find_chain(model, key)?, has_several_secrets)),
    )
    .with_lines_between_cells()
    .with_stacks(ByStack {
        stack_of: Box::new(|key| stack_of_pair(model, RowKey::parse(key)?.pair_index)),
        summary: Box::new(|stack| stack_summary(model, stack)),
        name_width: tasks::max_name_width(model),
        height: usize::from(model.size.height).saturating_sub(OTHER_LINES + explanation_lines),
    })
}

/// Returns the stack of a pair's service. The tasks of a single service need no heading.
fn stack_of_pair(model: &Model, pair_index: usize) -> Option<&str> {
    let ScreenId::Why { pairs, .. } = model.screen() else { return None };
    let has_several_services = pairs.first()?.service_id != pairs.last()?.service_id;
    format::stack_name(model.cluster.services.get(&pairs.get(pair_index)?.service_id)?).filter(|_| has_several_services)
}

fn stack_summary(model: &Model, stack: &str) -> Vec<Text> {
    let chains = chains_of_pairs(model, |index| stack_of_pair(model, index) == Some(stack));
    let total = format::number(chains.len());
    let incomplete_count = chains.iter().filter(|chain| chain.problem().is_some()).count();
    if incomplete_count > 0 {
        // The second column may be dropped.
        return vec![Text::default(), bad(format!("{} {incomplete_count} of {total} incomplete", symbol::BAD))];
    }
    let cell = |steps: &[Step]| {
        let links: Vec<_> = chains
            .iter()
            .filter_map(|chain| Some((chain, *chain.links.iter().rfind(|link| steps.contains(&link.step))?)))
            .collect();
        let (first_chain, first_link) = links.first()?;
        let texts: BTreeSet<&String> = links.iter().map(|(_, link)| &link.short_text).collect();
        let is_confirmed =
            |(chain, link): &&(&Chain<'_>, &Link)| link.result == StepResult::Passed && !chain.is_unverified(link);
        let confirmed_count = links.iter().filter(is_confirmed).count();
        let marker = if confirmed_count == chains.len() { good(symbol::GOOD) } else { dim(symbol::NOTHING) };
        let confirmed = format!(" {} of {total}", format::number(confirmed_count));
        Some(match first_link.step {
            Step::Read if confirmed_count > 0 => marker + plain(format!("{confirmed} read")),
            _ if texts.len() == 1 && links.len() == chains.len() => link_cell(first_chain, first_link),
            Step::Assignment => marker + plain(format!(" {}", format::count(texts.len(), "worker"))),
            _ => marker + plain(confirmed),
        })
    };
    STEPS_BY_COLUMN.into_iter().map_while(cell).collect()
}

fn chain_row(chain: Chain<'_>) -> Row<'_> {
    let has_problem = chain.problem().is_some();
    Row::new(chain.key, format!("{} {}", chain.name, chain.secret)).with_problem_flag(has_problem)
}

/// The Why screen traces a secret from its grant to a program. These are the steps that each of its columns sums up.
const STEPS_BY_COLUMN: [&[Step]; 5] =
    [&[Step::Grant], &[Step::Version], &[Step::Assignment], &[Step::Delivery, Step::File, Step::Digest], &[Step::Read]];

/// Builds the cells of a row on the Why screen. After the name, each column shows the last of the steps that it covers.
/// If a step has failed or is waiting, that step is shown instead and the row ends there.
fn chain_cells(chain: &Chain<'_>, shows_secret: bool) -> Vec<Text> {
    let secret = if shows_secret { plain(format!(" {}", chain.secret)) } else { Text::default() };
    let mut cells = vec![plain(&chain.name) + secret];
    for steps in STEPS_BY_COLUMN {
        let mut links = chain.links.iter().filter(|link| steps.contains(&link.step));
        let blocking_link = links.clone().find(|link| matches!(link.result, StepResult::Failed | StepResult::Waiting));
        if let Some(link) = blocking_link {
            cells.push(link_cell(chain, link));
            break;
        }
        let Some(last) = links.next_back() else { break };
        cells.push(link_cell(chain, last));
    }
    cells
}

/// Shows one delivery step with a symbol for its result. A step with a problem is described in full, and other steps
/// briefly.
fn link_cell(chain: &Chain<'_>, link: &Link) -> Text {
    match link.result {
        StepResult::Failed => bad(format!("{} {}", symbol::BAD, chain.text(link))),
        StepResult::Waiting => warning(format!("{} {}", symbol::WAITING, chain.text(link))),
        _ if link.uses_earlier_version() => warning(format!("{} {}", symbol::WARNING, chain.text(link))),
        _ if chain.is_unverified(link) => accent(symbol::UNVERIFIED) + plain(format!(" {}", link.short_text)),
        StepResult::Inconclusive if matches!(link.step, Step::File | Step::Read) => {
            dim(format!("{} {}", symbol::NOTHING, link.short_text))
        }
        _ => good(symbol::GOOD) + plain(format!(" {}", link.short_text)),
    }
}

/// Stores in `row` the service, the secret and the task that this row of the Why screen is about.
fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    let ScreenId::Why { pairs, .. } = model.screen() else { return };
    let Some(RowKey { pair_index, task_id }) = RowKey::parse(row.key) else { return };
    let Some(pair) = pairs.get(pair_index) else { return };
    row.service = model.cluster.services.get(&pair.service_id);
    row.secret = model.cluster.secrets.get(&pair.secret_id);
    row.task = model.cluster.tasks.get(task_id);
}
