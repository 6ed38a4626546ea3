//! Has the pages that change or remove nodes, and hand leadership over.

use std::collections::BTreeMap;

use wardroom_api::v1::{Availability, Node as Machine, Role};
use wardroom_api::{ClusterView, Word};
use wardroom_commands::advice::quoted;
use wardroom_view::managers::managers;

use crate::input::LineInput;
use crate::operations::Page;
use crate::operations::form::switch;
use crate::operations::form::{Form, choice, word_list};
use crate::operations::lookup::node_reference;
use crate::operations::page::words;
use crate::operations::selected::Targets;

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
        (Availability::Active, "accepts tasks"),
        (Availability::Pause, "keeps its tasks, accepts no new ones"),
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
        0 => "the full list; omitted labels are removed".to_owned(),
        others => format!("{others} more cannot be shown and stay unchanged"),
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

/// The page that hands leadership over to another manager.
pub fn step_down_page(view: &ClusterView, selected: Option<&Machine>) -> Page {
    let found = managers(view);
    let others = found.iter().filter(|manager| !manager.leads() && !manager.learns);
    let reference = |node: &Machine| node_reference(node).to_owned();
    let names = others.map(|manager| (Some(reference(manager.node)), manager.node.hostname.as_str()));
    let options = std::iter::once((None, "the most up-to-date manager")).chain(names);
    let mut form = Form::default();
    let next = form.add(choice("Next leader", options).choose(&selected.map(reference)));
    Page::new(form, move |form| words(["swarm", "step-down", next.chosen(form).as_deref().unwrap_or_default()]))
}

pub fn remove_page(nodes: &Targets<'_, Machine>) -> Page {
    let mut form = Form::default();
    let force = form.add(switch("Force", false, "even if the node is up; draining it first is safer"));
    Page::for_each(form, nodes.map(node_reference).to_vec(), move |form, name| {
        let force = if force.is_on(form) { "--force" } else { "" };
        words(["node", "rm", force, name])
    })
}
