//! Adds and removes operators. The submodules change teams, and record the history of access.

pub(super) mod history;
pub(super) mod team;

use wardroom_records::audit::Event;

use super::audit::format_duration;
use super::node::backfill_root_key_id;
use super::runner;
use super::transaction::Transaction;
use crate::model::ids::{NodeId, OperatorId};
use crate::model::operator::{Operator, OperatorRole};
use crate::model::runner::Runner;
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::validate;

/// Adds an operator. If it has the runner role, `runner` describes its token and the secrets that the token can fetch.
pub(super) fn add(
    transaction: &mut Transaction<'_>,
    operator: &Operator,
    runner: Option<&Runner>,
) -> Result<(), Refusal> {
    validate::operator_name(&operator.name)?;
    if let Some(runner) = runner {
        validate::secret_patterns(&runner.secrets)?;
    }
    check_id_is_unused(transaction.state, &operator.id)?;

    // Names are unique, with one exception: if the name belongs to a runner whose token has expired, that runner is
    // removed to free the name.
    if let Some((namesake, is_expired)) = transaction.state.operator_named(&operator.name, transaction.now_ms) {
        if !is_expired {
            return Err(Refusal::NameTaken { noun: Noun::Operator, name: operator.name.clone() });
        }
        let namesake_id = namesake.id.clone();
        remove(transaction, &namesake_id, "whose token had ended")?;
    }

    let new =
        Operator { created_at_ms: transaction.now_ms, created_by: transaction.actor.name.clone(), ..operator.clone() };
    transaction.insert(operator.id.clone(), new);
    backfill_root_key_id(transaction, &operator.certificate);
    let mut note = String::new();
    if let Some(runner) = runner {
        runner::store(transaction, &operator.id, Some(runner.clone()));
        note = describe_runner(runner, transaction.now_ms);
    }

    transaction.audit_event(&Event::OperatorAdded { name: &operator.name, role: operator.role.as_str(), note: &note });
    match operator.role {
        OperatorRole::Admin => transaction.alert("new-admin", &format!("{} was added as an admin", operator.name)),
        OperatorRole::Runner => transaction.alert("new-runner", &format!("{} was added as a runner", operator.name)),
        OperatorRole::Viewer | OperatorRole::Operator => {}
    }
    Ok(())
}

/// Checks that no operator or node has this id, or has had it. A certificate contains only the id, so a node and an
/// operator cannot share one.
fn check_id_is_unused(state: &State, id: &OperatorId) -> Result<(), Refusal> {
    if state.is_subject_removed(id.as_str()) {
        return Err(Refusal::IdRetired { noun: Noun::Operator, id: id.to_string() });
    }
    if state.nodes().contains_key(&NodeId::new(id)) || state.operators().contains_key(id) {
        return Err(Refusal::IdTaken { noun: Noun::Operator, id: id.to_string() });
    }
    Ok(())
}

/// Describes a runner's token for the audit log: the secrets that it can fetch, and what limits its use. For example,
/// `for prod.*, ends in 30d`.
fn describe_runner(runner: &Runner, now_ms: i64) -> String {
    let remaining_ms = u64::try_from(runner.expires_at_ms.saturating_sub(now_ms)).unwrap_or(0);
    let limit = match &runner.identity {
        Some(identity) => format!("with an identity of {}", identity.issuer),
        None => format!("ends in {}", format_duration(remaining_ms)),
    };
    format!("for {}, {limit}", runner.secrets.join(" "))
}

/// Removes an operator together with its runner token and its team membership. `note` is added to the audit record.
pub(super) fn remove(transaction: &mut Transaction<'_>, id: &OperatorId, note: &str) -> Result<(), Refusal> {
    let operator = transaction.state.require(id)?;
    let name = operator.name.clone();
    let role = operator.role;
    runner::store(transaction, id, None);
    transaction.edit_teams(|teams| _ = teams.members.remove(id));
    transaction.remove_operator(id);
    transaction.audit_event(&Event::OperatorRemoved { name: &name, role: role.as_str(), note });
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::command::Command;
    use crate::model::ids::OperatorId;
    use crate::model::node::Certificate;
    use crate::model::operator::{Operator, OperatorRole};
    use crate::testing::{Script, admit, expect, joiner};

    fn add(id: &str, name: &str) -> Command {
        Command::AddOperator {
            operator: Operator {
                id: OperatorId::new(id),
                name: name.into(),
                role: OperatorRole::Viewer,
                certificate: Certificate::default(),
                created_at_ms: 0,
                created_by: String::new(),
                version_index: 0,
            },
        }
    }

    fn remove(id: &str) -> Command {
        Command::RemoveOperator { id: OperatorId::new(id) }
    }

    #[test]
    fn a_removed_operators_id_cannot_be_reused() {
        let mut script = Script::new();
        expect(&script.play(add("o1", "ada")), "operator o1\noperator.add ada [ok] viewer");
        let ada = script.state.find_operator("ADA").unwrap();
        assert_eq!((ada.created_by.as_str(), ada.created_at_ms), ("admin:root", 1_002));
        expect(&script.play(add("o2", "Ada")), "AlreadyExists: operator Ada already exists");
        expect(&script.play(remove("o1")), "-operator o1\noperator.rm ada [ok] viewer");
        assert!(script.state.is_subject_removed("o1"));
        assert_eq!(script.state.removed()["o1"].name, "ada");
        expect(&script.play(remove("o1")), "NotFound: operator o1 not found");
        expect(
            &script.play(add("o1", "ada")),
            "AlreadyExists: operator id o1 was removed and cannot be reused; propose again with a new id",
        );
        // The name can be used again, but not the id.
        expect(&script.play(add("o3", "ada")), "operator o3\noperator.add ada [ok] viewer");
    }

    #[test]
    fn an_operator_needs_a_unique_id_and_a_valid_name() {
        let mut script = Script::new();
        expect(
            &script.play(add("n1", "ada")),
            "AlreadyExists: operator id n1 already exists; propose again with a new id",
        );
        script.play(add("o1", "ada"));
        expect(
            &script.play(add("o1", "grace")),
            "AlreadyExists: operator id o1 already exists; propose again with a new id",
        );
        expect(
            &script.play(admit(&joiner("o1", "opal", 0), 1)),
            "AlreadyExists: node id o1 already exists; propose again with a new id",
        );
        expect(&script.play(add("o2", "")), "Invalid: name must be provided");
        for name in ["-ada", "a da", "ada:root", "a\u{1b}da"] {
            let shown = name.escape_default();
            expect(
                &script.play(add("o2", name)),
                &format!(
                    "Invalid: operator name '{shown}' is not valid; use up to 64 characters from [a-zA-Z0-9-_.@], \
                     starting with a letter or digit"
                ),
            );
        }
    }
}
