//! Notices when an object changes under the page that was made for it.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Node, Operator, Receiver, Secret, Service, Team};
use wardroom_view::access;
use wardroom_view::format::service_name;

use super::selected::Targets;
use super::{Selected, lookup};

/// An object as it was when its page was made. The texts and defaults of the form depend on it.
#[derive(Debug)]
pub enum Subject {
    Secret(Box<Secret>),
    Service(Box<Service>),
    Node(Box<Node>),
    Operator(Box<Operator>),
    Team(Team),
    Receiver(Box<Receiver>),
}

impl Subject {
    /// The marked objects, or else those of the selected row.
    pub fn selected(selected: &Selected<'_>) -> Vec<Self> {
        let mut all = Vec::new();
        all.extend(selected.secrets().iter().flat_map(Targets::iter).map(|it| Self::Secret(it.clone().into())));
        all.extend(selected.services().iter().flat_map(Targets::iter).map(|it| Self::Service(it.clone().into())));
        all.extend(selected.nodes().iter().flat_map(Targets::iter).map(|it| Self::Node(it.clone().into())));
        all.extend(selected.operator.map(|it| Self::Operator(it.clone().into())));
        all.extend(selected.team.cloned().map(Self::Team));
        all.extend(selected.receiver.map(|it| Self::Receiver(it.clone().into())));
        all
    }

    /// The objects of a command line's noun that its arguments name.
    pub fn named(line: &[String], view: &ClusterView) -> Vec<Self> {
        let [noun, _verb, arguments @ ..] = line else { return Vec::new() };
        let find = |argument: &String| {
            let name = argument.split(['@', '=']).next()?;
            Some(match noun.as_str() {
                "secret" => Self::Secret(lookup::secret(view, name).ok()?.clone().into()),
                "service" => Self::Service(lookup::service(view, name).ok()?.clone().into()),
                "node" => Self::Node(lookup::node(view, name).ok()?.clone().into()),
                "operator" => Self::Operator(lookup::operator(view, name).ok()?.clone().into()),
                _ => return None,
            })
        };
        arguments.iter().filter_map(find).collect()
    }

    pub fn name(&self) -> &str {
        match self {
            Self::Secret(secret) => &secret.name,
            Self::Service(service) => service_name(service),
            Self::Node(node) => &node.hostname,
            Self::Operator(operator) => &operator.name,
            Self::Team(team) => &team.name,
            Self::Receiver(receiver) => &receiver.name,
        }
    }

    /// Whether all that a form shows of the object is as it was. `None` if the object is removed.
    pub fn is_unchanged(&self, view: &ClusterView) -> Option<bool> {
        Some(match self {
            // It may only be left out of a view of a large cluster.
            Self::Secret(was) if view.left_out.all > 0 && !view.secrets.contains_key(&was.id) => true,
            Self::Secret(was) => {
                let now = view.secrets.get(&was.id)?;
                (now.current, now.max_age_ms, now.keep_versions, &now.labels, &now.schedule)
                    == (was.current, was.max_age_ms, was.keep_versions, &was.labels, &was.schedule)
            }
            Self::Service(was) => view.services.get(&was.id)?.spec == was.spec,
            Self::Node(was) => {
                let now = view.nodes.get(&was.id)?;
                (now.availability, now.desired_role, &now.labels) == (was.availability, was.desired_role, &was.labels)
            }
            Self::Operator(was) => {
                let now = view.operators.get(&was.id)?;
                (now.role, &now.team) == (was.role, &was.team)
            }
            Self::Team(was) => access::teams(view).iter().find(|team| team.name == was.name)? == was,
            Self::Receiver(was) => {
                let now = view.monitoring.as_ref()?.receivers.iter().find(|receiver| receiver.name == was.name)?;
                (now.kind, &now.target, now.heartbeat_ms) == (was.kind, &was.target, was.heartbeat_ms)
            }
        })
    }
}
