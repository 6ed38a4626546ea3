//! Changes the role, availability or labels of a node, hands leadership over, and causes faults in a demo.

use std::collections::BTreeMap;

use wardroom_api::v1::{Availability, Fault, FaultRequest, Node as Machine, PlanAction, Role, StepDownRequest};
use wardroom_api::{ClusterView, Word};
use wardroom_commands::advice::quoted;
use wardroom_commands::arguments::{DemoFault, Node};
use wardroom_commands::requests::node;
use wardroom_view::managers::{Quorum, managers};
use wardroom_view::{members, time};

use crate::input::LineInput;
use crate::operations::form::{Form, choice, word_list};
use crate::operations::lookup::{self, node_reference, one};
use crate::operations::page::words;
use crate::operations::plan::{blocked, plan, plan_without_quorum, step, warning};
use crate::operations::selected::Targets;
use crate::operations::{Call, Operation, OperationError, Page, TrackedChange};

/// The page that makes a manager a worker, and a worker a manager.
pub fn role_page(nodes: &Targets<'_, Machine>) -> Page {
    let line = |node: &Machine| {
        let verb = if node.desired_role() == Role::Manager { "demote" } else { "promote" };
        words(["node", verb, node_reference(node)])
    };
    Page::of_lines(nodes.iter().map(line).collect())
}

pub fn availability_page(nodes: &Targets<'_, Machine>) -> Page {
    let options = [
        (Availability::Active, "takes tasks"),
        (Availability::Pause, "keeps its tasks, takes no new ones"),
        (Availability::Drain, "its tasks move to other nodes"),
    ];
    // Preselects another availability than the current one.
    let is_active = nodes.first().availability() == Availability::Active;
    let default = if is_active { Availability::Drain } else { Availability::Active };
    let hint = nodes.common(Machine::availability).map_or_else(String::new, |now| format!("{} now", now.word()));
    let mut form = Form::default();
    let availability = form.add(choice("Availability", options).choose(&default).hint(hint));
    Page::for_each(form, nodes.map(node_reference).to_vec(), move |form, name| {
        words(["node", "update", "--availability", availability.chosen(form).word(), name])
    })
}

pub fn labels_page(node: &Machine) -> Page {
    let name = node_reference(node).to_owned();
    let (text, shown) = editable(&node.labels);
    let hint = match node.labels.len() - shown.len() {
        0 => "the full list; missing labels are removed".to_owned(),
        others => format!("{others} more cannot be shown, and stay"),
    };
    let mut form = Form::default();
    let labels = form.add(word_list("Labels", &text).hint(hint));
    Page::new(form, move |form| {
        let wanted = labels.words(form);
        let wanted: Vec<(&str, &str)> = wanted.iter().map(|word| word.split_once('=').unwrap_or((word, ""))).collect();
        let mut line = words(["node", "update"]);
        for (key, value) in wanted.iter().filter(|(key, value)| shown.get(*key).is_none_or(|known| known != value)) {
            line.extend(words(["--label-add", &format!("{key}={value}")]));
        }
        for key in shown.keys().filter(|key| wanted.iter().all(|(other, _)| other != key)) {
            line.extend(words(["--label-rm", key]));
        }
        line.push(name.clone());
        line
    })
}

/// The text of the labels that a field can hold unchanged, and these labels.
fn editable(labels: &BTreeMap<String, String>) -> (String, BTreeMap<String, String>) {
    let mut text = String::new();
    let mut shown = BTreeMap::new();
    for (key, value) in labels.iter().filter(|(key, _)| !key.contains('=')) {
        let label = format!("{key}={value}");
        let longer = format!("{text} {}", quoted(&label)).trim_start().to_owned();
        if !label.contains(char::is_control) && LineInput::with(&longer).text() == longer {
            text = longer;
            shown.insert(key.clone(), value.clone());
        }
    }
    (text, shown)
}

pub fn update(line: &Node, view: &ClusterView) -> Result<Operation, OperationError> {
    let (reference, request) = match line {
        Node::Promote(it) => (one(&it.references)?, node::role_request(one(&it.references)?, Role::Manager)),
        Node::Demote(it) => (one(&it.references)?, node::role_request(one(&it.references)?, Role::Worker)),
        Node::Update(it) => (it.reference.as_str(), node::update_request(it)?),
        _ => return Err(OperationError::NotInConsole),
    };
    let node = lookup::node(view, reference)?;
    let name = &node.hostname;
    let role = request.role();
    let wanted = request.availability();
    if role != Role::Unspecified && role == node.desired_role() {
        return Err(OperationError::SameRole { node: name.clone(), role });
    }
    if wanted != Availability::Unspecified && wanted == node.availability() {
        return Err(OperationError::SameAvailability { node: name.clone(), availability: wanted });
    }
    let tracked = TrackedChange::Node(node.id.clone());
    let operation = |title: String, verb| Operation::new(title, verb, Call::UpdateNode(request), tracked);
    Ok(match (role, wanted) {
        (Role::Manager, _) => operation(format!("Make {name} a manager"), "promote it")
            .warning("a manager stores every secret, encrypted, and their key"),
        (Role::Worker, _) => operation(format!("Make {name} a worker"), "demote it")
            .warning("its copies of the state and the keys are wiped"),
        (_, Availability::Drain) => operation(format!("Drain {name}"), "drain it"),
        (_, Availability::Unspecified) => operation(format!("Change the labels of {name}"), "change them"),
        (..) => operation(format!("Make {name} {}", wanted.word()), "do it"),
    })
}

/// The page that hands leadership over to another manager.
pub fn step_down_page(view: &ClusterView, selected: Option<&Machine>) -> Page {
    let found = managers(view);
    let others = found.iter().filter(|manager| !manager.leads() && !manager.learns);
    let reference = |node: &Machine| node_reference(node).to_owned();
    let names = others.map(|manager| (Some(reference(manager.node)), manager.node.hostname.as_str()));
    let options = std::iter::once((None, "the one with the newest log")).chain(names);
    let mut form = Form::default();
    let next = form.add(choice("Next leader", options).choose(&selected.map(reference)));
    Page::new(form, move |form| words(["swarm", "step-down", next.chosen(form).as_deref().unwrap_or_default()]))
}

pub fn step_down(to: Option<&str>, view: &ClusterView) -> Result<Operation, OperationError> {
    let leader = view.leader().ok_or(OperationError::NoLeader)?;
    let name = view.hostname(&leader.node_id).to_owned();
    let next = to.map(|to| lookup::node(view, to)).transpose()?;
    let found = managers(view);
    let fit = |id: &str| found.iter().any(|manager| manager.node.id == id && manager.answers() && !manager.learns);
    let others = found.iter().filter(|manager| !manager.leads() && fit(&manager.node.id)).count();
    let who = next.map_or("another manager", |next| &next.hostname);
    let refusal = match next {
        _ if others == 0 => Some("no other manager responds".to_owned()),
        Some(next) if next.id == leader.node_id => Some(format!("{name} leads already")),
        Some(next) if !fit(&next.id) => Some(format!("{} does not respond: choose another", next.hostname)),
        _ => None,
    };
    let last = leader.elections.last().map_or(0, |last| last.gap_ms);
    let took = if last == 0 { String::new() } else { format!("; the last change took {}", time::precise(last)) };
    let steps = [
        step(PlanAction::Move, who.to_owned(), format!("leads instead of {name}")),
        step(PlanAction::Keep, "changes".to_owned(), format!("wait until it does{took}")),
    ];
    let call = Call::StepDown(StepDownRequest { to: next.map_or_else(String::new, |next| next.id.clone()) });
    let operation = Operation::new("Let another manager lead", "hand over", call, TrackedChange::StepDown);
    Ok(operation.planned(plan(view, steps, refusal.map(blocked))))
}

struct FaultOption {
    fault: Fault,
    /// Its name in a command line.
    word: &'static str,
    /// What happens to the node.
    effect: &'static str,
}

/// Each fault is followed by what undoes it.
const FAULTS: [FaultOption; 8] = [
    FaultOption { fault: Fault::Stop, word: "stop", effect: "stops" },
    FaultOption { fault: Fault::Start, word: "start", effect: "runs again" },
    FaultOption { fault: Fault::Freeze, word: "freeze", effect: "freezes: it does not answer" },
    FaultOption { fault: Fault::Thaw, word: "thaw", effect: "answers again" },
    FaultOption { fault: Fault::Cut, word: "cut", effect: "loses its network" },
    FaultOption { fault: Fault::Join, word: "join", effect: "gets its network back" },
    FaultOption { fault: Fault::FillDisk, word: "fill-disk", effect: "has a full disk" },
    FaultOption { fault: Fault::FreeDisk, word: "free-disk", effect: "gets room on its disk" },
];

/// Without a selected node, offers to bring one back that is down, or else to stop the leader.
pub fn fault_page(view: &ClusterView, selected: Option<&Machine>) -> Page {
    let is_gone = |node: &&Machine| members::is_silent(view, node);
    let leader = || view.nodes.get(&view.leader()?.node_id);
    let node = selected.or_else(|| view.nodes.values().find(is_gone)).or_else(leader);
    let default = if node.as_ref().is_some_and(is_gone) { "start" } else { "stop" };
    let mut names: Vec<&str> = view.nodes.values().map(node_reference).collect();
    names.sort_unstable();
    let mut form = Form::default();
    let fault = form.add(choice("What happens", FAULTS.map(|option| (option.word, option.effect))).choose(&default));
    let names = choice("Node", names.into_iter().map(|name| (name.to_owned(), name)));
    let name = form.add(names.choose(&node.map_or("", node_reference).to_owned()));
    Page::new(form, move |form| {
        words(["demo", "fault", fault.chosen(form), name.chosen_if_any(form).map_or("", String::as_str)])
    })
}

pub fn fault(line: &DemoFault, view: &ClusterView) -> Result<Operation, OperationError> {
    let node = lookup::node(view, &line.node)?;
    let name = &node.hostname;
    let option = FAULTS.iter().find(|option| option.word == line.fault).ok_or(OperationError::UnknownFault)?;
    let ends = matches!(option.fault, Fault::Start | Fault::Thaw | Fault::Join | Fault::FreeDisk);
    let quorum = Quorum::of(view);
    let breaks = !ends && node.role() == Role::Manager;
    let loses_quorum = breaks && quorum.tolerates() == 0;
    let leads = breaks && view.leader().is_some_and(|leader| leader.node_id == node.id);
    let checks = [
        (loses_quorum, "then nothing can be changed until enough managers are back"),
        (leads && !loses_quorum, "it leads: changes wait until another manager is elected"),
    ];
    let checks = checks.into_iter().filter(|(applies, _)| *applies);
    let action = if ends { PlanAction::Keep } else { PlanAction::Cut };
    let checks = checks.map(|(_, text)| warning(text.to_owned()));
    let plan = plan_without_quorum([step(action, name.clone(), option.effect.to_owned())], checks);
    let call = Call::Fault(FaultRequest { node: name.clone(), fault: option.fault.into() });
    let operation = Operation::new(format!("A fault in {name}"), "do it", call, TrackedChange::Detail(""));
    Ok(operation.planned(plan))
}
