//! Detects that an object has changed while a page for it is open.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Node, Operator, Receiver, Secret, Service, Team};
use wardroom_view::access;
use wardroom_view::format::service_name;
use wardroom_view::secrets::expires_at_ms;

use super::{Selected, lookup};

/// A snapshot of an object, taken when a page for it was opened. The form's defaults come from that moment, so we
/// compare the snapshot with the cluster to detect that they are outdated.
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
    /// Copies the marked objects, or else the objects of the selected row.
    pub fn from_selection(selected: &Selected<'_>) -> Vec<Self> {
        let mut subjects = Vec::new();
        if let Ok(secrets) = selected.secrets() {
            subjects.extend(secrets.iter().map(|secret| Self::Secret(secret.clone().into())));
        }
        if let Ok(services) = selected.services() {
            subjects.extend(services.iter().map(|service| Self::Service(service.clone().into())));
        }
        if let Ok(nodes) = selected.nodes() {
            subjects.extend(nodes.iter().map(|node| Self::Node(node.clone().into())));
        }
        if let Some(operator) = selected.operator {
            subjects.push(Self::Operator(operator.clone().into()));
        }
        if let Some(team) = selected.team {
            subjects.push(Self::Team(team.clone()));
        }
        if let Some(receiver) = selected.receiver {
            subjects.push(Self::Receiver(receiver.clone().into()));
        }
        subjects
    }

    /// Copies the objects that a command line names, such as the secret `db` in `secret rotate db`.
    pub fn from_command_line(line: &[String], view: &ClusterView) -> Vec<Self> {
        let [noun, _verb, arguments @ ..] = line else { return Vec::new() };
        arguments.iter().filter_map(|argument| Self::find(noun, argument, view)).collect()
    }

    /// Finds the object of the kind `noun` that an argument names. After the name of a secret or a service, a suffix
    /// such as `@2` or `=3` is ignored. The names of nodes and operators may themselves contain an `@`.
    fn find(noun: &str, argument: &str, view: &ClusterView) -> Option<Self> {
        let name = argument.split(['@', '=']).next()?;
        Some(match noun {
            "secret" => Self::Secret(lookup::secret(view, name).ok()?.clone().into()),
            "service" => Self::Service(lookup::service(view, name).ok()?.clone().into()),
            "node" => Self::Node(lookup::node(view, argument).ok()?.clone().into()),
            "operator" => Self::Operator(lookup::operator(view, argument).ok()?.clone().into()),
            _ => return None,
        })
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

    pub fn is_changed_or_removed(&self, view: &ClusterView) -> bool {
        self.has_same_settings(view) != Some(true)
    }

    /// Whether the object still has the same settings in `view` as in this snapshot. Only settings that a form shows
    /// are compared. Returns `None` if the object has been removed.
    fn has_same_settings(&self, view: &ClusterView) -> Option<bool> {
        Some(match self {
            // In a large cluster, the console may not have loaded all secrets yet, so a missing one may still exist.
            Self::Secret(old) if view.left_out.all > 0 && !view.secrets.contains_key(&old.id) => true,
            Self::Secret(old) => {
                let new = view.secrets.get(&old.id)?;
                new.current == old.current
                    && new.max_age_ms == old.max_age_ms
                    && new.keep_versions == old.keep_versions
                    && new.labels == old.labels
                    && new.schedule == old.schedule
                    && new.rotate_hours == old.rotate_hours
                    && new.retire_after_ms == old.retire_after_ms
                    && expires_at_ms(new) == expires_at_ms(old)
                    && new.retire_hook.as_ref().map(|hook| &hook.name)
                        == old.retire_hook.as_ref().map(|hook| &hook.name)
            }
            Self::Service(old) => view.services.get(&old.id)?.spec == old.spec,
            Self::Node(old) => {
                let new = view.nodes.get(&old.id)?;
                new.availability == old.availability && new.desired_role == old.desired_role && new.labels == old.labels
            }
            Self::Operator(old) => {
                let new = view.operators.get(&old.id)?;
                new.role == old.role && new.team == old.team
            }
            Self::Team(old) => access::teams(view).iter().find(|team| team.name == old.name)? == old,
            Self::Receiver(old) => {
                let new = view.monitoring.as_ref()?.receivers.iter().find(|receiver| receiver.name == old.name)?;
                new.kind == old.kind && new.target == old.target && new.heartbeat_ms == old.heartbeat_ms
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_an_operator_may_contain_an_at_sign() {
        let mut view = ClusterView::default();
        for (id, name) in [("o1", "ada"), ("o2", "ada@example.com")] {
            view.operators.insert(id.to_owned(), Operator { id: id.into(), name: name.into(), ..Operator::default() });
        }
        let line = ["operator", "rm", "ada@example.com"].map(str::to_owned);
        let subjects = Subject::from_command_line(&line, &view);
        assert_eq!(subjects.iter().map(Subject::name).collect::<Vec<_>>(), ["ada@example.com"]);
    }

    #[test]
    fn a_page_notices_changed_rotation_hours() {
        let secret = Secret { id: "s1".into(), ..Secret::default() };
        let subject = Subject::Secret(Box::new(secret.clone()));
        let mut view = ClusterView::default();
        view.secrets.insert("s1".to_owned(), secret.clone());
        assert_eq!(subject.has_same_settings(&view), Some(true));
        view.secrets.insert("s1".to_owned(), Secret { rotate_hours: "02:00-05:00".into(), ..secret });
        assert_eq!(subject.has_same_settings(&view), Some(false));
    }
}
