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

/// The cluster's autolock settings, as they were when a call read them.
pub(crate) struct AutolockSettings {
    is_on: bool,
    /// The sequence number of the newest unlock key.
    epoch: u32,
    /// The version of the cluster object from which these settings were read.
    version_index: u64,
}

impl AutolockSettings {
    pub(crate) fn read(context: &Context) -> Result<Self, Failure> {
        context.replica.read(|state| {
            let Some(cluster) = state.cluster() else {
                return Err(Failure::precondition("this cluster is not initialized yet; initialize it first"));
            };
            Ok(Self {
                is_on: cluster.autolock,
                epoch: state.keys().unlock_epoch(),
                version_index: cluster.version_index,
            })
        })
    }

    /// Returns the command that turns autolock on or off. Turning it on generates a new unlock key.
    ///
    /// If the user has confirmed a plan for this change (`is_confirmed`), or if there is a new key, the command is
    /// valid only for the settings that we read. It fails if they have changed since.
    pub(crate) fn switch_command(&self, context: &Context, autolock: bool, is_confirmed: bool) -> Command {
        let unlock_key = (autolock && !self.is_on).then(|| self.generate_next_key(context));
        let expected = (is_confirmed || unlock_key.is_some()).then_some(self.version_index);
        Command::SetLock { autolock, unlock_key, expected }
    }

    fn next_epoch(&self) -> u32 {
        self.epoch.saturating_add(1)
    }

    /// Generates the next unlock key, and returns it encrypted with the master key, which every manager has.
    fn generate_next_key(&self, context: &Context) -> NewUnlockKey {
        let key = UnlockKey::generate(&*context.random);
        let epoch = self.next_epoch();
        let master_key = context.keyring.master_key();
        let encrypted = master_key.encrypt_unlock_key(&*context.random, &context.config.cluster_id, epoch, &key);
        NewUnlockKey { epoch, check: key.check(), encrypted: encrypted.into() }
    }
}

/// The number of the disk key (DEK) rotation that the Raft entry at `index` started, or 0 if it started none.
pub(crate) fn dek_rotation_started_by(context: &Context, index: u64) -> u64 {
    context.replica.read(|state| {
        let mut newest_first = state.keys().dek_orders.iter().rev();
        match newest_first.find(|dek_order| dek_order.index == index) {
            Some(dek_order) => dek_order.number,
            None => 0,
        }
    })
}

pub(crate) async fn rotate_unlock_key(
    call: Call,
    request: v1::RotateUnlockKeyRequest,
) -> CallResult<v1::RotateUnlockKeyResponse> {
    let settings = AutolockSettings::read(&call)?;
    let plan = call.make_plan(&request.plan_basis, plan::unlock_key_rotation)?;
    let command = Command::SetLock {
        autolock: true,
        unlock_key: Some(settings.generate_next_key(&call)),
        // If someone has turned autolock off in the meantime, this command must fail instead of turning it on again.
        expected: Some(settings.version_index),
    };
    let index = call.carry_out(&plan, request.plan_only, vec![command]).await?;
    Ok(v1::RotateUnlockKeyResponse { plan: Some(plan.proto), epoch: settings.next_epoch(), index })
}

/// Records that an operator has stored the unlock key safely. The managers start to use the key only after this call,
/// so a key that never reached the operator cannot lock anyone out.
pub(crate) async fn keep_unlock_key(
    call: Call,
    request: v1::KeepUnlockKeyRequest,
) -> CallResult<v1::KeepUnlockKeyResponse> {
    let index = call.propose(Command::ConfirmUnlockKey { epoch: request.epoch }).await?.index;
    Ok(v1::KeepUnlockKeyResponse { order: dek_rotation_started_by(&call, index), index })
}

pub(crate) async fn rotate_dek(call: Call, request: v1::RotateDekRequest) -> CallResult<v1::RotateDekResponse> {
    let plan = call.make_plan(&request.plan_basis, plan::dek_rotation)?;
    let index = call.carry_out(&plan, request.plan_only, vec![Command::OrderDek]).await?;
    let order = if request.plan_only { 0 } else { dek_rotation_started_by(&call, index) };
    Ok(v1::RotateDekResponse { plan: Some(plan.proto), order, index })
}
