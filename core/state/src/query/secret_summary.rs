//! Selects the secrets that a client needs to find what needs attention, and counts the others. The cost depends on
//! those secrets and on the services, not on the number of all secrets.
//!
//! The client decides what to report. A secret is only left out if nothing is reported about it, or if the same is
//! reported about one that is included.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::credential::CredentialKey;
use crate::model::ids::SecretId;
use crate::model::secret::{Schedule, Secret};
use crate::store::State;
use crate::validate::SOURCE;

/// The number of included secrets of those that are alike. Clients name a few of them, and count more.
const NAMED: usize = 10;
/// A value that ends within this time is included. Clients warn no earlier.
const ENDING_MS: i64 = 15 * 86_400_000;

#[derive(Debug, Default)]
pub struct SecretSummary<'a> {
    pub included: Vec<&'a Secret>,
    pub left_out: usize,
    /// The secrets with a current version among those that are left out.
    pub left_out_current: usize,
    /// By an included secret: the number of secrets that are left out because the same is reported about them.
    pub alike: BTreeMap<SecretId, usize>,
}

impl State {
    /// Selects the secrets for a client whose time is `now_ms`. The logins of sources do not count as secrets.
    pub fn secret_summary(&self, now_ms: i64) -> SecretSummary<'_> {
        let secrets = &self.base.secrets;
        let indexes = &self.indexes;
        let logins: BTreeSet<&SecretId> = self.secrets_by_name(SOURCE, "").map(|credentials| &credentials.id).collect();
        let mut included: BTreeSet<&SecretId> =
            self.secrets_with_problems().chain(self.ending_secrets(now_ms)).collect();
        included.retain(|id| secrets.contains_key(*id) && !logins.contains(id));

        let has_service = |id: &SecretId| indexes.services_by_secret.contains_key(id);
        let past_age = indexes.secrets.aging.range(..(now_ms, SecretId::new(""))).map(|(_, id)| id);
        // One that waits for its hours is not too old, so it cannot be counted with the others.
        included.extend(past_age.clone().filter(|id| self.rotate_hours(id).is_some()));
        let past_age: Vec<&SecretId> = past_age.filter(|id| !included.contains(id) && !logins.contains(id)).collect();
        // Neither past their age nor without a value.
        let mut others: BTreeSet<&SecretId> = included.union(&logins).copied().collect();
        others.extend(past_age.iter().copied().chain(&indexes.secrets.without_value));
        let others_unused = others.iter().filter(|id| !has_service(id)).count();
        let unused_count = secrets.len().saturating_sub(indexes.services_by_secret.len() + others_unused);
        let unused = secrets.keys().filter(|id| !has_service(id) && !others.contains(id));
        let unused: Vec<&SecretId> = unused.take(unused_count.min(NAMED)).collect();

        let mut alike = BTreeMap::new();
        for (group, count) in [(&past_age, past_age.len()), (&unused, unused_count)] {
            if let Some(first) = group.first().filter(|_| count > NAMED) {
                alike.insert((*first).clone(), count - NAMED);
            }
            included.extend(group.iter().take(NAMED));
        }
        let included: Vec<&Secret> = included.iter().filter_map(|id| secrets.get(*id)).collect();
        let has_value = |secret: &&Secret| secret.current.is_some();
        let logins_with_value = logins.iter().filter_map(|id| secrets.get(*id)).filter(has_value).count();
        let left_out_current = secrets.len()
            - indexes.secrets.without_value.len()
            - logins_with_value
            - included.iter().copied().filter(has_value).count();
        SecretSummary { left_out: secrets.len() - logins.len() - included.len(), left_out_current, included, alike }
    }

    /// The secrets whose current value ends soon, and the one that ends next after them. A value that its schedule
    /// replaces in time counts only once it has ended.
    fn ending_secrets(&self, now_ms: i64) -> impl Iterator<Item = &SecretId> {
        let ends = self.format6.value_expiries.iter().filter_map(|(id, ends)| {
            let secret = self.base.secrets.get(id)?;
            let version = secret.versions.get(&secret.current?)?;
            let at_ms = ends.get(&version.number)?.at_ms;
            let is_replaced = secret.schedule.as_deref().is_some_and(Schedule::needs_age)
                && secret.max_age_ms > 0
                && version.created_at_ms.saturating_add_unsigned(secret.max_age_ms) <= at_ms;
            (!is_replaced || at_ms <= now_ms).then_some((at_ms, id))
        });
        let (soon, later): (Vec<_>, Vec<_>) = ends.partition(|(at_ms, _)| at_ms.saturating_sub(now_ms) < ENDING_MS);
        soon.into_iter().chain(later.into_iter().min()).map(|(_, id)| id)
    }

    /// Secrets that may need attention for more than their age, or because no service uses them.
    fn secrets_with_problems(&self) -> impl Iterator<Item = &SecretId> {
        let rotations = self.running_rotations().chain(self.rotations_that_erase()).map(|rotation| &rotation.secret);
        let erasure_pending = self
            .base
            .file_records
            .iter()
            .filter(|(_, file_record)| file_record.erasure_pending)
            .map(|(key, _)| &key.secret);
        let copied = self.unconfirmed_copies().map(|(key, _)| &key.secret);
        // A service has them only in its previous spec.
        let dropped = self.base.services.values().flat_map(|service| {
            let previous = service.previous.iter().flat_map(|spec| &spec.grants).map(|grant| &grant.secret);
            previous.filter(|secret| !service.spec.grants.iter().any(|grant| grant.secret == **secret))
        });
        let unretired = self.retire_hooks().keys().filter(|id| !self.unretired(id).is_empty());
        let is_current =
            |key: &CredentialKey| self.secrets().get(&key.secret).is_some_and(|it| it.current == Some(key.version));
        let withdrawn = self.credentials().filter(move |(key, credential)| credential.is_open() && !is_current(key));
        let withdrawn = withdrawn.map(|(key, _)| &key.secret);
        let others = rotations.chain(erasure_pending).chain(copied).chain(dropped).chain(unretired).chain(withdrawn);
        self.indexes.secrets.with_problems.iter().chain(others)
    }
}
