//! Shows what a command has printed: as the plan of its page, as a message, or on a page of text.

use serde_json::Value;
use wardroom_api::ClusterView;
use wardroom_api::v1::{CheckLevel, Confidential, Plan, PlanCheck};
use wardroom_view::format;

use crate::keymap::{self, Context};
use crate::model::overlay::{TextPage, word};
use crate::model::{Level, Model, OperationPage, Overlay, Reveal, RevealKind, RevealStage, ScreenId};
use crate::operations::command::{Prints, StartedCommand};
use crate::operations::{CommandOutput, TrackedChange};
use crate::update::navigation;
use crate::widgets::{Text, dim, plain, wrap};

/// More lines of output than this are left to a shell.
const LINES_MAX: usize = 20_000;
/// The token of a runner cannot be shown again, so there is more time to store it.
const RUNNER_TOKEN_SHOWN_MS: i64 = 300_000;

fn printed(output: &CommandOutput) -> Vec<Text> {
    let text = String::from_utf8_lossy(&output.printed.bytes);
    let mut lines: Vec<Text> = text.lines().take(LINES_MAX).map(|line| plain(line.replace('\t', "    "))).collect();
    let more = text.lines().count().saturating_sub(LINES_MAX);
    lines.extend((more > 0).then(|| dim(format!("{} more; a shell shows all", format::count(more, "line")))));
    lines
}

/// Takes the output of `--plan` as the plan of the page.
pub fn planned(page: &mut OperationPage, output: &CommandOutput, view: &ClusterView, now_ms: i64) {
    let check = |level: CheckLevel, text: &str| PlanCheck { level: level.into(), text: text.to_owned() };
    let checks = if output.is_success {
        output.notes.lines().filter(|note| !note.is_empty()).map(|note| check(CheckLevel::Warn, note)).collect()
    } else {
        let errors = output.error_lines().into_iter().map(|error| check(CheckLevel::Blocked, error));
        errors.chain(output.remarks().map(|remark| check(CheckLevel::Warn, remark))).collect()
    };
    page.printed = printed(output);
    page.set_plan(Plan { runnable: output.is_success, checks, ..Plan::default() }, view, now_ms);
}

/// Keeps the page of a command that has failed, so that its input can be corrected. Returns whether it did.
pub fn keeps_page(page: &mut OperationPage, output: &CommandOutput) -> bool {
    let prints_leaks = page.operation.as_ref().is_ok_and(|operation| {
        matches!(operation.tracked, TrackedChange::Command(StartedCommand { prints: Prints::Leaks, .. }))
    });
    if prints_leaks {
        let Err(text) = leak(&output.printed).ok_or_else(|| not_found(output)) else { return false };
        page.note = Some((Level::Warn, text));
        return true;
    }
    if !output.is_success {
        page.note = Some((Level::Bad, output.error()));
        page.printed = printed(output);
        super::focus::after_failure(page);
    }
    !output.is_success
}

fn not_found(output: &CommandOutput) -> String {
    if !output.is_success {
        return output.error();
    }
    "no stored value is in this text; destroyed values, and very short or simple ones, cannot be found".to_owned()
}

/// The versions that `scan` has found, by the name of their secret. There is at least one.
fn leak(json: &Confidential) -> Option<Vec<(String, u32)>> {
    let document: Value = serde_json::from_slice(&json.bytes).ok()?;
    let version =
        |leak: &Value| Some((leak["secret"].as_str()?.to_owned(), leak["version"].as_u64()?.try_into().ok()?));
    let found: Vec<(String, u32)> = document["leaks"].as_array()?.iter().filter_map(version).collect();
    (!found.is_empty()).then_some(found)
}

pub fn ended(model: &mut Model, command: &StartedCommand, output: &CommandOutput) {
    if output.is_success {
        model.created.clone_from(&command.creates);
    }
    match (&command.prints, leak(&output.printed).filter(|_| command.prints == Prints::Leaks)) {
        (_, Some(found)) => show_leaks(model, &found),
        (Prints::RunnerToken, _) if output.is_success => {
            let token = word(Some(Confidential::new(output.printed.bytes.trim_ascii().to_vec())));
            let until_ms = model.now_ms.saturating_add(RUNNER_TOKEN_SHOWN_MS);
            let stage = token.map(|text| RevealStage::Open { text, address: String::new(), epoch: 0, until_ms });
            let stage = stage.unwrap_or_else(|| RevealStage::Hidden("the command has printed no token".to_owned()));
            model.overlay = Some(Overlay::Shown(Reveal { what: RevealKind::RunnerToken, stage }));
            output.remarks().for_each(|remark| model.show_message(Level::Warn, remark));
        }
        (Prints::ShellAdvice(result), _) if output.is_success => model.show_message(Level::Good, result),
        (Prints::Verdict, _) if output.is_success && output.notes.is_empty() => {
            model.show_message(Level::Good, printed(output).first().map(Text::string).unwrap_or_default());
        }
        (Prints::Steps(result), _) if output.is_success && output.notes_for_console().len() <= 1 => {
            match output.notes_for_console().first() {
                None => model.show_message(Level::Good, result),
                Some(note) => model.show_message(Level::Warn, format!("{result}; {note}")),
            }
        }
        (Prints::Text | Prints::Verdict | Prints::Steps(_) | Prints::ShellAdvice(_), _) => {
            show_text(model, command, output);
        }
        _ => model.show_message(Level::Bad, not_found(output)),
    }
}

fn show_leaks(model: &mut Model, found: &[(String, u32)]) {
    let (name, version) = &found[0];
    if let Some(secret) = model.cluster.secret_named(name) {
        navigation::show(model, ScreenId::Leak { secret: secret.name.clone(), version: *version });
    }
    let mut all: Vec<String> = found.iter().map(|(name, version)| format!("{name}@{version}")).collect();
    all.dedup();
    let others = if all.len() > 1 { "; :leak NAME@N opens each" } else { "" };
    model.show_message(Level::Warn, format!("the text contains the value of {}{others}", all.join(", ")));
}

/// One line is a message. More are a page, unless that would hide what the user has opened meanwhile.
fn show_text(model: &mut Model, command: &StartedCommand, output: &CommandOutput) {
    let mut lines = printed(output);
    let line = &command.line;
    if !output.is_success {
        model.show_message(Level::Bad, output.error());
        if lines.is_empty() {
            return;
        }
    } else if lines.len() <= 1 && output.notes.is_empty() {
        // A change prints only the name or the id of its object.
        let sentence = lines.pop().map(|line| line.string()).filter(|text| !command.changes || text.contains(' '));
        return model.show_message(Level::Good, sentence.unwrap_or_else(|| format!("done: {line}")));
    } else {
        model.show_message(Level::Good, format!("done: {line}"));
        let width = usize::from(model.size.width.saturating_sub(2));
        lines.extend(output.notes.lines().flat_map(|note| wrap(note, width)).map(plain));
    }
    if matches!(keymap::context(model), Context::List(_) | Context::Text) {
        model.overlay = Some(Overlay::Page(TextPage::new(format!("wardroom {line}"), lines)));
    }
}
