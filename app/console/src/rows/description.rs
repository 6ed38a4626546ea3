//! Defines [`Description`]: all that the console knows about one list.

use wardroom_view::attention::About;

use super::binding::Binding;
use super::details::Details;
use super::{Selection, Table, filtering, selection};
use crate::model::screen_cache::ScreenCache;
use crate::model::{List, ListId, Model, ScreenId, Tab};
use crate::widgets::Text;

/// Derives something from the selected row.
type OfRow<T> = fn(&Model, &Selection<'_>) -> Option<T>;

type Remarks = fn(&Model, width: usize) -> Vec<Text>;

/// A list names the fields that it needs, and takes the others from [`Description::new`].
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
pub struct Description {
    /// How a digit and `:` reach the list. Empty for a list that is only a part of another one's screen.
    pub tabs: &'static [Tab],
    /// Whether `tab` gives it the focus. If not, another list moves in it or filters it.
    pub is_part: bool,
    /// Whether the screen draws its selected row even while another list has the focus. Otherwise it stays at its top.
    pub keeps_selection: bool,
    /// The list in which `left` and `right` move while this one has the focus.
    pub across: Option<ListId>,
    /// The list that `/` filters while this one has the focus, if that is another one.
    pub filters: Option<ListId>,
    /// The list whose rows head the groups of this one. Its description applies while such a row is selected.
    pub groups: Option<ListId>,
    /// Collects from many objects what its cells need. It runs when the rows are built, not for each frame.
    pub gather: fn(&Model, &mut ScreenCache),
    /// Whether it changes with each new audit record.
    pub follows_records: bool,
    /// Whether it needs the audit records from before the console was started.
    pub needs_older_records: bool,
    /// Its columns, rows and cells.
    pub table: fn(&Model) -> Table<'_>,
    /// Applies its filter and its order. While a filter is typed, it may stop after `most` rows.
    pub set_rows: fn(&Model, ListId, &mut List, most: usize),
    /// The key of the row that is selected at first, if that is not the top one.
    pub first_row: fn(&Model) -> Option<String>,
    /// Whether the selection moves on with that row, for as long as the user leaves it there.
    pub follows_first_row: bool,
    /// The lines below a list that has its screen to itself.
    pub remarks: Option<Remarks>,
    /// Fills in the objects that the row with `Selection::key` stands for.
    pub select: for<'a> fn(&'a Model, &mut Selection<'a>),
    /// The facts about a row. Without them, its secret, service or node is shown.
    pub details: OfRow<Details>,
    /// Where `enter` leads. Without a destination, it shows the details.
    pub open: OfRow<Destination>,
    /// The command that solves the problem of a row, or shows more about it.
    pub fix: OfRow<String>,
    /// The name of a row's object in audit records.
    pub audit_name: OfRow<String>,
    /// What can be done with a row, beside what every list offers.
    pub actions: &'static [Binding],
}

impl Description {
    pub const fn new(table: fn(&Model) -> Table<'_>) -> Self {
        Self {
            tabs: &[],
            is_part: true,
            keeps_selection: false,
            across: None,
            filters: None,
            groups: None,
            gather: |_, _| {},
            follows_records: false,
            needs_older_records: false,
            table,
            set_rows: filtering::set_rows,
            first_row: |_| None,
            follows_first_row: false,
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

pub enum Destination {
    Screen(ScreenId),
    /// A screen with a filter on its main list.
    Filtered(ScreenId, String),
    /// A screen, and the key of the row to select there.
    Row(ScreenId, String),
    /// A screen, with the focus on one of its lists.
    Part(ScreenId, ListId),
    UnlockKey,
}

impl Destination {
    pub fn secret(_: &Model, row: &Selection<'_>) -> Option<Self> {
        Some(Self::Screen(ScreenId::Secret(row.secret?.id.clone())))
    }

    pub fn service(_: &Model, row: &Selection<'_>) -> Option<Self> {
        Some(Self::Screen(ScreenId::Service(row.service?.id.clone())))
    }

    pub fn node(_: &Model, row: &Selection<'_>) -> Option<Self> {
        Some(Self::Screen(ScreenId::Node(row.node?.id.clone())))
    }

    /// The objects that the row's finding is about.
    pub fn finding(_: &Model, row: &Selection<'_>) -> Option<Self> {
        let about = &row.finding?.about;
        Some(match about.filter() {
            _ if *about == About::Due => Self::Part(ScreenId::Checks, ListId::Due),
            "" => Self::Screen(ScreenId::about(about)),
            filter => Self::Filtered(ScreenId::about(about), filter.to_owned()),
        })
    }
}
