//! Describes the list of sources, which are external systems such as Vault or a database from which secrets get their
//! values. A secret that does so is said to follow its source.

use wardroom_api::v1::{Secret, SourceCheck};
use wardroom_view::due::Renewal;
use wardroom_view::sources::{self, Source};
use wardroom_view::{format, history, secrets, time};

use crate::input::{char_key, ctrl};
use crate::model::screen_cache::ScreenCache;
use crate::model::secret_order::Origin;
use crate::model::{Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::operations::catalog::sources::kind_name;
use crate::rows::binding::{Action, Binding, ENTER};
use crate::rows::details::{Details, Properties, labelled};
use crate::rows::{Columns, Description, Destination, Row, Table};
use crate::theme::symbol;
use crate::widgets::{Column, Text, accent, dim, good, line, plain, warning};

pub static SOURCES: Description = Description {
    tabs: &[Tab::new(4, "Sources", ScreenId::Sources).noun("source").requires(|cluster| cluster.has_sources)],
    gather,
    select: |model, row| {
        row.source = model.cluster.sources.get(row.key).map(|credentials| Source::new(&model.cluster, credentials));
        row.name = row.source.as_ref().map(Source::name);
    },
    details: |model, row| Some(details(model, row.source.as_ref()?)),
    open: |_, row| Some(Destination::Filtered(ScreenId::Secrets, format!("source=={}", row.name?))),
    audit_name: |_, row| Some(row.source.as_ref()?.credentials.name.clone()),
    actions: &[
        Binding::new("open", ENTER, Action::Open).bar("its secrets").help("list the secrets synced from this source"),
        Binding::change("new", &[char_key('n')], OperationId::AddSource).bar("new").help("add a source"),
        Binding::new("test", &[char_key('t')], Action::Test)
            .bar("test")
            .help("have a manager test the source's credentials now"),
        Binding::change("import", &[char_key('i')], OperationId::ImportFromSource)
            .bar("import")
            .help("create a secret for each value under a path"),
        Binding::change("edit", &[char_key('e')], OperationId::ReplaceCredentials)
            .bar("edit")
            .help("change the credentials or the address"),
        Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveSource)
            .bar("remove")
            .help("remove a source that no secret uses"),
    ],
    ..Description::new(table)
};

/// The details of an external source have a bar chart of its recent checks for new values, with at most this many bars.
const MAX_CHECKS: usize = 36;
/// The maximum number of secrets that the details of a source list.
const SECRETS_LISTED_MAX: usize = 20;
/// If a secret gets a new version within this time after its source was checked, the console assumes that the check
/// fetched that version.
const SAME_CHECK_MS: i64 = 60_000;

/// For each external source, such as Vault, caches which secrets get their values from it, the shortest interval at
/// which it is polled, and when the next of those secrets is due for automatic renewal.
fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    for (id, entry) in model.secrets.iter() {
        let Origin::Source(follow) = &entry.origin else { continue };
        // `from` has the form `SOURCE:PATH`.
        let source_name = follow.from.split(':').next().unwrap_or_default();
        let sourced_secrets = screen_cache.secrets_by_source.entry(source_name.to_lowercase()).or_default();
        sourced_secrets.ids.push(id.clone());

        // The leader does not query the source for a revoked secret, whose current version is 0.
        let is_polled = follow.every_ms > 0 && entry.version > 0;
        if is_polled && let Ok(every_ms) = i64::try_from(follow.every_ms) {
            keep_minimum(&mut sourced_secrets.every_ms, every_ms);
        }
        if let Some((at_ms, Renewal::Automatic { .. })) = entry.due {
            keep_minimum(&mut sourced_secrets.next_value_ms, at_ms);
        }
    }
}

fn keep_minimum(minimum: &mut Option<i64>, value: i64) {
    if minimum.is_none_or(|current| value < current) {
        *minimum = Some(value);
    }
}

/// Returns the ids of the secrets that get their values from this source.
pub fn sourced_secret_ids<'a>(model: &'a Model, source: &Source<'_>) -> &'a [String] {
    match model.screen_cache.secrets_by_source.get(&source.name().to_lowercase()) {
        Some(sourced_secrets) => &sourced_secrets.ids,
        None => &[],
    }
}

/// Says when the leader will query the source again. The text is empty if no secret gets its value from the source.
pub fn next_sync(model: &Model, source: &Source<'_>) -> Text {
    let Some(sourced_secrets) = model.screen_cache.secrets_by_source.get(&source.name().to_lowercase()) else {
        return Text::default();
    };
    if let Some(every_ms) = sourced_secrets.every_ms {
        return next_poll(model, source, every_ms);
    }
    match sourced_secrets.next_value_ms {
        Some(at_ms) if at_ms <= model.now_ms => plain("due now"),
        Some(at_ms) => plain(time::relative(model.now_ms, at_ms)) + dim(", for a new value"),
        None => dim("when one of its secrets is rotated"),
    }
}

/// Says when a source that is polled every `every_ms` will be polled again. The time is an upper bound, because each
/// secret has its own schedule, which only the leader knows.
fn next_poll(model: &Model, source: &Source<'_>, every_ms: i64) -> Text {
    if source.error().is_some() {
        return warning("as soon as the source answers again");
    }
    let deadline = match source.checks.last().map(|last| last.at_ms.saturating_add(every_ms)) {
        Some(at_ms) if at_ms > model.now_ms => format!("by {}", time::clock_or_day(model.now_ms, at_ms)),
        _ => format!("within {}", time::long_duration(every_ms)),
    };
    plain(deadline) + dim(format!(", {}", time::every(every_ms)))
}

fn state_text(model: &Model, source: &Source<'_>) -> Text {
    if source.error().is_some() {
        let failure = match source.failing_since_ms() {
            Some(since_ms) => format!("failing since {}", time::clock_or_day(model.now_ms, since_ms)),
            None => "credentials failing".to_owned(),
        };
        return warning(format!("{} {failure}", symbol::WARNING));
    }
    if let Some(last_check) = source.checks.last() {
        return good(symbol::GOOD)
            + plain(format!(" responded {}", time::clock_or_day(model.now_ms, last_check.at_ms)));
    }
    // No check is on record. But a manager tests a source's credentials before storing them, so they were last tested
    // when they were stored.
    let stored_ms = secrets::value_created_at_ms(source.credentials);
    dim(format!("{} last tested {}", symbol::WAITING, time::clock_or_day(model.now_ms, stored_ms)))
}

fn source_row<'a>(source: &Source<'a>) -> Row<'a> {
    Row::new(&source.credentials.id, source.name())
        .with_sort_time(source.credentials.created_at_ms)
        .with_problem_flag(source.error().is_some())
}

fn table(model: &Model) -> Table<'_> {
    let (columns, cells) = Columns::<Source<'_>>::new()
        .with(Column::new("SOURCE"), |source| plain(source.name()))
        .with(Column::new("KIND").optional(1), |source| plain(kind_name(source.kind())))
        .with(Column::new("ADDRESS").optional(3), |source| {
            if source.address().is_empty() {
                dim(if source.needs_credentials() { "-" } else { "in the cluster" })
            } else {
                plain(source.address())
            }
        })
        .with(Column::new("STATE"), |source| state_text(model, source))
        .with(Column::new("SECRETS").right_aligned(), |source| {
            let count = sourced_secret_ids(model, source).len();
            plain(format::number(count)).by_number(count)
        })
        .with(Column::new("EXPIRES").optional(2), |source| match source.credentials_expire_at_ms() {
            Some(at_ms) => plain(time::relative(model.now_ms, at_ms)).by_time(at_ms),
            None if source.needs_credentials() => dim("unknown").into(),
            None => dim("no credentials").into(),
        })
        .into_columns_and_cell_builder();
    Table::from_objects(columns, Source::all(&model.cluster), source_row, cells).with_empty_hint(
        "no sources yet",
        'n',
        "to add Vault, AWS, Azure, a database or a CA",
    )
}

/// Draws a small bar chart of the source's recent checks, oldest first, followed by their totals. A bar is low if the
/// check found no change, medium if it failed, and high if it fetched a new value.
fn checks_chart(model: &Model, source: &Source<'_>, sourced_secrets: &[&Secret]) -> Text {
    let recent_checks = &source.checks[source.checks.len().saturating_sub(MAX_CHECKS)..];
    let Some(oldest) = recent_checks.first() else {
        return dim("none recorded yet; press t to test the source");
    };

    let [low, _, _, medium, _, _, _, high] = symbol::LEVELS.map(String::from);
    let mut bars = Text::default();
    let mut failed_count = 0_usize;
    let mut new_value_count = 0_usize;
    for check in recent_checks {
        if !check.error.is_empty() {
            failed_count += 1;
            bars = bars + warning(&medium);
        } else if fetched_new_value(check, sourced_secrets) {
            new_value_count += 1;
            bars = bars + accent(&high);
        } else {
            bars = bars + good(&low);
        }
    }

    let since = time::clock_or_day(model.now_ms, oldest.at_ms);
    let mut text = bars + dim(format!("  {} since {since}", format::count(recent_checks.len(), "check")));
    if new_value_count > 0 {
        text = text + dim(", ") + accent(format!("{new_value_count} with a new value"));
    }
    if failed_count > 0 {
        text = text + dim(", ") + warning(format!("{failed_count} failed"));
    }
    text
}

/// Whether this check of a source seems to have fetched a new value. That is assumed if one of `sourced_secrets`, the
/// source's secrets, got a new version right after the check.
fn fetched_new_value(check: &SourceCheck, sourced_secrets: &[&Secret]) -> bool {
    let mut versions = sourced_secrets.iter().flat_map(|secret| &secret.versions);
    versions.any(|version| (0..SAME_CHECK_MS).contains(&(version.created_at_ms - check.at_ms)))
}

/// Returns the path of the secret's value in its source, or an empty string if the secret follows no source.
pub fn path_in_source(secret: &Secret) -> &str {
    let Some(follow) = sources::external_source_settings(secret) else { return "" };
    let (_source_name, path) = follow.from.split_once(':').unwrap_or_default();
    path
}

/// Returns the first `SECRETS_LISTED_MAX` secrets that get their values from the source, sorted by name.
pub fn first_sourced_secrets<'a>(model: &'a Model, source: &Source<'_>) -> Vec<&'a Secret> {
    let ids = sourced_secret_ids(model, source).iter().take(SECRETS_LISTED_MAX);
    ids.filter_map(|id| model.cluster.secrets.get(id)).collect()
}

/// Returns the error of the source, or else the first error of one of its secrets. It is empty if nothing fails.
pub fn failure_cause<'a>(source: &Source<'a>, sourced_secrets: &[&'a Secret]) -> &'a str {
    if let Some(error) = source.error() {
        return error;
    }
    sourced_secrets
        .iter()
        .map(|secret| secret.schedule_error.as_str())
        .find(|error| !error.is_empty())
        .unwrap_or_default()
}

/// Draws the route of a value from its source to the services, such as `kv/shop#stripe -> stripe_key v2 -> api`.
fn route_line(model: &Model, secret: &Secret) -> Text {
    let arrow = line(format!(" {} ", symbol::TO));
    let version = plain(format!("{} v{}", secret.name, secret.current));
    let service_names = model.states.granted_service_names(&secret.id);
    let services = if service_names.is_empty() { dim("nobody") } else { plain(service_names) };
    let note = if secret.schedule_error.is_empty() {
        dim(format!("   changed {}", time::clock_or_day(model.now_ms, secrets::value_created_at_ms(secret))))
    } else {
        warning(format!("   {} keeps its last value", symbol::WARNING))
    };
    plain(path_in_source(secret)) + arrow.clone() + version + arrow + services + note
}

/// Returns further properties of a source for its details: its recent checks, its address, the next secret to expire,
/// and who stored its credentials.
pub fn source_properties(model: &Model, source: &Source<'_>, sourced_secrets: &[&Secret]) -> Properties<'static> {
    // A single check needs no chart, because the source's state already gives its result.
    let checks = if source.checks.len() == 1 { Text::default() } else { checks_chart(model, source, sourced_secrets) };
    let stored = match source.credentials.current_version() {
        Some(version) => {
            let creator = history::actor_name(&model.cluster, &version.created_by);
            format!("stored on {} by {creator}", time::date_and_time(version.created_at_ms))
        }
        None => String::new(),
    };
    vec![
        ("checks", checks),
        ("address", plain(source.address())),
        ("next to expire", next_to_expire(model, sourced_secrets)),
        (if source.needs_credentials() { "credentials" } else { "settings" }, plain(stored)),
    ]
}

/// Names the secret whose value expires first, and says when.
fn next_to_expire(model: &Model, sourced_secrets: &[&Secret]) -> Text {
    let expiry_dates =
        sourced_secrets.iter().filter_map(|secret| Some((secrets::expires_at_ms(secret)?, &secret.name)));
    match expiry_dates.min() {
        Some((at_ms, name)) => plain(format!("{name}, {}", time::relative(model.now_ms, at_ms))),
        None => Text::default(),
    }
}

fn details(model: &Model, source: &Source<'_>) -> Details {
    let secret_count = sourced_secret_ids(model, source).len();
    let listed_secrets = first_sourced_secrets(model, source);
    let mut secret_lines: Vec<Text> = listed_secrets.iter().map(|secret| route_line(model, secret)).collect();
    if secret_count == 0 {
        secret_lines.push(dim("none yet: press i to import secrets, or choose this source for a new secret"));
    } else if secret_count > listed_secrets.len() {
        secret_lines.push(dim(format!("and {} more", format::number(secret_count - listed_secrets.len()))));
    }

    let mut properties = vec![
        ("state", state_text(model, source)),
        ("cause", warning(failure_cause(source, &listed_secrets))),
        ("next sync", next_sync(model, source)),
    ];
    properties.extend(source_properties(model, source, &listed_secrets));
    properties.extend(labelled("secrets", secret_lines));
    Details::new(source.name(), properties)
}
