//! Defines Docker's placement constraints, and matches nodes against them. Examples are `node.role==worker` and
//! `node.labels.zone!=eu-*`.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use wardroom_text::patterns::glob;

use crate::model::node::Node;

pub(crate) const LABEL_PREFIX: &str = "node.labels.";
pub(crate) const ENGINE_LABEL_PREFIX: &str = "engine.labels.";
pub(crate) const ROLE_KEY: &str = "node.role";
const ARCHITECTURE_KEY: &str = "node.platform.arch";
const PLATFORM_KEYS: [&str; 2] = ["node.platform.os", ARCHITECTURE_KEY];
/// Pairs of names for the same architecture. Docker's images use the first name, and the kernel uses the second.
const ARCHITECTURE_ALIASES: [[&str; 2]; 2] = [["amd64", "x86_64"], ["arm64", "aarch64"]];

/// One condition on a node, stored as the user wrote it. As in Docker, spaces around the key and the value are ignored,
/// and only the names of labels are case-sensitive. `Display` writes the form that [`Constraint::parse`] reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    /// One of `node.id`, `node.hostname`, `node.role`, `node.labels.<key>`, `node.platform.os`, `node.platform.arch`
    /// and `engine.labels.<key>`.
    pub key: String,
    /// True for the operator `==`, and false for `!=`.
    pub equal: bool,
    /// A pattern in which `*` matches any text.
    pub value: String,
}

impl Constraint {
    /// Whether the constraint tests the node's platform or a label of its Docker engine. Nodes report this data about
    /// themselves.
    pub fn tests_platform_or_engine(&self) -> bool {
        let key = self.normalized_key();
        PLATFORM_KEYS.contains(&key.as_str()) || key.starts_with(ENGINE_LABEL_PREFIX)
    }

    /// The key without surrounding spaces, and in lower case except for the name of a label.
    pub(crate) fn normalized_key(&self) -> String {
        let key = self.key.trim();
        for prefix in [LABEL_PREFIX, ENGINE_LABEL_PREFIX] {
            if let Some((start, label)) = key.split_at_checked(prefix.len())
                && start.eq_ignore_ascii_case(prefix)
            {
                return format!("{prefix}{label}");
            }
        }
        key.to_lowercase()
    }

    /// Returns the same constraint with a normalized key and a trimmed value. Earlier formats store constraints only in
    /// this form.
    #[must_use]
    pub fn normalized(&self) -> Self {
        Self { key: self.normalized_key(), equal: self.equal, value: self.value.trim().to_owned() }
    }

    /// Whether the constraint is already written in its normalized form.
    pub fn is_normalized(&self) -> bool {
        *self == self.normalized()
    }

    /// Whether the constraint allows only workers.
    pub fn is_for_workers(&self) -> bool {
        let role = if self.equal { "worker" } else { "manager" };
        self.normalized_key() == ROLE_KEY && self.value.trim().eq_ignore_ascii_case(role)
    }

    /// Returns the constraint `node.role==worker`.
    pub fn for_workers() -> Self {
        Self { key: ROLE_KEY.to_owned(), equal: true, value: "worker".to_owned() }
    }

    /// Whether the node satisfies the constraint. `node_info` is what the node has reported about itself.
    pub fn matches(&self, node: &Node, node_info: &BTreeMap<String, String>) -> bool {
        let key = self.normalized_key();
        let pattern = self.value.trim().to_lowercase();
        // A missing label counts as empty.
        let node_value = self.node_value(&key, node, node_info).unwrap_or("").to_lowercase();

        let is_match = if key == ARCHITECTURE_KEY {
            architecture_matches(&pattern, &node_value)
        } else {
            glob(&pattern, &node_value)
        };
        // `equal` is true for the operator `==`, and false for `!=`.
        is_match == self.equal
    }

    /// Looks up the node's value for this constraint's normalized `key`.
    fn node_value<'a>(&self, key: &str, node: &'a Node, node_info: &'a BTreeMap<String, String>) -> Option<&'a str> {
        match key {
            "node.id" => Some(node.id.as_str()),
            "node.hostname" => Some(&node.hostname),
            ROLE_KEY => Some(node.role.as_str()),
            // The keys of `node_info` have no `node.` prefix: `platform.os`, `engine.labels.disk`.
            _ if self.tests_platform_or_engine() => {
                node_info.get(key.strip_prefix("node.").unwrap_or(key)).map(String::as_str)
            }
            _ => node.labels.get(key.strip_prefix(LABEL_PREFIX)?).map(String::as_str),
        }
    }
}

/// Whether the pattern matches the architecture under any of its names.
fn architecture_matches(pattern: &str, architecture: &str) -> bool {
    match ARCHITECTURE_ALIASES.iter().find(|names| names.contains(&architecture)) {
        Some(names) => names.iter().any(|name| glob(pattern, name)),
        None => glob(pattern, architecture),
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operator = if self.equal { "==" } else { "!=" };
        write!(f, "{}{operator}{}", self.key, self.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::node;

    #[test]
    fn dockers_constraints_are_parsed_and_keep_their_notation() {
        for (text, plain) in [
            ("node.role==worker", "node.role==worker"),
            (" node.hostname != ember ", "node.hostname!=ember"),
            ("Node.Labels.Zone == EU-*", "node.labels.Zone==EU-*"),
            ("ENGINE.labels.a.b==c d", "engine.labels.a.b==c d"),
            ("node.Platform.OS==linux", "node.platform.os==linux"),
            ("node.id==x!=y", "node.id==x!=y"),
        ] {
            let constraint = Constraint::parse(text).unwrap();
            assert_eq!(constraint.to_string(), text);
            assert_eq!(
                (constraint.normalized().to_string().as_str(), constraint.is_normalized()),
                (plain, text == plain)
            );
            assert_eq!(Constraint::parse(plain), Ok(constraint.normalized()));
        }
    }

    #[test]
    fn a_constraint_whose_plain_form_has_another_operator_is_refused() {
        assert!(Constraint::parse("node.labels.zone! ==eu").unwrap_err().to_string().contains("a ! before =="));
        assert!(Constraint::parse("node.labels.zone! != eu").is_ok());
    }

    #[test]
    fn each_architecture_has_two_names() {
        let node = node("n1", "ember", 0);
        let fits = |actual: &str, text: &str| {
            let node_info = [("platform.arch".to_owned(), actual.to_owned())].into();
            Constraint::parse(text).unwrap().matches(&node, &node_info)
        };
        for [docker, kernel] in ARCHITECTURE_ALIASES {
            for (actual, wanted) in [(docker, kernel), (kernel, docker), (docker, docker), (kernel, kernel)] {
                assert!(fits(actual, &format!("node.platform.arch=={wanted}")), "{actual} is {wanted}");
                assert!(!fits(actual, &format!("node.platform.arch!={wanted}")), "{actual} is {wanted}");
            }
        }
        assert!(!fits("amd64", "node.platform.arch==arm64") && !fits("x86_64", "node.platform.arch==aarch64"));
        assert!(fits("amd64", "node.platform.arch==x86*") && fits("riscv64", "node.platform.arch==riscv64"));
        // The names are equal only for architectures.
        let host = self::node("n1", "amd64", 0);
        assert!(!Constraint::parse("node.hostname==x86_64").unwrap().matches(&host, &BTreeMap::new()));
    }

    #[test]
    fn only_a_constraint_on_the_role_allows_only_workers() {
        let is = |text: &str| Constraint::parse(text).unwrap().is_for_workers();
        assert!(is("node.role==worker") && is("Node.Role != Manager") && Constraint::for_workers().is_for_workers());
        assert!(!is("node.role==manager") && !is("node.role==work*") && !is("node.hostname==worker"));
    }

    #[test]
    fn the_refusal_says_what_is_wrong() {
        let check = |text: &str, problem: &str| {
            let refusal = Constraint::parse(text).unwrap_err().to_string();
            let rest = refusal.strip_prefix("invalid placement constraint '").unwrap();
            let help = "; write KEY==VALUE or KEY!=VALUE with node.id, node.hostname, node.role or node.labels.NAME";
            assert!(rest.ends_with(&format!("': {problem}{help}")), "{text}: {refusal}");
        };
        check("node.role", "it has no == or !=");
        check("node.role=worker", "it has no == or !=");
        check("", "it has no == or !=");
        check("engine.colour==b", "its key is unknown");
        check("==worker", "its key is unknown");
        check("node.labels.==b", "the label name is missing");
        check("node.role== ", "it has no value");
        check("node.role===worker", "its key contains a space, or it has too many = signs");
        check("node.labels.a!==b", "its key contains a space, or it has too many = signs");
        check("node.labels.a b==c", "its key contains a space, or it has too many = signs");
        check("node.role==\u{1b}[2J", "it is too long, or contains a control character");
        check(&format!("node.role=={}", "x".repeat(300)), "it is too long, or contains a control character");
        check("node.role==boss", "the role must be manager or worker");
    }

    #[test]
    fn values_match_in_any_case_and_with_wildcards() {
        let mut ember = node("n1", "Ember-2", 0);
        ember.labels.insert("zone".into(), "EU-west-1".into());
        let node_info = [("platform.os", "linux"), ("engine.labels.disk", "ssd")];
        let node_info = node_info.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let fits = |text: &str| Constraint::parse(text).unwrap().matches(&ember, &node_info);
        for text in [
            "node.id==N1",
            "node.hostname==ember-2",
            "node.hostname==*-2",
            "node.hostname==e*r*2",
            "node.role==WORKER",
            "node.role!=manager",
            "node.labels.zone==eu-*",
            "Node.Labels.zone == eu-* ",
            "node.labels.zone==*",
            "node.labels.zone!=us-*",
            "node.labels.disk!=ssd",
            "node.platform.os==Linux",
            "node.platform.arch!=arm64",
            "engine.labels.disk==ssd",
        ] {
            assert!(fits(text), "{text}");
        }
        for text in [
            "node.id==n",
            "node.hostname==ember*3",
            "node.hostname==ember-2*2",
            "node.role==manager",
            "node.labels.Zone==eu-*",
            "node.labels.disk==ssd",
            "node.platform.os!=linux",
            "engine.labels.tier==gold",
            "node.labels.zone!=EU*",
        ] {
            assert!(!fits(text), "{text}");
        }
    }
}
