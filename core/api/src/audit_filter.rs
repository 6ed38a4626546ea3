//! Decides which audit records a filter takes. Managers, the adapter of a Docker Swarm and clients all use this.

use crate::CONFIG;
use crate::v1::{AuditFilter, AuditRecord};

impl AuditRecord {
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

    /// Whether the record is about the object with this name. `db v2 -> worker-1 web.3` is about the secret, the node,
    /// the task and its service.
    pub fn is_about(&self, name: &str) -> bool {
        let is_name =
            |word: &str| [word, word.trim_start_matches(CONFIG)].iter().any(|it| it.eq_ignore_ascii_case(name));
        let is_in_delivery = |place: &str| {
            let (node, task) = place.rsplit_once(' ').unwrap_or((place, ""));
            is_name(node) || is_name(task) || task.rsplit_once('.').is_some_and(|(service, _)| is_name(service))
        };
        let (object, place) = self.object.split_once(" -> ").unwrap_or((&self.object, ""));
        is_name(object) || is_name(object.split(' ').next().unwrap_or_default()) || is_in_delivery(place)
    }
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

    fn record(actor: &str, object: &str, outcome: &str) -> AuditRecord {
        let [actor, object, outcome] = [actor, object, outcome].map(str::to_owned);
        AuditRecord { at_ms: 10, actor, object, outcome, ..AuditRecord::default() }
    }

    #[test]
    fn a_record_is_about_whole_names_only() {
        for (object, name, expected) in [
            ("db", "DB", true),
            ("db v2", "db", true),
            ("db_old v2", "db", false),
            ("db v2", "v2", false),
            ("db v2 -> worker-1 web.3", "worker-1", true),
            ("db v2 -> worker-10 web.3", "worker-1", false),
            ("db v2 -> worker-1 web.3", "web", true),
            ("db v2 -> worker-1 web.3", "web.3", true),
            ("db v2 -> ci on build-4 run.1", "ci on build-4", true),
        ] {
            assert_eq!(record("", object, "ok").is_about(name), expected, "{name} in {object}");
        }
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
