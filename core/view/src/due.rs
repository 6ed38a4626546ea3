//! Lists what ends or is renewed at a known time: values with an end or a maximum age, certificates, tokens,
//! logins and backups.

use wardroom_api::v1::{OperatorRole, Role, Secret, VersionState};
use wardroom_api::{ClusterView, Word};

use crate::about::About;
use crate::sources::{self, Source};
use crate::{Capabilities, format, members, secrets, time};

/// Of the secrets that need a person, and of the others, only so many are listed: those that are due first.
const SECRETS_LISTED: usize = 200;
/// What needs a person within this time is a warning.
pub const SOON_MS: i64 = 14 * time::DAY;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Due {
    pub key: String,
    pub name: String,
    pub at_ms: i64,
    pub renewal: Renewal,
    /// What happens then, such as `the token expires`.
    pub what: String,
    /// A shorter form of `what`, for a place that already shows when it happens.
    pub short_what: Option<&'static str>,
    /// The command that renews it now. May be empty.
    pub command: String,
    pub about: About,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    ByPerson,
    /// With the time between two renewals; 0 if it is not fixed.
    Automatic {
        every_ms: i64,
    },
}

#[derive(Debug, Default)]
pub struct Calendar {
    /// What needs a person first, each group by time.
    pub items: Vec<Due>,
    /// The secrets that are due after all that are listed.
    pub later: usize,
    /// The secrets with a value for which no date is known.
    pub undated: usize,
}

/// When the current value of a secret ends or reaches its maximum age, whichever is first, and who renews it.
pub fn of_secret(secret: &Secret) -> Option<(i64, Renewal)> {
    let end = secrets::ends_at_ms(secret).map(|at_ms| (at_ms, Renewal::ByPerson));
    by_age(secret).into_iter().chain(end).min_by_key(|(at_ms, _)| *at_ms)
}

/// Whether the secret's schedule replaces the current value before it ends. After a failure that is only a hope.
pub fn is_replaced_in_time(secret: &Secret) -> bool {
    let was_rolled_back = secret.versions.last().is_some_and(|newest| newest.state() == VersionState::Failed);
    let has_failed = was_rolled_back || !secret.schedule_error.is_empty();
    !has_failed && of_secret(secret).is_some_and(|(_, renewal)| renewal != Renewal::ByPerson)
}

/// `certificate` or `value`.
pub fn kind_of_value(secret: &Secret) -> &'static str {
    let is_certificate = secret.current_version().is_some_and(|version| !version.certificate_names.is_empty());
    if is_certificate { "certificate" } else { "value" }
}

/// A value that is copied from a source changes when the source changes it.
fn by_age(secret: &Secret) -> Option<(i64, Renewal)> {
    let age_ms = i64::try_from(secret.max_age_ms).ok().filter(|age_ms| *age_ms > 0)?;
    let at_ms = secrets::too_old_from_ms(secret)?;
    let is_copied = sources::followed(secret).is_some_and(|follow| follow.every_ms > 0);
    let is_automatic = secret.schedule.is_some() && !is_copied;
    if is_automatic {
        return Some((secrets::scheduled_at_ms(secret)?, Renewal::Automatic { every_ms: age_ms }));
    }
    Some((at_ms, Renewal::ByPerson))
}

/// The id of a secret that has a value, and what [`of_secret`] says about it.
pub type SecretDate<'a> = (&'a String, Option<(i64, Renewal)>);

pub fn calendar(view: &ClusterView) -> Calendar {
    let with_value = view.secrets.iter().filter(|(_, secret)| secret.current > 0);
    calendar_with(view, with_value.map(|(id, secret)| (id, of_secret(secret))))
}

/// The same for a caller that keeps the dates of the secrets.
pub fn calendar_with<'a>(view: &ClusterView, dates: impl Iterator<Item = SecretDate<'a>>) -> Calendar {
    let mut calendar = Calendar::default();
    add_secrets(view, dates, &mut calendar);
    calendar
        .items
        .extend(of_operators(view).chain(of_sources(view)).chain(of_tokens(view)).chain(of_certificates(view)));
    calendar.items.extend(of_backups(view));
    calendar.items.sort_by_cached_key(|due| (due.renewal != Renewal::ByPerson, due.at_ms, due.key.clone()));
    calendar
}

fn add_secrets<'a>(view: &ClusterView, dates: impl Iterator<Item = SecretDate<'a>>, calendar: &mut Calendar) {
    let mut by_person = Vec::new();
    let mut automatic = Vec::new();
    for (id, date) in dates {
        match date {
            Some((at_ms, Renewal::ByPerson)) => by_person.push((at_ms, Renewal::ByPerson, id)),
            Some((at_ms, renewal)) => automatic.push((at_ms, renewal, id)),
            None => calendar.undated += 1,
        }
    }
    for mut group in [by_person, automatic] {
        if group.len() > SECRETS_LISTED {
            group.select_nth_unstable_by_key(SECRETS_LISTED, |(at_ms, _, id)| (*at_ms, *id));
            calendar.later += group.len() - SECRETS_LISTED;
            group.truncate(SECRETS_LISTED);
        }
        let listed = group.into_iter().filter_map(|(at_ms, renewal, id)| Some((at_ms, renewal, view.secrets.get(id)?)));
        calendar.items.extend(listed.map(|(at_ms, renewal, secret)| Due {
            key: format!("secret/{}", secret.id),
            name: secret.name.clone(),
            at_ms,
            renewal,
            what: match (renewal, sources::source_of(secret)) {
                _ if secrets::ends_at_ms(secret) == Some(at_ms) => format!("the {} expires", kind_of_value(secret)),
                (Renewal::ByPerson, _) => format!("v{} reaches its maximum age", secret.current),
                (Renewal::Automatic { every_ms }, _) if !secret.rotate_hours.is_empty() => {
                    format!("{}, only {}", time::every(every_ms), secret.rotate_hours)
                }
                (Renewal::Automatic { every_ms }, Some(source)) => format!("{}, by {source}", time::every(every_ms)),
                (Renewal::Automatic { every_ms }, None) => time::every(every_ms),
            },
            short_what: None,
            command: format!("wardroom secret rotate {}", secret.name),
            about: About::Secret(secret.id.clone()),
        }));
    }
}

fn by_person(key: String, name: String, at_ms: i64, what: &str, about: About) -> Due {
    Due {
        key,
        name,
        at_ms,
        renewal: Renewal::ByPerson,
        what: what.to_owned(),
        short_what: None,
        command: String::new(),
        about,
    }
}

fn of_operators(view: &ClusterView) -> impl Iterator<Item = Due> {
    view.operators.values().filter_map(|operator| {
        let (_, ends_ms) = members::operator_lifetime(operator);
        let what =
            if operator.role() == OperatorRole::Runner { "the token expires" } else { "the certificate expires" };
        let name = format!("{} {}", members::operator_role(operator), operator.name);
        let due = by_person(format!("operator/{}", operator.id), name, ends_ms, what, About::Operators);
        (ends_ms > 0).then(|| Due { command: format!("wardroom operator renew {}", operator.name), ..due })
    })
}

fn of_sources(view: &ClusterView) -> impl Iterator<Item = Due> {
    Source::all(view).into_iter().filter_map(|source| {
        let name = source.name();
        let at_ms = source.credentials_expire_at_ms()?;
        let due = by_person(
            format!("source/{name}"),
            format!("source {name}"),
            at_ms,
            "the credentials expire",
            About::Sources,
        );
        Some(Due { command: source.new_login_command(), ..due })
    })
}

fn of_tokens(view: &ClusterView) -> impl Iterator<Item = Due> {
    [Role::Worker, Role::Manager].into_iter().filter_map(|role| {
        let at_ms = Some(members::join_token(view, role)?.expires_at_ms).filter(|at_ms| *at_ms > 0)?;
        let word = role.word();
        let due =
            by_person(format!("token/{word}"), format!("{word} token"), at_ms, "the join token expires", About::Keys);
        Some(Due { command: format!("wardroom swarm join-token --rotate {word}"), ..due })
    })
}

/// The next scheduled backup.
pub fn of_backups(view: &ClusterView) -> Option<Due> {
    let monitoring = view.monitoring.as_ref()?;
    let schedule = monitoring.backup_schedule.as_ref()?;
    let every_ms = i64::try_from(schedule.every_ms).ok()?;
    let last = monitoring.backups.iter().rfind(|backup| backup.scheduled);
    Some(Due {
        key: "backup".to_owned(),
        name: "backup".to_owned(),
        at_ms: last.map_or(schedule.since_ms, |last| last.at_ms.saturating_add(every_ms)),
        renewal: Renewal::Automatic { every_ms },
        what: time::every(every_ms) + if schedule.error.is_empty() { "" } else { "; the last backup failed" },
        short_what: None,
        command: "wardroom backup create".to_owned(),
        about: About::Backups,
    })
}

fn of_certificates(view: &ClusterView) -> impl Iterator<Item = Due> {
    let root_ends_ms = view.cluster.as_ref().map(|cluster| cluster.root_not_after_ms).filter(|at_ms| *at_ms > 0);
    let root = root_ends_ms.map(|at_ms| Due {
        command: "wardroom swarm ca --rotate".to_owned(),
        ..by_person("root".to_owned(), "root certificate".to_owned(), at_ms, "it expires", About::Keys)
    });
    let nodes = || view.nodes.values().filter(|node| !node.has_left() && !node.runner);
    let first_ms = nodes().map(|node| node.certificate_not_after_ms).filter(|at_ms| *at_ms > 0).min();
    let of_nodes = first_ms.filter(|_| Capabilities::of(view).reports_certificate_expiry).map(|at_ms| Due {
        key: "nodes".to_owned(),
        name: format::count(nodes().count(), "node certificate"),
        at_ms,
        renewal: Renewal::Automatic { every_ms: 0 },
        what: "each node renews its certificate before it expires".to_owned(),
        short_what: Some("each node renews its certificate"),
        command: String::new(),
        about: About::Keys,
    });
    root.into_iter().chain(of_nodes)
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
        let listed: Vec<String> = calendar.items.iter().map(|due| format!("{}: {}", due.name, due.what)).collect();
        let by_person = ["typed: v1 reaches its maximum age", "copied: v1 reaches its maximum age"];
        assert_eq!(listed, [by_person, ["generated: every minute", "login: every 2 minutes, by pg"]].concat());
        assert_eq!(calendar.undated, 1);
    }

    #[test]
    fn of_many_secrets_the_first_to_be_due_are_listed() {
        let secrets = (1..=500).map(|number| secret(&format!("s{number}"), 1_000 - number, None)).collect();
        let calendar = calendar(&ClusterView { secrets, ..ClusterView::default() });
        assert_eq!((calendar.items.len(), calendar.later), (SECRETS_LISTED, 300));
        assert_eq!((calendar.items[0].name.as_str(), calendar.items[199].name.as_str()), ("s500", "s301"));
    }
}
