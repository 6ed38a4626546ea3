//! Builds the rows of a leak: who had the value, and the steps that close it.

use wardroom_view::exposure::{Holder, Step};

use crate::model::Model;
use crate::rows::{Row, Table, cells};
use crate::theme::sign;
use crate::widgets::{Column, dim, good, plain, warning};

pub fn holders_table(model: &Model) -> Table<'_> {
    let holders = model.gathered.exposure.iter().flat_map(|exposure| &exposure.holders);
    let row = |holder: &&Holder| Row::new(holder.who(), holder.name.clone()).problem(!holder.is_erased());
    let cells = |holder: &&Holder| {
        let mark = if holder.is_erased() { good(sign::GOOD) } else { warning(sign::WAITING) };
        cells![
            plain(holder.who()),
            plain(holder.machines()),
            plain(holder.period()).by_time(holder.from_ms),
            (mark + plain(format!(" {}", holder.state()))).by_number(holder.remaining.len()),
        ]
    };
    let columns =
        [Column::new("WHO"), Column::new("WHERE").optional(1), Column::new("WHEN").optional(2), Column::new("NOW")];
    Table::of(columns, holders.collect(), row, cells).or_empty("no delivery is on record")
}

pub fn steps_table<'a>(model: &'a Model) -> Table<'a> {
    let steps = model.gathered.exposure.iter().flat_map(|exposure| &exposure.steps);
    let row = |step: &&'a Step| Row::new(&step.goal, &step.goal).problem(!step.is_done);
    let cells = |step: &&Step| {
        let (mark, proof) = if step.is_done {
            (good(sign::GOOD), dim(&step.proof))
        } else {
            (warning(sign::WAITING), warning(&step.proof))
        };
        vec![mark + plain(format!(" {} ", step.goal)), proof]
    };
    Table::of(vec![Column::untitled(); 2], steps.collect(), row, cells)
}
