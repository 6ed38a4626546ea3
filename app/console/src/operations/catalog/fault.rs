//! Has the page that causes and ends faults in the nodes of a demo.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Node as Machine, Role};
use wardroom_commands::nouns::demo::FAULTS;
use wardroom_view::members;

use crate::operations::Page;
use crate::operations::form::{Choice, Form, NewField, choice};
use crate::operations::lookup::node_reference;
use crate::operations::page::words;

const LABEL: &str = "What happens";

/// The word of the command line, which refusals use too, and what it does.
type Offer = (&'static str, &'static str);

const STOP: Offer = ("stop", "its process exits");
const FREEZE: Offer = ("freeze", "it hangs, and its connections stay open");
const CUT: Offer = ("cut", "it loses its network");
const FILL_DISK: Offer = ("fill-disk", "its disk is full");
const START: Offer = ("start", "clears any fault (thaw, join, free-disk)");

/// What the cluster knows about a node. It cannot tell why one does not answer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Manager,
    Worker,
    Unreachable,
}

impl Condition {
    const ALL: [Self; 3] = [Self::Manager, Self::Worker, Self::Unreachable];

    fn of(view: &ClusterView, node: &Machine) -> Self {
        match node.role() {
            _ if members::is_node_unreachable(view, node) => Self::Unreachable,
            Role::Manager => Self::Manager,
            _ => Self::Worker,
        }
    }

    /// A node that seems to be well may have a fault that nobody has noticed yet.
    fn offers(self) -> &'static [Offer] {
        match self {
            Self::Manager => &[STOP, FREEZE, CUT, FILL_DISK, START],
            Self::Worker => &[STOP, FREEZE, CUT, START],
            Self::Unreachable => &[START],
        }
    }
}

/// Offers what is possible for the chosen node.
pub fn page(view: &ClusterView, selected: Option<&Machine>) -> Page {
    let mut form = Form::default();
    let name = form.add(node_field(view, first_node(view, selected)));
    let faults = Condition::ALL.map(|condition| {
        let nodes = view.nodes.values().filter(|node| Condition::of(view, node) == condition);
        let names: Vec<String> = nodes.map(|node| node_reference(node).to_owned()).collect();
        let options = condition.offers().iter().map(|(word, effect)| (*word, format!("{word:<11}{effect}")));
        form.add(choice(LABEL, options).only_with_any(&name, &names))
    });
    // The node was selected before the page was opened.
    form.step(true);
    Page::new(form, move |form| {
        let fault = faults.iter().find(|fault| fault.is_visible(form)).map_or("", |fault| fault.chosen(form));
        words(["demo", "fault", fault, name.chosen_if_any(form).map_or("", String::as_str)])
    })
}

/// The page with the fields and options that the keys of lessons in format 1 count on.
pub fn former_page(view: &ClusterView, selected: Option<&Machine>) -> Page {
    let node = first_node(view, selected);
    let (default, _) = if node.is_some_and(|node| members::is_node_unreachable(view, node)) { START } else { STOP };
    let mut form = Form::default();
    let fault = form.add(choice(LABEL, FAULTS.map(|option| (option.word, option.effect))).choose(&default));
    let name = form.add(node_field(view, node));
    Page::new(form, move |form| {
        words(["demo", "fault", fault.chosen(form), name.chosen_if_any(form).map_or("", String::as_str)])
    })
}

/// Without a selected node, one that is down and can be brought back, or else the leader.
fn first_node<'a>(view: &'a ClusterView, selected: Option<&'a Machine>) -> Option<&'a Machine> {
    let unreachable = || view.nodes.values().find(|node| members::is_node_unreachable(view, node));
    let leader = || view.nodes.get(&view.leader()?.node_id);
    selected.or_else(unreachable).or_else(leader)
}

fn node_field(view: &ClusterView, chosen: Option<&Machine>) -> NewField<Choice<String>> {
    let mut names: Vec<&str> = view.nodes.values().map(node_reference).collect();
    names.sort_unstable();
    let options = names.into_iter().map(|name| (name.to_owned(), name));
    choice("Node", options).choose(&chosen.map_or("", node_reference).to_owned())
}
