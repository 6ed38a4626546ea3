//! Defines [`Description`], which tells the console what one list contains and how it behaves.

use wardroom_view::attention::About;

use super::binding::Binding;
use super::details::Details;
use super::{Selection, Table, filtering, selection};
use crate::model::screen_cache::ScreenCache;
use crate::model::{List, ListId, Model, ScreenId, Tab};
use crate::widgets::Text;

/// A function that derives something from the selected row.
type FromRow<T> = fn(&Model, &Selection<'_>) -> Option<T>;

type Remarks = fn(&Model, width: usize) -> Vec<Text>;

/// The content and behaviour of one list. Each list sets the fields that it needs, and takes the defaults for the
/// others from [`Description::new`].
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
pub struct Description {
    /// The tabs that show this list. The user opens a tab with a digit key, or by typing `:` and its name. Empty if the
    /// list only appears as a part of another list's screen.
    pub tabs: &'static [Tab],
    /// Whether the Tab key can move the focus to this list. If not, the user controls it with keys of another list.
    pub is_focusable: bool,
    /// Whether this list keeps showing its selected row while another list has the focus. If not, it shows its first
    /// rows.
    pub keeps_selection: bool,
    /// While this list has the focus, the left and right arrow keys move the selection of the list that is named here.
    pub horizontal_list: Option<ListId>,
    /// The list that `/` filters while this list has the focus. `None` means this list itself.
    pub filter_target: Option<ListId>,
    /// If this list has group headings, the list whose actions and details apply while a heading is selected. For
    /// example, the services are grouped by stack, so their `group_list` is the list of stacks.
    pub group_list: Option<ListId>,
    /// Computes data that the list's cells need, and stores it in the screen cache. It runs when the rows are rebuilt,
    /// so that the work is not repeated for each frame.
    pub gather: fn(&Model, &mut ScreenCache),
    /// Whether the list has to be rebuilt after each new audit record.
    pub follows_records: bool,
    /// Whether the list needs the audit records from before the console was started.
    pub needs_older_records: bool,
    /// Builds the table with the list's columns, rows and cells.
    pub table: fn(&Model) -> Table<'_>,
    /// Sets the list's rows according to its filter and sort order. While the user is typing a filter, it may stop
    /// after `max_rows` matches.
    pub set_rows: fn(&Model, ListId, &mut List, max_rows: usize),
    /// Returns the key of the row that is selected initially. `None` selects the top row.
    pub initial_row: fn(&Model) -> Option<String>,
    /// Whether the selection moves along when `initial_row` starts to return a different row. It stops doing so once
    /// the user has selected a row.
    pub follows_initial_row: bool,
    /// Returns the lines that are drawn below the list, if it is the only list on its screen.
    pub remarks: Option<Remarks>,
    /// Looks up the objects, such as a secret or a node, that belong to the row `Selection::key`, and stores them in
    /// the selection.
    pub select: for<'a> fn(&'a Model, &mut Selection<'a>),
    /// Returns the details of a row. With `None`, the console shows the details of the row's secret, service or node.
    pub details: FromRow<Details>,
    /// Returns the screen that Enter opens for a row. With `None`, Enter shows the row's details.
    pub open: FromRow<Destination>,
    /// Returns a command line that solves or investigates the problem shown in a row, if there is one.
    pub fix: FromRow<String>,
    /// Returns the name that audit records use for the object of a row.
    pub audit_name: FromRow<String>,
    /// The actions that this list offers in addition to those of every list.
    pub actions: &'static [Binding],
}

impl Description {
    pub const fn new(table: fn(&Model) -> Table<'_>) -> Self {
        Self {
            tabs: &[],
            is_focusable: true,
            keeps_selection: false,
            horizontal_list: None,
            filter_target: None,
            group_list: None,
            gather: |_, _| {},
            follows_records: false,
            needs_older_records: false,
            table,
            set_rows: filtering::set_rows,
            initial_row: |_| None,
            follows_initial_row: false,
            remarks: None,
            select: |_, _| {},
            details: |_, _| None,
            open: |_, _| None,
            fix: selection::fix_of_finding,
            audit_name: selection::audit_name,
            actions: &[],
        }
    }
}

/// Where `enter` takes the user from the selected row.
pub enum Destination {
    Screen(ScreenId),
    /// A screen with a filter on its main list.
    Filtered(ScreenId, String),
    /// A screen, and the key of the row to select there.
    Row(ScreenId, String),
    /// A screen, with the focus on one of its lists.
    Part(ScreenId, ListId),
    /// The dialog that shows the unlock key.
    UnlockKey,
}

impl Destination {
    /// Leads to the screen of the row's secret.
    pub fn secret(_: &Model, row: &Selection<'_>) -> Option<Self> {
        Some(Self::Screen(ScreenId::Secret(row.secret?.id.clone())))
    }

    /// Leads to the screen of the row's service.
    pub fn service(_: &Model, row: &Selection<'_>) -> Option<Self> {
        Some(Self::Screen(ScreenId::Service(row.service?.id.clone())))
    }

    /// Leads to the screen of the row's node.
    pub fn node(_: &Model, row: &Selection<'_>) -> Option<Self> {
        Some(Self::Screen(ScreenId::Node(row.node?.id.clone())))
    }

    /// Returns the screen that shows the objects affected by the row's finding, which is a problem found by a health
    /// check.
    pub fn finding(_: &Model, row: &Selection<'_>) -> Option<Self> {
        let about = &row.finding?.about;
        if *about == About::Due {
            return Some(Self::Part(ScreenId::Checks, ListId::Due));
        }
        let screen = ScreenId::for_problem(about);
        match about.filter() {
            "" => Some(Self::Screen(screen)),
            filter => Some(Self::Filtered(screen, filter.to_owned())),
        }
    }
}
