//! Does dry runs (rehearsals) of API requests, so that the preview of a command fails exactly as the command would.
//!
//! The request's real handler runs with the caller's rights. We stop it just before it would propose a change or cause
//! any other side effect. The change is then applied to a copy of the state, which all requests of one dry run share.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;
use tonic::Status;
use wardroom_api::{Rpc, RpcRequest, v1};
use wardroom_state::State;

use crate::auth::authorize;
use crate::auth::caller::Caller;
use crate::backup::BackupEncryption;
use crate::context::Context;
use crate::control::call::{Call, CallResult, RehearsalEnd};
use crate::control::monitoring::{self, receivers};
use crate::control::nodes::join_tokens;
use crate::control::secrets::{self, rotations};
use crate::control::{forward, operators, services, teams};
use crate::wire::error::Failure;

/// Does a dry run of the given API requests in order, and fails with the first error. The response says whether every
/// request could be checked completely.
pub(super) async fn rehearse(
    context: &Context,
    caller: Caller,
    request: v1::RehearseRequest,
) -> Result<v1::RehearseResponse, Status> {
    let mut rehearsal = Rehearsal { context, caller, state_copy: None };
    let mut complete = true;
    for call in &request.calls {
        complete &= rehearsal.rehearse_call(call).await?;
        tokio::task::yield_now().await;
    }
    Ok(v1::RehearseResponse { complete })
}

struct Rehearsal<'a> {
    context: &'a Context,
    caller: Caller,
    /// A copy of the state, with the changes of the requests so far applied to it. It is created on first use, because
    /// getting an up-to-date state needs a leader, and some requests can be checked without one.
    state_copy: Option<State>,
}

impl Rehearsal<'_> {
    /// Does a dry run of one request, and fails if the real request would be refused. Returns true if all checks have
    /// run, and false if some cannot run without side effects.
    async fn rehearse_call(&mut self, call: &v1::RehearsedCall) -> Result<bool, Status> {
        let Some(rpc) = call.rpc() else { return Ok(false) };
        if let Err(denial) = authorize::check(rpc.path(), &self.caller) {
            let reason = denial.to_string();
            self.context.tables.denied_calls.record(&self.caller, rpc.path(), &reason, 1);
            return Err(Status::permission_denied(reason));
        }
        // Only add a handler to this list if it has no side effects before it calls `Call::propose` or
        // `Call::stop_if_rehearsal`. The dry run stops it at those calls and no earlier.
        match rpc {
            Rpc::AddOperator => self.run(call, operators::add).await,
            Rpc::AddReceiver => self.run(call, receivers::add).await,
            Rpc::CreateSecret => self.run(call, secrets::create).await,
            Rpc::CreateService => self.run(call, services::create).await,
            Rpc::CreateTeam => self.run(call, teams::create).await,
            Rpc::MuteFinding => self.run(call, monitoring::mute).await,
            Rpc::RemoveOperator => self.run(call, operators::remove).await,
            Rpc::RemoveReceiver => self.run(call, receivers::remove).await,
            Rpc::RemoveSecret => self.run(call, secrets::remove).await,
            Rpc::RemoveService => self.run(call, services::remove).await,
            Rpc::RemoveTeam => self.run(call, teams::remove).await,
            Rpc::RotateJoinToken => self.run(call, join_tokens::rotate).await,
            Rpc::ScheduleBackups => self.run(call, monitoring::backups::schedule).await,
            Rpc::SteerRotation => self.run(call, rotations::steer).await,
            Rpc::UpdateMonitoring => self.run(call, monitoring::update).await,
            Rpc::UpdateOperator => self.run(call, operators::update).await,
            Rpc::UpdateSecret => self.run(call, secrets::update).await,
            Rpc::UpdateTeam => self.run(call, teams::update).await,
            Rpc::StepDown => self.run(call, check_only_rights_and_quorum::<v1::StepDownRequest>).await,
            Rpc::UpdateCluster => self.run(call, check_only_rights_and_quorum::<v1::UpdateClusterRequest>).await,
            // Only recipients can be checked here. A backup without them is encrypted with a passphrase.
            Rpc::Backup => {
                let request: v1::BackupRequest = call.decode_request()?;
                if request.recipients.is_empty() {
                    return Ok(false);
                }
                let encryption = BackupEncryption::to_recipients(&request.recipients);
                encryption.map_err(|error| Failure::invalid(error.to_string()))?;
                Ok(true)
            }
            // The other methods have no dry run.
            _ => Ok(false),
        }
    }

    /// Decodes one request and does a dry run of its `handler`. Returns true if all of the handler's checks have run,
    /// and false if it had to be stopped earlier.
    fn run<'a, R, H, A>(
        &'a mut self,
        call: &'a v1::RehearsedCall,
        handler: fn(Call, R) -> H,
    ) -> BoxFuture<'a, Result<bool, Status>>
    where
        R: RpcRequest + Default + 'static,
        H: Future<Output = CallResult<A>> + Send + 'static,
    {
        Box::pin(async move {
            let request: R = call.decode_request()?;
            if self.state_copy.is_none() {
                forward::catch_up_for_read(self.context).await?;
            }
            let state_copy = self.state_copy.get_or_insert_with(|| self.context.replica.read(State::clone));
            let call = Call::new(self.context.clone(), self.caller.clone(), &request)?;
            let (sender, receiver) = mpsc::unbounded_channel();
            let handler_future = handler(call.for_rehearsal(sender), request).map(|answer| answer.map(drop)).boxed();
            Ok(run_until_stopped(&call, handler_future, receiver, state_copy).await?)
        })
    }
}

/// Runs a handler in a dry run until it returns or reaches its first side effect. If that is a proposal, the command is
/// applied to `state_copy`.
///
/// Returns false if the handler was about to act outside the cluster, so that its remaining checks could not run.
async fn run_until_stopped(
    call: &Call,
    handler_future: BoxFuture<'static, CallResult<()>>,
    mut receiver: mpsc::UnboundedReceiver<RehearsalEnd>,
    state_copy: &mut State,
) -> CallResult<bool> {
    let end = tokio::select! {
        // The handler returns only if it has refused the call, or has found nothing to change.
        result = handler_future => return result.map(|()| true),
        Some(end) = receiver.recv() => end,
    };
    match end {
        RehearsalEnd::Proposes(command) => call.apply_to_copy(state_copy, *command).map(|()| true),
        RehearsalEnd::HasExternalEffect => Ok(false),
    }
}

/// The dry-run substitute for a handler that cannot be run safely. It stops at once, so that only the caller's rights
/// and the quorum are checked.
async fn check_only_rights_and_quorum<R: Send>(call: Call, _: R) -> CallResult<()> {
    call.stop_if_rehearsal().await;
    Ok(())
}
