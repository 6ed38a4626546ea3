//! Describes the list of the sources.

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
use crate::rows::details::{Details, Facts, labelled};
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
        Binding::change("edit", &[char_key('e')], OperationId::ReplaceLogin)
            .bar("edit")
            .help("change the credentials or the address"),
        Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveSource)
            .bar("remove")
            .help("remove a source that no secret uses"),
    ],
    ..Description::new(table)
};

const CHECKS_SHOWN: usize = 36;
const FOLLOWERS_SHOWN: usize = 20;
/// A version that is created so soon after a check has come with it.
const SAME_CHECK_MS: i64 = 60_000;

fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    for (id, entry) in model.secrets.iter() {
        let Origin::Source(follow) = &entry.origin else { continue };
        let source = follow.from.split(':').next().unwrap_or_default();
        let followers = screen_cache.followers.entry(source.to_lowercase()).or_default();
        followers.ids.push(id.clone());
        // The source is not asked for a revoked secret.
        if follow.every_ms > 0 && entry.version > 0 {
            followers.every_ms = followers.every_ms.into_iter().chain(i64::try_from(follow.every_ms).ok()).min();
        }
        if let Some((at_ms, Renewal::Automatic { .. })) = entry.due {
            followers.next_value_ms = followers.next_value_ms.into_iter().chain([at_ms]).min();
        }
    }
}

/// The ids of the secrets that follow the source.
pub fn followers<'a>(model: &'a Model, source: &Source<'_>) -> &'a [String] {
    model.screen_cache.followers.get(&source.name().to_lowercase()).map_or(&[], |followers| &followers.ids)
}

/// When the leader asks the source again. Empty if no secret follows it.
pub fn next_sync(model: &Model, source: &Source<'_>) -> Text {
    let Some(followers) = model.screen_cache.followers.get(&source.name().to_lowercase()) else {
        return Text::default();
    };
    match (followers.every_ms, followers.next_value_ms) {
        (Some(_), _) if source.error().is_some() => warning("as soon as the source answers again"),
        (Some(every_ms), _) => {
            // Each secret has its own times, which only the leader knows.
            let when = match source.checks.last().map(|last| last.at_ms.saturating_add(every_ms)) {
                Some(at_ms) if at_ms > model.now_ms => format!("by {}", time::clock_or_day(model.now_ms, at_ms)),
                _ => format!("within {}", time::long(every_ms)),
            };
            plain(when) + dim(format!(", {}", time::every(every_ms)))
        }
        (None, Some(at_ms)) if at_ms <= model.now_ms => plain("due now"),
        (None, Some(at_ms)) => plain(time::relative(model.now_ms, at_ms)) + dim(", for a new value"),
        (None, None) => dim("when one of its secrets is rotated"),
    }
}

fn state(model: &Model, source: &Source<'_>) -> Text {
    let failed = |text: String| warning(format!("{} {text}", symbol::WARNING));
    match (source.error(), source.failing_since_ms(), source.checks.last()) {
        (Some(_), Some(since_ms), _) => failed(format!("failing since {}", time::clock_or_day(model.now_ms, since_ms))),
        (Some(_), None, _) => failed("credentials failing".to_owned()),
        (None, _, Some(last)) => {
            good(symbol::GOOD) + plain(format!(" responded {}", time::clock_or_day(model.now_ms, last.at_ms)))
        }
        // Credentials are stored only after a manager has tested them.
        (None, _, None) => {
            let stored_ms = secrets::created_at_ms(source.credentials);
            dim(format!("{} last tested {}", symbol::WAITING, time::clock_or_day(model.now_ms, stored_ms)))
        }
    }
}

fn table<'a>(model: &'a Model) -> Table<'a> {
    let row = |source: &Source<'a>| {
        Row::new(&source.credentials.id, source.name())
            .at(source.credentials.created_at_ms)
            .problem(source.error().is_some())
    };
    let (columns, cells) = Columns::<Source<'a>>::new()
        .with(Column::new("SOURCE"), |source| plain(source.name()))
        .with(Column::new("KIND").optional(1), |source| plain(kind_name(source.kind())))
        .with(Column::new("ADDRESS").optional(3), |source| {
            if source.address().is_empty() {
                dim(if source.has_login() { "-" } else { "in the cluster" })
            } else {
                plain(source.address())
            }
        })
        .with(Column::new("STATE"), |source| state(model, source))
        .with(Column::new("SECRETS").right_aligned(), |source| {
            let followers = followers(model, source).len();
            plain(format::number(followers)).by_number(followers)
        })
        .with(Column::new("EXPIRES").optional(2), |source| match source.credentials_expire_at_ms() {
            Some(at_ms) => plain(time::relative(model.now_ms, at_ms)).by_time(at_ms),
            None if source.has_login() => dim("unknown").into(),
            None => dim("no credentials").into(),
        })
        .split();
    Table::of(columns, Source::all(&model.cluster), row, cells)
        .or_empty("no sources yet: press n to add Vault, AWS, Azure, a database or a CA")
}

/// One bar for each check, oldest first, and a sentence that counts them in the same colours.
fn checks(model: &Model, source: &Source<'_>, followers: &[&Secret]) -> Text {
    let shown = &source.checks[source.checks.len().saturating_sub(CHECKS_SHOWN)..];
    let Some(first) = shown.first() else {
        return dim("none recorded yet; press t to test the source");
    };
    let [low, .., middle, _, _, _, high] = symbol::LEVELS.map(String::from);
    let brought_value = |check: &SourceCheck| {
        let mut versions = followers.iter().flat_map(|secret| &secret.versions);
        versions.any(|version| (0..SAME_CHECK_MS).contains(&(version.created_at_ms - check.at_ms)))
    };
    let mut bars = Text::default();
    let mut failed = 0_usize;
    let mut new_values = 0_usize;
    for check in shown {
        if !check.error.is_empty() {
            failed += 1;
            bars = bars + warning(&middle);
        } else if brought_value(check) {
            new_values += 1;
            bars = bars + accent(&high);
        } else {
            bars = bars + good(&low);
        }
    }
    let since = time::clock_or_day(model.now_ms, first.at_ms);
    let mut text = bars + dim(format!("  {} since {since}", format::count(shown.len(), "check")));
    if new_values > 0 {
        text = text + dim(", ") + accent(format!("{new_values} with a new value"));
    }
    if failed > 0 {
        text = text + dim(", ") + warning(format!("{failed} failed"));
    }
    text
}

/// Where a secret's value is at its source.
pub fn path(secret: &Secret) -> &str {
    sources::followed(secret).and_then(|follow| follow.from.split_once(':')).map_or("", |(_, path)| path)
}

/// The first of the secrets that follow the source, by name.
pub fn first_followers<'a>(model: &'a Model, source: &Source<'_>) -> Vec<&'a Secret> {
    let first = followers(model, source).iter().take(FOLLOWERS_SHOWN);
    first.filter_map(|id| model.cluster.secrets.get(id)).collect()
}

/// Why the source fails, or one of these secrets. Empty if none does.
pub fn cause<'a>(source: &Source<'a>, followers: &[&'a Secret]) -> &'a str {
    let mut of_secrets = followers.iter().map(|secret| secret.schedule_error.as_str());
    source.error().or_else(|| of_secrets.find(|error| !error.is_empty())).unwrap_or_default()
}

/// `kv/shop#stripe -> stripe_key v2 -> api`.
fn way(model: &Model, secret: &Secret) -> Text {
    let arrow = || line(format!(" {} ", symbol::TO));
    let readers = model.states.readers(&secret.id);
    let end = match secret.schedule_error.as_str() {
        "" => dim(format!("   changed {}", time::clock_or_day(model.now_ms, secrets::created_at_ms(secret)))),
        _ => warning(format!("   {} keeps its last value", symbol::WARNING)),
    };
    let readers = if readers.is_empty() { dim("nobody") } else { plain(readers) };
    plain(path(secret)) + arrow() + plain(format!("{} v{}", secret.name, secret.current)) + arrow() + readers + end
}

/// What the source's row has no room for.
pub fn facts(model: &Model, source: &Source<'_>, followers: &[&Secret]) -> Facts<'static> {
    let stored = source.credentials.current_version().map_or_else(String::new, |version| {
        format!(
            "stored on {} by {}",
            time::date(version.created_at_ms),
            history::who(&model.cluster, &version.created_by)
        )
    });
    vec![
        // The state says all about a single check.
        ("checks", if source.checks.len() == 1 { Text::default() } else { checks(model, source, followers) }),
        ("address", plain(source.address())),
        ("next to expire", next_to_expire(model, followers)),
        (if source.has_login() { "credentials" } else { "settings" }, plain(stored)),
    ]
}

fn next_to_expire(model: &Model, followers: &[&Secret]) -> Text {
    match followers.iter().filter_map(|secret| Some((secrets::ends_at_ms(secret)?, &secret.name))).min() {
        Some((at_ms, name)) => plain(format!("{name}, {}", time::relative(model.now_ms, at_ms))),
        None => Text::default(),
    }
}

fn details(model: &Model, source: &Source<'_>) -> Details {
    let all = followers(model, source);
    let shown = first_followers(model, source);
    let mut facts = vec![
        ("state", state(model, source)),
        ("cause", warning(cause(source, &shown))),
        ("next sync", next_sync(model, source)),
    ];
    facts.extend(self::facts(model, source, &shown));
    let none =
        all.is_empty().then(|| dim("none yet: press i to import secrets, or choose this source for a new secret"));
    let more = (all.len() > shown.len()).then(|| dim(format!("and {} more", format::number(all.len() - shown.len()))));
    facts.extend(labelled("secrets", shown.iter().map(|secret| way(model, secret)).chain(more).chain(none)));
    Details::new(source.name(), facts)
}
