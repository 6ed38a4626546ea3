//! Reads the fields of an audit record, and decides which records match a filter. Managers, the adapter for Docker
//! Swarm and clients all use this module.

use crate::CONFIG;
use crate::audit::{Encoded, Event, Outcome, Receipt, Versions};
use crate::v1::{AuditFilter, AuditRecord};

impl From<Event<'_>> for AuditRecord {
    fn from(event: Event<'_>) -> Self {
        let Encoded { action, object, outcome, detail } = event.encode();
        Self { action: action.to_owned(), object, outcome: outcome.as_str().to_owned(), detail, ..Self::default() }
    }
}

impl AuditRecord {
    /// Parses the record into a typed event. Returns `None` if there is no [`Event`] variant for its action.
    pub fn event(&self) -> Option<Event<'_>> {
        Event::parse(&self.action, &self.object, &self.outcome, &self.detail)
    }

    pub fn receipt(&self) -> Option<Receipt<'_>> {
        match self.event()? {
            Event::Receipt(receipt) => Some(receipt),
            _ => None,
        }
    }

    /// Returns the name of the record's object. For a secret, this is the name without a version or a task.
    pub fn object_name(&self) -> &str {
        if let Some(event) = self.event()
            && let Some(versions) = event.versions()
        {
            return versions.secret;
        }
        &self.object
    }

    /// Returns whether the record reports a call that was denied.
    pub fn is_refusal(&self) -> bool {
        self.outcome == Outcome::Denied.as_str()
    }

    /// Returns whether `who` names the record's actor, ignoring case. It may be the whole actor (`admin:ada`), the name
    /// without the role (`ada`), or one part of a compound name such as `root (ada)` or `ada@ember`.
    ///
    /// Records contain only the id of a node, so `find_hostname` must return the hostname for a node id.
    pub fn is_by<'a>(&self, who: &str, find_hostname: impl FnOnce(&str) -> Option<&'a str>) -> bool {
        let name_or_node_id = match self.actor.split_once(':') {
            Some((_role, name)) => name,
            None => &self.actor,
        };
        let name = find_hostname(name_or_node_id).unwrap_or(name_or_node_id);
        self.actor.eq_ignore_ascii_case(who)
            || name.eq_ignore_ascii_case(who)
            || name.split([' ', '(', ')', '@']).any(|part| part.eq_ignore_ascii_case(who))
    }

    /// Returns whether the record is about the object with this name. A receipt, which is a worker's report on a secret
    /// file, is about several objects: the secret, its version, the node, the task and the task's service.
    pub fn is_about(&self, name: &str) -> bool {
        if let Some(Receipt { secret, version, hostname, task, .. }) = self.receipt() {
            let version = Versions::one(secret, version).to_string();
            let objects = [secret, &version, hostname, task, service_of(task)];
            return objects.iter().any(|object| has_name(object, name));
        }
        // Compare the first word as well, so that `db` finds the object `db v2`, and `epoch` finds `epoch 2`.
        let first_word = self.object.split(' ').next().unwrap_or_default();
        has_name(&self.object, name) || has_name(first_word, name)
    }
}

/// Returns whether an object has this name, ignoring case. A config also matches without its `config/` prefix.
fn has_name(object: &str, name: &str) -> bool {
    object.eq_ignore_ascii_case(name) || object.trim_start_matches(CONFIG).eq_ignore_ascii_case(name)
}

/// Returns the service part of a task's name, such as `web` for `web.3`.
pub fn service_of(task: &str) -> &str {
    match task.rsplit_once('.') {
        Some((service, _slot)) => service,
        None => task,
    }
}

impl AuditFilter {
    /// Returns whether the filter has no conditions, so that every record matches.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether the record meets all conditions of the filter.
    ///
    /// Records contain only the id of a node, so `find_hostname` must return the hostname for a node id.
    pub fn matches<'a>(&self, record: &AuditRecord, find_hostname: impl FnOnce(&str) -> Option<&'a str>) -> bool {
        let has_end_time = self.before_ms != 0;
        let wants_only_refusals = self.refused;
        record.at_ms >= self.since_ms
            && (!has_end_time || record.at_ms < self.before_ms)
            && (!wants_only_refusals || record.is_refusal())
            && (self.object.is_empty() || record.is_about(&self.object))
            && (self.who.is_empty() || record.is_by(&self.who, find_hostname))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::ReceiptKind;

    fn record(actor: &str, object: &str, outcome: &str) -> AuditRecord {
        let [actor, object, outcome] = [actor, object, outcome].map(str::to_owned);
        AuditRecord { at_ms: 10, actor, object, outcome, ..AuditRecord::default() }
    }

    #[test]
    fn a_record_is_about_whole_names_only() {
        let revoked = |secret, number| Event::Revoked { versions: Versions { secret, number }, note: "" };
        let read = |hostname, task| {
            let kind = ReceiptKind::Read;
            Event::Receipt(Receipt { kind, has_failed: false, secret: "db", version: 2, hostname, task, note: "" })
        };
        for (event, name, expected) in [
            (revoked("db", None), "DB", true),
            (revoked("db", Some(2)), "db", true),
            (revoked("db_old", Some(2)), "db", false),
            (revoked("db", Some(2)), "v2", false),
            (read("worker-1", "web.3"), "db", true),
            (read("worker-1", "web.3"), "worker-1", true),
            (read("worker-10", "web.3"), "worker-1", false),
            (read("worker-1", "web.3"), "web", true),
            (read("worker-1", "web.3"), "web.3", true),
            (read("ci on build-4", "run.1"), "ci on build-4", true),
        ] {
            let record = AuditRecord::from(event);
            assert_eq!(record.is_about(name), expected, "{name} in {record:?}");
        }
        assert!(record("", "epoch 2", "ok").is_about("epoch"));
    }

    #[test]
    fn a_record_must_meet_every_condition() {
        let who = |who: &str| AuditFilter { who: who.to_owned(), ..AuditFilter::default() };
        let ada = record("admin:ada", "db", "denied");
        let worker = record("worker:n1", "db", "ok");
        for (filter, record, expected) in [
            (who("Ada"), &ada, true),
            (who("admin:ada"), &ada, true),
            (who("min"), &ada, false),
            (who("ember"), &worker, true),
            (AuditFilter { refused: true, ..who("ada") }, &ada, true),
            (AuditFilter { refused: true, ..who("") }, &worker, false),
            (AuditFilter { since_ms: 10, before_ms: 11, ..who("") }, &ada, true),
            (AuditFilter { since_ms: 11, ..who("ada") }, &ada, false),
            (AuditFilter { before_ms: 10, ..who("ada") }, &ada, false),
        ] {
            assert_eq!(filter.matches(record, |id| (id == "n1").then_some("ember")), expected, "{filter:?}");
        }
    }
}
