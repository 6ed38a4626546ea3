//! `wardroom demo fault` and `slow`: cause and end faults and slow motion in the nodes of a running demo.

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

/// How long the demo may take to elect another leader and to measure that.
const FAULT_TIMEOUT: Duration = Duration::from_secs(30);

pub struct FaultOption {
    fault: Fault,
    /// Its name in a command line.
    pub word: &'static str,
    /// What happens to the node.
    pub effect: &'static str,
}

/// Each fault is followed by what undoes it.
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
    cause_as_planned(option.fault, &command.node, plan(option, &command.node, session), session).await
}

pub async fn slow(state: Switch, session: &Session) -> Result<(), Report> {
    let (fault, title, effect) = match state {
        Switch::On => (Fault::SlowDown, "Start slow motion", "take seconds for each delivery and each election"),
        Switch::Off => (Fault::SpeedUp, "End slow motion", "work at full speed"),
    };
    let plan = Plan::new(title, "do it", "demo").with_step(PlanAction::Swap, "the managers", effect);
    cause_as_planned(fault, "", async { Ok(plan) }, session).await
}

async fn cause_as_planned(
    fault: Fault,
    node: &str,
    plan: impl Future<Output = Result<Plan, Report>>,
    session: &Session,
) -> Result<(), Report> {
    let plan = async {
        check_may_cause(session).await?;
        plan.await
    };
    // The demo causes faults, not a manager.
    if !session.approve(Ask::Never, Calls::default().partial(), plan).await? {
        return Ok(());
    }
    let caused = cause(fault, node, session).await.map_err(|error| explained(error, session))?;
    session.output.done(&caused.text);
    session.output.line(&caused.text)
}

/// Asks for a fault in no node, which a demo refuses only after it has accepted the caller.
async fn check_may_cause(session: &Session) -> Result<(), Report> {
    match session.client.call(FaultRequest { node: String::new(), fault: Fault::Start.into() }).await {
        Err(error @ (CallError::UnknownCall(_) | CallError::PermissionDenied(_) | CallError::Socket(_))) => {
            Err(explained(error, session))
        }
        _ => Ok(()),
    }
}

fn explained(error: CallError, session: &Session) -> Report {
    if !matches!(error, CallError::UnknownCall(_)) {
        return error.into();
    }
    Report::failure(format!("{} is not a demo cluster, and faults can be simulated only in a demo", session.target))
        .hint("start a demo with `wardroom demo`; if several are running, select one with --host")
}

/// `start` ends every fault, because nobody can see from outside why a node does not answer.
async fn cause(fault: Fault, node: &str, session: &Session) -> Result<FaultResponse, CallError> {
    let request = |fault: Fault| FaultRequest { node: node.to_owned(), fault: fault.into() };
    let first = session.client.call_within(FAULT_TIMEOUT, request(fault)).await;
    if fault == Fault::Start && matches!(first, Err(CallError::Precondition(_))) {
        for ending in [Fault::Thaw, Fault::Join, Fault::FreeDisk] {
            if let Ok(ended) = session.client.call_within(FAULT_TIMEOUT, request(ending)).await {
                return Ok(ended);
            }
        }
    }
    first
}

async fn plan(option: &FaultOption, name: &str, session: &Session) -> Result<Plan, Report> {
    let ends_fault = matches!(option.fault, Fault::Start | Fault::Thaw | Fault::Join | Fault::FreeDisk);
    let (title, action) = if ends_fault { ("Recover", PlanAction::Swap) } else { ("Break", PlanAction::Cut) };
    let mut plan = Plan::new(format!("{title} {name}"), "do it", name).with_step(action, name, option.effect);
    // The end of a fault must be possible while no manager answers.
    if ends_fault {
        return Ok(plan);
    }
    let (view, _) = managers_view(&[Kind::Node], session).await?;
    let Some(manager) = view.nodes.values().find(|node| node.hostname == name && node.role() == Role::Manager) else {
        return Ok(plan);
    };
    if Quorum::of(&view).tolerates() == 0 {
        plan.warn("the cluster will lose its quorum: nothing can be changed until enough managers are back");
    } else if view.leader().is_some_and(|leader| leader.node_id == manager.id) {
        plan.warn("this manager is the leader: changes will wait until another manager is elected");
    }
    Ok(plan)
}

/// Returns the selected cluster. Without a selection, that is the only demo in a temporary directory.
pub fn target(arguments: &Arguments) -> Result<ClusterEndpoint, Report> {
    let chosen = ClusterEndpoint::choose(&arguments.selection, &endpoint::environment)?;
    let is_selected = arguments.selection.host.is_some() || std::env::var_os("WARDROOM_HOST").is_some();
    if is_selected || chosen.context.is_some() {
        return Ok(chosen);
    }
    match endpoint::running_demos(&std::env::temp_dir()).as_slice() {
        [only] => Ok(ClusterEndpoint { place: EndpointKind::Socket(only.clone()), context: None }),
        _ => Ok(chosen),
    }
}
