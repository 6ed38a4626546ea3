//! Lets the user edit a service or a config as text in an external editor, and then opens the page that confirms the
//! change.

use wardroom_api::CallError;
use wardroom_api::v1::ReadConfigRequest;

use crate::effect::{EditorError, Effect, RequestId};
use crate::keymap::{self, Context};
use crate::model::{Dirty, Editing, Level, Model, OperationPage};
use crate::operations::catalog::{edit_config, edit_service};
use crate::operations::{Call, ConsoleChange, EditedConfig, EditedService, PageError, Response};
use crate::rows::selection;
use crate::update::{CURRENT_VERSION, feed};

pub fn open_selected_service(model: &mut Model) {
    match selection::service(model).map(edit_service::begin_edit) {
        Some(Ok(edited)) => open_service(model, edited),
        Some(Err(error)) => model.show_message(Level::Warn, error.to_string()),
        None => model.show_message(Level::Warn, PageError::NoServiceSelected.to_string()),
    }
}

/// Requests the current text of the selected config. The editor opens when the response arrives.
pub fn open_selected_config(model: &mut Model) {
    let Some(secret) = selection::secret(model) else {
        return model.show_message(Level::Info, "no config is selected");
    };
    let id = secret.id.clone();
    let request_id =
        model.call(Call::ReadConfig(ReadConfigRequest { reference: id.clone(), version: CURRENT_VERSION }));
    model.editing = Some(Editing::Reading(request_id, id));
}

pub fn awaits(model: &Model, request_id: RequestId) -> bool {
    matches!(model.editing, Some(Editing::Reading(awaited, _)) if awaited == request_id)
}

/// Opens the editor on the text of a config that has just been read.
pub fn on_response(model: &mut Model, response: Result<Response, CallError>) {
    let Some(Editing::Reading(_, id)) = model.editing.take() else { return };
    match response {
        // Start the editor only if a list still has the focus. If the user has opened a page while we were waiting,
        // keys meant for that page would go to the editor.
        Ok(Response::Config(config)) if matches!(keymap::current_context(model), Context::List(_)) => {
            let edited = EditedConfig { id, version: config.version, before: config.data.clone(), text: config.data };
            open_config(model, edited);
        }
        Ok(_) => {}
        Err(error) => model.show_message(Level::Bad, feed::error_with_hint(&error)),
    }
}

/// Whether the change of this page comes from a text that the user has edited.
pub fn has_edited_text(state: &OperationPage) -> bool {
    matches!(state.page.console_change, Some(ConsoleChange::Edited(_) | ConsoleChange::Config(_)))
}

/// Closes the current page and opens its text in the editor again, so that the user can correct it.
pub fn reopen(model: &mut Model) {
    let Some(state) = model.operation.take_if(|state| has_edited_text(state)) else { return };
    match state.page.console_change {
        Some(ConsoleChange::Edited(edited)) => open_service(model, edited),
        Some(ConsoleChange::Config(edited)) => open_config(model, edited),
        _ => {}
    }
}

fn open_service(model: &mut Model, edited: EditedService) {
    model.effects.push(Effect::Edit("service.yml", edited.text.clone()));
    model.editing = Some(Editing::Service(edited));
}

fn open_config(model: &mut Model, edited: EditedConfig) {
    model.effects.push(Effect::Edit("config", edited.text.clone()));
    model.editing = Some(Editing::Config(edited));
}

/// Opens the page that applies the edited text, unless the editor has failed or the text is unchanged.
pub fn on_editor_closed(model: &mut Model, response: Result<Vec<u8>, EditorError>) {
    model.request_frame(Dirty::Now);
    let Some(editing) = model.editing.take() else { return };
    let text = match response {
        Ok(text) => text,
        Err(error) => return model.show_message(Level::Bad, error.to_string()),
    };
    let page = match editing {
        Editing::Service(draft) if text != draft.before => edit_service::page(EditedService { text, ..draft }),
        Editing::Config(draft) if text != draft.before => {
            edit_config::page(EditedConfig { text, ..draft }, &model.cluster)
        }
        _ => return model.show_message(Level::Info, "the text is unchanged"),
    };
    super::open(model, page);
}
