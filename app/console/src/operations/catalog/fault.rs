//! Builds the page that simulates and clears faults in the nodes of a demo.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Node, Role};
use wardroom_commands::nouns::demo::FAULTS;
use wardroom_view::members;

use crate::operations::Page;
use crate::operations::form::{Choice, Form, NewField, choice};
use crate::operations::lookup::node_reference;
use crate::operations::page::args;

const LABEL: &str = "What happens";

/// A fault that the page offers: its argument for `demo fault`, and a description of its effect.
type OfferedFault = (&'static str, &'static str);

const STOP: OfferedFault = ("stop", "its process exits");
const FREEZE: OfferedFault = ("freeze", "it hangs, and its connections stay open");
const CUT: OfferedFault = ("cut", "it loses its network");
const FILL_DISK: OfferedFault = ("fill-disk", "its disk is full");
const START: OfferedFault = ("start", "clears any fault (thaw, join, free-disk)");

/// A node's status, which decides the faults that the page offers for it. All unreachable nodes are alike, because the
/// cluster cannot tell whether one was stopped, frozen or cut off.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NodeStatus {
    Manager,
    Worker,
    Unreachable,
}

impl NodeStatus {
    const ALL: [Self; 3] = [Self::Manager, Self::Worker, Self::Unreachable];

    fn of_node(view: &ClusterView, node: &Node) -> Self {
        if members::is_node_unreachable(view, node) {
            Self::Unreachable
        } else if node.role() == Role::Manager {
            Self::Manager
        } else {
            Self::Worker
        }
    }

    /// Returns the faults to offer for a node with this status. `START`, which clears faults, is always included,
    /// because the cluster may not have noticed a fault yet.
    fn fault_options(self) -> &'static [OfferedFault] {
        match self {
            Self::Manager => &[STOP, FREEZE, CUT, FILL_DISK, START],
            Self::Worker => &[STOP, FREEZE, CUT, START],
            Self::Unreachable => &[START],
        }
    }
}

/// Builds the page for `demo fault`, which offers only the faults that are possible for the chosen node.
pub fn page(view: &ClusterView, selected: Option<&Node>) -> Page {
    let mut form = Form::default();
    let node = form.add(node_field(view, default_node(view, selected)));
    // The form has one list of faults per node status. Only the list that fits the chosen node is visible.
    let fault_fields = NodeStatus::ALL.map(|status| {
        let nodes = view.nodes.values().filter(|node| NodeStatus::of_node(view, node) == status);
        let names: Vec<String> = nodes.map(|node| node_reference(node).to_owned()).collect();
        let options = status.fault_options().iter().map(|(arg, effect)| (*arg, format!("{arg:<11}{effect}")));
        form.add(choice(LABEL, options).only_with_any(&node, &names))
    });
    // The focus starts on the fault, because the user has already selected the node in the list.
    form.focus_next();

    Page::new(form, move |form| {
        let fault = match fault_fields.iter().find(|field| field.is_visible(form)) {
            Some(field) => *field.chosen(form),
            // No node is chosen, so the command stays incomplete.
            None => "",
        };
        fault_line(fault, node.chosen_if_any(form))
    })
}

/// Builds the `demo fault` page in its old layout. Lessons in the old file format 1 replay keys that only work there.
pub fn legacy_page(view: &ClusterView, selected: Option<&Node>) -> Page {
    let node = default_node(view, selected);
    let is_unreachable = node.is_some_and(|node| members::is_node_unreachable(view, node));
    let (default_fault, _) = if is_unreachable { START } else { STOP };

    let mut form = Form::default();
    let arguments_and_effects = FAULTS.map(|option| (option.word, option.effect));
    let fault = form.add(choice(LABEL, arguments_and_effects).choose(&default_fault));
    let node = form.add(node_field(view, node));
    Page::new(form, move |form| fault_line(fault.chosen(form), node.chosen_if_any(form)))
}

fn fault_line(fault: &str, node: Option<&String>) -> Vec<String> {
    args(["demo", "fault", fault, node.map_or_default(String::as_str)])
}

/// Returns the node to preselect: the selected one, or else an unreachable one that could be restarted, or else the
/// leader.
fn default_node<'a>(view: &'a ClusterView, selected: Option<&'a Node>) -> Option<&'a Node> {
    if selected.is_some() {
        return selected;
    }
    if let Some(node) = view.nodes.values().find(|node| members::is_node_unreachable(view, node)) {
        return Some(node);
    }
    view.nodes.get(&view.leader()?.node_id)
}

fn node_field(view: &ClusterView, preselected: Option<&Node>) -> NewField<Choice<String>> {
    let mut names: Vec<&str> = view.nodes.values().map(node_reference).collect();
    names.sort_unstable();
    let options = names.into_iter().map(|name| (name.to_owned(), name));
    let preselected_name = preselected.map_or_default(node_reference);
    choice("Node", options).choose(&preselected_name.to_owned())
}
