//! I9: checks that the audit chain is unbroken, and that it has a record of each confirmed call at its index.

use std::collections::BTreeSet;

use wardroom_state::{State, verify_chain};

use super::Findings;
use crate::history::{ClientRequest, History};

pub(crate) fn check(manager: &str, history: &History, state: &State) -> Findings {
    let mut findings = Findings::new();
    if let Err(sequence) = verify_chain(state.audit()) {
        findings.push(format!("I9 {manager}: the chain is broken at record {sequence}"));
    }
    let complete = state.audit().next().is_none_or(|first| first.sequence == 1);
    if !complete {
        return findings;
    }
    let recorded: BTreeSet<(u64, String)> = state.audit().map(|record| (record.index, record.action)).collect();
    for call in &history.calls {
        let Some(answer) = call.answer() else { continue };
        if !recorded.contains(&(answer.index, action(&call.request).to_owned())) {
            findings.push(format!("I9 {manager}: no record of {call}"));
        }
    }
    findings
}

/// The name of the call's action in the audit.
fn action(request: &ClientRequest) -> &'static str {
    match request {
        ClientRequest::CreateSecret { .. } => "secret.create",
        ClientRequest::RotateSecret { .. } => "secret.rotate",
        ClientRequest::RevokeSecret { .. } => "secret.revoke",
        ClientRequest::RemoveSecret { .. } => "secret.remove",
        ClientRequest::CreateService { .. } => "service.create",
        ClientRequest::RemoveService { .. } => "service.remove",
    }
}
