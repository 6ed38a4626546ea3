//! Builds the pages that change or remove nodes, and the page that transfers leadership.

use std::collections::BTreeMap;

use wardroom_api::v1::{Availability, Node, Role};
use wardroom_api::{ClusterView, Labeled};
use wardroom_commands::advice::quoted;
use wardroom_view::managers::managers;

use crate::input::LineInput;
use crate::operations::Page;
use crate::operations::form::switch;
use crate::operations::form::{Form, choice, word_list};
use crate::operations::lookup::node_reference;
use crate::operations::page::args;
use crate::operations::selected::Targets;

/// The page that makes a manager a worker, and a worker a manager.
pub fn role_page(nodes: &Targets<'_, Node>) -> Page {
    Page::from_lines(nodes.iter().map(toggle_role_line).collect())
}

fn toggle_role_line(node: &Node) -> Vec<String> {
    let verb = if node.desired_role() == Role::Manager { "demote" } else { "promote" };
    args(["node", verb, node_reference(node)])
}

pub fn availability_page(nodes: &Targets<'_, Node>) -> Page {
    let options = [
        (Availability::Active, "accepts tasks"),
        (Availability::Pause, "keeps its tasks, accepts no new ones"),
        (Availability::Drain, "its tasks move to other nodes"),
    ];
    // The user wants to change the availability, so the default differs from the current one.
    let is_active = nodes.first().availability() == Availability::Active;
    let default = if is_active { Availability::Drain } else { Availability::Active };
    let hint = match nodes.common_value(Node::availability) {
        Some(current) => format!("{} now", current.label()),
        None => String::new(),
    };

    let mut form = Form::default();
    let availability = form.add(choice("Availability", options).choose(&default).hint(hint));
    Page::for_each(form, nodes.map(node_reference).to_vec(), move |form, name| {
        args(["node", "update", "--availability", availability.chosen(form).label(), name])
    })
}

/// Builds the page that edits a node's labels as one line. Its command adds and removes only the labels that differ.
pub fn labels_page(node: &Node) -> Page {
    let name = node_reference(node).to_owned();
    let (text, old_labels) = editable_labels(&node.labels);
    let hint = match node.labels.len() - old_labels.len() {
        0 => "the full list; omitted labels are removed".to_owned(),
        others => format!("{others} more cannot be shown and stay unchanged"),
    };
    let mut form = Form::default();
    let labels = form.add(word_list("Labels", &text).hint(hint));

    Page::new(form, move |form| {
        let typed_labels = labels.words(form);
        let new_labels: Vec<(&str, &str)> =
            typed_labels.iter().map(|label| label.split_once('=').unwrap_or((label, ""))).collect();
        let mut line = args(["node", "update"]);
        for &(key, value) in &new_labels {
            if old_labels.get(key).map(String::as_str) != Some(value) {
                line.extend(args(["--label-add", &format!("{key}={value}")]));
            }
        }
        for key in old_labels.keys() {
            if !new_labels.iter().any(|(new_key, _)| new_key == key) {
                line.extend(args(["--label-rm", key]));
            }
        }
        line.push(name.clone());
        line
    })
}

/// Formats a node's labels for editing in one text field. Returns the text, and the labels that it contains.
///
/// A label is left out if it could not be read back from the field: if its key has a `=`, if it has a control
/// character, or if the field is full.
fn editable_labels(labels: &BTreeMap<String, String>) -> (String, BTreeMap<String, String>) {
    let mut text = String::new();
    let mut included_labels = BTreeMap::new();
    for (key, value) in labels.iter().filter(|(key, _)| !key.contains('=')) {
        let label = format!("{key}={value}");
        let extended_text = format!("{text} {}", quoted(&label)).trim_start().to_owned();
        let fits_in_field = LineInput::with_text(&extended_text).text() == extended_text;
        if !label.contains(char::is_control) && fits_in_field {
            text = extended_text;
            included_labels.insert(key.clone(), value.clone());
        }
    }
    (text, included_labels)
}

/// The page that hands leadership over to another manager.
pub fn step_down_page(view: &ClusterView, selected: Option<&Node>) -> Page {
    let managers = managers(view);
    let mut options = vec![(None, "the most up-to-date manager")];
    for manager in managers.iter().filter(|manager| !manager.is_leader() && !manager.is_learner) {
        options.push((Some(node_reference(manager.node).to_owned()), manager.node.hostname.as_str()));
    }
    let preselected = selected.map(|node| node_reference(node).to_owned());

    let mut form = Form::default();
    let next = form.add(choice("Next leader", options).choose(&preselected));
    Page::new(form, move |form| match next.chosen(form) {
        Some(manager) => args(["swarm", "step-down", manager]),
        None => args(["swarm", "step-down"]),
    })
}

pub fn remove_page(nodes: &Targets<'_, Node>) -> Page {
    let mut form = Form::default();
    let force = form.add(switch("Force", false, "even if the node is up; draining it first is safer"));
    Page::for_each(form, nodes.map(node_reference).to_vec(), move |form, name| {
        let force = if force.is_on(form) { "--force" } else { "" };
        args(["node", "rm", force, name])
    })
}
