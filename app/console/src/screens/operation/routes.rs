//! Draws where the secrets of a change of grants go: secret, service, file and workers, with one line for each grant.

use wardroom_view::format;
use wardroom_view::plan_text::{Route, RouteChange};

use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, bad, dim, heading, names, plain, strong, styled};

/// The most grants that are drawn although they stay as they are.
const STAYING_MAX: usize = 3;
/// The least width of a wire between two columns.
const WIRE: usize = 5;
/// The least room for the workers and the note behind them.
const WORKERS_MIN: usize = "12 workers  taken away".len();
/// The name of a service whose grant stays is shortened to this width, if that of no other one is longer.
const STAYING_NAME: usize = 16;

/// The widths of the columns, each with the wire that follows it.
struct Columns {
    secret: usize,
    service: usize,
    /// 0 if there is no room for files that only repeat the names of their secrets.
    target: usize,
    workers: usize,
}

impl Columns {
    fn fitting(routes: &[Route], width: usize) -> Option<Self> {
        let widest = |of: fn(&Route) -> usize| routes.iter().map(of).max().unwrap_or(0);
        let secret = widest(|route| secret(route).width()).max("SECRET".len()) + WIRE + 1;
        let whole = widest(|route| route.service.len()).max("SERVICE".len()) + WIRE;
        let changed = widest(|route| if route.change == RouteChange::Stays { 0 } else { route.service.len() });
        let short = whole.min(changed.max(STAYING_NAME) + WIRE);
        let files = widest(|route| plain(target(route)).width()).max("FILE".len()) + WIRE;
        let needs_files = routes.iter().any(|route| target(route) != route.secret);
        let tries = [(whole, files), (short, files), (short, if needs_files { files } else { 0 })];
        let (service, target) = tries.into_iter().find(|(a, b)| secret + a + b + WORKERS_MIN <= width)?;
        Some(Self { secret, service, target, workers: width - secret - service - target })
    }
}

fn target(route: &Route) -> String {
    if route.pinned == 0 { route.target.clone() } else { format!("{}, pinned to v{}", route.target, route.pinned) }
}

/// A line that would be cut is put into words instead, because its names decide.
pub fn lines(routes: &[Route], width: usize) -> Vec<Text> {
    if routes.is_empty() {
        return Vec::new();
    }
    let staying = routes.iter().filter(|route| route.change == RouteChange::Stays).count();
    let hidden = if staying > STAYING_MAX { staying - (STAYING_MAX - 1) } else { 0 };
    let shown = &routes[hidden..];
    let Some(columns) = Columns::fitting(shown, width) else {
        return routes[staying..].iter().flat_map(in_words).collect();
    };
    let mut lines = vec![
        heading("SECRET").padded(columns.secret)
            + heading("SERVICE").padded(columns.service)
            + heading(if columns.target == 0 { "" } else { "FILE" }).padded(columns.target)
            + heading("WORKERS"),
    ];
    for group in shown.chunk_by(|a, b| a.secret == b.secret) {
        for (at, route) in group.iter().enumerate() {
            lines.push(branch(route, at, group.len(), columns.secret) + leaf(route, &columns));
            if at == 0 && hidden > 0 {
                let stem = plain("").padded(columns.secret - WIRE + 1) + styled(symbol::BRANCH, Tone::Line);
                lines.push(stem.padded(columns.secret) + dim(format!("{} more", format::number(hidden))));
            }
        }
    }
    lines
}

fn secret(route: &Route) -> Text {
    let version = if route.version == 0 { String::new() } else { format!(" v{}", route.version) };
    strong(&route.secret) + plain(version)
}

fn tone(route: &Route) -> Tone {
    match route.change {
        RouteChange::Stays => Tone::Line,
        RouteChange::TakenAway => Tone::Bad,
        RouteChange::Added => Tone::Accent,
    }
}

/// The text, and a wire from it to the next column.
fn wired(text: Text, width: usize, route: &Route) -> Text {
    let glyph = if route.change == RouteChange::TakenAway { symbol::BROKEN_RULE } else { symbol::RULE };
    let wire = glyph.to_string().repeat(width.saturating_sub(text.width() + 2));
    text + styled(format!(" {wire} "), tone(route))
}

/// The secret on its first line, and the branch to the service on each.
fn branch(route: &Route, at: usize, count: usize, width: usize) -> Text {
    let (down, across) = (symbol::BRANCH_DOWN, symbol::RULE);
    let joint = match at {
        0 if count == 1 => return wired(secret(route), width, route),
        0 => {
            let wire = across.to_string().repeat(width - WIRE - secret(route).width());
            return secret(route) + styled(format!(" {wire}{down}{across}{across} "), Tone::Line);
        }
        _ if at + 1 == count => symbol::LAST_BRANCH,
        _ => symbol::BRANCH,
    };
    plain("").padded(width - WIRE + 1) + styled(format!("{}{across} ", joint.trim_end()), tone(route))
}

fn leaf(route: &Route, columns: &Columns) -> Text {
    let (name_tone, note) = match route.change {
        RouteChange::Stays => (Tone::Dim, Text::default()),
        RouteChange::TakenAway => (Tone::Plain, bad("  taken away")),
        RouteChange::Added => (Tone::Strong, accent("  new")),
    };
    let workers = match route.workers.join(", ") {
        hosts if hosts.is_empty() => dim("none yet"),
        hosts if hosts.len() <= columns.workers - note.width() => {
            styled(hosts, if route.change == RouteChange::Stays { Tone::Dim } else { Tone::Plain })
        }
        _ => dim(format::count(route.workers.len(), "worker")),
    };
    let service = styled(names::shortened(&route.service, columns.service - WIRE), name_tone);
    let file = match columns.target {
        0 => Text::default(),
        width => wired(styled(target(route), name_tone), width, route),
    };
    wired(service, columns.service, route) + file + workers + note
}

fn in_words(route: &Route) -> [Text; 2] {
    let verb = if route.change == RouteChange::Added { "to" } else { "from" };
    let branch = styled(format!("  {}", symbol::LAST_BRANCH), tone(route)) + styled(format!("{verb} "), tone(route));
    let file = if target(route) == route.secret { String::new() } else { format!(", as {}", target(route)) };
    [secret(route) + dim(file), branch + strong(&route.service)]
}
