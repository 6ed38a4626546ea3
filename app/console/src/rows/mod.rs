//! Describes the console's lists: what they contain, which objects a row stands for, and what the user can do with a
//! row.
//!
//! `update` uses these descriptions to handle key presses, and `screens` uses them to draw. Nothing here changes the
//! model or draws. The header of `lists/mod.rs` says how to add a list.

pub mod binding;
pub mod by_stack;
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
