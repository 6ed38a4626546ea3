//! Parses placement constraints, and checks their keys and values.

use crate::model::constraint::{Constraint, ENGINE_LABEL, LABEL, ROLE};
use crate::refusal::Refusal;

/// The longest constraint.
const LENGTH_MAX: usize = 256;

impl Constraint {
    /// Parses `KEY==VALUE` or `KEY!=VALUE`.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let operators = [("==", true), ("!=", false)];
        let found = operators.map(|(operator, equal)| text.find(operator).map(|at| (at, equal)));
        let Some((at, equal)) = found.into_iter().flatten().min() else {
            return Err(Refusal::ConstraintInvalid { text: shown(text), problem: "it has no == or !=".into() });
        };
        let key = text[..at].to_owned();
        let value = text[at + 2..].to_owned();
        // Without the blank, `a! ==b` would be read as `a != =b`.
        if equal && key.trim_end().ends_with('!') {
            return Err(Refusal::ConstraintInvalid { text: shown(text), problem: "it has a ! before ==".into() });
        }
        let constraint = Self { key, equal, value };
        constraint.check().map(|()| constraint)
    }

    /// Checks that the key is known and the value is valid.
    pub fn check(&self) -> Result<(), Refusal> {
        let invalid =
            |problem: &str| Refusal::ConstraintInvalid { text: shown(&self.to_string()), problem: problem.into() };
        let key = self.normalized_key();
        let value = self.value.trim();
        let label = key.strip_prefix(LABEL).or(key.strip_prefix(ENGINE_LABEL));
        let is_known = matches!(key.as_str(), "node.id" | "node.hostname" | ROLE) || self.is_on_node_info();
        if !is_known && label.is_none() {
            return Err(invalid("its key is unknown"));
        }
        if label == Some("") {
            return Err(invalid("the label name is missing"));
        }
        if value.is_empty() {
            return Err(invalid("it has no value"));
        }
        if self.key.len() + self.value.len() > LENGTH_MAX || self.to_string().contains(char::is_control) {
            return Err(invalid("it is too long, or contains a control character"));
        }
        if key.contains(char::is_whitespace) || key.contains('=') || value.starts_with('=') {
            return Err(invalid("its key contains a space, or it has too many = signs"));
        }
        let role = value.to_lowercase();
        if key == ROLE && !role.contains('*') && !matches!(role.as_str(), "manager" | "worker") {
            return Err(invalid("the role must be manager or worker"));
        }
        Ok(())
    }
}

fn shown(text: &str) -> String {
    text.escape_default().take(80).collect()
}
