//! Reads the facts of an audit record, and decides which records a filter takes. Managers, the adapter of a Docker
//! Swarm and clients all use this.

use crate::CONFIG;
use crate::audit::{Encoded, Event, Receipt, Versions};
use crate::v1::{AuditFilter, AuditRecord};

impl From<Event<'_>> for AuditRecord {
    fn from(event: Event<'_>) -> Self {
        let Encoded { action, object, outcome, detail } = event.encode();
        Self { action: action.to_owned(), object, outcome: outcome.as_str().to_owned(), detail, ..Self::default() }
    }
}

impl AuditRecord {
    /// The facts of the record, if it has more than its action and its object.
    pub fn event(&self) -> Option<Event<'_>> {
        Event::parse(&self.action, &self.object, &self.outcome, &self.detail)
    }

    pub fn receipt(&self) -> Option<Receipt<'_>> {
        match self.event()? {
            Event::Receipt(receipt) => Some(receipt),
            _ => None,
        }
    }

    /// The name of the object, without a version or a task.
    pub fn object_name(&self) -> &str {
        match self.event().and_then(|event| event.versions()) {
            Some(versions) => versions.secret,
            None => &self.object,
        }
    }

    /// Whether the record is of a call that was denied.
    pub fn is_refusal(&self) -> bool {
        self.outcome == "denied"
    }

    /// Whether the actor has this whole name. `root (ada)` has two, and so has `ada@ember` on a Docker Swarm.
    /// `hostname` finds the name of a node, because its records contain only its id.
    pub fn is_by<'a>(&self, who: &str, hostname: impl FnOnce(&str) -> Option<&'a str>) -> bool {
        let name = self.actor.split_once(':').map_or(self.actor.as_str(), |(_, name)| name);
        let name = hostname(name).unwrap_or(name);
        let mut names = [self.actor.as_str(), name].into_iter().chain(name.split([' ', '(', ')', '@']));
        names.any(|name| name.eq_ignore_ascii_case(who))
    }

    /// Whether the record is about the object with this name. A receipt is about the secret, its version, the node,
    /// the task and its service.
    pub fn is_about(&self, name: &str) -> bool {
        let is_name =
            |word: &str| [word, word.trim_start_matches(CONFIG)].iter().any(|it| it.eq_ignore_ascii_case(name));
        if let Some(Receipt { secret, version, hostname, task, .. }) = self.receipt() {
            let version = Versions::one(secret, version).to_string();
            return [secret, &version, hostname, task, service_of(task)].into_iter().any(is_name);
        }
        // The first word also finds objects such as `db v2` and `epoch 2`.
        is_name(&self.object) || self.object.split(' ').next().is_some_and(is_name)
    }
}

/// The service of a task, such as `web` of `web.3`.
pub fn service_of(task: &str) -> &str {
    task.rsplit_once('.').map_or(task, |(service, _)| service)
}

impl AuditFilter {
    /// Whether every record passes.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// `hostname` finds the name of a node, because its records contain only its id.
    pub fn takes<'a>(&self, record: &AuditRecord, hostname: impl FnOnce(&str) -> Option<&'a str>) -> bool {
        record.at_ms >= self.since_ms
            && (self.before_ms == 0 || record.at_ms < self.before_ms)
            && (!self.refused || record.is_refusal())
            && (self.object.is_empty() || record.is_about(&self.object))
            && (self.who.is_empty() || record.is_by(&self.who, hostname))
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
            assert_eq!(filter.takes(record, |id| (id == "n1").then_some("ember")), expected, "{filter:?}");
        }
    }
}
