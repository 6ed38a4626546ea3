//! Describes the lists: what they contain, what a row stands for, and what can be done with it. `update` needs that to
//! move and act, and `screens` to draw. Nothing here changes the model or draws. `lists/` says how to add one.

pub mod binding;
mod cell;
mod description;
pub mod details;
pub mod filtering;
pub mod lesson;
pub mod lists;
pub mod selection;
mod table;
pub mod tabs;

pub(crate) use cell::cells;
pub use cell::{Cell, SortKey, Status};
pub use description::{Description, Destination};
pub use selection::Selection;
pub use table::{Columns, Fold, Row, Table, Tree};
