//! Implements the Control service by passing each call to its handler.
//!
//! Reads are answered on this manager. Writes go through [`forward`].

use futures_util::future::{self, BoxFuture};
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use tokio::time::Instant;
use tonic::{Request, Response, Status};
use wardroom_api::channel::CALL_DEADLINE;
use wardroom_api::v1::control_server::Control;
use wardroom_api::{Method, v1};

use crate::auth::caller::Caller;
use crate::auth::member::Member;
use crate::context::Context;
use crate::control::call::Call;
use crate::control::cluster::{self, backups, key_rotation, unlock_key};
use crate::control::monitoring::{self, receivers};
use crate::control::nodes::{self, join_tokens};
use crate::control::secrets::{self, rotations, scan, source_checks, unconfirmed_copies};
use crate::control::services::{self, deployments, logs};
use crate::control::watch::Watcher;
use crate::control::{forward, list, operators, rehearsal, teams};
use crate::status_table::StatusEntry;
use crate::wire::error::Failure;
use crate::wire::legacy;

pub(super) struct ControlHandler {
    pub(super) context: Context,
}

/// Implements gRPC methods by passing their handlers to [`forward::write`]. This covers writes, and reads that are
/// recorded in the audit log. An entry may end with `after CHECK`. That check runs before the handler, on the manager
/// that the client has called.
///
/// The signatures are those that `async_trait` generates, because it cannot expand a macro inside the `impl`.
macro_rules! handlers {
    ($($method:ident: $request:ident => $handler:path $(, after $check:expr)?;)+) => {$(
        fn $method<'s, 'a>(&'s self, request: Request<v1::$request>) -> BoxFuture<'a, RpcResult<v1::$request>>
        where
            's: 'a,
            Self: 'a,
        {
            // This inner function exists to save compile time. It has none of the lifetime bounds above, so the
            // compiler can cache its proofs that types are `Send`. See `crate::opaque`.
            fn handle(context: &Context, request: Request<v1::$request>) -> BoxFuture<'_, RpcResult<v1::$request>> {
                $(
                    let check: fn(&Context, &v1::$request) -> Result<(), Failure> = $check;
                    if let Err(failure) = check(context, request.get_ref()) {
                        return future::ready(Err(failure.into())).boxed();
                    }
                )?
                forward::write(context, request, $handler).boxed()
            }
            handle(&self.context, request)
        }
    )+};
}

type RpcResult<M> = Result<Response<<M as Method>::Answer>, Status>;

/// Refuses grants with `on-change=auto` while any manager is too old to support that setting. This must run before the
/// request is forwarded, because an old leader would accept the grants without complaint.
fn check_on_change<'a>(context: &Context, grants: impl IntoIterator<Item = &'a v1::Grant>) -> Result<(), Failure> {
    Ok(context.replica.read(|state| legacy::check_on_change(state, grants))?)
}

#[tonic::async_trait]
impl Control for ControlHandler {
    type WatchStream = BoxStream<'static, Result<v1::WatchMessage, Status>>;
    type LogsStream = BoxStream<'static, Result<v1::LogLine, Status>>;
    type BackupStream = BoxStream<'static, Result<v1::BackupChunk, Status>>;

    handlers!(
        rotate_secret: RotateSecretRequest => secrets::rotate;
        revoke_secret: RevokeSecretRequest => secrets::revoke;
        remove_secret: RemoveSecretRequest => secrets::remove;
        scan: ScanRequest => scan::scan;
        enter_task: EnterTaskRequest => services::enter;
        remove_service: RemoveServiceRequest => services::remove;
        update_secret: UpdateSecretRequest => secrets::update;
        rotate_join_token: RotateJoinTokenRequest => join_tokens::rotate;
        update_cluster: UpdateClusterRequest => cluster::update;
        rotate_root: RotateRootRequest => cluster::rotate_root;
        update_node: UpdateNodeRequest => nodes::update;
        remove_node: RemoveNodeRequest => nodes::remove;
        add_operator: AddOperatorRequest => operators::add;
        remove_operator: RemoveOperatorRequest => operators::remove;
        update_operator: UpdateOperatorRequest => operators::update;
        create_team: CreateTeamRequest => teams::create;
        update_team: UpdateTeamRequest => teams::update;
        remove_team: RemoveTeamRequest => teams::remove;
        get_unlock_key: GetUnlockKeyRequest => unlock_key::show;
        rotate_unlock_key: RotateUnlockKeyRequest => key_rotation::rotate_unlock_key;
        keep_unlock_key: KeepUnlockKeyRequest => key_rotation::keep_unlock_key;
        rotate_dek: RotateDekRequest => key_rotation::rotate_dek;
        rollback_service: RollbackServiceRequest => services::roll_back;
        steer_rotation: SteerRotationRequest => rotations::steer;
        prune_versions: PruneVersionsRequest => rotations::prune;
        write_off_copies: WriteOffCopiesRequest => unconfirmed_copies::write_off;
        confirm_erasure: ConfirmErasureRequest => unconfirmed_copies::confirm_erasure;
        record_backup: RecordBackupRequest => monitoring::backups::record;
        remove_receiver: RemoveReceiverRequest => receivers::remove;
        mute_finding: MuteFindingRequest => monitoring::mute;
        update_monitoring: UpdateMonitoringRequest => monitoring::update;
        report_forwarding: ReportForwardingRequest => monitoring::report_forwarding;
        create_service: CreateServiceRequest => services::create, after |context, request| {
            check_on_change(context, request.spec.iter().flat_map(|spec| &spec.grants))
        };
        update_service: UpdateServiceRequest => services::update, after |context, request| {
            check_on_change(context, request.spec.iter().flat_map(|spec| &spec.grants))
        };
        update_grants: UpdateGrantsRequest => services::update_grants, after |context, request| {
            check_on_change(context, request.changes.iter().flat_map(|change| &change.add))
        };
    );

    async fn create_secret(
        &self,
        request: Request<v1::CreateSecretRequest>,
    ) -> Result<Response<v1::CreateSecretResponse>, Status> {
        // Asking an external source for a value may create credentials there, which would be left behind if the
        // secret's name turned out to be taken. So in that case this manager first catches up with the leader, to check
        // the name against the latest state.
        if secrets::needs_source(request.get_ref()) {
            forward::write(&self.context, request, secrets::create).await
        } else {
            forward::write_without_catch_up(&self.context, request, secrets::create).await
        }
    }

    async fn list(&self, request: Request<v1::ListRequest>) -> Result<Response<v1::ListResponse>, Status> {
        if !request.get_ref().stale {
            forward::catch_up_for_read(&self.context).await?;
        }
        let Context { replica, time, .. } = &self.context;
        let caller = Caller::from_request(&request);
        let mut objects = replica.read(|state| {
            list::list(state, Member::for_caller(state, &caller), request.get_ref(), time.now_ms(state))
        })?;
        if request.get_ref().kind() == v1::Kind::Cluster {
            objects.answer.caller = replica.read(|state| teams::hidden::describe_caller(state, &caller));
        }
        Ok(objects.into())
    }

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let context = &self.context;
        let caller = Caller::from_request(&request);
        let request = request.get_ref();
        let managers = request.managers.then(|| context.managers.subscribe());
        let watcher = Watcher::new(context.replica.clone(), context.time.clone(), caller, request, managers);
        let messages = stream::unfold(watcher, |mut watcher| async move {
            let message = watcher.next().await?;
            Some((Ok(message), watcher))
        });
        Ok(Response::new(messages.take_until(context.stop.clone().cancelled_owned()).boxed()))
    }

    async fn status(&self, _: Request<v1::StatusRequest>) -> Result<Response<v1::StatusResponse>, Status> {
        let context = &self.context;
        let mut status = v1::StatusResponse {
            index: context.replica.index(),
            answered_by: context.config.node_id.clone(),
            leader: context.leadership.borrow().leader.clone().map_or_default(|peer| peer.node_id),
            clocks_ms: context.replica.read(|state| context.time.clocks_ms(state, Instant::now())),
            // Tells clients that this manager has the `Rehearse` call for dry runs.
            rehearses: true,
            ..Default::default()
        };
        for (node_id, entry) in context.managers.subscribe().borrow().all() {
            match entry {
                StatusEntry::Status(entry) => status.managers.push(v1::ManagerStatus::clone(entry)),
                StatusEntry::Unreachable(reason) => {
                    status.lost.push(v1::ManagerLost { node_id: node_id.to_owned(), reason: reason.clone() });
                }
            }
        }
        Ok(Response::new(status))
    }

    async fn rehearse(&self, request: Request<v1::RehearseRequest>) -> RpcResult<v1::RehearseRequest> {
        let caller = Caller::from_request(&request);
        rehearsal::rehearse(&self.context, caller, request.into_inner()).await.map(Response::new)
    }

    async fn read_config(
        &self,
        request: Request<v1::ReadConfigRequest>,
    ) -> Result<Response<v1::ReadConfigResponse>, Status> {
        forward::catch_up_for_read(&self.context).await?;
        let call = Call::new(self.context.clone(), Caller::from_request(&request), request.get_ref())?;
        Ok(Response::new(secrets::read_config(&call, request.get_ref())?))
    }

    async fn check_deployment(
        &self,
        request: Request<v1::CheckDeploymentRequest>,
    ) -> Result<Response<v1::CheckDeploymentResponse>, Status> {
        forward::catch_up_for_read(&self.context).await?;
        let call = Call::new(self.context.clone(), Caller::from_request(&request), request.get_ref())?;
        Ok(Response::new(deployments::check(&call, request.into_inner()).await?))
    }

    async fn test_source(
        &self,
        request: Request<v1::TestSourceRequest>,
    ) -> Result<Response<v1::TestSourceResponse>, Status> {
        forward::catch_up_for_read(&self.context).await?;
        // The test records what it finds at a database.
        let context = Context { proposer: self.context.proposer.with_forwarding(), ..self.context.clone() };
        let call = Call::new(context, Caller::from_request(&request), request.get_ref())?;
        Ok(Response::new(source_checks::test(call, request.into_inner()).await?))
    }

    async fn get_join_token(
        &self,
        request: Request<v1::GetJoinTokenRequest>,
    ) -> Result<Response<v1::JoinTokenResponse>, Status> {
        let mut response = forward::write(&self.context, request, join_tokens::show).await?;
        // Tell new nodes to join at this manager's address, even if the leader has handled the request.
        response.get_mut().address.clone_from(&self.context.config.advertise);
        Ok(response)
    }

    async fn step_down(&self, request: Request<v1::StepDownRequest>) -> Result<Response<v1::StepDownResponse>, Status> {
        // The old leader answers only after its successor has taken over and the handover is in the audit log. So we
        // must keep waiting for the answer after the leader has changed, hence the long `CALL_DEADLINE`.
        forward::write_on_leader(&self.context, request, CALL_DEADLINE, nodes::step_down).await
    }

    async fn add_receiver(&self, request: Request<v1::AddReceiverRequest>) -> RpcResult<v1::AddReceiverRequest> {
        forward::write_on_leader(&self.context, request, forward::LATE_ANSWER_TIMEOUT, receivers::add).await
    }

    async fn schedule_backups(
        &self,
        request: Request<v1::ScheduleBackupsRequest>,
    ) -> RpcResult<v1::ScheduleBackupsRequest> {
        // The handler tests the backup directory, so it has to run on the leader, which writes the backups.
        forward::write_on_leader(&self.context, request, forward::LATE_ANSWER_TIMEOUT, monitoring::backups::schedule)
            .await
    }

    async fn test_receiver(&self, request: Request<v1::TestReceiverRequest>) -> RpcResult<v1::TestReceiverRequest> {
        forward::write_on_leader(&self.context, request, forward::LATE_ANSWER_TIMEOUT, receivers::test).await
    }

    async fn logs(&self, request: Request<v1::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        logs::logs(&self.context, request).await.map(Response::new)
    }

    async fn backup(&self, request: Request<v1::BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        backups::backup(&self.context, request).await.map(Response::new)
    }
}
