//! Changes the cluster's managers at random times: makes the leader step down, or promotes or demotes the spare node.
//! The results are checked when the cluster is stable.

use std::time::Duration;

use wardroom_api::channel::{request, with_timeout};
use wardroom_api::{CallError, Client, v1};

use crate::random_choices::Dice;
use crate::world::World;

/// The time limit for a call.
const DEADLINE: Duration = Duration::from_secs(3);

/// Makes a random change.
pub(crate) async fn change_managers(client: &Client, dice: &Dice, world: &World) {
    let spare = &world.cluster.managers.last().expect("there is a spare").name;
    let (kind, answer) = match dice.below(3) {
        0 => ("step-down", step_down(client).await),
        1 => ("promote", set_role(client, spare, v1::Role::Manager).await),
        _ => ("demote", set_role(client, spare, v1::Role::Worker).await),
    };
    match answer {
        Ok(()) => world.count(kind),
        Err(error) => tracing::debug!(kind, %error, "changing the managers failed"),
    }
}

pub(crate) async fn step_down(client: &Client) -> Result<(), CallError> {
    let mut control = client.control();
    with_timeout(DEADLINE, control.step_down(request(v1::StepDownRequest::default(), DEADLINE))).await.map(drop)
}

pub(crate) async fn set_role(client: &Client, node: &str, role: v1::Role) -> Result<(), CallError> {
    let message = v1::UpdateNodeRequest { reference: node.to_owned(), role: role.into(), ..Default::default() };
    let mut control = client.control();
    with_timeout(DEADLINE, control.update_node(request(message, DEADLINE))).await.map(drop)
}

pub(crate) async fn remove_by_force(client: &Client, node: &str) -> Result<(), CallError> {
    let message = v1::RemoveNodeRequest { reference: node.to_owned(), force: true, ..Default::default() };
    let mut control = client.control();
    with_timeout(DEADLINE, control.remove_node(request(message, DEADLINE))).await.map(drop)
}
