//! Finds an object by its id, its name or a unique prefix of its id, in that order, as Docker does. Names are not
//! case-sensitive, and a prefix of a name never matches.

use std::ops::Bound;

use crate::model::ids::{NodeId, OperatorId, SecretId, ServiceId, TaskId};
use crate::model::node::Node;
use crate::model::operator::Operator;
use crate::model::secret::{Secret, Version};
use crate::model::service::Service;
use crate::model::task::Task;
use crate::refusal::Refusal;
use crate::store::State;
use crate::store::indexes::Id;

/// The minimum length of an id prefix that selects an object to be changed or granted.
///
/// Shorter input is more likely a mistyped name, and could select the wrong object: with 1,000 secrets, a third of all
/// two-letter names are the prefix of exactly one id.
const ID_PREFIX_MIN: usize = 6;

/// Finds objects by what a user has typed.
#[derive(Clone, Copy)]
pub struct Lookup<'a> {
    state: &'a State,
    /// The shortest id prefix that selects an object.
    min_id_prefix_length: usize,
}

impl<'a> Lookup<'a> {
    /// Finds a secret. The name of one of its versions matches too.
    pub fn secret(self, reference: &str) -> Result<&'a Secret, Refusal> {
        self.find(reference, SecretId::new, |name| self.state.secret_named(name).into_iter().collect())
    }

    pub fn service(self, reference: &str) -> Result<&'a Service, Refusal> {
        self.find(reference, ServiceId::new, |name| self.state.indexes.service_names.get(name).into_iter().collect())
    }

    /// Finds a node. Several nodes can have the same hostname, in which case a node that has left the cluster is
    /// ignored in favor of one that has not.
    pub fn node(self, reference: &str) -> Result<&'a Node, Refusal> {
        self.find(reference, NodeId::new, |name| {
            // Skip runners. They are short-lived workers, and may run on the same machine as a regular node, with the
            // same hostname.
            let nodes = self.state.nodes.all.values().filter(|node| !self.state.is_runner(&node.id));
            let namesakes = nodes.filter(|node| node.hostname.to_lowercase() == name);
            let (departed_nodes, members): (Vec<&Node>, Vec<&Node>) = namesakes.partition(|node| node.has_left());
            if members.is_empty() { departed_nodes } else { members }
        })
    }

    pub fn operator(self, reference: &str) -> Result<&'a Operator, Refusal> {
        self.find(reference, OperatorId::new, |name| self.state.indexes.operator_names.get(name).into_iter().collect())
    }

    /// Finds a task. A task that replaces another has the same name, so finished tasks match only if no live task has
    /// the name.
    pub fn task(self, reference: &str) -> Result<&'a Task, Refusal> {
        self.find(reference, TaskId::new, |name| {
            let namesakes = self.state.services.tasks.values().filter(|task| task.name.to_lowercase() == name);
            let (live_tasks, finished_tasks): (Vec<&Task>, Vec<&Task>) = namesakes.partition(|task| task.is_live());
            if live_tasks.is_empty() { finished_tasks } else { live_tasks }
        })
    }

    /// Finds an object by its id, else by its name, else by a prefix of its id. `find_by_name` gets the reference in
    /// lower case, and returns all objects with that name.
    fn find<I: Id + AsRef<str>>(
        self,
        reference: &str,
        new_id: impl Fn(String) -> I,
        find_by_name: impl Fn(&str) -> Vec<&'a I::Object>,
    ) -> Result<&'a I::Object, Refusal> {
        let noun = I::NOUN;
        if reference.is_empty() {
            return Err(Refusal::ReferenceMissing { noun });
        }
        let objects = I::objects(self.state);
        let id = new_id(reference.to_owned());
        if let Some(object) = objects.get(&id) {
            return Ok(object);
        }

        let mut candidates = find_by_name(&reference.to_lowercase());
        if candidates.is_empty() && reference.len() >= self.min_id_prefix_length {
            candidates = objects
                .starting_at(Bound::Included(&id))
                .take_while(|(id, _)| id.as_ref().starts_with(reference))
                .map(|(_, object)| object)
                .collect();
        }
        match candidates.as_slice() {
            [] => Err(Refusal::NotFound { noun, reference: reference.to_owned() }),
            [one] => Ok(one),
            several => Err(Refusal::Ambiguous { noun, reference: reference.to_owned(), matches: several.len() }),
        }
    }
}

impl State {
    /// Returns a lookup for objects that will only be displayed. As in Docker, any unique id prefix selects one.
    pub fn lookup_by_any_id_prefix(&self) -> Lookup<'_> {
        Lookup { state: self, min_id_prefix_length: 1 }
    }

    /// Returns a lookup for objects that will be changed or granted, which does not accept short id prefixes.
    fn for_change(&self) -> Lookup<'_> {
        Lookup { state: self, min_id_prefix_length: ID_PREFIX_MIN }
    }

    /// Finds a secret by its id, its name or an id prefix, in order to change or grant it. Short prefixes are not
    /// accepted. The other `find_` methods do the same for other kinds of object.
    pub fn find_secret(&self, reference: &str) -> Result<&Secret, Refusal> {
        self.for_change().secret(reference)
    }

    pub fn find_service(&self, reference: &str) -> Result<&Service, Refusal> {
        self.for_change().service(reference)
    }

    pub fn find_node(&self, reference: &str) -> Result<&Node, Refusal> {
        self.for_change().node(reference)
    }

    pub fn find_operator(&self, reference: &str) -> Result<&Operator, Refusal> {
        self.for_change().operator(reference)
    }

    pub fn find_task(&self, reference: &str) -> Result<&Task, Refusal> {
        self.for_change().task(reference)
    }

    /// The secret with this lower-case name, or with a version of this name. Versions are named `NAME_vN`.
    pub(crate) fn secret_named(&self, name: &str) -> Option<&Secret> {
        if let Some(secret) = self.indexes.secret_names.get(name) {
            return Some(secret);
        }
        let (secret_name, number) = name.rsplit_once("_v")?;
        let secret = self.indexes.secret_names.get(secret_name)?;
        let version = secret.versions.get(&number.parse::<u32>().ok()?)?;
        // `db_v1` and `db_v02` also get this far, but the versions are named `db` and `db_v2`.
        (version.name.to_lowercase() == name).then_some(secret)
    }

    /// The secret's name, or its id if the secret is removed.
    pub fn secret_name<'a>(&'a self, id: &'a SecretId) -> &'a str {
        match self.secrets.all.get(id) {
            Some(secret) => &secret.name,
            None => id.as_str(),
        }
    }

    /// This version of the secret, if both exist.
    pub fn version(&self, secret: &SecretId, number: u32) -> Option<&Version> {
        self.secrets.all.get(secret)?.versions.get(&number)
    }

    /// The number of the secret's current version, if the secret exists and has one.
    pub(crate) fn current_version_number(&self, secret: &SecretId) -> Option<u32> {
        self.secrets.all.get(secret)?.current
    }

    /// The secrets whose lower-case names begin with `prefix`, sorted by these names.
    pub fn secrets_with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Secret> {
        self.secrets_by_name(prefix, "")
    }

    /// The secrets whose lower-case names begin with `prefix` and come after `after`, sorted by these names.
    pub fn secrets_by_name<'a>(&'a self, prefix: &'a str, after: &str) -> impl Iterator<Item = &'a Secret> + use<'a> {
        self.indexes.secret_names.list(prefix, after)
    }

    /// The services whose lower-case names begin with `prefix` and come after `after`, sorted by these names.
    pub fn services_by_name<'a>(&'a self, prefix: &'a str, after: &str) -> impl Iterator<Item = &'a Service> + use<'a> {
        self.indexes.service_names.list(prefix, after)
    }

    /// The operators whose lower-case names begin with `prefix` and come after `after`, sorted by these names.
    pub fn operators_by_name<'a>(
        &'a self,
        prefix: &'a str,
        after: &str,
    ) -> impl Iterator<Item = &'a Operator> + use<'a> {
        self.indexes.operator_names.list(prefix, after)
    }
}

#[cfg(test)]
mod tests {
    use crate::command::{Command, CreateSecret};
    use crate::testing::{Script, create, rotate};
    use std::collections::BTreeMap;

    #[test]
    fn an_id_matches_before_a_name_and_a_name_before_a_prefix() {
        let mut script = Script::new();
        for name in ["db", "db-two"] {
            script.play(create(name));
        }
        script.play(rotate("db", 2));
        // A secret whose name is another secret's id.
        let Command::CreateSecret(CreateSecret { version, .. }) = create("x") else { unreachable!("a creation") };
        let id = crate::model::ids::SecretId::new("zz9");
        script.play(Command::CreateSecret(CreateSecret {
            id,
            name: "s-db".into(),
            labels: BTreeMap::new(),
            max_age_ms: 0,
            template: crate::model::secret::Template::None,
            schedule: None,
            version,
        }));
        let found = |reference: &str| {
            script
                .state
                .lookup_by_any_id_prefix()
                .secret(reference)
                .map(|secret| secret.id.to_string())
                .map_err(|refusal| refusal.to_string())
        };
        assert_eq!(found("s-db").as_deref(), Ok("s-db"));
        assert_eq!(found("DB").as_deref(), Ok("s-db"));
        assert_eq!(found("Db_V2").as_deref(), Ok("s-db"));
        assert_eq!(found("z").as_deref(), Ok("zz9"));
        assert_eq!(found("s-db-").as_deref(), Ok("s-db-two"));
        assert_eq!(found("s-"), Err("secret s- is ambiguous (2 matches found)".into()));
        assert_eq!(found("db-t"), Err("secret db-t not found".into()));
        assert_eq!(found(""), Err("secret ID must be provided".into()));

        let to_change = |reference: &str| script.state.find_secret(reference).ok().map(|secret| secret.id.to_string());
        for (reference, expected) in
            [("db", Some("s-db")), ("zz9", Some("zz9")), ("z", None), ("s-db-", None), ("s-db-t", Some("s-db-two"))]
        {
            assert_eq!(to_change(reference).as_deref(), expected, "{reference}");
        }
    }

    #[test]
    fn a_node_that_has_left_gives_up_its_name() {
        use crate::command::Command;
        use crate::model::ids::NodeId;
        use wardroom_records::node::NodeMessage;

        use crate::model::node::NodeState;

        let mut script = Script::with_web(&["db"]);
        let rename = |node: &str| Command::DescribeNode {
            node: NodeId::new(node),
            hostname: "ember".into(),
            version: "1".into(),
        };
        let down = |node: &str, why: &str| Command::SetNodeState {
            node: NodeId::new(node),
            state: NodeState::Down,
            message: why.into(),
        };
        script.play(rename("n2"));
        let found = |script: &Script| {
            let found = script.state.find_node("ember");
            found.map(|node| node.id.to_string()).map_err(|refusal| refusal.to_string())
        };
        let ambiguous = Err("node ember is ambiguous (2 matches found)".to_owned());
        assert_eq!(found(&script), ambiguous);
        script.play(down("n1", "no heartbeat"));
        assert_eq!(found(&script), ambiguous, "it may come back");
        script.play(down("n1", &NodeMessage::Left.to_string()));
        assert_eq!(found(&script).as_deref(), Ok("n2"));
        script.play(down("n2", &NodeMessage::Left.to_string()));
        assert_eq!(found(&script), ambiguous, "both have left, and still have ids");
    }

    #[test]
    fn nodes_and_tasks_are_found_by_name() {
        let mut script = Script::with_web(&["db"]);
        script.start("t2", "web", "n2");
        assert_eq!(script.state.find_node("EMBER").map(|node| node.id.as_str()), Ok("n1"));
        let task = script.state.find_task("web.1").map_err(|refusal| refusal.to_string());
        assert_eq!(task.err().as_deref(), Some("task web.1 is ambiguous (2 matches found)"));
        script.play(crate::testing::status("n1", "t1", crate::model::task::TaskState::Failed));
        assert_eq!(script.state.find_task("Web.1").map(|task| task.id.as_str()), Ok("t2"));
        assert!(script.state.find_service("nope").is_err());
    }
}
