//! Turns autolock on and off, and rotates the unlock key and the DEKs.
//!
//! The leader generates and encrypts the new unlock key. Every manager then changes its own disk. None of these calls
//! returns a key: only `unlock_key.rs` does that.

use wardroom_api::v1;
use wardroom_keys::UnlockKey;
use wardroom_state::command::{Command, NewUnlockKey};

use crate::context::Context;
use crate::control::call::{Call, CallResult};
use crate::control::plan;
use crate::wire::error::Failure;

pub(crate) struct AutolockSettings {
    on: bool,
    epoch: u32,
    version_index: u64,
}

impl AutolockSettings {
    pub(crate) fn of(context: &Context) -> Result<Self, Failure> {
        let known = context.replica.read(|state| {
            let cluster = state.cluster()?;
            Some(Self {
                on: cluster.autolock,
                epoch: state.keys().unlock_epoch(),
                version_index: cluster.version_index,
            })
        });
        known.ok_or_else(|| Failure::precondition("this cluster is not initialized yet; initialize it first"))
    }

    /// Turns autolock off, or on with a new unlock key. If the caller confirmed a plan, the command fails if the
    /// cluster has changed since.
    pub(crate) fn turn(&self, context: &Context, on: bool, confirmed: bool) -> Command {
        let key = (on && !self.on).then(|| self.next(context));
        let bound = confirmed || key.is_some();
        self.command(on, key, bound)
    }

    fn command(&self, autolock: bool, unlock_key: Option<NewUnlockKey>, bound: bool) -> Command {
        Command::SetLock { autolock, unlock_key, expected: bound.then_some(self.version_index) }
    }

    fn next_epoch(&self) -> u32 {
        self.epoch.saturating_add(1)
    }

    /// Generates the next unlock key. The plain key exists only here. Every manager decrypts it with the sealing root.
    fn next(&self, context: &Context) -> NewUnlockKey {
        let key = UnlockKey::generate(&*context.random);
        let epoch = self.next_epoch();
        let master_key = context.keyring.master_key();
        let encrypted = master_key.encrypt_unlock_key(&*context.random, &context.config.cluster_id, epoch, &key);
        NewUnlockKey { epoch, check: key.check(), encrypted: encrypted.into() }
    }
}

/// The number of the DEK rotation that the change at this index started, or 0 if there is none.
pub(crate) fn order_at(context: &Context, index: u64) -> u64 {
    context.replica.read(|state| {
        let mut newest_first = state.keys().orders.iter().rev();
        let given = newest_first.find(|order| order.index == index);
        given.map_or(0, |order| order.number)
    })
}

pub(crate) async fn rotate_unlock_key(
    call: Call,
    request: v1::RotateUnlockKeyRequest,
) -> CallResult<v1::RotateUnlockKeyResponse> {
    let lock = AutolockSettings::of(&call)?;
    let plan = call.plan(&request.plan_basis, plan::unlock_key_rotation)?;
    // Bound to the cluster's version. If autolock was turned off meanwhile, the new key would turn it on again.
    let command = lock.command(true, Some(lock.next(&call)), true);
    let index = call.carry_out(&plan, request.plan_only, vec![command]).await?;
    Ok(v1::RotateUnlockKeyResponse { plan: Some(plan.0), epoch: lock.next_epoch(), index })
}

/// Records that an operator has stored the unlock key safely. Only now do the managers' disks need it, so a key that
/// was lost before it reached its reader locks nobody out.
pub(crate) async fn keep_unlock_key(
    call: Call,
    request: v1::KeepUnlockKeyRequest,
) -> CallResult<v1::KeepUnlockKeyResponse> {
    let keep = Command::KeepUnlockKey { epoch: request.epoch };
    let index = call.propose(keep).await?.index;
    Ok(v1::KeepUnlockKeyResponse { order: order_at(&call, index), index })
}

pub(crate) async fn rotate_dek(call: Call, request: v1::RotateDekRequest) -> CallResult<v1::RotateDekResponse> {
    let plan = call.plan(&request.plan_basis, plan::dek_rotation)?;
    let index = call.carry_out(&plan, request.plan_only, vec![Command::OrderDek]).await?;
    let order = if request.plan_only { 0 } else { order_at(&call, index) };
    Ok(v1::RotateDekResponse { plan: Some(plan.0), order, index })
}
