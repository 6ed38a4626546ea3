//! Parses placement constraints, and checks their keys and values.

use super::escape_input;
use crate::model::constraint::{Constraint, ENGINE_LABEL_PREFIX, LABEL_PREFIX, ROLE_KEY};
use crate::refusal::Refusal;

/// The maximum length of a constraint's key and value together, in bytes.
const LENGTH_MAX: usize = 256;

impl Constraint {
    /// Parses `KEY==VALUE` or `KEY!=VALUE`.
    pub fn parse(text: &str) -> Result<Self, Refusal> {
        let first_operator = text.as_bytes().windows(2).position(|pair| matches!(pair, b"==" | b"!="));
        let Some(position) = first_operator else {
            return Err(invalid_constraint(text, "it has no == or !="));
        };
        let key = text[..position].to_owned();
        let equal = text[position..].starts_with("==");
        let value = text[position + "==".len()..].to_owned();

        // Refuse input such as `a! ==b`. Normalizing it would remove the space, and `a!==b` would then be parsed
        // differently, as the key `a`, the operator `!=` and the value `=b`.
        if equal && key.trim_end().ends_with('!') {
            return Err(invalid_constraint(text, "it has a ! before =="));
        }
        let constraint = Self { key, equal, value };
        constraint.check()?;
        Ok(constraint)
    }

    /// Checks that the key is supported and the value is valid.
    pub fn check(&self) -> Result<(), Refusal> {
        match self.problem() {
            Some(problem) => Err(invalid_constraint(&self.to_string(), problem)),
            None => Ok(()),
        }
    }

    /// Describes the first thing that is wrong with the constraint, if there is any.
    fn problem(&self) -> Option<&'static str> {
        let key = self.normalized_key();
        let value = self.value.trim();
        let is_supported_key = matches!(key.as_str(), "node.id" | "node.hostname" | ROLE_KEY)
            || key.starts_with(LABEL_PREFIX)
            || self.tests_platform_or_engine();
        if !is_supported_key {
            return Some("its key is unknown");
        }
        if key == LABEL_PREFIX || key == ENGINE_LABEL_PREFIX {
            return Some("the label name is missing");
        }
        if value.is_empty() {
            return Some("it has no value");
        }
        if self.key.len() + self.value.len() > LENGTH_MAX || self.to_string().contains(char::is_control) {
            return Some("it is too long, or contains a control character");
        }
        if key.contains(char::is_whitespace) || key.contains('=') || value.starts_with('=') {
            return Some("its key contains a space, or it has too many = signs");
        }
        let role = value.to_lowercase();
        if key == ROLE_KEY && !role.contains('*') && !matches!(role.as_str(), "manager" | "worker") {
            return Some("the role must be manager or worker");
        }
        None
    }
}

fn invalid_constraint(text: &str, problem: &str) -> Refusal {
    Refusal::ConstraintInvalid { text: escape_input(text), problem: problem.into() }
}
