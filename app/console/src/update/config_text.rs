//! Reads the text of the selected config while the list of configs is shown.

use wardroom_api::CallError;
use wardroom_api::v1::ReadConfigRequest;
use wardroom_view::access::Reach;

use super::feed::error_with_hint;
use crate::effect::Ticket;
use crate::model::gathered::ConfigText;
use crate::model::{Model, ScreenId};
use crate::operations::{Call, Response};
use crate::rows::selection;

pub fn sync(model: &mut Model) {
    let selected = (*model.screen() == ScreenId::Configs).then(|| selection::secret(model)).flatten();
    let Some(config) = selected.filter(|config| config.current > 0) else { return model.config_text = None };
    let id = config.id.clone();
    let version = config.current;
    let is_hidden = model.myself().is_some_and(|myself| Reach::of(&model.cluster, myself).way(config).is_none());
    if model.config_text.as_ref().is_none_or(|text| (&text.id, text.version) != (&id, version)) {
        // A look at the list must not cause a refusal in the audit chain.
        let (ticket, data) = if is_hidden {
            (model.ticket(), Some(Err("your team does not own this config".to_owned())))
        } else {
            (model.call(Call::ReadConfig(ReadConfigRequest { reference: id.clone(), version })), None)
        };
        model.config_text = Some(ConfigText { id, version, ticket, data });
    }
}

pub fn awaits(model: &Model, ticket: Ticket) -> bool {
    model.config_text.as_ref().is_some_and(|text| text.ticket == ticket)
}

pub fn on_response(model: &mut Model, response: Result<Response, CallError>) {
    let Some(text) = &mut model.config_text else { return };
    text.data = match response {
        Ok(Response::Config(read)) => Some(Ok(read.data)),
        Ok(_) => None,
        Err(error) => Some(Err(error_with_hint(&error))),
    };
}
