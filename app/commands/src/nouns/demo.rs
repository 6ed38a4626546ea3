//! `wardroom demo fault` and `slow`: inject and clear faults, and switch slow motion on and off, in a running demo.

use std::time::Duration;

use wardroom_api::CallError;
use wardroom_api::v1::{Fault, FaultRequest, FaultResponse, Kind, PlanAction, Role};
use wardroom_report::Report;
use wardroom_view::managers::Quorum;

use super::swarm::plans::managers_view;
use crate::arguments::{DemoFault, Switch};
use crate::connection::endpoint::{self, ClusterEndpoint, EndpointKind};
use crate::nouns::grammar::Arguments;
use crate::output::{Ask, Plan};
use crate::session::{Calls, Session};

/// The deadline for injecting a fault. The demo may have to elect a new leader, and measure how long that takes.
const FAULT_TIMEOUT: Duration = Duration::from_secs(30);

pub struct FaultOption {
    fault: Fault,
    /// The name of the fault on the command line.
    pub word: &'static str,
    /// What happens to the node.
    pub effect: &'static str,
}

/// The faults that `demo fault` can inject. They come in pairs: each fault is followed by the action that clears it.
pub const FAULTS: [FaultOption; 8] = [
    FaultOption { fault: Fault::Stop, word: "stop", effect: "stops" },
    FaultOption { fault: Fault::Start, word: "start", effect: "runs normally again" },
    FaultOption { fault: Fault::Freeze, word: "freeze", effect: "freezes and stops responding" },
    FaultOption { fault: Fault::Thaw, word: "thaw", effect: "responds again" },
    FaultOption { fault: Fault::Cut, word: "cut", effect: "is disconnected from the network" },
    FaultOption { fault: Fault::Join, word: "join", effect: "is reconnected to the network" },
    FaultOption { fault: Fault::FillDisk, word: "fill-disk", effect: "runs out of disk space" },
    FaultOption { fault: Fault::FreeDisk, word: "free-disk", effect: "has free disk space again" },
];

pub async fn fault(command: &DemoFault, session: &Session) -> Result<(), Report> {
    let option = FAULTS.iter().find(|option| option.word == command.fault);
    let option = option.ok_or_else(|| Report::usage(format!("unknown fault {}", command.fault)))?;
    approve_and_inject(option.fault, &command.node, fault_plan(option, &command.node, session), session).await
}

pub async fn slow(state: Switch, session: &Session) -> Result<(), Report> {
    let (fault, title, effect) = match state {
        Switch::On => (Fault::SlowDown, "Start slow motion", "take seconds for each delivery and each election"),
        Switch::Off => (Fault::SpeedUp, "End slow motion", "work at full speed"),
    };
    let plan = Plan::new(title, "do it", "demo").with_step(PlanAction::Swap, "the managers", effect);
    // Slow motion applies to the whole demo, so no node is named.
    approve_and_inject(fault, "", async { Ok(plan) }, session).await
}

/// Has the plan approved, injects the fault, and prints the demo's response.
async fn approve_and_inject(
    fault: Fault,
    node: &str,
    plan: impl Future<Output = Result<Plan, Report>>,
    session: &Session,
) -> Result<(), Report> {
    let plan = async {
        check_faults_allowed(session).await?;
        plan.await
    };
    // We pass no calls for a dry run on the managers, because the demo process injects faults itself.
    if !session.approve(Ask::Never, Calls::default().partial(), plan).await? {
        return Ok(());
    }
    let response = inject(fault, node, session).await.map_err(|error| fault_error(error, session))?;
    session.output.done(&response.text);
    session.output.line(&response.text)
}

/// Checks that the cluster is a demo and that the user may inject faults, without injecting one.
///
/// We do this by sending a request that names no node. A demo checks permissions before it rejects such a request, so
/// the kind of error tells us what we need to know.
async fn check_faults_allowed(session: &Session) -> Result<(), Report> {
    match session.client.call(FaultRequest { node: String::new(), fault: Fault::Start.into() }).await {
        Err(error @ (CallError::UnknownCall(_) | CallError::PermissionDenied(_) | CallError::Socket(_))) => {
            Err(fault_error(error, session))
        }
        _ => Ok(()),
    }
}

/// Converts the error of a request to simulate a fault on a node. Only demo clusters implement that call, so "unknown
/// call" is reported as "not a demo cluster".
fn fault_error(error: CallError, session: &Session) -> Report {
    if !matches!(error, CallError::UnknownCall(_)) {
        return error.into();
    }
    Report::failure(format!("{} is not a demo cluster, and faults can be simulated only in a demo", session.target))
        .hint("start a demo with `wardroom demo`; if several are running, select one with --host")
}

/// Injects or clears a fault.
///
/// A user can't tell why a node is unreachable, and will just try `start`. So if `start` finds the node already
/// running, we try to clear each of the other faults instead.
async fn inject(fault: Fault, node: &str, session: &Session) -> Result<FaultResponse, CallError> {
    let result = request_fault(fault, node, session).await;
    if fault == Fault::Start && matches!(result, Err(CallError::Precondition(_))) {
        for recovery in [Fault::Thaw, Fault::Join, Fault::FreeDisk] {
            if let Ok(response) = request_fault(recovery, node, session).await {
                return Ok(response);
            }
        }
    }
    result
}

async fn request_fault(fault: Fault, node: &str, session: &Session) -> Result<FaultResponse, CallError> {
    session.client.call_within(FAULT_TIMEOUT, FaultRequest { node: node.to_owned(), fault: fault.into() }).await
}

/// Plans a fault of the node `name`, with a warning if the cluster will lose its quorum or its leader.
async fn fault_plan(option: &FaultOption, name: &str, session: &Session) -> Result<Plan, Report> {
    let clears_fault = matches!(option.fault, Fault::Start | Fault::Thaw | Fault::Join | Fault::FreeDisk);
    let title = if clears_fault { "Recover" } else { "Break" };
    // `cut` is also the name of a fault, so it must not label the others.
    let action = if option.fault == Fault::Cut { PlanAction::Cut } else { PlanAction::Unspecified };
    let mut plan = Plan::new(format!("{title} {name}"), "do it", name).with_step(action, name, option.effect);
    // Clearing a fault must work even if all managers are unreachable, so this plan does not read the cluster.
    if clears_fault {
        return Ok(plan);
    }
    let (view, _) = managers_view(&[Kind::Node], session).await?;
    let Some(manager) = view.nodes.values().find(|node| node.hostname == name && node.role() == Role::Manager) else {
        return Ok(plan);
    };
    if Quorum::of(&view).tolerated_failures() == 0 {
        plan.warn("the cluster will lose its quorum: nothing can be changed until enough managers are back");
    } else if view.leader().is_some_and(|leader| leader.node_id == manager.id) {
        plan.warn("this manager is the leader: changes will wait until another manager is elected");
    }
    Ok(plan)
}

/// Returns the cluster that the user has selected. If none is selected and exactly one temporary demo is running,
/// returns that demo.
pub fn target(arguments: &Arguments) -> Result<ClusterEndpoint, Report> {
    let chosen = ClusterEndpoint::choose(&arguments.selection, &endpoint::environment)?;
    let is_selected = arguments.selection.host.is_some() || std::env::var_os("WARDROOM_HOST").is_some();
    if is_selected || chosen.context.is_some() {
        return Ok(chosen);
    }
    match endpoint::running_demos(&std::env::temp_dir()).as_slice() {
        [only] => Ok(ClusterEndpoint { kind: EndpointKind::Socket(only.clone()), context: None }),
        _ => Ok(chosen),
    }
}
