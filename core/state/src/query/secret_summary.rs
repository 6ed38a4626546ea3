//! Builds a summary of all secrets for clients: the secrets that may need attention are included, and the others are
//! only counted.
//!
//! The cost depends on the number of included secrets and of services, not on the total number of secrets.
//!
//! The client works out the findings (problems) from the summary. A secret is therefore left out only if it has no
//! problem, or if an included secret has the same problem and serves as an example.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::ids::SecretId;
use crate::model::secret::{Schedule, Secret};
use crate::store::State;
use crate::validate::SOURCE_PREFIX;

/// How many overdue secrets, and how many unused ones, the summary includes as examples. The others are only counted,
/// because clients name just a few.
const EXAMPLES_MAX: usize = 10;
/// The summary includes every secret whose value expires within this time. Clients do not warn about an expiry any
/// earlier.
const EXPIRY_WARNING_MS: i64 = 15 * 86_400_000;

#[derive(Debug, Default)]
pub struct SecretSummary<'a> {
    pub included: Vec<&'a Secret>,
    /// How many of the cluster's secrets are only counted, and not listed in `included`.
    pub left_out: usize,
    /// How many of the secrets that are not included have a current version.
    pub left_out_current: usize,
    /// `included` lists only the first few overdue secrets and the first few unused ones. If either group has more,
    /// this maps the group's first secret to the number that are not listed.
    pub alike: BTreeMap<SecretId, usize>,
}

impl State {
    /// Selects the secrets that may need attention at `now_ms`, and only counts the others, so that a client need not
    /// fetch them all. The login credentials of external sources are stored as secrets too, but are neither included
    /// nor counted.
    pub fn secret_summary(&self, now_ms: i64) -> SecretSummary<'_> {
        let sources: BTreeSet<&SecretId> = self.secrets_with_prefix(SOURCE_PREFIX).map(|source| &source.id).collect();
        let mut included = self.secrets_with_problems();
        included.extend(self.expiring_secrets(now_ms));
        // A scheduled rotation may take a service down.
        let granted = self.indexes.services_by_secret.keys().filter_map(|id| self.secrets().get(id));
        included.extend(granted.filter(|secret| secret.schedule.is_some()).map(|secret| &secret.id));
        included.retain(|id| self.secrets().contains_key(id) && !sources.contains(id));

        // A secret that is past its maximum age is normally overdue. But if it may be rotated only during certain
        // hours, it may just be waiting for them, so always include it and let the client decide.
        let lowest_id = SecretId::new("");
        let past_max_age = self.indexes.secrets.by_max_age_deadline.range(..(now_ms, lowest_id)).map(|(_, id)| id);
        included.extend(past_max_age.clone().filter(|id| self.rotate_hours(id).is_some()));
        let overdue: Vec<&SecretId> =
            past_max_age.filter(|id| !included.contains(id) && !sources.contains(id)).collect();

        // A secret is reported as unused only if it is in no other category.
        let mut categorized: BTreeSet<&SecretId> = included.union(&sources).copied().collect();
        categorized.extend(&overdue);
        categorized.extend(&self.indexes.secrets.without_value);
        let (unused_examples, unused_count) = self.unused_secrets(&categorized);

        // Include only the first few overdue secrets, and the first few unused ones. For each of these two groups,
        // `alike` maps the first secret to the number of those that are left out.
        let mut alike = BTreeMap::new();
        for (group, group_size) in [(&overdue, overdue.len()), (&unused_examples, unused_count)] {
            included.extend(group.iter().take(EXAMPLES_MAX));
            if group_size > EXAMPLES_MAX
                && let Some(&first) = group.first()
            {
                alike.insert(first.clone(), group_size - EXAMPLES_MAX);
            }
        }

        let listed_separately = included.iter().chain(&sources).copied();
        let left_out_current = self.count_current_except(listed_separately);
        let included: Vec<&Secret> = included.iter().filter_map(|id| self.secrets().get(id)).collect();
        let left_out = self.secrets().len() - sources.len() - included.len();
        SecretSummary { included, left_out, left_out_current, alike }
    }

    /// Finds the secrets that no service grants, ignoring the `excluded` ones. Returns the first [`EXAMPLES_MAX`] of
    /// them, and their total number.
    fn unused_secrets(&self, excluded: &BTreeSet<&SecretId>) -> (Vec<&SecretId>, usize) {
        let granted = &self.indexes.services_by_secret;
        let excluded_unused_count = excluded.iter().filter(|id| !granted.contains_key(**id)).count();
        let unused_count = self.secrets().len().saturating_sub(granted.len() + excluded_unused_count);

        // Stop as soon as all unused secrets are found. If there are none, this avoids scanning the secrets at all.
        let unused = self.secrets().keys().filter(|id| !granted.contains_key(*id) && !excluded.contains(id));
        (unused.take(unused_count.min(EXAMPLES_MAX)).collect(), unused_count)
    }

    /// Counts the secrets that have a current version, except the `excluded` ones.
    fn count_current_except<'a>(&self, excluded: impl Iterator<Item = &'a SecretId>) -> usize {
        let current_count = self.secrets().len() - self.indexes.secrets.without_value.len();
        current_count - excluded.filter(|id| self.current_version_number(id).is_some()).count()
    }

    /// Returns the secrets whose current value has expired or expires within `EXPIRY_WARNING_MS`. Of the remaining
    /// secrets, the one that expires first is returned as well.
    fn expiring_secrets(&self, now_ms: i64) -> Vec<&SecretId> {
        let expiries =
            self.secrets.value_expiries.keys().filter_map(|id| Some((self.reportable_expiry_ms(id, now_ms)?, id)));
        let (mut selection, distant_expiries): (Vec<_>, Vec<_>) =
            expiries.partition(|(expires_at_ms, _)| expires_at_ms.saturating_sub(now_ms) < EXPIRY_WARNING_MS);
        if let Some(next_expiry) = distant_expiries.into_iter().min() {
            selection.push(next_expiry);
        }
        selection.into_iter().map(|(_, id)| id).collect()
    }

    /// Returns when the secret's current value expires, if that is worth telling the user.
    ///
    /// If the secret's schedule is due to replace the value before it expires, this returns `None` until the value has
    /// really expired.
    fn reportable_expiry_ms(&self, id: &SecretId, now_ms: i64) -> Option<i64> {
        let secret = self.secrets().get(id)?;
        let current = secret.current_version()?;
        let expires_at_ms = self.value_expiry(id, current.number)?.at_ms;
        let is_replaced_in_time = secret.schedule.as_deref().is_some_and(Schedule::rotates_by_age)
            && secret.max_age_ms > 0
            && current.created_at_ms.saturating_add_unsigned(secret.max_age_ms) <= expires_at_ms;
        (!is_replaced_in_time || now_ms >= expires_at_ms).then_some(expires_at_ms)
    }

    /// The secrets that may need attention for a reason other than their age, their expiry or being unused. The result
    /// may contain removed secrets.
    fn secrets_with_problems(&self) -> BTreeSet<&SecretId> {
        let mut ids: BTreeSet<&SecretId> = self.indexes.secrets.with_problems.iter().collect();
        ids.extend(
            self.running_rotations()
                .chain(self.rotations_destroying_previous_version())
                .map(|rotation| &rotation.secret),
        );

        let pending_erasures = self.file_records().iter().filter(|(_, file_record)| file_record.erasure_pending);
        ids.extend(pending_erasures.map(|(key, _)| &key.secret));
        ids.extend(self.unconfirmed_copies().map(|(key, _)| &key.secret));
        // A program may have kept an earlier value.
        let in_programs = self.memory_copies_of_erased_files().filter(|(_, copy)| !copy.programs.is_empty());
        ids.extend(in_programs.map(|(key, _)| &key.secret));
        ids.extend(self.secrets.database_checks.keys());

        // Secrets that a service no longer uses, but would use again after a rollback.
        for service in self.services().values() {
            let previous_secrets = service.previous_grants().iter().map(|grant| &grant.secret);
            ids.extend(previous_secrets.filter(|secret| !service.spec.grants_secret(secret)));
        }

        // Secrets with an old key or database account that has yet to be withdrawn.
        ids.extend(self.retire_hooks().keys().filter(|id| !self.unretired_versions(id).is_empty()));
        for (key, credential) in self.credentials() {
            if credential.is_open() && self.current_version_number(&key.secret) != Some(key.version) {
                ids.insert(&key.secret);
            }
        }
        ids
    }
}
