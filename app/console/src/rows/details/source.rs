//! Lists the facts about a source: its checks, the cause of a failure, and the way from its paths to the services.

use wardroom_api::v1::{Secret, SourceCheck};
use wardroom_view::order::Natural;
use wardroom_view::sources::{self, Source};
use wardroom_view::{format, history, secrets, time};

use super::{Details, labelled};
use crate::model::Model;
use crate::rows::lists::secrets::sources::{followers, state};
use crate::theme::sign;
use crate::widgets::{Text, accent, dim, good, line, plain, warning};

const CHECKS_SHOWN: usize = 36;
const FOLLOWERS_SHOWN: usize = 20;
/// A version that is created so soon after a check has come with it.
const SAME_CHECK_MS: i64 = 60_000;

/// One sign for each check, oldest first.
fn checks(model: &Model, source: &Source<'_>, followers: &[&Secret]) -> Text {
    let shown = &source.checks[source.checks.len().saturating_sub(CHECKS_SHOWN)..];
    let Some(first) = shown.first() else {
        return dim("none since it was stored or the managers started; t tests it now");
    };
    let [low, .., middle, _, _, _, high] = sign::LEVELS.map(String::from);
    let brought_value = |check: &SourceCheck| {
        let mut versions = followers.iter().flat_map(|secret| &secret.versions);
        versions.any(|version| (0..SAME_CHECK_MS).contains(&(version.created_at_ms - check.at_ms)))
    };
    let sign = |check: &&SourceCheck| match () {
        () if !check.error.is_empty() => warning(&middle),
        () if brought_value(check) => accent(&high),
        () => good(&low),
    };
    let since = dim(format!("  since {}   ", time::clock_or_day(model.now_ms, first.at_ms)));
    let legend = accent(&high) + dim(" a new value  ") + warning(&middle) + dim(" failed");
    shown.iter().map(sign).fold(Text::default(), |all, sign| all + sign) + since + legend
}

/// `kv/shop#stripe -> stripe_key v2 -> api`.
fn way(model: &Model, secret: &Secret) -> Text {
    let path = sources::followed(secret).and_then(|follow| follow.from.split_once(':')).map_or("", |(_, path)| path);
    let arrow = || line(format!(" {} ", sign::TO));
    let readers = model.states.readers(&secret.id);
    let end = match secret.schedule_error.as_str() {
        "" => dim(format!("   changed {}", time::clock_or_day(model.now_ms, secrets::created_at_ms(secret)))),
        _ => warning(format!("   {} keeps its last value", sign::WARNING)),
    };
    let readers = if readers.is_empty() { dim("nobody") } else { plain(readers) };
    plain(path) + arrow() + plain(format!("{} v{}", secret.name, secret.current)) + arrow() + readers + end
}

pub fn details(model: &Model, source: &Source<'_>) -> Details {
    let all = followers(model, source);
    let shown = all.iter().take(FOLLOWERS_SHOWN).filter_map(|id| model.cluster.secrets.get(id));
    let mut shown: Vec<&Secret> = shown.collect();
    shown.sort_by_key(|secret| Natural(&secret.name));
    let of_secret = || shown.iter().map(|secret| secret.schedule_error.as_str()).find(|error| !error.is_empty());
    let stored = source.login.current_version().map_or_else(String::new, |version| {
        format!(
            "stored on {} by {}",
            time::date(version.created_at_ms),
            history::who(&model.cluster, &version.created_by)
        )
    });
    let mut facts = vec![
        ("state", state(model, source)),
        ("cause", warning(source.error().or_else(of_secret).unwrap_or_default())),
        ("checks", checks(model, source, &shown)),
        ("address", plain(source.address())),
        (if source.has_login() { "login" } else { "settings" }, plain(stored)),
    ];
    let none = all.is_empty().then(|| dim("none yet: i imports some, and a new secret can have its value from here"));
    let more = (all.len() > shown.len()).then(|| dim(format!("and {} more", format::number(all.len() - shown.len()))));
    facts.extend(labelled("secrets", shown.iter().map(|secret| way(model, secret)).chain(more).chain(none)));
    Details::new(source.name(), facts)
}
