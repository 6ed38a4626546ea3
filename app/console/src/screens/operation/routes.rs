//! Lays out the diagram in the plan for a change of grants. Each grant is one row, called a route, in which horizontal
//! lines (wires) connect the secret, the service, the file name and the workers.

use wardroom_view::format;
use wardroom_view::plan_text::{Route, RouteChange};

use crate::screens::parts::layout::rows_that_fit;
use crate::theme::{Tone, symbol};
use crate::widgets::{SafeText, Text, accent, bad, dim, heading, plain, strong, styled};

/// The maximum number of lines that the diagram spends on grants that the operation does not change.
const MAX_UNCHANGED_LINES: usize = 3;
/// The minimum width of the horizontal line between two columns in the diagram of grants, with the spaces around it.
const WIRE_WIDTH: usize = 5;
/// The extra width of the line after a secret's name, for the `┬` at which it splits into one line for each grant.
const JUNCTION_WIDTH: usize = 1;
/// The width of `┬── `, which ends the line from a secret's name to its first service in the diagram of grants.
const BRANCH_WIDTH: usize = 4;
/// The minimum width of the diagram's last column, which shows the workers and a note such as `taken away`.
const MIN_WORKERS_WIDTH: usize = "12 workers  taken away".len();
/// If space is short, the names of services with unchanged grants are shortened, but not below this width.
const MIN_SHORTENED_NAME_WIDTH: usize = 16;

/// The column widths of the diagram of grants. Each includes the horizontal line that leads to the next column.
struct Columns {
    secret: usize,
    service: usize,
    /// The width of the `FILE` column, or 0 if it is omitted to save space. It is omitted only if every file is named
    /// after its secret.
    file: usize,
    workers: usize,
}

impl Columns {
    /// Chooses column widths that fit into `width`. If space is short, it first shortens the names of services whose
    /// grants do not change. Then it omits the `FILE` column by giving it the width 0, provided that the column would
    /// only repeat the secrets' names. Returns `None` if that is not enough.
    fn fit(routes: &[Route], width: usize) -> Option<Self> {
        let secret_label_width = max_width(routes, |route| secret_label(route).width()).max("SECRET".len());
        let secret = secret_label_width + JUNCTION_WIDTH + WIRE_WIDTH;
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

    /// Returns the x offset of the vertical line that connects the rows of a secret with several grants.
    fn junction_x(&self) -> usize {
        self.secret - BRANCH_WIDTH
    }
}

fn max_width(routes: &[Route], width_of: fn(&Route) -> usize) -> usize {
    routes.iter().map(width_of).max().unwrap_or(0)
}

fn file_label(route: &Route) -> String {
    if route.pinned == 0 { route.target.clone() } else { format!("{}, pinned to v{}", route.target, route.pinned) }
}

/// Returns the lines of the diagram of grants, with one route for each grant. Unchanged routes must come first. If any
/// route is unchanged, all routes must be for the same secret.
///
/// If the diagram does not fit into `width`, the changes are described in words instead. Cutting them is not an option,
/// because the user must be able to read the affected names in full.
pub fn lines(routes: &[Route], width: usize) -> Vec<Text> {
    if routes.is_empty() {
        return Vec::new();
    }
    let unchanged_count = routes.iter().filter(|route| route.change == RouteChange::Unchanged).count();
    let hidden_count = unchanged_count - rows_that_fit(unchanged_count, MAX_UNCHANGED_LINES);
    let visible_routes = &routes[hidden_count..];
    let Some(columns) = Columns::fit(visible_routes, width) else {
        let by_file = routes[unchanged_count..].chunk_by(|a, b| a.secret == b.secret && file_label(a) == file_label(b));
        return by_file.flat_map(describe_in_words).collect();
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
                let branch = plain("").padded(columns.junction_x()) + styled(symbol::BRANCH, Tone::Line);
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

/// The colour of a grant's line in the diagram of grants, which shows whether it is added, removed or unchanged.
fn wire_tone(route: &Route) -> Tone {
    match route.change {
        RouteChange::Unchanged => Tone::Line,
        RouteChange::Removed => Tone::Bad,
        RouteChange::Added => Tone::Accent,
    }
}

/// Appends a horizontal line to `text` that fills the rest of its column. The line is dashed if the grant is being
/// removed.
fn with_wire(text: Text, column_width: usize, route: &Route) -> Text {
    const SPACES_AROUND_WIRE: usize = 2;

    let glyph = if route.change == RouteChange::Removed { symbol::BROKEN_RULE } else { symbol::RULE };
    let wire = glyph.to_string().repeat(column_width.saturating_sub(text.width() + SPACES_AROUND_WIRE));
    text + styled(format!(" {wire} "), wire_tone(route))
}

/// Returns the `SECRET` column for one grant, which is number `index` of the secret's `grant_count` grants. The first
/// grant shows the secret's name, and the others show a branch of the line that leads down from it.
fn secret_column(route: &Route, index: usize, grant_count: usize, columns: &Columns) -> Text {
    let rule = symbol::RULE;
    if index > 0 {
        let branch = if index + 1 == grant_count { symbol::LAST_BRANCH } else { symbol::BRANCH };
        return plain("").padded(columns.junction_x())
            + styled(format!("{}{rule} ", branch.trim_end()), wire_tone(route));
    }
    let label = secret_label(route);
    if grant_count == 1 {
        return with_wire(label, columns.secret, route);
    }
    let wire_x = label.width() + " ".len();
    let wire = rule.to_string().repeat(columns.junction_x() - wire_x);
    label + styled(format!(" {wire}{}{rule}{rule} ", symbol::BRANCH_DOWN), Tone::Line)
}

/// The service, the file and the workers of a grant, and a note if the grant is added or removed.
fn other_columns(route: &Route, columns: &Columns) -> Text {
    let (name_tone, note) = match route.change {
        RouteChange::Unchanged => (Tone::Dim, Text::default()),
        RouteChange::Removed => (Tone::Plain, bad("  taken away")),
        RouteChange::Added => (Tone::Strong, accent("  new")),
    };
    let service = styled(SafeText::new(&route.service).cut_middle(columns.service - WIRE_WIDTH), name_tone);
    let has_file_column = columns.file > 0;
    let file = if has_file_column {
        with_wire(styled(file_label(route), name_tone), columns.file, route)
    } else {
        Text::default()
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

/// Describes added or removed grants of the same file: the secret, and below it the services that get or lose it.
fn describe_in_words(routes: &[Route]) -> Vec<Text> {
    let route = &routes[0];
    let file_name = file_label(route);
    let file_note = if file_name == route.secret { String::new() } else { format!(", as {file_name}") };
    let mut lines = vec![secret_label(route) + dim(file_note)];
    for (index, route) in routes.iter().enumerate() {
        let direction = if route.change == RouteChange::Added { "to" } else { "from" };
        let branch = if index + 1 == routes.len() { symbol::LAST_BRANCH } else { symbol::BRANCH };
        lines.push(styled(format!("  {branch}{direction} "), wire_tone(route)) + strong(&route.service));
    }
    lines
}
