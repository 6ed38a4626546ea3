//! Opens a service or a config as text in the user's editor, and then the page of the change.

use wardroom_api::CallError;
use wardroom_api::v1::ReadConfigRequest;

use super::{feed, operation, selection};
use crate::keymap::{self, Context};
use crate::model::{ConsoleChange, Dirty, Editing, Level, Model, OperationPage};
use crate::msg::{Effect, Ticket};
use crate::operations::{Answer, Call, Edited, EditedConfig, Page, edit_config, edit_service};

pub fn service(model: &mut Model) {
    let begun = selection::service(model).map(edit_service::begin);
    match begun.unwrap_or_else(|| Err("no service is selected".to_owned())) {
        Ok(edited) => open_service(model, edited),
        Err(text) => model.say(Level::Warn, text),
    }
}

pub fn config(model: &mut Model) {
    let Some(secret) = selection::secret(model) else { return model.say(Level::Info, "no config is selected") };
    if !edit_config::is_config(secret) {
        return model.say(Level::Info, "only a config can be edited; rotate a secret to give it a new value");
    }
    let id = secret.id.clone();
    let ticket = model.call(Call::ReadConfig(ReadConfigRequest { reference: id.clone(), version: 0 }));
    model.editing = Some(Editing::Reading(ticket, id));
}

pub fn awaits(model: &Model, ticket: Ticket) -> bool {
    matches!(model.editing, Some(Editing::Reading(awaited, _)) if awaited == ticket)
}

pub fn config_read(model: &mut Model, answer: Result<Answer, CallError>) {
    let Some(Editing::Reading(_, id)) = model.editing.take() else { return };
    match answer {
        // Keys for a page that the user has opened meanwhile must not go to the editor.
        Ok(Answer::Config(read)) if matches!(keymap::context(model), Context::List(_)) => {
            open_config(model, EditedConfig { id, version: read.version, text: read.data });
        }
        Ok(_) => {}
        Err(error) => model.say(Level::Bad, feed::words(&error)),
    }
}

/// Opens the text of the current page in the editor again, so that the user can correct it.
pub fn again(model: &mut Model) {
    let page =
        model.operation.take_if(|page| matches!(page.own, Some(ConsoleChange::Edited(_) | ConsoleChange::Config(_))));
    match page.and_then(|page| page.own) {
        Some(ConsoleChange::Edited(edited)) => open_service(model, edited),
        Some(ConsoleChange::Config(edited)) => open_config(model, edited),
        _ => {}
    }
}

fn open_service(model: &mut Model, edited: Edited) {
    model.effects.push(Effect::Edit("service.yml", edited.text.clone()));
    model.editing = Some(Editing::Service(edited));
}

fn open_config(model: &mut Model, edited: EditedConfig) {
    model.effects.push(Effect::Edit("config", edited.text.clone()));
    model.editing = Some(Editing::Config(edited));
}

pub fn edited(model: &mut Model, answer: Result<Vec<u8>, String>) {
    model.wants_frame(Dirty::Now);
    let Some(editing) = model.editing.take() else { return };
    let text = match answer {
        Ok(text) => text,
        Err(reason) => return model.say(Level::Bad, reason),
    };
    let (title, page, own) = match editing {
        Editing::Service(before) if text != before.text => {
            ("Change a service", Page::of_line(Vec::new()), ConsoleChange::Edited(Edited { text, ..before }))
        }
        Editing::Config(before) if text != before.text => {
            let page = edit_config::page(&before, &model.cluster);
            ("Change a config", page, ConsoleChange::Config(EditedConfig { text, ..before }))
        }
        _ => return model.say(Level::Info, "the text is unchanged"),
    };
    operation::open(model, OperationPage { own: Some(own), ..OperationPage::new(title, page) });
}
