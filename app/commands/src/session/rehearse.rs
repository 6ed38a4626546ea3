//! Has a manager check the API calls of a change in a dry run, which we call a rehearsal. That way, a plan already
//! shows the error that the real change would get.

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
        self.calls.push(v1::RehearsedCall::from_request(request));
    }

    /// Marks the list as incomplete, because the command will make further calls or will send data that isn't known
    /// yet. A successful dry run then doesn't count as a check of the whole change.
    #[must_use]
    pub fn partial(self) -> Self {
        Self { is_partial: true, ..self }
    }

    /// Returns a list with the one call that creates a secret. If the user hasn't typed the value yet, the call uses a
    /// generated value as a stand-in, and the list is marked as incomplete.
    pub fn creating(request: &v1::CreateSecretRequest) -> Self {
        if request.value.is_some() {
            return Self::of(request);
        }
        let stand_in = v1::Value::generated(1);
        Self::of(&v1::CreateSecretRequest { value: Some(stand_in), ..request.clone() }).partial()
    }
}

impl Session {
    /// Has a manager check the calls without executing them, and fails with the error that they would get. Returns
    /// whether the whole change was checked. Managers of an earlier release check nothing.
    pub async fn rehearse(&self, calls: Calls) -> Result<bool, Report> {
        let Calls { calls, is_partial } = calls;
        if calls.is_empty() {
            return Ok(!is_partial);
        }
        if self.supports_dry_run.get().is_none() {
            self.supports_dry_run.set(Some(self.status().await?.rehearses));
        }
        if self.supports_dry_run.get() == Some(false) {
            return Ok(false);
        }
        let response = self.call(v1::RehearseRequest { calls }).await?;
        Ok(response.complete && !is_partial)
    }
}
