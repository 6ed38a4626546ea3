//! Derives from the model what the lists contain. `update` needs that to move and act, and `screens` to draw. Nothing
//! here changes the model or draws.

pub mod details;
pub mod filtering;
pub mod gather;
pub mod lesson;
pub mod order;
pub mod selection;
mod table;
pub mod tables;

pub use table::{Fold, Row, Table};
