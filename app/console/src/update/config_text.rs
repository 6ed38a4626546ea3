//! Reads the text of the selected config while the list of configs is shown, and compares it with the previous one.

use std::time::Duration;

use similar::TextDiff;
use wardroom_api::CallError;
use wardroom_api::v1::{ReadConfigRequest, ReadConfigResponse};
use wardroom_view::access::Reach;
use wardroom_view::secrets;

use super::feed::error_with_hint;
use crate::effect::RequestId;
use crate::model::screen_cache::{ConfigText, Difference};
use crate::model::{Model, ScreenId};
use crate::operations::{Call, Response};
use crate::rows::selection;

/// After this time a difference is still right, but may be longer than necessary.
const COMPARISON_TIMEOUT: Duration = Duration::from_millis(10);

pub fn sync(model: &mut Model) {
    let selected = (*model.screen() == ScreenId::Configs).then(|| selection::secret(model)).flatten();
    let Some(config) = selected.filter(|config| config.current > 0) else { return model.config_text = None };
    let id = config.id.clone();
    let version = config.current;
    let is_hidden = model.myself().is_some_and(|myself| Reach::of(&model.cluster, myself).way(config).is_none());
    if model.config_text.as_ref().is_none_or(|text| (&text.id, text.version) != (&id, version)) {
        // A look at the list must not cause a refusal in the audit chain.
        let (request_id, data) = if is_hidden {
            (model.request_id(), Some(Err("your team does not own this config".to_owned())))
        } else {
            (model.call(Call::ReadConfig(ReadConfigRequest { reference: id.clone(), version })), None)
        };
        model.config_text = Some(ConfigText { id, version, request_id, data, difference: None });
    }
}

pub fn awaits(model: &Model, request_id: RequestId) -> bool {
    model.config_text.as_ref().is_some_and(|text| text.request_id == request_id)
}

pub fn on_response(model: &mut Model, response: Result<Response, CallError>) {
    let Some(text) = &mut model.config_text else { return };
    match (&text.data, response) {
        (None, Ok(Response::Config(read))) => {
            text.data = Some(Ok(read.data));
            read_previous(model);
        }
        (None, Err(error)) => text.data = Some(Err(error_with_hint(&error))),
        (Some(Ok(current)), Ok(Response::Config(previous))) => text.difference = difference(&previous, current),
        // Without the previous text, the current one is shown alone.
        _ => {}
    }
}

/// Requests the newest earlier version that the managers still have.
fn read_previous(model: &mut Model) {
    let Some(mut text) = model.config_text.take() else { return };
    let view = &model.cluster;
    let versions = view.secrets.get(&text.id).into_iter().flat_map(|config| &config.versions);
    let earlier = versions.map(|version| version.number).filter(|number| *number < text.version);
    if let Some(version) = earlier.filter(|number| secrets::is_encrypted(view, &text.id, *number)).max() {
        text.request_id = model.call(Call::ReadConfig(ReadConfigRequest { reference: text.id.clone(), version }));
    }
    model.config_text = Some(text);
}

/// `None` if one of them is not text.
fn difference(previous: &ReadConfigResponse, current: &[u8]) -> Option<Difference> {
    let before = std::str::from_utf8(&previous.data).ok()?;
    let after = std::str::from_utf8(current).ok()?;
    let diff = TextDiff::configure().timeout(COMPARISON_TIMEOUT).diff_lines(before, after);
    let lines = diff.iter_all_changes().map(|it| (it.tag(), it.value().trim_end_matches(['\r', '\n']).to_owned()));
    Some(Difference { since_version: previous.version, lines: lines.collect() })
}
