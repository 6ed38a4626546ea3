//! Builds the rows of the sources.

use wardroom_view::sources::Source;
use wardroom_view::{format, secrets, time};

use crate::model::Model;
use crate::operations::catalog::sources::kind_name;
use crate::rows::{Row, Table, cells};
use crate::theme::sign;
use crate::widgets::{Column, Text, dim, good, plain, warning};

/// The ids of the secrets that follow the source.
pub fn followers<'a>(model: &'a Model, source: &Source<'_>) -> &'a [String] {
    model.gathered.followers.get(&source.name().to_lowercase()).map_or(&[], Vec::as_slice)
}

pub fn state(model: &Model, source: &Source<'_>) -> Text {
    let failed = |text: String| warning(format!("{} {text}", sign::WARNING));
    match (source.error(), source.failing_since_ms(), source.checks.last()) {
        (Some(_), Some(since_ms), _) => failed(format!("fails since {}", time::clock_or_day(model.now_ms, since_ms))),
        (Some(_), None, _) => failed("its login fails".to_owned()),
        (None, _, Some(last)) => {
            good(sign::GOOD) + plain(format!(" answered {}", time::clock_or_day(model.now_ms, last.at_ms)))
        }
        // A login is stored only after a manager has tested it.
        (None, _, None) => {
            let stored_ms = secrets::created_at_ms(source.login);
            dim(format!("{} last tested {}", sign::WAITING, time::clock_or_day(model.now_ms, stored_ms)))
        }
    }
}

pub fn table<'a>(model: &'a Model) -> Table<'a> {
    let row = |source: &Source<'a>| {
        Row::new(&source.login.id, source.name()).at(source.login.created_at_ms).problem(source.error().is_some())
    };
    let cells = |source: &Source<'_>| {
        let followers = followers(model, source).len();
        cells![
            plain(source.name()),
            plain(kind_name(source.kind())),
            if source.address().is_empty() {
                dim(if source.has_login() { "-" } else { "in the cluster" })
            } else {
                plain(source.address())
            },
            state(model, source),
            plain(format::number(followers)).by_number(followers),
            match source.login_ends_at_ms() {
                Some(at_ms) => plain(time::relative(model.now_ms, at_ms)).by_time(at_ms),
                None if source.has_login() => dim("not known").into(),
                None => dim("no login").into(),
            },
        ]
    };
    let columns = [
        Column::new("SOURCE"),
        Column::new("KIND").optional(1),
        Column::new("ADDRESS").optional(3),
        Column::new("STATE"),
        Column::new("SECRETS").right_aligned(),
        Column::new("LOGIN ENDS").optional(2),
    ];
    Table::of(columns, Source::all(&model.cluster), row, cells)
        .or_empty("there is no source yet: n adds Vault, AWS, Azure, a database or a CA")
}
