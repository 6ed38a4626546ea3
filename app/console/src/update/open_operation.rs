//! Opens the page of the change that a key asks for. The table of keys has the command of each change.

use wardroom_api::Word;
use wardroom_api::v1::Role;
use wardroom_view::{format, keys, rotations};

use super::{command, operation, selection};
use crate::keymap;
use crate::model::{Level, List, ListId, Model, OperationPage, ScreenId};
use crate::operations::{Page, TrackedChange};

/// Changes that apply to one row at a time.
const OF_ONE_ROW: [&str; 3] = ["service update --secret-add", "node update --label-add", "demo fault"];

pub fn open(model: &mut Model, change: &str) {
    match page(model, change) {
        // Pause and resume share one key, so they need no confirmation.
        Ok(page) if change == keymap::PAUSE => operation::run_unconfirmed(model, &page.page.lines()),
        Ok(page) => operation::open(model, page),
        Err(text) => model.say(Level::Info, text),
    }
}

/// Makes one page for all marked rows, as if each were selected. Without marks, uses the selected row.
fn page(model: &mut Model, change: &str) -> Result<OperationPage, String> {
    if let Some(reason) = keymap::missing(model, change) {
        return Err(reason.to_owned());
    }
    let id = model.focused();
    let marked = model.list(id).filter(|list| !list.marked.is_empty()).map(List::marked_and_shown);
    let Some(marked) = marked else { return of_selected(model, change) };
    if OF_ONE_ROW.contains(&change) {
        return Err("this works on one row only: esc removes the marks".to_owned());
    }
    if !change.contains(char::is_uppercase) {
        return of_selected(model, change);
    }
    let before = model.list_mut(id).selected.take();
    let pages = marked.into_iter().map(|key| {
        model.list_mut(id).selected = Some(key);
        of_selected(model, change)
    });
    let pages: Result<Vec<OperationPage>, String> = pages.collect();
    model.list_mut(id).selected = before;
    let pages = pages?;
    let title = pages.first().map_or_else(String::new, |page| page.title.clone());
    // A filter may hide marked rows. Only what is shown is changed.
    let whole = Page::together(pages.into_iter().map(|page| page.page));
    let whole = whole.ok_or("no marked row is shown: clear the filter, or press esc to remove the marks")?;
    Ok(OperationPage::new(title, whole))
}

fn of_selected(model: &Model, change: &str) -> Result<OperationPage, String> {
    let words: Result<Vec<String>, String> = change.split(' ').map(|word| meaning(model, word)).collect();
    let words = words?;
    let parts: Vec<&str> = words.iter().map(String::as_str).collect();
    let form = command::form(model, &parts);
    form.unwrap_or_else(|| Ok(OperationPage::new(command::title(&parts), Page::of_line(words.clone()))))
}

/// What a word in capital letters stands for: the name of the selected object, or what the change does to it now.
fn meaning(model: &Model, word: &str) -> Result<String, String> {
    let view = &model.cluster;
    let secret = || selection::secret(model).ok_or("no secret is selected");
    let node = || selection::node(model).ok_or("no node is selected");
    Ok(match word {
        "SECRET" => secret()?.name.clone(),
        "VERSION" => {
            let version = model.selected(ListId::Versions).filter(|_| model.focused() == ListId::Versions);
            format!("{}{}", secret()?.name, version.map_or_else(String::new, |number| format!("@{number}")))
        }
        "SERVICE" => format::service_name(selection::service(model).ok_or("no service is selected")?).to_owned(),
        "NODE" => node()?.hostname.clone(),
        "OPERATOR" => {
            let operator = model.selected(ListId::Certificates).and_then(|id| view.operators.get(id));
            operator.ok_or("select an operator: nodes are removed on screen 6")?.name.clone()
        }
        "ROLE" => selection::token_role(model).word().to_owned(),
        "PROMOTE" if node()?.desired_role() == Role::Manager => "demote".to_owned(),
        "AUTOLOCK" => format!("--autolock={}", !keys::autolock(view)),
        "PAUSE" | "CANCEL" => {
            let secret = secret()?;
            let running = view.rotation_of_secret(&secret.id).filter(|it| rotations::is_running(it));
            let running = running.ok_or_else(|| format!("{} is not being rotated", secret.name))?;
            if running.paused && word == "PAUSE" { "resume".to_owned() } else { word.to_lowercase() }
        }
        word => word.to_lowercase(),
    })
}

/// Returns the screen that shows the progress of a change.
pub fn place_of(model: &Model, follow: &TrackedChange) -> Option<ScreenId> {
    match follow {
        TrackedChange::Rotation(id) | TrackedChange::Erasure { secret_id: id, .. } => {
            Some(ScreenId::Secret(id.clone()))
        }
        TrackedChange::Service(name) => {
            // The console may not know a new service yet.
            let known = model.cluster.service_named(name);
            Some(known.map_or(ScreenId::Services, |service| ScreenId::Service(service.id.clone())))
        }
        TrackedChange::Node(id) => Some(ScreenId::Node(id.clone())),
        TrackedChange::StepDown => Some(ScreenId::Raft),
        TrackedChange::Root | TrackedChange::UnlockKey | TrackedChange::DiskKeys => Some(ScreenId::Keys),
        TrackedChange::Done(_) | TrackedChange::Detail(_) | TrackedChange::Together(_) => None,
    }
}
