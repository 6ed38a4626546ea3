//! Describes the list of the chains from the grants to the programs. A chain ends where it breaks.

use wardroom_api::ClusterView;
use wardroom_view::format;
use wardroom_view::why::{self, Link, Step, StepResult, TaskChain, Why};

use crate::input::char_key;
use crate::model::screen_cache::ScreenCache;
use crate::model::{ListId, Model, ScreenId};
use crate::operations::Pair;
use crate::rows::binding::{Action, Binding};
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

/// One row: a file of one task, or a service without tasks for it.
pub struct Chain<'a> {
    view: &'a ClusterView,
    pub key: String,
    /// The place of the pair in the screen's list of pairs.
    pub pair: usize,
    pub service: &'a str,
    pub secret: &'a str,
    /// The name of the task, or of the service.
    pub name: String,
    /// The steps of the service, then those of the task.
    pub links: Vec<&'a Link>,
    /// The step from which on only Docker's word counts, if the chain leads into a synced Docker Swarm.
    unverified_from: Option<Step>,
}

impl Chain<'_> {
    /// The text of a step, with the names of nodes in place of their ids.
    pub fn text(&self, link: &Link) -> String {
        format::with_hostnames(self.view, &link.text)
    }

    /// The step that fails or is waiting, or whose program uses an old value, if there is one.
    pub fn problem(&self) -> Option<&Link> {
        let first = |holds| self.links.iter().find(|link| link.holds == holds);
        let old = || self.links.iter().find(|link| link.uses_old());
        first(StepResult::No).or_else(|| first(StepResult::NotYet)).or_else(old).copied()
    }

    pub fn is_unverified(&self, link: &Link) -> bool {
        self.unverified_from.is_some_and(|step| link.step >= step)
    }

    /// The command that solves the problem or shows more about it.
    pub fn fix(&self) -> Option<String> {
        self.problem().map(|link| link.command.clone()).filter(|command| !command.is_empty())
    }
}

fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let ScreenId::Why { pairs, task } = model.screen() else { return };
    for Pair { service_id, secret_id } in pairs {
        screen_cache.whys.push(why::why(&model.cluster, service_id, secret_id, task.as_deref()));
    }
}

pub fn chains(model: &Model) -> Vec<Chain<'_>> {
    let mut found = Vec::new();
    for (pair, why) in model.screen_cache.whys.iter().enumerate() {
        if why.tasks.is_empty() {
            found.push(chain(model, pair, why, None));
        }
        found.extend(why.tasks.iter().map(|task| chain(model, pair, why, Some(task))));
    }
    found
}

fn chain<'a>(model: &'a Model, pair: usize, why: &'a Why, task: Option<&'a TaskChain>) -> Chain<'a> {
    let in_swarm = task.filter(|task| task.task_id.is_empty());
    let id = match task {
        Some(task) if in_swarm.is_some() => format!("/{}/{}", task.target, task.task),
        Some(task) => format!("{}/{}", task.task_id, task.target),
        None => "/".to_owned(),
    };
    let is_sync = task
        .and_then(|task| model.cluster.tasks.get(&task.task_id))
        .is_some_and(|task| is_sync_task(&model.cluster, task));
    // A grant is followed by its version.
    let of_service = task.map_or(&why.links[..], |task| &why.links[task.grant..task.grant + 2]);
    Chain {
        view: &model.cluster,
        key: format!("{pair}/{id}"),
        pair,
        unverified_from: in_swarm.map(|_| Step::Assignment).or(is_sync.then_some(Step::Digest)),
        service: &why.service,
        secret: &why.secret,
        name: task.map_or_else(|| why.service.clone(), |task| format::with_hostnames(&model.cluster, &task.task)),
        links: of_service.iter().chain(task.into_iter().flat_map(|task| &task.links)).collect(),
    }
}

pub fn selected_chain(model: &Model) -> Option<Chain<'_>> {
    chain_of(model, model.selected(ListId::Why)?)
}

/// Builds only the chain with this key. There may be thousands.
fn chain_of<'a>(model: &'a Model, key: &str) -> Option<Chain<'a>> {
    let (pair, id) = key.split_once('/')?;
    let pair: usize = pair.parse().ok()?;
    let why = model.screen_cache.whys.get(pair)?;
    if why.tasks.is_empty() {
        return Some(chain(model, pair, why, None));
    }
    let task_id = id.split('/').next()?;
    let candidates = why.tasks.iter().filter(|task| task.task_id == task_id);
    candidates.map(|task| chain(model, pair, why, Some(task))).find(|chain| chain.key == key)
}

pub fn table(model: &Model) -> Table<'_> {
    let whys = &model.screen_cache.whys;
    let one_secret = whys.iter().all(|why| why.secret == whys[0].secret);
    let row = |chain: Chain<'_>| {
        let has_problem = chain.problem().is_some();
        Row::new(chain.key, format!("{} {}", chain.name, chain.secret)).problem(has_problem)
    };
    let cells = move |key: &str| {
        let chain = chain_of(model, key)?;
        let secret = if one_secret { Text::default() } else { plain(format!(" {}", chain.secret)) };
        Some(std::iter::once(plain(&chain.name) + secret).chain(short(&chain)).collect())
    };
    // A column that says the same in every row gives way to long names.
    let is_granted = whys.iter().all(|why| why.links.iter().all(|link| link.holds == StepResult::Yes));
    let of_service = |title| if is_granted { Column::new(title).optional(1) } else { Column::new(title) };
    Table::new(
        vec![
            Column::new("TASK"),
            of_service("MAY READ"),
            Column::new("VERSION"),
            Column::new("WORKER"),
            Column::new("FILE"),
            Column::new("PROGRAM"),
        ],
        move || chains(model).into_iter().map(row).collect(),
        cells,
    )
    .linked()
}

const COLUMNS: [&[Step]; 5] =
    [&[Step::Grant], &[Step::Version], &[Step::Assignment], &[Step::Delivery, Step::File, Step::Digest], &[Step::Read]];

/// The short text of each link, up to the first that does not hold.
fn short(chain: &Chain<'_>) -> Vec<Text> {
    let mut shown = Vec::new();
    for steps in COLUMNS {
        let links = || chain.links.iter().filter(|link| steps.contains(&link.step));
        let broken = links().find(|link| matches!(link.holds, StepResult::No | StepResult::NotYet));
        let Some(link) = broken.or_else(|| links().next_back()) else { break };
        shown.push(match link.holds {
            StepResult::No => bad(format!("{} {}", symbol::BAD, chain.text(link))),
            StepResult::NotYet => warning(format!("{} {}", symbol::WAITING, chain.text(link))),
            _ if link.uses_old() => warning(format!("{} {}", symbol::WARNING, chain.text(link))),
            _ if chain.is_unverified(link) => accent(symbol::UNVERIFIED) + plain(format!(" {}", link.short)),
            StepResult::Open if matches!(link.step, Step::File | Step::Read) => {
                dim(format!("{} {}", symbol::NOTHING, link.short))
            }
            _ => good(symbol::GOOD) + plain(format!(" {}", link.short)),
        });
        if broken.is_some() {
            break;
        }
    }
    shown
}

/// The key of a row is the number of its pair, the id of its task, and its file.
fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    let ScreenId::Why { pairs, .. } = model.screen() else { return };
    let mut parts = row.key.split('/');
    let Some(pair) = parts.next().and_then(|number| pairs.get(number.parse::<usize>().ok()?)) else { return };
    row.service = model.cluster.services.get(&pair.service_id);
    row.secret = model.cluster.secrets.get(&pair.secret_id);
    row.task = parts.next().and_then(|id| model.cluster.tasks.get(id));
}
