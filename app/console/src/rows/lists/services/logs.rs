//! Builds the rows of the output of tasks.

use crate::model::Model;
use crate::rows::{Row, Table};
use crate::widgets::{Column, plain};

/// The lines, oldest first.
pub fn table(model: &Model) -> Table<'_> {
    let rows = || {
        let numbers = model.logs.iter().flat_map(|logs| logs.numbers());
        let row = |number: u64| Row::new(number.to_string(), "");
        numbers.map(row).collect()
    };
    let cells = |key: &str| Some(vec![plain(&model.logs.as_ref()?.get(key.parse().ok()?)?.text)]);
    Table::new(vec![Column::new("TEXT")], rows, cells)
}
