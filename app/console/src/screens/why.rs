//! Draws the Why screen, which explains whether services can read their secrets. Each task has a chain of steps from
//! the grant to the program, and a chain ends at the first step that fails.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_view::why::{Link, Step, StepResult};
use wardroom_view::{copies, format};

use super::Canvas;
use super::logs;
use super::parts::layout::{
    BLANK_LINE, Height, MARGIN, TITLE_HEIGHT, content_width, first_lines, from_line, split_by_heights, split_columns,
    wrap_width,
};
use super::parts::list;
use super::parts::page::draw_page_title;
use crate::model::size::{WIDEST, lists_width};
use crate::model::{ListId, Model, ScreenId, group_name};
use crate::rows::details::Details;
use crate::rows::lists::cluster::files;
use crate::rows::lists::services::why::{Chain, chains};
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, bad, below, dim, good, key, plain, strong, to_u16, warning};

/// The lines that are kept free below a long list for the explanation of the selected row.
const EXPLANATION_HEIGHT: u16 = 12;
/// The minimum height of each of the Why screen's two parts: the list, and the explanations below it.
const MIN_PART_HEIGHT: u16 = 5;
/// The minimum height of one explanation below the list, which is its title and two lines. No more explanations are
/// drawn once less space is left.
const MIN_EXPLANATION_HEIGHT: u16 = TITLE_HEIGHT + 2;

/// Draws the Why screen. Each row is a chain: the steps by which one secret gets from its grant to one task.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let chains = chains(model);
    let (Some(first_chain), Some(list)) = (chains.first(), model.list(ListId::Why)) else {
        canvas.lines(area, [dim("there are no grants to show: press esc, then a, to grant a secret")]);
        return;
    };
    let area = draw_page_title(canvas, area, "Why", &page_title(model, first_chain, &chains), Text::default());
    let area = draw_pending_erasures(canvas, area, model);

    let [list_area, mut free_area] = split(area, model);
    list::draw(canvas, list_area, model, ListId::Why, "From the grant to the program", chains_summary(&chains));

    // Explain the selected row first, and then as many other rows with a problem as fit.
    // A stack's heading stands for its first row.
    let stack = list.selected.as_deref().and_then(group_name);
    let selected_chain = chains.iter().find(|chain| {
        Some(&chain.key) == list.selected.as_ref() || format::strip_stack_prefix(stack, chain.service) != chain.service
    });
    let selected_key = selected_chain.map(|chain| &chain.key);
    let other_chains = chains.iter().filter(|chain| chain.problem().is_some() && Some(&chain.key) != selected_key);
    for chain in selected_chain.into_iter().chain(other_chains) {
        if free_area.height < MIN_EXPLANATION_HEIGHT {
            break;
        }
        free_area = draw_explanation(canvas, free_area, chain, Some(&chain.key) == selected_key);
    }
    logs::draw_failure_output(canvas, first_lines(free_area, logs::failure_output_height(model)), model);
}

/// Returns the areas of the list and of the explanations, which are beside it on a wide screen.
fn split(area: Rect, model: &Model) -> [Rect; 2] {
    if area.width >= WIDEST {
        return split_columns(area, lists_width(area.width));
    }
    let max_list_height = (area.height / 2).max(area.height.saturating_sub(EXPLANATION_HEIGHT));
    let list_height = list::full_height(model, ListId::Why).min(max_list_height).max(MIN_PART_HEIGHT);
    let explanations_height = area.height.saturating_sub(list_height + BLANK_LINE);
    split_by_heights(area, [list_height, explanations_height].map(|height| Height::between(MIN_PART_HEIGHT, height)))
}

/// Returns the title of the Why screen. Each chain is one row, which traces a secret to a service's task. The title
/// names what all rows have in common: their service or task, their secret, or both.
fn page_title(model: &Model, first: &Chain<'_>, chains: &[Chain<'_>]) -> String {
    let is_one_task = matches!(model.screen(), ScreenId::Why { task: Some(_), .. });
    let subject = if is_one_task { &first.name } else { first.service };
    if chains.iter().any(|chain| chain.service != first.service) {
        format!("services that read {}", first.secret)
    } else if chains.iter().any(|chain| chain.secret != first.secret) {
        format!("{subject} and its secrets")
    } else {
        format!("{subject} reads {}", first.secret)
    }
}

/// Returns the note for the list's heading. It says in how many rows the secret does not get through to the program, or
/// that every task has its secret.
fn chains_summary(chains: &[Chain<'_>]) -> Text {
    let incomplete_count = chains.iter().filter(|chain| chain.problem().is_some()).count();
    if incomplete_count > 0 {
        bad(format!("{} {incomplete_count} of {} incomplete", symbol::BAD, chains.len()))
    } else if chains.iter().any(|chain| chain.links.iter().any(|link| chain.is_unverified(link))) {
        accent(symbol::UNVERIFIED) + plain(" every task has it, according to Docker")
    } else {
        good(symbol::GOOD) + plain(" every task has it")
    }
}

/// Warns if old files of the secrets that the Why screen explains remain on workers. The screen's list covers
/// only current tasks, so it would not show files that earlier tasks have left. Returns the area below.
fn draw_pending_erasures(canvas: &mut Canvas<'_>, area: Rect, model: &Model) -> Rect {
    let ScreenId::Why { pairs, .. } = model.screen() else { return area };
    let secret_ids: BTreeSet<&str> = pairs.iter().map(|pair| pair.secret_id.as_str()).collect();
    let services = pairs.iter().filter_map(|pair| model.cluster.services.get(&pair.service_id));
    let names: BTreeSet<&str> = services.map(format::service_name).collect();
    let files = secret_ids.into_iter().flat_map(|id| files::of_secret(&model.cluster, id));
    let (to_erase, others): (Vec<_>, Vec<_>) = files
        .filter(|file| names.contains(wardroom_api::service_of(&file.file_record.task_name)))
        .partition(|file| file.must_be_erased(&model.cluster));
    let is_left_behind = |file: &files::File<'_>| {
        let task = model.cluster.tasks.get(&file.file_record.task_id);
        file.state == files::FileState::Unknown && !task.is_some_and(format::is_active)
    };
    let left_behind: Vec<_> = others.into_iter().filter(is_left_behind).collect();
    let (count, files) = if !to_erase.is_empty() {
        (bad(format!("{} {} still to be erased", symbol::BAD, format::count(to_erase.len(), "file"))), to_erase)
    } else if !left_behind.is_empty() {
        let count = format::count(left_behind.len(), "file");
        (warning(format!("{} replaced tasks may still have {count}", symbol::UNKNOWN)), left_behind)
    } else {
        return area;
    };
    let files = files.iter().map(|file| file.file_record);
    let locations = copies::abbreviated_list(&copies::locations(&model.cluster, files));
    canvas.lines(area, [count + dim(format!(": {locations}"))]);
    below(area, 1 + BLANK_LINE)
}

/// Explains one row of the Why screen. If a step between the grant and the program has a problem, it describes that
/// step and its fix. Otherwise it lists all steps. Returns the area below.
fn draw_explanation(canvas: &mut Canvas<'_>, area: Rect, chain: &Chain<'_>, is_selected: bool) -> Rect {
    let Some(problem) = chain.problem() else {
        let inner = canvas.section(area, format!("{}: complete", chain.name), Text::default());
        return below(draw_complete_steps(canvas, inner, chain), BLANK_LINE);
    };
    let inner = canvas.section(area, problem_title(chain, problem), Text::default());
    let mut free_area = canvas.paragraph(inner, chain.text(problem), Tone::Plain);

    // Advice that consists only of the command is left out, because the key hint below shows that command.
    if !problem.advice.is_empty() && problem.advice != problem.command {
        let label = strong("Fix") + " ".into();
        let label_end = canvas.text((free_area.x + MARGIN, free_area.y), content_width(free_area), label);
        let advice_area = Rect { x: label_end, width: free_area.right().saturating_sub(label_end), ..free_area };
        let advice_bottom = canvas.paragraph(advice_area, &problem.advice, Tone::Dim).y;
        free_area = from_line(free_area, advice_bottom);
    }
    // The key `f` opens the fix of the selected row, so offer it only in that row's explanation.
    if is_selected && let Some(command) = chain.fix() {
        canvas.lines(free_area, [key("f") + dim("  $ ") + plain(command)]);
        free_area = below(free_area, 1);
    }
    below(free_area, BLANK_LINE)
}

/// Returns the heading that says at which step (`problem`) a secret is stuck on its way (`chain`) to a task.
fn problem_title(chain: &Chain<'_>, problem: &Link) -> String {
    if matches!(problem.result, StepResult::Waiting) {
        format!("{} is waiting at the {} step", chain.name, problem.step.name())
    } else if problem.uses_earlier_version() {
        format!("{} still uses an old value", chain.name)
    } else if problem.step == Step::Read {
        // Not having read the file yet is no failure, so this step fails only for a task that has ended.
        format!("{}: its program has exited", chain.name)
    } else {
        format!("{} fails at the {} step", chain.name, problem.step.name())
    }
}

/// Draws a line for each step by which a secret has got from its grant to a task. Returns the area below.
fn draw_complete_steps(canvas: &mut Canvas<'_>, area: Rect, chain: &Chain<'_>) -> Rect {
    let steps = chain.links.iter().map(|link| (link.step.name(), complete_step_text(chain, link)));
    let lines = Details::new("", steps.collect()).lines(wrap_width(area));
    let used_height = to_u16(lines.len());
    canvas.lines(area, lines);
    below(area, used_height)
}

/// Describes `link`, one step of a secret's way (`chain`) from its grant to a task, if that step has no problem. The
/// symbol in front shows whether wardroom could verify the step.
fn complete_step_text(chain: &Chain<'_>, link: &Link) -> Text {
    let marker = if chain.is_unverified(link) {
        accent(symbol::UNVERIFIED)
    } else if matches!(link.result, StepResult::Inconclusive) {
        dim(symbol::NOTHING)
    } else {
        good(symbol::GOOD)
    };
    // The path on the host consists of ids and is hard to read, so it is left to the details.
    let text = chain.text_without_host_path(link);
    // The title has the name of the stack.
    marker + dim(format!(" {}", format::strip_stack_prefix(chain.stack(), &text)))
}
