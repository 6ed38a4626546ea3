//! Remembers how each source has answered this manager, for the manager's status. None of it is replicated: a check
//! that changes no value must not cost a log entry.

use std::collections::BTreeMap;

use tokio::sync::watch;
use wardroom_api::v1::{SourceCheck, SourceStatus};

/// Four hours of checks at the default interval.
const CHECKS_KEPT: usize = 48;
/// Checks with the same result within this time count as one, so that many secrets do not cause many statuses.
const SAME_CHECK_MS: i64 = 60_000;
/// The error of each check but the newest, so that a status stays small.
const FAILED: &str = "failed";

/// By the name of the source, in lower case.
type Table = BTreeMap<String, SourceStatus>;

/// Cheap to clone. All clones share one table.
#[derive(Clone, Default)]
pub(crate) struct SourceStatuses(watch::Sender<Table>);

impl SourceStatuses {
    pub(crate) fn subscribe(&self) -> watch::Receiver<Table> {
        self.0.subscribe()
    }

    pub(crate) fn all(&self) -> Vec<SourceStatus> {
        self.0.borrow().values().cloned().collect()
    }

    pub(crate) fn note_check(&self, source: &str, check: SourceCheck) {
        self.edit(source, |status| {
            if check.error.is_empty() {
                status.credentials_error.clear();
            }
            if let Some(last) = status.checks.last_mut() {
                if last.error.is_empty() == check.error.is_empty() && check.at_ms - last.at_ms < SAME_CHECK_MS {
                    return;
                }
                if !last.error.is_empty() {
                    FAILED.clone_into(&mut last.error);
                }
            }
            status.checks.push(check);
            status.checks.drain(..status.checks.len().saturating_sub(CHECKS_KEPT));
        });
    }

    /// Records when the login ends, or why it could not be renewed.
    pub(crate) fn note_login(&self, source: &str, ends_at_ms: i64, error: String) {
        self.edit(source, |status| {
            status.credentials_expire_at_ms = ends_at_ms;
            status.credentials_error = error;
        });
    }

    /// Forgets the sources that were removed.
    pub(crate) fn keep(&self, sources: &[String]) {
        self.0.send_if_modified(|table| {
            let before = table.len();
            table.retain(|name, _| sources.iter().any(|source| source.eq_ignore_ascii_case(name)));
            table.len() != before
        });
    }

    fn edit(&self, source: &str, change: impl FnOnce(&mut SourceStatus)) {
        let name = source.to_lowercase();
        self.0.send_if_modified(|table| {
            let status = table.entry(name.clone()).or_insert_with(|| SourceStatus { name, ..SourceStatus::default() });
            let before = status.clone();
            change(status);
            *status != before
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(statuses: &SourceStatuses, seconds: i64, error: &str) {
        statuses.note_check("Vault", SourceCheck { at_ms: seconds * 1_000, error: error.to_owned() });
    }

    #[test]
    fn only_a_new_result_or_a_new_minute_is_a_new_check() {
        let statuses = SourceStatuses::default();
        for (seconds, error) in [(0, ""), (30, ""), (31, "sealed"), (32, "sealed"), (91, "503")] {
            check(&statuses, seconds, error);
        }
        let checks = statuses.all().remove(0).checks;
        let checks: Vec<(i64, &str)> = checks.iter().map(|check| (check.at_ms, check.error.as_str())).collect();
        assert_eq!(checks, [(0, ""), (31_000, FAILED), (91_000, "503")]);
        (2..100).for_each(|minutes| check(&statuses, minutes * 60, ""));
        assert_eq!(statuses.all()[0].checks.len(), CHECKS_KEPT);
    }

    #[test]
    fn an_answer_ends_the_failure_of_a_login() {
        let statuses = SourceStatuses::default();
        statuses.note_login("vault", 0, "refused".to_owned());
        check(&statuses, 0, "refused");
        assert_eq!(statuses.all()[0].credentials_error, "refused");
        check(&statuses, 1, "");
        assert_eq!(statuses.all()[0].credentials_error, "");
        statuses.keep(&[]);
        assert_eq!(statuses.all(), []);
    }
}
