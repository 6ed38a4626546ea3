//! Shows a join token or unlock key for 30 seconds, then hides it.

use wardroom_api::CallError;
use wardroom_api::v1::{Confidential, GetJoinTokenRequest, GetUnlockKeyRequest, Role};

use super::feed;
use crate::effect::{Effect, RequestId};
use crate::keymap::Action;
use crate::model::overlay::{REVEAL_MS, Reveal, RevealKind, RevealStage, validate_token};
use crate::model::{Dirty, Level, Model, Overlay};
use crate::operations::{Call, Response};

/// Opens the page that can reveal a join token or an unlock key. Nothing is fetched until the user confirms there.
pub fn open(model: &mut Model, kind: RevealKind) {
    if model.is_read_only() {
        return model.warn_read_only();
    }
    model.overlay = Some(Overlay::Reveal(Reveal::new(kind)));
}

/// Handles a key on the page that reveals a token or key.
pub fn handle_key(model: &mut Model, action: Option<Action>) {
    let request_id = model.new_request_id();
    let Some(Overlay::Reveal(reveal)) = &mut model.overlay else { return };
    match (action, &reveal.stage) {
        (Some(Action::Run), RevealStage::Hidden(_)) => {
            let call = match reveal.kind {
                RevealKind::Token(role) => Call::GetJoinToken(GetJoinTokenRequest { role: role.into() }),
                RevealKind::UnlockKey => Call::GetUnlockKey(GetUnlockKeyRequest::default()),
                RevealKind::RunnerToken => return reveal.hide("the token cannot be shown again"),
            };
            reveal.stage = RevealStage::Waiting(request_id);
            model.effects.push(Effect::Call(request_id, call));
        }
        // With the key on the screen, the user confirms having saved it. Only then may the managers start to require
        // it.
        (Some(Action::Run), RevealStage::Open { epoch, .. }) if reveal.kind == RevealKind::UnlockKey => {
            let call = Call::KeepUnlockKey(*epoch);
            reveal.stage = RevealStage::Waiting(request_id);
            model.effects.push(Effect::Call(request_id, call));
        }
        (Some(Action::Copy), RevealStage::Open { text, .. }) => {
            let copy = text.clone();
            let message = "sent to the terminal's clipboard, if it has one: paste it in a safe place";
            model.show_message(Level::Info, message);
            model.effects.push(Effect::CopyConfidential(copy));
        }
        (Some(Action::Next), RevealStage::Hidden(_)) => {
            if let RevealKind::Token(role) = reveal.kind {
                let other_role = if role == Role::Manager { Role::Worker } else { Role::Manager };
                *reveal = Reveal::new(RevealKind::Token(other_role));
            }
        }
        (Some(Action::Back), _) => model.overlay = None,
        _ => {}
    }
}

/// Whether the page that reveals a token or an unlock key is waiting for the response to this request.
pub fn awaits(model: &Model, request_id: RequestId) -> bool {
    let Some(Overlay::Reveal(reveal)) = &model.overlay else { return false };
    matches!(reveal.stage, RevealStage::Waiting(id) if id == request_id)
}

/// Handles the response for the reveal page. If it has a token or key, shows that. If it acknowledges that the user has
/// saved the unlock key, closes the page.
pub fn on_response(model: &mut Model, response: Result<Response, CallError>) {
    let until_ms = model.now_ms.saturating_add(REVEAL_MS);
    let Some(Overlay::Reveal(reveal)) = &mut model.overlay else { return };
    match response {
        // A join token has no epoch, hence the 0.
        Ok(Response::JoinToken(response)) => reveal.stage = open_stage(response.token, response.address, 0, until_ms),
        Ok(Response::UnlockKey(response)) if response.key.is_some() => {
            reveal.stage = open_stage(response.key, String::new(), response.epoch, until_ms);
        }
        Ok(Response::UnlockKey(_)) => reveal.hide("there is no unlock key: autolock is off, and no disk needs one"),
        Ok(Response::UnlockKeyKept) => {
            model.overlay = None;
            model.show_message(Level::Good, "the unlock key is confirmed: all managers will switch to it");
        }
        // This page makes no call that has another kind of response, so there is no message for that case.
        Ok(_) => reveal.hide(""),
        Err(error) => reveal.hide(&feed::error_with_hint(&error)),
    }
}

/// Returns the page state that shows the token or key until `until_ms`. If `text` does not look like one, returns a
/// hidden state with an error message.
fn open_stage(text: Option<Confidential>, address: String, epoch: u32, until_ms: i64) -> RevealStage {
    match validate_token(text) {
        Some(text) => RevealStage::Open { text, address, epoch, until_ms },
        None => RevealStage::Hidden("the manager's response is not a token or key: check the manager's log".to_owned()),
    }
}

/// Hides the revealed token or key once its time on the screen is over.
pub fn tick(model: &mut Model) {
    if let Some(Overlay::Reveal(reveal)) = &mut model.overlay
        && reveal.until_ms().is_some_and(|until_ms| model.now_ms >= until_ms)
    {
        reveal.hide("it is hidden again");
        model.request_frame(Dirty::Now);
    }
}

/// Hides the revealed token or key at once. If it was requested but has not arrived yet, it will not be shown.
pub fn hide(model: &mut Model) {
    if let Some(Overlay::Reveal(reveal)) = &mut model.overlay
        && !matches!(reveal.stage, RevealStage::Hidden(_))
    {
        reveal.hide("it is hidden");
    }
}
