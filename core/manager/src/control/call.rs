//! Defines [`Call`], through which a handler identifies its caller, reads the state and proposes changes.

use std::fmt::Display;
use std::ops::Deref;

use tokio::sync::mpsc;
use wardroom_api::RpcRequest;
use wardroom_state::command::{Command, Proposal};
use wardroom_state::{Feature, State};

use crate::auth::authorize;
use crate::auth::caller::Caller;
use crate::auth::own_node::is_old_managers_departure;
use crate::auth::team_rules::{self, TeamRuleError};
use crate::context::Context;
use crate::control::plan::{Health, Plan};
use crate::propose::local::Committed;
use crate::raft::ProposeError;
use crate::wire::error::Failure;
use crate::wire::legacy::NeedsUpgrade;

pub(crate) type CallResult<T> = Result<T, Failure>;

/// One API request that is being handled, together with its caller: an operator (a person or a script) or a node.
///
/// It dereferences to the [`Context`] of the manager that handles the request.
pub(crate) struct Call {
    context: Context,
    pub(crate) caller: Caller,
    /// The path of the gRPC method.
    method: &'static str,
    /// Set if this is a dry run. The handler then reports on this channel what it would have done, instead of doing it.
    /// See [`crate::control::rehearsal`].
    rehearsal: Option<mpsc::UnboundedSender<RehearsalEnd>>,
}

/// The point at which a handler was stopped during a dry run (a rehearsal), just before its first side effect.
pub(super) enum RehearsalEnd {
    /// The handler was about to propose this command.
    Proposes(Box<Command>),
    /// The handler was about to do something outside the replicated state, such as sending a test message.
    HasExternalEffect,
}

impl Deref for Call {
    type Target = Context;

    fn deref(&self) -> &Context {
        &self.context
    }
}

impl Call {
    /// Starts handling `request`. Fails if the caller has been removed from the cluster, or if the rules for the
    /// caller's team forbid the request.
    pub(crate) fn new<R: RpcRequest>(context: Context, caller: Caller, request: &R) -> Result<Self, Failure> {
        let call = Self { context, caller, method: R::RPC.path(), rehearsal: None };
        // A caller without an id, such as root, cannot be removed and is in no team.
        let Some(subject) = &call.caller.subject else { return Ok(call) };
        // The caller was already authorized when the request arrived. But this manager may have been behind the leader
        // then, and may not have known yet that the caller was removed. So check again.
        let is_refused = |state: &State| {
            state.is_subject_removed(subject) && !is_old_managers_departure(state, subject, call.method)
        };
        if call.replica.read(is_refused) {
            let caller = call.caller.identity.actor_name();
            return Err(Failure::Denied(format!("Permission denied: {caller} was removed")));
        }
        match call.replica.read(|state| team_rules::check(state, &call.caller, request)) {
            Ok(()) => Ok(call),
            Err(TeamRuleError::Denied(denial)) => Err(call.deny(denial)),
            Err(TeamRuleError::Unresolved(refusal)) => Err(refusal.into()),
        }
    }

    /// Returns a dry-run copy of this call. A handler that is given the copy stops before it changes anything, and
    /// reports on `sender` what it was about to do.
    pub(super) fn for_rehearsal(&self, sender: mpsc::UnboundedSender<RehearsalEnd>) -> Self {
        Self {
            context: self.context.clone(),
            caller: self.caller.clone(),
            method: self.method,
            rehearsal: Some(sender),
        }
    }

    pub(crate) fn is_rehearsal(&self) -> bool {
        self.rehearsal.is_some()
    }

    /// In a dry run, stops the handler here by never returning. Otherwise does nothing.
    ///
    /// A handler calls this before any side effect outside the replicated state, such as sending a test message.
    pub(crate) async fn stop_if_rehearsal(&self) {
        if let Some(sender) = &self.rehearsal {
            stop_handler::<()>(sender, RehearsalEnd::HasExternalEffect).await;
        }
    }

    /// Proposes a Raft command on behalf of the caller. In a dry run, this only reports the command and never returns.
    pub(crate) async fn propose(&self, command: Command) -> Result<Committed, ProposeError> {
        if let Some(sender) = &self.rehearsal {
            return stop_handler(sender, RehearsalEnd::Proposes(Box::new(command))).await;
        }
        self.proposer.propose(self.caller.actor(), command).await
    }

    /// Fails unless all managers support what the call asks for.
    pub(crate) fn require(&self, request: NeedsUpgrade) -> Result<(), Failure> {
        Ok(self.replica.read(|state| request.check(state))?)
    }

    /// Proposes the commands in order, as a single Raft entry if the cluster's format allows that. Returns the Raft
    /// index of the last entry, or the current index if `commands` is empty.
    pub(crate) async fn propose_all(&self, mut commands: Vec<Command>) -> Result<u64, Failure> {
        if commands.len() > 1 && self.replica.read(|state| state.supports(Feature::COMMAND_GROUPS)) {
            commands = vec![Command::All(commands)];
        }
        let mut index = self.replica.index();
        // Several commands remain only if some manager is too old to understand `Command::All`.
        for command in commands {
            index = self.propose(command).await?.index;
        }
        Ok(index)
    }

    /// Records in the audit log that the caller has accessed an object. Returns the Raft index of the record.
    pub(crate) async fn record_access(
        &self,
        action: &str,
        object: impl Into<String>,
        detail: impl Into<String>,
    ) -> Result<u64, ProposeError> {
        let action = action.to_owned();
        let object = object.into();
        let detail = detail.into();
        Ok(self.propose(Command::NoteAccess { action, object, detail }).await?.index)
    }

    /// Builds a plan, the preview of what a change will do, from the current state.
    ///
    /// `basis` is the fingerprint of the plan that the user has confirmed, or empty if the user confirmed none. If the
    /// new plan has a different fingerprint, the cluster has changed in between, and this fails with a conflict.
    pub(crate) fn make_plan(
        &self,
        basis: &str,
        build_plan: impl FnOnce(&State, &Health) -> Result<Plan, Failure>,
    ) -> Result<Plan, Failure> {
        let health = Health::current(self)?;
        let plan = self.replica.read(|state| {
            health.check_quorum(state)?;
            build_plan(state, &health)
        })?;
        if basis.is_empty() || basis == plan.proto.basis {
            return Ok(plan);
        }
        Err(Failure::conflict(
            "the cluster has changed since this plan was created; run the command again and confirm the new plan",
        ))
    }

    /// Proposes the commands that implement `plan`, and returns the Raft index of the change.
    ///
    /// With `plan_only`, nothing is proposed. We only check that the commands would be accepted, and return the index
    /// at which the plan was made.
    pub(crate) async fn carry_out(&self, plan: &Plan, plan_only: bool, commands: Vec<Command>) -> Result<u64, Failure> {
        if plan_only {
            self.check_commands_on_copy(plan, commands)?;
            return Ok(plan.proto.index);
        }
        plan.check_runnable()?;
        self.propose_all(commands).await
    }

    /// Tries the commands on a copy of the state, so that a preview fails with the same error as the real change would.
    /// Does nothing if the plan is blocked, because such a plan already says why it cannot run.
    pub(crate) fn check_commands_on_copy(&self, plan: &Plan, commands: Vec<Command>) -> Result<(), Failure> {
        if !plan.proto.runnable {
            return Ok(());
        }
        let mut state_copy = self.replica.read(State::clone);
        commands.into_iter().try_for_each(|command| self.apply_to_copy(&mut state_copy, command))
    }

    /// Applies the caller's command to a copy of the state.
    pub(crate) fn apply_to_copy(&self, state_copy: &mut State, command: Command) -> Result<(), Failure> {
        // `now_ms` reads the time through the real state, and must not be given the copy. The copy gets ahead of the
        // real state, so the cluster clock would afterwards think that the real state had been set back.
        let proposal = Proposal { at_ms: self.now_ms(), actor: self.caller.actor(), command };
        state_copy.apply(state_copy.index() + 1, &proposal)?;
        Ok(())
    }

    /// Records a denial in the audit log, and returns the error for the caller.
    pub(crate) fn deny(&self, reason: impl Display) -> Failure {
        let reason = reason.to_string();
        self.record_refusal(&reason);
        Failure::Denied(reason)
    }

    /// Records in the audit log that the caller was refused access. Unlike `deny`, this leaves the choice of error to
    /// the handler.
    pub(crate) fn record_refusal(&self, reason: &str) {
        self.tables.denied_calls.record(&self.caller, self.method, reason, 1);
    }

    /// Checks that the caller is an administrator, for the parts of a call that only administrators may use.
    pub(crate) fn check_admin(&self, action: &str) -> Result<(), Failure> {
        authorize::check_admin(&self.caller, action).map_err(|reason| self.deny(reason))
    }
}

/// Repeats `attempt` for as long as its proposal fails because another change to the same object was applied first.
/// Each attempt must read the state again, and must have no effects outside the state.
pub(super) async fn retry_if_overtaken<T, F>(attempt: impl Fn() -> F) -> CallResult<T>
where
    F: Future<Output = CallResult<T>>,
{
    loop {
        match attempt().await {
            Err(Failure::Overtaken) => {}
            result => return result,
        }
    }
}

/// Ends a dry run by reporting where the handler has stopped. This never returns: the code that started the dry run
/// receives the report and drops the handler's future.
async fn stop_handler<T>(sender: &mpsc::UnboundedSender<RehearsalEnd>, end: RehearsalEnd) -> T {
    // Sending cannot fail in practice, because the receiver lives as long as this handler.
    let _ = sender.send(end);
    std::future::pending().await
}
