//! Changes the role, availability or labels of a node, hands leadership over, and causes faults in a demo.

use std::collections::BTreeMap;

use wardroom_api::v1::{
    Availability, CheckLevel, Fault, FaultRequest, Node as Machine, PlanAction, Role, StepDownRequest,
};
use wardroom_api::{ClusterView, Word};
use wardroom_cli::arguments::{DemoFault, Node};
use wardroom_cli::node_update;
use wardroom_cli::selected_cluster::quoted;
use wardroom_view::managers::{Quorum, managers};
use wardroom_view::{members, time};

use super::{
    Call, Operation, Page, TrackedChange, choice, node, one, plan, plan_without_quorum, told, word_list, words,
};
use crate::input::LineInput;

pub fn availability_page(node: &Machine) -> Page {
    let name = node.hostname.clone();
    let options = [
        ("active", "takes tasks"),
        ("pause", "keeps its tasks, takes no new ones"),
        ("drain", "its tasks move to other nodes"),
    ];
    let now = node.availability().word();
    // Preselects another availability than the current one.
    let wanted = if now == "active" { "drain" } else { "active" };
    let field = choice("Availability", options).choose(wanted).hint(format!("{now} now"));
    Page::new([field], move |form| words(["node", "update", "--availability", form.text("Availability"), &name]))
}

pub fn labels_page(node: &Machine) -> Page {
    let name = node.hostname.clone();
    let (text, shown) = editable(&node.labels);
    let hint = match node.labels.len() - shown.len() {
        0 => "the full list; missing labels are removed".to_owned(),
        others => format!("{others} more cannot be shown, and stay"),
    };
    Page::new([word_list("Labels", &text).hint(hint)], move |form| {
        let wanted = form.words("Labels");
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
    let (mut text, mut shown) = (String::new(), BTreeMap::new());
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

pub fn update(line: &Node, view: &ClusterView) -> Result<Operation, String> {
    let (reference, request) = match line {
        Node::Promote(it) => (one(&it.references)?, node_update::role_request(one(&it.references)?, Role::Manager)),
        Node::Demote(it) => (one(&it.references)?, node_update::role_request(one(&it.references)?, Role::Worker)),
        Node::Update(it) => (it.reference.as_str(), node_update::update_request(it).map_err(told)?),
        _ => return Err("this command changes nothing".to_owned()),
    };
    let node = node(view, reference)?;
    let name = &node.hostname;
    let (role, wanted) = (request.role(), request.availability());
    if role != Role::Unspecified && role == node.desired_role() {
        let word = role.word();
        return Err(format!("{name} is already a {word}, or becoming one"));
    }
    if wanted != Availability::Unspecified && wanted == node.availability() {
        return Err(format!("{name} is {} already: choose another", wanted.word()));
    }
    let (title, verb, warning) = match (role, wanted) {
        (Role::Manager, _) => {
            (format!("Make {name} a manager"), "promote it", "a manager stores every secret, encrypted, and their key")
        }
        (Role::Worker, _) => {
            (format!("Make {name} a worker"), "demote it", "its copies of the state and the keys are wiped")
        }
        (_, Availability::Drain) => (format!("Drain {name}"), "drain it", ""),
        (_, Availability::Unspecified) => (format!("Change the labels of {name}"), "change them", ""),
        (..) => (format!("Make {name} {}", wanted.word()), "do it", ""),
    };
    let follow = TrackedChange::Node(node.id.clone());
    Ok(Operation::new(title, verb, Call::UpdateNode(request), follow).warning(warning))
}

/// Hands leadership over to another manager. `to` is the selected one.
pub fn step_down_page(view: &ClusterView, to: &str) -> Page {
    let found = managers(view);
    let others = found.iter().filter(|manager| !manager.leads() && !manager.learns);
    let names = others.map(|manager| (manager.node.hostname.as_str(), manager.node.hostname.as_str()));
    let options = std::iter::once(("", "the one with the newest log")).chain(names);
    Page::new([choice("Next leader", options).choose(view.hostname(to))], |form| {
        words(["swarm", "step-down", form.text("Next leader")])
    })
}

pub fn step_down(to: Option<&str>, view: &ClusterView) -> Result<Operation, String> {
    let leader = view.leader().ok_or("no manager leads now")?;
    let name = view.hostname(&leader.node_id).to_owned();
    let next = to.map(|to| node(view, to)).transpose()?;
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
        (PlanAction::Move, who.to_owned(), format!("leads instead of {name}")),
        (PlanAction::Keep, "changes".to_owned(), format!("wait until it does{took}")),
    ];
    let call = Call::StepDown(StepDownRequest { to: next.map_or_else(String::new, |next| next.id.clone()) });
    let operation = Operation::new("Let another manager lead", "hand over", call, TrackedChange::StepDown);
    Ok(operation.planned(plan(view, steps, refusal.map(|text| (CheckLevel::Blocked, text)))))
}

/// Each fault is followed by what undoes it.
const FAULTS: [(&str, &str, Fault); 8] = [
    ("stop", "stops", Fault::Stop),
    ("start", "runs again", Fault::Start),
    ("freeze", "freezes: it does not answer", Fault::Freeze),
    ("thaw", "answers again", Fault::Thaw),
    ("cut", "loses its network", Fault::Cut),
    ("join", "gets its network back", Fault::Join),
    ("fill-disk", "has a full disk", Fault::FillDisk),
    ("free-disk", "gets room on its disk", Fault::FreeDisk),
];

/// Without a selected node, offers to bring one back that is down, or else to stop the leader.
pub fn fault_page(selected: Option<&Machine>, view: &ClusterView) -> Page {
    let is_gone = |node: &&Machine| members::is_silent(view, node);
    let leader = || view.nodes.get(&view.leader()?.node_id);
    let node = selected.or_else(|| view.nodes.values().find(is_gone)).or_else(leader);
    let usual = if node.as_ref().is_some_and(is_gone) { "start" } else { "stop" };
    let mut names: Vec<&str> = view.nodes.values().map(|node| node.hostname.as_str()).collect();
    names.sort_unstable();
    let fields = [
        choice("What happens", FAULTS.map(|(word, text, _)| (word, text))).choose(usual),
        choice("Node", names.into_iter().map(|name| (name, name))).choose(node.map_or("", |node| &node.hostname)),
    ];
    Page::new(fields, |form| words(["demo", "fault", form.text("What happens"), form.text("Node")]))
}

pub fn fault(line: &DemoFault, view: &ClusterView) -> Result<Operation, String> {
    let node = node(view, &line.node)?;
    let name = &node.hostname;
    let (_, text, fault) = FAULTS.iter().find(|(word, ..)| *word == line.fault).ok_or("choose what happens")?;
    let ends = matches!(fault, Fault::Start | Fault::Thaw | Fault::Join | Fault::FreeDisk);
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
    let checks = checks.map(|(_, text)| (CheckLevel::Warn, text.to_owned()));
    let plan = plan_without_quorum([(action, name.clone(), (*text).to_owned())], checks);
    let call = Call::Fault(FaultRequest { node: name.clone(), fault: (*fault).into() });
    let operation = Operation::new(format!("A fault in {name}"), "do it", call, TrackedChange::Detail(""));
    Ok(operation.planned(plan))
}
