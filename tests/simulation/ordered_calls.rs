//! Makes the calls that a fault or a drill needs. Any client takes them in place of a random call.

use wardroom_api::{CallError, CallKind, Client, v1};

use crate::history::ClientRequest;
use crate::random_choices::Dice;
use crate::workload::send;
use crate::world::World;
use crate::{key_changes, manager_changes, service_changes};

/// A call that a fault or a drill needs. Managers and workers are numbered from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OrderedCall {
    RotateDeks,
    UpdateToFailingProgram,
    StepDown,
    SetRole(usize, v1::Role),
    RemoveManager(usize),
    /// Removes the worker by force. Before or after that, revokes a secret whose value it has.
    RemoveWorker(usize),
    /// Revokes a secret whose value the worker has.
    RevokeOn(usize),
}

impl OrderedCall {
    /// Makes the call. If it fails, another client tries again.
    pub(crate) async fn make(self, process_name: &str, client: &Client, dice: &Dice, world: &World) {
        let managers = &world.cluster.managers;
        let result = match self {
            Self::RotateDeks => key_changes::rotate_deks(client).await,
            Self::UpdateToFailingProgram => service_changes::update_to_failing_program(client).await,
            Self::StepDown => manager_changes::step_down(client).await,
            Self::SetRole(number, role) => manager_changes::set_role(client, &managers[number].name, role).await,
            Self::RemoveManager(number) => remove(client, &managers[number].name, "remove-manager", world).await,
            Self::RemoveWorker(number) => {
                let revokes_first = dice.one_in(3);
                if revokes_first {
                    revoke_on(number, process_name, client, dice, world).await;
                }
                let removed = remove(client, &world.cluster.workers[number].name, "remove-worker", world).await;
                if !revokes_first && removed.is_ok() {
                    revoke_on(number, process_name, client, dice, world).await;
                }
                removed
            }
            Self::RevokeOn(number) => {
                revoke_on(number, process_name, client, dice, world).await;
                Ok(())
            }
        };
        match result {
            Ok(()) => world.confirmed_calls.borrow_mut().push(self),
            Err(_) => world.order(self),
        }
    }
}

/// Removes a node by force, and counts that under `kind`.
async fn remove(client: &Client, node: &str, kind: &'static str, world: &World) -> Result<(), CallError> {
    match manager_changes::remove_by_force(client, node).await {
        // If the node is gone, an earlier call without an answer has removed it.
        Err(error) if !matches!(error.kind(), CallKind::NotFound) => Err(error),
        _ => {
            world.count(kind);
            Ok(())
        }
    }
}

/// Revokes a secret of which the worker has a value, if there is one.
async fn revoke_on(worker: usize, process_name: &str, client: &Client, dice: &Dice, world: &World) {
    let files = &world.cluster.workers[worker].files;
    let secret = world.history.borrow().calls.iter().find_map(|call| {
        let value = call.request.value()?;
        let answer = call.answer()?;
        files.contains(value.as_bytes()).then(|| answer.id.clone())
    });
    if let Some(secret) = secret {
        send(process_name, ClientRequest::RevokeSecret { secret }, client, dice, world).await;
    }
}
