//! Lays out the diagram in the plan for a change of grants. Each grant is one row, called a route, in which horizontal
//! lines (wires) connect the secret, the service, the file name and the workers.

use wardroom_api::v1::Grant;
use wardroom_view::format;
use wardroom_view::plan_text::{GrantEdit, Route, RouteChange, grants};

use super::granted_secret;
use crate::model::{Model, OperationPage};
use crate::operations::catalog::edit_config::is_config;
use crate::screens::parts::layout::rows_that_fit;
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, bad, dim, heading, plain, strong, styled};

/// The most lines that the diagram spends on grants that the operation does not change.
const MAX_UNCHANGED_LINES: usize = 12;
/// The minimum width of the horizontal line between two columns in the diagram of grants, with the spaces around it.
const WIRE_WIDTH: usize = 5;
/// The extra width of the line after a secret's name, for the `┬` at which it splits into one line for each grant.
const JUNCTION_WIDTH: usize = 1;
/// The width of `┬── `, which ends the line from a secret's name to its first service in the diagram of grants.
const BRANCH_WIDTH: usize = 4;
/// The minimum width of the diagram's last column, which shows the workers and a note such as `taken away`.
const MIN_WORKERS_WIDTH: usize = "12 workers  taken away".len();

/// The column widths of the diagram of grants. Each includes the horizontal line that leads to the next column.
struct Columns {
    secret: usize,
    service: usize,
    file: usize,
    workers: usize,
}

impl Columns {
    /// Chooses column widths that fit into `width`. Returns `None` if the names are too long for that.
    fn fit(routes: &[Route], width: usize) -> Option<Self> {
        let secret_label_width = max_width(routes, |route| secret_label(route).width()).max("SECRET".len());
        let secret = secret_label_width + JUNCTION_WIDTH + WIRE_WIDTH;
        let service = max_width(routes, |route| plain(&route.service).width()).max("SERVICE".len()) + WIRE_WIDTH;
        let file = max_width(routes, |route| plain(file_label(route)).width()).max("FILE".len()) + WIRE_WIDTH;
        // The wires grow with the room, but leave most of it to the names of the workers.
        let stretch = width.checked_sub(secret + service + file + MIN_WORKERS_WIDTH)? / 5;
        let [secret, service, file] = [secret, service, file].map(|width| width + stretch);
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

/// While no service is chosen for a secret, returns the routes that choosing the highlighted one would give.
pub fn preview(model: &Model, page: &OperationPage) -> Vec<Route> {
    let form = &page.page.form;
    let (Some(secret), Some(services)) = (granted_secret(model, page), form.focused_list()) else { return Vec::new() };
    let item = &services.items[services.cursor];
    if is_config(secret) || services.has_no_match() || !services.chosen_labels().is_empty() {
        return Vec::new();
    }
    let grant = Grant { secret_id: secret.id.clone(), ..Grant::default() };
    let edit = GrantEdit { service: item.label.clone(), grant, is_added: true, step_subject: String::new() };
    let mut routes = grants::routes(&[edit], &model.cluster);
    routes.retain(|route| route.change == RouteChange::Unchanged || !item.is_granted);
    routes
}

/// Returns the diagram with as many of the unchanged grants as fit into `height` lines.
pub fn fit(routes: &[Route], width: usize, height: usize) -> Vec<Text> {
    let is_long = routes.len() >= height.min(MAX_UNCHANGED_LINES);
    let routes = if is_long { &grants::fold_stacks(routes) } else { routes };
    let mut diagrams = (1..=MAX_UNCHANGED_LINES).rev().map(|max_unchanged| lines(routes, width, max_unchanged));
    let changed = &routes[routes.iter().take_while(|route| route.change == RouteChange::Unchanged).count()..];
    diagrams.find(|lines| lines.len() <= height).unwrap_or_else(|| lines(changed, width, 0))
}

/// Returns the lines of the diagram of grants, with one route for each grant. Unchanged routes must come first. If any
/// route is unchanged, all routes must be for the same secret.
///
/// If the diagram does not fit into `width`, the names go on lines of their own. Cutting them is not an option,
/// because the user must be able to read the affected names in full.
fn lines(routes: &[Route], width: usize, max_unchanged: usize) -> Vec<Text> {
    if routes.is_empty() {
        return Vec::new();
    }
    let unchanged_count = routes.iter().filter(|route| route.change == RouteChange::Unchanged).count();
    let mut routes = routes.to_vec();
    let hidden = rows_that_fit(unchanged_count, max_unchanged)..unchanged_count;
    if !hidden.is_empty() {
        let more = if hidden.start == 0 { "" } else { " more" };
        let summary = grants::fold(&routes[hidden.clone()], |count| format!("{count}{more} services"));
        routes.splice(hidden, [summary]);
    }
    let by_secret = routes.chunk_by(|a, b| a.secret == b.secret);
    let Some(columns) = Columns::fit(&routes, width) else {
        return by_secret.flat_map(|routes| tree(routes, width)).collect();
    };

    let mut lines = vec![
        heading("SECRET").padded(columns.secret)
            + heading("SERVICE").padded(columns.service)
            + heading("FILE").padded(columns.file)
            + heading("WORKERS"),
    ];
    for group in by_secret {
        for (index, route) in group.iter().enumerate() {
            lines.push(secret_column(route, index, group.len(), &columns) + other_columns(route, &columns));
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
    with_wire(styled(&route.service, name_tone(route)), columns.service, route)
        + with_wire(styled(file_label(route), name_tone(route)), columns.file, route)
        + workers(route, columns.workers)
}

fn name_tone(route: &Route) -> Tone {
    match route.change {
        RouteChange::Unchanged => Tone::Dim,
        RouteChange::Removed => Tone::Plain,
        RouteChange::Added => Tone::Strong,
    }
}

/// The workers of a grant, or their number if the names do not fit, and a note if the grant is added or removed.
fn workers(route: &Route, width: usize) -> Text {
    let note = match route.change {
        RouteChange::Unchanged => Text::default(),
        RouteChange::Removed => bad("  taken away"),
        RouteChange::Added => accent("  new"),
    };
    let hostnames = route.workers.join(", ");
    let workers = if hostnames.is_empty() {
        dim("none yet")
    } else if hostnames.len() + note.width() <= width && route.service_count == 1 {
        styled(hostnames, if route.change == RouteChange::Unchanged { Tone::Dim } else { Tone::Plain })
    } else {
        dim(format::count(route.workers.len(), "worker"))
    };
    workers + note
}

/// Draws a secret, and below it a branch for each of its grants. This is for names that are too long for the columns.
fn tree(routes: &[Route], width: usize) -> Vec<Text> {
    let mut lines = vec![secret_label(&routes[0])];
    let name_width = max_width(routes, |route| plain(&route.service).width()) + WIRE_WIDTH;
    for (index, route) in routes.iter().enumerate() {
        let branch = if index + 1 == routes.len() { symbol::LAST_BRANCH } else { symbol::BRANCH };
        let start = styled(format!("  {branch}"), wire_tone(route));
        let name = styled(&route.service, name_tone(route));
        let rest = width.saturating_sub(start.width() + name_width);
        lines.push(if rest >= MIN_WORKERS_WIDTH {
            start + with_wire(name, name_width, route) + workers(route, rest)
        } else {
            start + name + " ".into() + workers(route, 0)
        });
        if route.change != RouteChange::Unchanged && file_label(route) != route.secret {
            lines.push(dim(format!("       as {}", file_label(route))));
        }
    }
    lines
}
