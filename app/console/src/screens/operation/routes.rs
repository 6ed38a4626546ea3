//! Lays out the diagram for a change of grants. Each grant is one line, on which wires connect its secret, its service,
//! its file and its workers.

use wardroom_view::format;
use wardroom_view::plan_text::{Route, RouteChange};

use crate::screens::parts::layout::rows_that_fit;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, bad, dim, heading, names, plain, strong, styled};

/// The maximum number of lines for the grants that do not change.
const MAX_UNCHANGED_LINES: usize = 3;
/// The minimum width of a wire between two columns, including the spaces around it.
const WIRE_WIDTH: usize = 5;
/// The minimum width for the workers and the note after them.
const MIN_WORKERS_WIDTH: usize = "12 workers  taken away".len();
/// If space is short, the names of services with unchanged grants are shortened, but not below this width.
const MIN_SHORTENED_NAME_WIDTH: usize = 16;

/// The widths of the columns, each including the wire that follows it.
struct Columns {
    secret: usize,
    service: usize,
    /// 0 if the column is left out. That is only done if every file has the name of its secret.
    file: usize,
    workers: usize,
}

impl Columns {
    /// Fits the columns into `width`. If necessary, first shortens the names of services whose grants do not change,
    /// and then leaves out the files. Returns `None` if that is not enough.
    fn fit(routes: &[Route], width: usize) -> Option<Self> {
        let secret = max_width(routes, |route| secret_label(route).width()).max("SECRET".len()) + WIRE_WIDTH + 1;
        let mut service = max_width(routes, |route| route.service.len()).max("SERVICE".len()) + WIRE_WIDTH;
        let mut file = max_width(routes, |route| plain(file_label(route)).width()).max("FILE".len()) + WIRE_WIDTH;
        let available_width = width.checked_sub(secret + MIN_WORKERS_WIDTH)?;

        if service + file > available_width {
            let changed_routes = routes.iter().filter(|route| route.change != RouteChange::Unchanged);
            let longest_changed_name = changed_routes.map(|route| route.service.len()).max().unwrap_or(0);
            service = service.min(longest_changed_name.max(MIN_SHORTENED_NAME_WIDTH) + WIRE_WIDTH);
        }
        if service + file > available_width && routes.iter().all(|route| file_label(route) == route.secret) {
            file = 0;
        }
        if service + file > available_width {
            return None;
        }
        Some(Self { secret, service, file, workers: width - secret - service - file })
    }

    /// The column of the vertical line from which the branches of a secret's grants start.
    fn stem_x(&self) -> usize {
        self.secret - WIRE_WIDTH + 1
    }
}

fn max_width(routes: &[Route], width_of: fn(&Route) -> usize) -> usize {
    routes.iter().map(width_of).max().unwrap_or(0)
}

fn file_label(route: &Route) -> String {
    if route.pinned == 0 { route.target.clone() } else { format!("{}, pinned to v{}", route.target, route.pinned) }
}

/// The lines of the diagram. `routes` must start with the grants that do not change. If the diagram does not fit, the
/// changes are described in words instead, because the user must be able to read their names in full.
pub fn lines(routes: &[Route], width: usize) -> Vec<Text> {
    if routes.is_empty() {
        return Vec::new();
    }
    let unchanged_count = routes.iter().filter(|route| route.change == RouteChange::Unchanged).count();
    let hidden_count = unchanged_count - rows_that_fit(unchanged_count, MAX_UNCHANGED_LINES);
    let visible_routes = &routes[hidden_count..];
    let Some(columns) = Columns::fit(visible_routes, width) else {
        return routes[unchanged_count..].iter().flat_map(describe_in_words).collect();
    };

    let mut lines = vec![
        heading("SECRET").padded(columns.secret)
            + heading("SERVICE").padded(columns.service)
            + heading(if columns.file == 0 { "" } else { "FILE" }).padded(columns.file)
            + heading("WORKERS"),
    ];
    for group in visible_routes.chunk_by(|a, b| a.secret == b.secret) {
        for (index, route) in group.iter().enumerate() {
            lines.push(secret_column(route, index, group.len(), &columns) + other_columns(route, &columns));
            if index == 0 && hidden_count > 0 {
                let branch = plain("").padded(columns.stem_x()) + styled(symbol::BRANCH, Tone::Line);
                lines.push(branch.padded(columns.secret) + dim(format!("{} more", format::number(hidden_count))));
            }
        }
    }
    lines
}

fn secret_label(route: &Route) -> Text {
    let version = if route.version == 0 { String::new() } else { format!(" v{}", route.version) };
    strong(&route.secret) + plain(version)
}

fn wire_tone(route: &Route) -> Tone {
    match route.change {
        RouteChange::Unchanged => Tone::Line,
        RouteChange::Removed => Tone::Bad,
        RouteChange::Added => Tone::Accent,
    }
}

/// The text, followed by a wire that fills the rest of its column. The wire of a removed grant is dashed.
fn with_wire(text: Text, column_width: usize, route: &Route) -> Text {
    const SPACES_AROUND_WIRE: usize = 2;

    let glyph = if route.change == RouteChange::Removed { symbol::BROKEN_RULE } else { symbol::RULE };
    let wire = glyph.to_string().repeat(column_width.saturating_sub(text.width() + SPACES_AROUND_WIRE));
    text + styled(format!(" {wire} "), wire_tone(route))
}

/// The first column for the grant with this index among the `grant_count` grants of a secret. The first grant has the
/// name of the secret, and the others branch off below it.
fn secret_column(route: &Route, index: usize, grant_count: usize, columns: &Columns) -> Text {
    let rule = symbol::RULE;
    if index > 0 {
        let branch = if index + 1 == grant_count { symbol::LAST_BRANCH } else { symbol::BRANCH };
        return plain("").padded(columns.stem_x()) + styled(format!("{}{rule} ", branch.trim_end()), wire_tone(route));
    }
    let label = secret_label(route);
    if grant_count == 1 {
        return with_wire(label, columns.secret, route);
    }
    let wire = rule.to_string().repeat(columns.secret - WIRE_WIDTH - label.width());
    label + styled(format!(" {wire}{}{rule}{rule} ", symbol::BRANCH_DOWN), Tone::Line)
}

/// The service, the file and the workers of a grant, and a note if the grant is added or removed.
fn other_columns(route: &Route, columns: &Columns) -> Text {
    let (name_tone, note) = match route.change {
        RouteChange::Unchanged => (Tone::Dim, Text::default()),
        RouteChange::Removed => (Tone::Plain, bad("  taken away")),
        RouteChange::Added => (Tone::Strong, accent("  new")),
    };
    let service = styled(names::shortened(&route.service, columns.service - WIRE_WIDTH), name_tone);
    let file = match columns.file {
        0 => Text::default(),
        width => with_wire(styled(file_label(route), name_tone), width, route),
    };

    let hostnames = route.workers.join(", ");
    let workers = if hostnames.is_empty() {
        dim("none yet")
    } else if hostnames.len() <= columns.workers - note.width() {
        styled(hostnames, if route.change == RouteChange::Unchanged { Tone::Dim } else { Tone::Plain })
    } else {
        dim(format::count(route.workers.len(), "worker"))
    };
    with_wire(service, columns.service, route) + file + workers + note
}

/// Two lines for an added or removed grant: the secret with its file, and the service that gets or loses it.
fn describe_in_words(route: &Route) -> [Text; 2] {
    let file_name = file_label(route);
    let file_note = if file_name == route.secret { String::new() } else { format!(", as {file_name}") };
    let direction = if route.change == RouteChange::Added { "to" } else { "from" };
    let tone = wire_tone(route);
    let branch = styled(format!("  {}", symbol::LAST_BRANCH), tone) + styled(format!("{direction} "), tone);
    [secret_label(route) + dim(file_note), branch + strong(&route.service)]
}
