//! Shows a join token or unlock key for 30 seconds, then hides it.

use wardroom_api::CallError;
use wardroom_api::v1::{GetJoinTokenRequest, GetUnlockKeyRequest, Role};

use super::feed;
use crate::effect::{Effect, RequestId};
use crate::keymap::Action;
use crate::model::overlay::{Reveal, RevealKind, RevealStage, SHOWN_MS, word};
use crate::model::{Dirty, Level, Model, Overlay};
use crate::operations::{Call, Response};

pub fn open(model: &mut Model, what: RevealKind) {
    if model.read_only() {
        model.warn_read_only();
        return;
    }
    model.overlay = Some(Overlay::Shown(Reveal::new(what)));
}

fn opened(model: &mut Model) -> Option<&mut Reveal> {
    match &mut model.overlay {
        Some(Overlay::Shown(shown)) => Some(shown),
        _ => None,
    }
}

pub fn key(model: &mut Model, action: Option<Action>) {
    let request_id = model.request_id();
    let Some(shown) = opened(model) else { return };
    match (action, &shown.stage) {
        (Some(Action::Run), RevealStage::Hidden(_)) => {
            shown.stage = RevealStage::Waiting(request_id);
            let call = match shown.what {
                RevealKind::Token(role) => Call::GetJoinToken(GetJoinTokenRequest { role: role.into() }),
                RevealKind::UnlockKey => Call::GetUnlockKey(GetUnlockKeyRequest::default()),
                RevealKind::RunnerToken => return shown.hide("the token cannot be shown again"),
            };
            model.effects.push(Effect::Call(request_id, call));
        }
        // The user has stored the key. From now on the managers may need it.
        (Some(Action::Run), RevealStage::Open { epoch, .. }) if shown.what == RevealKind::UnlockKey => {
            let call = Call::KeepUnlockKey(*epoch);
            shown.stage = RevealStage::Waiting(request_id);
            model.effects.push(Effect::Call(request_id, call));
        }
        (Some(Action::Copy), RevealStage::Open { text, .. }) => {
            let copy = text.clone();
            model
                .show_message(Level::Info, "sent to the terminal's clipboard, if it has one: paste it in a safe place");
            model.effects.push(Effect::CopyHidden(copy));
        }
        (Some(Action::Next), RevealStage::Hidden(_)) => {
            if let RevealKind::Token(role) = shown.what {
                let other = if role == Role::Manager { Role::Worker } else { Role::Manager };
                *shown = Reveal::new(RevealKind::Token(other));
            }
        }
        (Some(Action::Back), _) => model.overlay = None,
        _ => {}
    }
}

/// Whether the page waits for this answer.
pub fn awaits(model: &mut Model, request_id: RequestId) -> bool {
    opened(model).is_some_and(|shown| matches!(shown.stage, RevealStage::Waiting(waiting) if waiting == request_id))
}

pub fn on_response(model: &mut Model, response: Result<Response, CallError>) {
    let until_ms = model.now_ms.saturating_add(SHOWN_MS);
    let Some(shown) = opened(model) else { return };
    let open = |text, address, epoch| match word(text) {
        Some(text) => RevealStage::Open { text, address, epoch, until_ms },
        None => RevealStage::Hidden("the manager's response is not a token or key: check the manager's log".to_owned()),
    };
    shown.stage = match response {
        Ok(Response::JoinToken(it)) => open(it.token, it.address, 0),
        Ok(Response::UnlockKey(it)) if it.key.is_some() => open(it.key, String::new(), it.epoch),
        Ok(Response::UnlockKey(_)) => {
            return shown.hide("there is no unlock key: autolock is off, and no disk needs one");
        }
        Ok(Response::UnlockKeyKept) => {
            model.overlay = None;
            model.show_message(Level::Good, "the unlock key is confirmed: all managers will switch to it");
            return;
        }
        Ok(_) => return shown.hide(""),
        Err(error) => return shown.hide(&feed::error_with_hint(&error)),
    };
}

/// Hides the text when its time is over.
pub fn tick(model: &mut Model) {
    let now_ms = model.now_ms;
    let Some(shown) = opened(model) else { return };
    if shown.until_ms().is_some_and(|until| now_ms >= until) {
        shown.hide("it is hidden again");
        model.wants_frame(Dirty::Now);
    }
}

/// Hides the text at once, and ignores an answer that is on its way.
pub fn hide(model: &mut Model) {
    if let Some(shown) = opened(model)
        && !matches!(shown.stage, RevealStage::Hidden(_))
    {
        shown.hide("it is hidden");
    }
}
