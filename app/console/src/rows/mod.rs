//! Derives from the model what the lists contain. `update` needs that to move and act, and `screens` to draw. Nothing
//! here changes the model or draws.

mod cell;
pub mod details;
pub mod filtering;
pub mod gather;
pub mod lesson;
pub mod lists;
pub mod selection;
mod table;

pub(crate) use cell::cells;
pub use cell::{Cell, SortKey};
pub use table::{Fold, Row, Table};
