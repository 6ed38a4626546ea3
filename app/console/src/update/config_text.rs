//! Fetches the text of the selected config for the Configs screen, along with a diff against its previous version.

use std::time::Duration;

use similar::TextDiff;
use wardroom_api::CallError;
use wardroom_api::v1::{ReadConfigRequest, ReadConfigResponse};
use wardroom_view::access::OperatorAccess;
use wardroom_view::secrets;

use super::feed::error_with_hint;
use crate::effect::RequestId;
use crate::model::screen_cache::{ConfigText, Difference};
use crate::model::{Model, ScreenId};
use crate::operations::{Call, Response};
use crate::rows::selection;

/// The time limit for comparing two versions. After it, the diff is still correct but may be longer than necessary.
const COMPARISON_TIMEOUT: Duration = Duration::from_millis(10);

/// Requests the text of the selected config unless the model already has it, and forgets it if none is selected.
pub fn sync(model: &mut Model) {
    let selected_config = if *model.screen() == ScreenId::Configs { selection::secret(model) } else { None };
    let config = match selected_config {
        // A config without a current version has no text.
        Some(config) if config.current > 0 => config,
        _ => {
            model.config_text = None;
            return;
        }
    };
    let version = config.current;
    if model.config_text.as_ref().is_some_and(|text| text.id == config.id && text.version == version) {
        return;
    }

    let id = config.id.clone();
    // Do not request a config that this operator cannot read: merely browsing must not add refusals to the audit log.
    let is_forbidden = model.current_operator().is_some_and(|myself| {
        let reason_for_access = OperatorAccess::new(&model.cluster, myself).reason_for(config);
        reason_for_access.is_none()
    });
    // `data` is `None` until the response arrives.
    let (request_id, data) = if is_forbidden {
        (model.new_request_id(), Some(Err("your team does not own this config".to_owned())))
    } else {
        (model.call(Call::ReadConfig(ReadConfigRequest { reference: id.clone(), version })), None)
    };
    model.config_text = Some(ConfigText { id, version, request_id, data, difference: None });
}

pub fn awaits(model: &Model, request_id: RequestId) -> bool {
    model.config_text.as_ref().is_some_and(|text| text.request_id == request_id)
}

/// Handles the response to a request for a config's text. We first request the current version. When that arrives, we
/// request the previous version, and when that arrives, we compute the diff.
pub fn on_response(model: &mut Model, response: Result<Response, CallError>) {
    let Some(text) = &mut model.config_text else { return };
    match (&text.data, response) {
        (None, Ok(Response::Config(current))) => {
            text.data = Some(Ok(current.data));
            compare_with_other_version(model, -1);
        }
        (None, Err(error)) => text.data = Some(Err(error_with_hint(&error))),
        (Some(Ok(current)), Ok(Response::Config(previous))) => text.difference = diff_versions(&previous, current),
        // If the previous version cannot be read, the current one is shown alone.
        _ => {}
    }
}

/// Requests the text to compare the displayed config with: the next older (`step` is -1) or newer (1) version than the
/// one that it is compared with now. Versions that the managers no longer have are skipped.
pub fn compare_with_other_version(model: &mut Model, step: isize) {
    let Some(text @ ConfigText { data: Some(Ok(_)), .. }) = &model.config_text else { return };
    let Some(config) = model.cluster.secrets.get(&text.id) else { return };
    let compared = text.difference.as_ref().map_or(text.version, |difference| difference.since_version);
    let numbers = config.versions.iter().map(|version| version.number);
    let stored =
        numbers.filter(|number| *number < text.version && secrets::is_value_stored(&model.cluster, &text.id, *number));
    let version = if step < 0 {
        stored.filter(|number| *number < compared).max()
    } else {
        stored.filter(|number| *number > compared).min()
    };
    let Some(version) = version else { return };

    let request = ReadConfigRequest { reference: text.id.clone(), version };
    let request_id = model.call(Call::ReadConfig(request));
    if let Some(text) = &mut model.config_text {
        text.request_id = request_id;
    }
}

/// Compares two versions line by line. Returns `None` if either of them is not UTF-8 text.
fn diff_versions(previous: &ReadConfigResponse, current: &[u8]) -> Option<Difference> {
    let before = std::str::from_utf8(&previous.data).ok()?;
    let after = std::str::from_utf8(current).ok()?;
    let diff = TextDiff::configure().timeout(COMPARISON_TIMEOUT).diff_lines(before, after);
    let lines =
        diff.iter_all_changes().map(|line| (line.tag(), line.value().trim_end_matches(['\r', '\n']).to_owned()));
    Some(Difference { since_version: previous.version, lines: lines.collect() })
}
