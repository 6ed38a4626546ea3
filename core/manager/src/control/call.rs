//! Holds one call of an operator or a node, for the function that handles it.

use std::fmt::Display;
use std::ops::Deref;

use tokio::sync::mpsc;
use wardroom_api::RpcRequest;
use wardroom_state::State;
use wardroom_state::command::{Command, Proposal};

use crate::auth::authorize;
use crate::auth::caller::Caller;
use crate::auth::team_rules::{self, Stop};
use crate::context::Context;
use crate::control::plan::{Health, Plan};
use crate::propose::local::Committed;
use crate::raft::ProposeError;
use crate::wire::error::Failure;

pub(crate) type CallResult<T> = Result<T, Failure>;

pub(crate) struct Call {
    context: Context,
    pub(crate) caller: Caller,
    /// The path of the gRPC method.
    method: &'static str,
    /// Set if the call is only rehearsed: see [`crate::control::rehearsal`].
    rehearsal: Option<mpsc::UnboundedSender<RehearsalEnd>>,
}

/// What the handler of a rehearsed call would do next.
pub(super) enum RehearsalEnd {
    Proposes(Box<Command>),
    ActsOutside,
}

impl Deref for Call {
    type Target = Context;

    fn deref(&self) -> &Context {
        &self.context
    }
}

impl Call {
    /// Fails if the caller's team may not make the request.
    pub(crate) fn new<R: RpcRequest>(context: Context, caller: Caller, request: &R) -> Result<Self, Failure> {
        let call = Self { context, caller, method: R::RPC.path(), rehearsal: None };
        let Some(subject) = &call.caller.subject else { return Ok(call) };
        // The access check ran before this manager had caught up.
        if call.replica.read(|state| state.subject_removed(subject)) {
            let caller = call.caller.identity.actor_name();
            return Err(Failure::Denied(format!("Permission denied: {caller} was removed")));
        }
        match call.replica.read(|state| team_rules::check(state, &call.caller, request)) {
            Ok(()) => Ok(call),
            Err(Stop::Denied(denial)) => Err(call.denied(denial)),
            Err(Stop::Unresolved(refusal)) => Err(refusal.into()),
        }
    }

    /// The same call, for a handler that must stop before it changes anything.
    pub(super) fn rehearsed(&self, ends: mpsc::UnboundedSender<RehearsalEnd>) -> Self {
        Self { context: self.context.clone(), caller: self.caller.clone(), method: self.method, rehearsal: Some(ends) }
    }

    pub(crate) fn is_rehearsed(&self) -> bool {
        self.rehearsal.is_some()
    }

    /// Comes before a step outside the state, such as a test message. Never returns in a rehearsal.
    pub(crate) async fn end_rehearsal(&self) {
        if let Some(ends) = &self.rehearsal {
            stop::<()>(ends, RehearsalEnd::ActsOutside).await;
        }
    }

    /// Never returns in a rehearsal.
    pub(crate) async fn propose(&self, command: Command) -> Result<Committed, ProposeError> {
        if let Some(ends) = &self.rehearsal {
            return stop(ends, RehearsalEnd::Proposes(Box::new(command))).await;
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

    /// Records in the audit chain what the caller gets to see. Returns the index of the record.
    pub(crate) async fn note_access(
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

    /// Makes a plan from the current state. If the caller confirmed an earlier plan, both must have the same basis.
    pub(crate) fn plan(
        &self,
        basis: &str,
        make: impl FnOnce(&State, &Health) -> Result<Plan, Failure>,
    ) -> Result<Plan, Failure> {
        let health = Health::of(self)?;
        let plan = self.replica.read(|state| {
            health.check_quorum(state)?;
            make(state, &health)
        })?;
        if basis.is_empty() || basis == plan.0.basis {
            return Ok(plan);
        }
        Err(Failure::conflict(
            "the cluster has changed since this plan was created; run the command again and confirm the new plan",
        ))
    }

    /// Makes a planned change, unless only the plan was requested. Returns the index of the change, or of the plan.
    pub(crate) async fn carry_out(&self, plan: &Plan, plan_only: bool, commands: Vec<Command>) -> Result<u64, Failure> {
        if plan_only {
            self.rehearse(plan, commands)?;
            return Ok(plan.0.index);
        }
        plan.check_runnable()?;
        self.propose_all(commands).await
    }

    /// Applies the commands of a plan to a copy of the state, so that it refuses what the change would. A blocked plan
    /// has its reason already.
    pub(crate) fn rehearse(&self, plan: &Plan, commands: Vec<Command>) -> Result<(), Failure> {
        if !plan.0.runnable {
            return Ok(());
        }
        let mut copy = self.replica.read(State::clone);
        commands.into_iter().try_for_each(|command| self.try_on(&mut copy, command))
    }

    /// Applies the caller's command to a copy of the state.
    pub(crate) fn try_on(&self, copy: &mut State, command: Command) -> Result<(), Failure> {
        // The time must not be read with the copy: it would take the real state for one that was set back.
        let proposal = Proposal { at_ms: self.now_ms(), actor: self.caller.actor(), command };
        copy.apply(copy.index() + 1, &proposal)?;
        Ok(())
    }

    /// The error for a denied call, which is recorded in the audit chain.
    pub(crate) fn denied(&self, reason: impl Display) -> Failure {
        let reason = reason.to_string();
        self.record_refusal(&reason);
        Failure::Denied(reason)
    }

    /// Records in the audit chain that the caller was refused access, whatever kind of error the caller gets.
    pub(crate) fn record_refusal(&self, reason: &str) {
        self.tables.refusals.note(&self.caller, self.method, reason, 1);
    }

    /// Checks that the caller is an administrator, for the parts of a call that only administrators may use.
    pub(crate) fn check_admin(&self, action: &str) -> Result<(), Failure> {
        authorize::check_admin(&self.caller, action).map_err(|reason| self.denied(reason))
    }
}

/// Repeats an attempt whose proposal came second to another change, as if the call had arrived after that change. The
/// attempt must read the state anew, and do nothing outside it.
pub(super) async fn retry_if_overtaken<T, F>(attempt: impl Fn() -> F) -> CallResult<T>
where
    F: Future<Output = CallResult<T>>,
{
    loop {
        match attempt().await {
            Err(Failure::Overtaken) => {}
            done => return done,
        }
    }
}

/// Tells the rehearsal where its handler has got to, and waits to be dropped.
async fn stop<T>(ends: &mpsc::UnboundedSender<RehearsalEnd>, end: RehearsalEnd) -> T {
    // The receiver is dropped only together with the handler.
    let _ = ends.send(end);
    std::future::pending().await
}
