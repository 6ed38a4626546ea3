//! Defines [`Call`], through which a handler identifies its caller, reads the state and proposes changes.

use std::fmt::Display;
use std::ops::Deref;

use tokio::sync::mpsc;
use wardroom_api::RpcRequest;
use wardroom_state::State;
use wardroom_state::command::{Command, Proposal};

use crate::auth::authorize;
use crate::auth::caller::Caller;
use crate::auth::team_rules::{self, TeamRuleError};
use crate::context::Context;
use crate::control::plan::{Health, Plan};
use crate::propose::local::Committed;
use crate::raft::ProposeError;
use crate::wire::error::Failure;

pub(crate) type CallResult<T> = Result<T, Failure>;

/// One call of an operator or a node. It dereferences to the [`Context`] of the manager that handles it.
pub(crate) struct Call {
    context: Context,
    pub(crate) caller: Caller,
    /// The path of the gRPC method.
    method: &'static str,
    /// Set if the call is only rehearsed: see [`crate::control::rehearsal`].
    rehearsal: Option<mpsc::UnboundedSender<RehearsalEnd>>,
}

/// The point at which the handler of a rehearsed call has stopped.
pub(super) enum RehearsalEnd {
    /// The handler was about to propose this command.
    Proposes(Box<Command>),
    /// The handler was about to do something outside the replicated state, such as sending a test message.
    ActsOutside,
}

impl Deref for Call {
    type Target = Context;

    fn deref(&self) -> &Context {
        &self.context
    }
}

impl Call {
    /// Fails if the caller has been removed, or if the caller's team may not make the request.
    pub(crate) fn new<R: RpcRequest>(context: Context, caller: Caller, request: &R) -> Result<Self, Failure> {
        let call = Self { context, caller, method: R::RPC.path(), rehearsal: None };
        let Some(subject) = &call.caller.subject else { return Ok(call) };
        // The first access check ran before this manager had caught up with the leader, so it may have missed a
        // removal.
        if call.replica.read(|state| state.is_subject_removed(subject)) {
            let caller = call.caller.identity.actor_name();
            return Err(Failure::Denied(format!("Permission denied: {caller} was removed")));
        }
        match call.replica.read(|state| team_rules::check(state, &call.caller, request)) {
            Ok(()) => Ok(call),
            Err(TeamRuleError::Denied(denial)) => Err(call.deny(denial)),
            Err(TeamRuleError::Unresolved(refusal)) => Err(refusal.into()),
        }
    }

    /// Returns a copy of this call whose handler stops before it changes anything, and reports that to `sender`.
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

    /// Never returns if the call is a rehearsal, and does nothing otherwise. A handler calls this before it does
    /// something outside the replicated state, such as sending a test message.
    pub(crate) async fn stop_if_rehearsal(&self) {
        if let Some(sender) = &self.rehearsal {
            stop_handler::<()>(sender, RehearsalEnd::ActsOutside).await;
        }
    }

    /// Proposes a command in the caller's name. In a rehearsal, reports the command instead and never returns.
    pub(crate) async fn propose(&self, command: Command) -> Result<Committed, ProposeError> {
        if let Some(sender) = &self.rehearsal {
            return stop_handler(sender, RehearsalEnd::Proposes(Box::new(command))).await;
        }
        self.proposer.propose(self.caller.actor(), command).await
    }

    /// Proposes the commands in order, as one change. Returns the index of the change, or the state's index if there
    /// are no commands.
    pub(crate) async fn propose_all(&self, mut commands: Vec<Command>) -> Result<u64, Failure> {
        if commands.len() > 1 && self.replica.read(State::has_format_4) {
            commands = vec![Command::All(commands)];
        }
        let mut index = self.replica.index();
        // Older managers do not understand a combined change, so they get the commands one by one.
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

    /// Builds a plan from the current state. `basis` identifies the plan that the caller has confirmed, and is empty if
    /// there is none. Fails with a conflict if the new plan has another basis.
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

    /// Proposes the commands of a plan, and returns the index of the change. With `plan_only`, only checks that the
    /// state would accept them, and returns the index at which the plan was made.
    pub(crate) async fn carry_out(&self, plan: &Plan, plan_only: bool, commands: Vec<Command>) -> Result<u64, Failure> {
        if plan_only {
            self.rehearse(plan, commands)?;
            return Ok(plan.proto.index);
        }
        plan.check_runnable()?;
        self.propose_all(commands).await
    }

    /// Applies the commands of a plan to a copy of the state, so that the plan fails whenever the real change would. A
    /// blocked plan is skipped, because it already says why it cannot run.
    pub(crate) fn rehearse(&self, plan: &Plan, commands: Vec<Command>) -> Result<(), Failure> {
        if !plan.proto.runnable {
            return Ok(());
        }
        let mut state_copy = self.replica.read(State::clone);
        commands.into_iter().try_for_each(|command| self.apply_to_copy(&mut state_copy, command))
    }

    /// Applies the caller's command to a copy of the state.
    pub(crate) fn apply_to_copy(&self, state_copy: &mut State, command: Command) -> Result<(), Failure> {
        // Take the time from the real state. If the cluster clock saw the copy, which is ahead, it would then conclude
        // that the real state had been set back.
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

    /// Records in the audit log that the caller was refused access, whatever kind of error the caller gets.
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

/// Tells the rehearsal where the handler has stopped. Never returns: the rehearsal drops the handler's future.
async fn stop_handler<T>(sender: &mpsc::UnboundedSender<RehearsalEnd>, end: RehearsalEnd) -> T {
    // The receiver is dropped only together with the handler.
    let _ = sender.send(end);
    std::future::pending().await
}
