//! Lists everything that expires or is renewed at a known time: values with an expiry date or a maximum age,
//! certificates, tokens, the credentials of sources, and backups.

use wardroom_api::v1::{Operator, OperatorRole, Role, Secret};
use wardroom_api::{ClusterView, Labeled};

use crate::about::About;
use crate::sources::{self, Source};
use crate::{Capabilities, format, members, secrets, time};

/// The maximum number of secrets in the calendar of due dates. The limit applies separately to secrets that are renewed
/// by hand and to those that are renewed automatically.
const MAX_LISTED_SECRETS: usize = 200;
/// How long before its expiry we warn about something that a person must renew, such as an operator's certificate.
pub const WARNING_PERIOD_MS: i64 = 14 * time::DAY_MS;

/// An item of the calendar: something that expires or is renewed at a known time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueItem {
    /// Identifies the item within the calendar, such as `secret/ID`.
    pub key: String,
    pub name: String,
    pub at_ms: i64,
    pub renewal: Renewal,
    /// What happens at that time, such as `the token expires`.
    pub description: String,
    /// A shorter description, for screens that already show the time.
    pub short_description: Option<&'static str>,
    /// The command that renews the item immediately. Empty if there is none.
    pub command: String,
    pub about: About,
    /// The operator or runner whose certificate or token expires. `None` for all other items.
    pub operator_id: Option<String>,
}

/// How something that comes due, such as a secret's value or a certificate, is renewed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    Manual,
    Automatic {
        /// The time between two renewals, or 0 if it varies.
        every_ms: i64,
    },
}

#[derive(Debug, Default)]
pub struct Calendar {
    /// The items that a person must renew come first, then the automatic ones. Each group is sorted by time.
    pub items: Vec<DueItem>,
    /// The number of secrets that are omitted from `items`, because too many others are due before them.
    pub omitted_secrets: usize,
    /// The number of secrets that have a value, but no due date.
    pub undated_secrets: usize,
}

/// When the secret's current value expires or reaches its maximum age, whichever is first, and how it is renewed.
pub fn secret_due_date(secret: &Secret) -> Option<(i64, Renewal)> {
    match (max_age_due_date(secret), secrets::expires_at_ms(secret)) {
        (Some((due_ms, renewal)), Some(expires_ms)) if due_ms <= expires_ms => Some((due_ms, renewal)),
        (_, Some(expires_ms)) => Some((expires_ms, Renewal::Manual)),
        (due_date, None) => due_date,
    }
}

/// Whether the secret's schedule will replace the current value before it expires. A schedule whose last attempt
/// failed is not relied on.
pub fn is_replaced_in_time(secret: &Secret) -> bool {
    let has_failed = secret.was_rolled_back() || !secret.schedule_error.is_empty();
    !has_failed && secret_due_date(secret).is_some_and(|(_, renewal)| renewal != Renewal::Manual)
}

/// The noun for the secret's current value in messages: `certificate` or `value`.
pub fn value_noun(secret: &Secret) -> &'static str {
    let is_certificate = secret.current_version().is_some_and(|version| !version.certificate_names.is_empty());
    if is_certificate { "certificate" } else { "value" }
}

/// When the secret must be rotated because of its maximum age, and how. Returns `None` if it has no maximum age.
fn max_age_due_date(secret: &Secret) -> Option<(i64, Renewal)> {
    let max_age_ms = i64::try_from(secret.max_age_ms).ok()?;
    let too_old_ms = secrets::exceeds_max_age_at_ms(secret)?;

    // A schedule that only copies the value from a source does not renew it. A person must change it at the source.
    let is_copied = sources::external_source_settings(secret).is_some_and(|follow| follow.every_ms > 0);
    if secret.schedule.is_some() && !is_copied {
        return Some((secrets::scheduled_at_ms(secret)?, Renewal::Automatic { every_ms: max_age_ms }));
    }
    Some((too_old_ms, Renewal::Manual))
}

/// The id of a secret that has a value, with its due time and kind of renewal if it has a due date.
pub type SecretDate<'a> = (&'a String, Option<(i64, Renewal)>);

/// Builds the calendar of everything that is due in the cluster.
pub fn calendar(view: &ClusterView) -> Calendar {
    let secrets_with_value = view.secrets.iter().filter(|(_, secret)| secret.current > 0);
    calendar_with_dates(view, secrets_with_value.map(|(id, secret)| (id, secret_due_date(secret))))
}

/// Like [`calendar`], for a caller that has already computed the due dates of the secrets. The items that a person must
/// renew come first, and each group is sorted by time.
pub fn calendar_with_dates<'a>(view: &ClusterView, dates: impl Iterator<Item = SecretDate<'a>>) -> Calendar {
    let mut calendar = Calendar::default();
    add_secrets(view, dates, &mut calendar);

    let items = &mut calendar.items;
    items.extend(view.operators.values().filter_map(operator_expiry));
    items.extend(Source::all(view).iter().filter_map(source_credentials_expiry));
    items.extend([Role::Worker, Role::Manager].into_iter().filter_map(|role| join_token_expiry(view, role)));
    if let Some(item) = root_certificate_expiry(view) {
        items.push(item);
    }
    if let Some(item) = node_certificates_expiry(view) {
        items.push(item);
    }
    if let Some(item) = next_backup(view) {
        items.push(item);
    }

    items.sort_by_cached_key(|item| (item.renewal != Renewal::Manual, item.at_ms, item.key.clone()));
    calendar
}

/// A secret with the time at which it expires or must be rotated. Building a `DueItem` is costly, so we first use this
/// small type to select the secrets that are due soonest.
struct DatedSecret<'a> {
    id: &'a String,
    at_ms: i64,
    renewal: Renewal,
}

/// Adds the secrets that must be renewed soonest to the calendar of due dates, and only counts the others.
fn add_secrets<'a>(view: &ClusterView, dates: impl Iterator<Item = SecretDate<'a>>, calendar: &mut Calendar) {
    let mut manual = Vec::new();
    let mut automatic = Vec::new();
    for (id, date) in dates {
        match date {
            Some((at_ms, renewal @ Renewal::Manual)) => manual.push(DatedSecret { id, at_ms, renewal }),
            Some((at_ms, renewal)) => automatic.push(DatedSecret { id, at_ms, renewal }),
            None => calendar.undated_secrets += 1,
        }
    }

    for mut group in [manual, automatic] {
        if group.len() > MAX_LISTED_SECRETS {
            group.select_nth_unstable_by_key(MAX_LISTED_SECRETS, |dated| (dated.at_ms, dated.id));
            calendar.omitted_secrets += group.len() - MAX_LISTED_SECRETS;
            group.truncate(MAX_LISTED_SECRETS);
        }
        for DatedSecret { id, at_ms, renewal } in group {
            if let Some(secret) = view.secrets.get(id) {
                calendar.items.push(secret_item(secret, at_ms, renewal));
            }
        }
    }
}

fn secret_item(secret: &Secret, at_ms: i64, renewal: Renewal) -> DueItem {
    DueItem {
        key: format!("secret/{}", secret.id),
        name: secret.name.clone(),
        at_ms,
        renewal,
        description: describe_secret_event(secret, at_ms, renewal),
        short_description: (renewal == Renewal::Manual && secrets::expires_at_ms(secret) != Some(at_ms))
            .then_some("maximum age"),
        command: format!("wardroom secret rotate {}", secret.name),
        about: About::Secret(secret.id.clone()),
        operator_id: None,
    }
}

/// Describes what happens to the secret at `at_ms`: its value expires, gets too old, or is rotated on schedule.
fn describe_secret_event(secret: &Secret, at_ms: i64, renewal: Renewal) -> String {
    if secrets::expires_at_ms(secret) == Some(at_ms) {
        return format!("the {} expires", value_noun(secret));
    }
    let Renewal::Automatic { every_ms } = renewal else {
        return format!("v{} reaches its maximum age", secret.current);
    };

    let interval = time::every(every_ms);
    if !secret.rotate_hours.is_empty() {
        format!("{interval}, only {}", secret.rotate_hours)
    } else if let Some(source) = sources::followed_source_name(secret) {
        format!("{interval}, by {source}")
    } else {
        interval
    }
}

/// The command that renews an operator's certificate or token. A renewal keeps the lifetime by default, which would
/// not end the warning about a short-lived certificate.
pub(crate) fn renew_command(operator: &Operator) -> String {
    let lifetime_ms = operator.certificate_not_after_ms.saturating_sub(operator.certificate_not_before_ms);
    let is_short = operator.role() != OperatorRole::Runner && (1..=WARNING_PERIOD_MS).contains(&lifetime_ms);
    format!("wardroom operator renew {}{}", operator.name, if is_short { " --expiry 90d" } else { "" })
}

/// The expiry of an operator's certificate or a runner's token, if it has one.
fn operator_expiry(operator: &Operator) -> Option<DueItem> {
    let (_, expires_ms) = members::operator_lifetime(operator);
    if expires_ms <= 0 {
        return None;
    }
    let description =
        if operator.role() == OperatorRole::Runner { "the token expires" } else { "the certificate expires" };
    Some(DueItem {
        key: format!("operator/{}", operator.id),
        name: format!("{} {}", members::operator_role_label(operator), operator.name),
        at_ms: expires_ms,
        renewal: Renewal::Manual,
        description: description.to_owned(),
        short_description: None,
        command: renew_command(operator),
        about: About::Operators,
        operator_id: Some(operator.id.clone()),
    })
}

fn source_credentials_expiry(source: &Source<'_>) -> Option<DueItem> {
    let name = source.name();
    let at_ms = source.credentials_expire_at_ms()?;
    Some(DueItem {
        key: format!("source/{name}"),
        name: format!("source {name}"),
        at_ms,
        renewal: Renewal::Manual,
        description: "the credentials expire".to_owned(),
        short_description: None,
        command: source.replace_credentials_command(),
        about: About::Sources,
        operator_id: None,
    })
}

fn join_token_expiry(view: &ClusterView, role: Role) -> Option<DueItem> {
    let at_ms = members::join_token(view, role)?.expires_at_ms;
    if at_ms <= 0 {
        return None;
    }
    let role_name = role.label();
    Some(DueItem {
        key: format!("token/{role_name}"),
        name: format!("{role_name} token"),
        at_ms,
        renewal: Renewal::Manual,
        description: "the join token expires".to_owned(),
        short_description: None,
        command: format!("wardroom swarm join-token --rotate --ttl 24h {role_name}"),
        about: About::Keys,
        operator_id: None,
    })
}

/// The next scheduled backup, or `None` if backups are not scheduled.
pub fn next_backup(view: &ClusterView) -> Option<DueItem> {
    let monitoring = view.monitoring.as_ref()?;
    let schedule = monitoring.backup_schedule.as_ref()?;
    let every_ms = i64::try_from(schedule.every_ms).ok()?;
    let at_ms = match monitoring.backups.iter().rfind(|backup| backup.scheduled) {
        Some(last_backup) => last_backup.at_ms.saturating_add(every_ms),
        None => schedule.since_ms,
    };
    let failure_note = if schedule.error.is_empty() { "" } else { "; the last backup failed" };
    Some(DueItem {
        key: "backup".to_owned(),
        name: "backup".to_owned(),
        at_ms,
        renewal: Renewal::Automatic { every_ms },
        description: time::every(every_ms) + failure_note,
        short_description: None,
        command: "wardroom backup create".to_owned(),
        about: About::Backups,
        operator_id: None,
    })
}

fn root_certificate_expiry(view: &ClusterView) -> Option<DueItem> {
    let at_ms = view.cluster.as_ref()?.root_not_after_ms;
    if at_ms <= 0 {
        return None;
    }
    Some(DueItem {
        key: "root".to_owned(),
        name: "root certificate".to_owned(),
        at_ms,
        renewal: Renewal::Manual,
        description: "it expires".to_owned(),
        short_description: None,
        command: "wardroom swarm ca --rotate".to_owned(),
        about: About::Keys,
        operator_id: None,
    })
}

/// One item for the certificates of all nodes, which is due when the first of them expires.
fn node_certificates_expiry(view: &ClusterView) -> Option<DueItem> {
    if !Capabilities::of(view).reports_certificate_expiry {
        return None;
    }
    let expiry_times = members::permanent_nodes(view).map(|node| node.certificate_not_after_ms);
    let at_ms = expiry_times.filter(|at_ms| *at_ms > 0).min()?;
    Some(DueItem {
        key: "nodes".to_owned(),
        name: format::count(members::permanent_nodes(view).count(), "node certificate"),
        at_ms,
        // The renewals have no fixed interval.
        renewal: Renewal::Automatic { every_ms: 0 },
        description: "each node renews its certificate before it expires".to_owned(),
        short_description: Some("each node renews its certificate"),
        command: String::new(),
        about: About::Keys,
        operator_id: None,
    })
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{Follow, Schedule, Version, schedule};

    use super::*;
    use crate::testing;

    fn secret(name: &str, max_age_ms: u64, source: Option<schedule::Source>) -> (String, Secret) {
        let secret = Secret {
            current: 1,
            versions: vec![Version { number: 1, ..Version::default() }],
            max_age_ms,
            schedule: source.map(|source| Schedule { source: Some(source) }),
            ..testing::secret(name, name)
        };
        (name.to_owned(), secret)
    }

    #[test]
    fn what_needs_a_person_comes_first() {
        let follow = |every_ms| Some(schedule::Source::Follow(Follow { from: "pg:app".to_owned(), every_ms }));
        let secrets = [
            secret("generated", 60_000, Some(schedule::Source::Generate(8))),
            secret("login", 120_000, follow(0)),
            secret("copied", 900_000, follow(1_000)),
            secret("typed", 600_000, None),
            secret("undated", 0, None),
        ];
        let calendar = calendar(&ClusterView { secrets: secrets.into(), ..ClusterView::default() });
        let listed: Vec<String> =
            calendar.items.iter().map(|due| format!("{}: {}", due.name, due.description)).collect();
        let by_person = ["typed: v1 reaches its maximum age", "copied: v1 reaches its maximum age"];
        assert_eq!(listed, [by_person, ["generated: every minute", "login: every 2 minutes, by pg"]].concat());
        assert_eq!(calendar.undated_secrets, 1);
    }

    #[test]
    fn of_many_secrets_the_first_to_be_due_are_listed() {
        let secrets = (1..=500).map(|number| secret(&format!("s{number}"), 1_000 - number, None)).collect();
        let calendar = calendar(&ClusterView { secrets, ..ClusterView::default() });
        assert_eq!((calendar.items.len(), calendar.omitted_secrets), (MAX_LISTED_SECRETS, 300));
        assert_eq!((calendar.items[0].name.as_str(), calendar.items[199].name.as_str()), ("s500", "s301"));
    }
}
