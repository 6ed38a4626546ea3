//! Has a manager rehearse the calls of a change, so that its plan is refused whenever the change would be.

use wardroom_api::{RpcRequest, v1};
use wardroom_report::Report;

use super::Session;

/// The calls that a command will make, in order.
#[derive(Default)]
pub struct Calls {
    calls: Vec<v1::RehearsedCall>,
    is_partial: bool,
}

impl Calls {
    pub fn of(request: &impl RpcRequest) -> Self {
        let mut calls = Self::default();
        calls.push(request);
        calls
    }

    pub fn push(&mut self, request: &impl RpcRequest) {
        self.calls.push(v1::RehearsedCall::of(request));
    }

    /// For a command that does more than these calls, or sends something that is not known yet.
    #[must_use]
    pub fn partial(self) -> Self {
        Self { is_partial: true, ..self }
    }

    /// The creation of a secret. A value that is yet to be typed gets a stand-in.
    pub fn creating(request: &v1::CreateSecretRequest) -> Self {
        if request.value.is_some() {
            return Self::of(request);
        }
        Self::of(&v1::CreateSecretRequest { value: Some(v1::Value::generated(1)), ..request.clone() }).partial()
    }
}

impl Session {
    /// Fails as the calls would. Returns whether the whole change was checked: an earlier manager checks nothing.
    pub async fn rehearse(&self, calls: Calls) -> Result<bool, Report> {
        let Calls { calls, is_partial } = calls;
        if calls.is_empty() {
            return Ok(!is_partial);
        }
        if self.rehearses.get().is_none() {
            self.rehearses.set(Some(self.status().await?.rehearses));
        }
        if self.rehearses.get() == Some(false) {
            return Ok(false);
        }
        Ok(self.call(v1::RehearseRequest { calls }).await?.complete && !is_partial)
    }
}
