//! Rehearses calls for a plan, so that it fails exactly as its command would.
//!
//! The call's own handler runs with the caller's rights until it proposes its change or would act outside the state,
//! and is dropped there. The change is applied to a copy of the state, which later calls of the rehearsal change too.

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

pub(super) async fn rehearse(
    context: &Context,
    caller: Caller,
    request: v1::RehearseRequest,
) -> Result<v1::RehearseResponse, Status> {
    let mut rehearsal = Rehearsal { context, caller, copy: None };
    let mut complete = true;
    for call in &request.calls {
        complete &= rehearsal.call(call).await?;
        tokio::task::yield_now().await;
    }
    Ok(v1::RehearseResponse { complete })
}

struct Rehearsal<'a> {
    context: &'a Context,
    caller: Caller,
    /// The state with the changes so far. Made when it is first needed, because some calls work without a leader.
    copy: Option<State>,
}

impl Rehearsal<'_> {
    /// Returns whether everything that could refuse the call has been checked.
    async fn call(&mut self, call: &v1::RehearsedCall) -> Result<bool, Status> {
        let Some(rpc) = call.rpc() else { return Ok(false) };
        if let Err(denial) = authorize::check(rpc.path(), &self.caller) {
            let reason = denial.to_string();
            self.context.tables.refusals.note(&self.caller, rpc.path(), &reason, 1);
            return Err(Status::permission_denied(reason));
        }
        // A handler belongs here only if it changes nothing before `Call::propose` or `Call::end_rehearsal`.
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
            Rpc::StepDown => self.run(call, without_handler::<v1::StepDownRequest>).await,
            Rpc::UpdateCluster => self.run(call, without_handler::<v1::UpdateClusterRequest>).await,
            Rpc::Backup => {
                let request: v1::BackupRequest = call.decode_request()?;
                if request.recipients.is_empty() {
                    return Ok(false);
                }
                let checked = BackupEncryption::to_recipients(&request.recipients);
                checked.map_err(|error| Failure::invalid(error.to_string()))?;
                Ok(true)
            }
            _ => Ok(false),
        }
    }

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
            if self.copy.is_none() {
                forward::check_current(self.context).await?;
            }
            let copy = self.copy.get_or_insert_with(|| self.context.replica.read(State::clone));
            let call = Call::new(self.context.clone(), self.caller.clone(), &request)?;
            let (sender, ends) = mpsc::unbounded_channel();
            let handling = handler(call.rehearsed(sender), request).map(|answer| answer.map(drop)).boxed();
            Ok(finish(&call, handling, ends, copy).await?)
        })
    }
}

/// Runs a handler until its rehearsal ends, and applies its change to the copy.
async fn finish(
    call: &Call,
    handling: BoxFuture<'static, CallResult<()>>,
    mut ends: mpsc::UnboundedReceiver<RehearsalEnd>,
    copy: &mut State,
) -> CallResult<bool> {
    let end = tokio::select! {
        // It has refused the call, or has found nothing to change.
        handled = handling => return handled.map(|()| true),
        Some(end) = ends.recv() => end,
    };
    match end {
        RehearsalEnd::Proposes(command) => call.try_on(copy, *command).map(|()| true),
        RehearsalEnd::ActsOutside => Ok(false),
    }
}

/// For a call of which only the caller's rights and the quorum can be checked.
async fn without_handler<R: Send>(call: Call, _: R) -> CallResult<()> {
    call.end_rehearsal().await;
    Ok(())
}
