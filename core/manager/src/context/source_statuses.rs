//! Remembers the results of this manager's requests to each source (an external secret store or database).
//!
//! The manager's status reports them. They are not replicated, because a request that changes no value is not worth an
//! entry in the Raft log.

use std::collections::BTreeMap;

use tokio::sync::watch;
use wardroom_api::v1::{SourceCheck, SourceStatus};

/// How many checks are remembered for each source. That covers four hours at the default interval.
const CHECKS_KEPT: usize = 48;
/// Requests to a source (an external secret store or database) with the same result within this time are recorded as
/// one. Otherwise a source with many secrets would make the manager publish a new status for each secret.
const SAME_CHECK_MS: i64 = 60_000;
/// The placeholder that replaces the error message of older failed checks.
const FAILED: &str = "failed";

/// The status of each source, by its name in lower case.
type Table = BTreeMap<String, SourceStatus>;

/// The recent results of this manager's requests to each source. Cheap to clone. All clones share one table.
#[derive(Clone, Default)]
pub(crate) struct SourceStatuses(watch::Sender<Table>);

impl SourceStatuses {
    pub(crate) fn subscribe(&self) -> watch::Receiver<Table> {
        self.0.subscribe()
    }

    pub(crate) fn all(&self) -> Vec<SourceStatus> {
        self.0.borrow().values().cloned().collect()
    }

    /// Adds the result of a request to the source's list of recent checks. A success that closely follows a success is
    /// left out, and so is a failure that closely follows a failure. Any success clears the error about the source's
    /// credentials.
    pub(crate) fn record_check(&self, source: &str, check: SourceCheck) {
        self.edit(source, |status| {
            let has_succeeded = check.error.is_empty();
            if has_succeeded {
                status.credentials_error.clear();
            }

            if let Some(previous) = status.checks.last_mut() {
                let previous_has_succeeded = previous.error.is_empty();
                let is_repetition =
                    has_succeeded == previous_has_succeeded && check.at_ms - previous.at_ms < SAME_CHECK_MS;
                if is_repetition {
                    return;
                }
                if !previous_has_succeeded {
                    // Only the newest check keeps its full error message, so that the status stays small.
                    FAILED.clone_into(&mut previous.error);
                }
            }

            status.checks.push(check);
            let excess = status.checks.len().saturating_sub(CHECKS_KEPT);
            status.checks.drain(..excess);
        });
    }

    /// Records when a source's credentials expire, and why they could not be renewed. `error` is empty after a success.
    pub(crate) fn record_renewal(&self, source: &str, expire_at_ms: i64, error: String) {
        self.edit(source, |status| {
            status.credentials_expire_at_ms = expire_at_ms;
            status.credentials_error = error;
        });
    }

    /// Forgets the status of every source whose name is not in `sources`.
    pub(crate) fn retain_sources(&self, sources: &[String]) {
        self.0.send_if_modified(|table| {
            let count_before = table.len();
            table.retain(|name, _| sources.iter().any(|source| source.eq_ignore_ascii_case(name)));
            table.len() != count_before
        });
    }

    /// Changes the status of a source, and creates it first if necessary. Subscribers are notified only if `change`
    /// makes a difference.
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
        statuses.record_check("Vault", SourceCheck { at_ms: seconds * 1_000, error: error.to_owned() });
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
        statuses.record_renewal("vault", 0, "refused".to_owned());
        check(&statuses, 0, "refused");
        assert_eq!(statuses.all()[0].credentials_error, "refused");
        check(&statuses, 1, "");
        assert_eq!(statuses.all()[0].credentials_error, "");
        statuses.retain_sources(&[]);
        assert_eq!(statuses.all(), []);
    }
}
