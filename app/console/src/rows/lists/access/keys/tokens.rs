//! Describes the list of the join tokens. The Join screen draws it as a table, and the Keys screen as rows below the
//! root CA.

use wardroom_api::v1::{JoinTokenInfo, Role};
use wardroom_api::{ClusterView, Labeled};
use wardroom_view::attention::Check;
use wardroom_view::{Capabilities, format, members, time};

use super::certificates::has_finding;
use crate::input::char_key;
use crate::model::{Model, ScreenId};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, ENTER};
use crate::rows::details::Details;
use crate::rows::lists::cluster::nodes;
use crate::rows::{Columns, Description, Row, Selection, Table};
use crate::theme::symbol;
use crate::widgets::{Column, Text, dim, plain, warning};

pub static TOKENS: Description = Description {
    select: |_, row| row.token_role = Some(Role::from_label(row.key).unwrap_or(Role::Worker)),
    details,
    fix: |model, _| if *model.screen() == ScreenId::Join { nodes::join_command(model) } else { None },
    actions: &[
        Binding::new("open", ENTER, Action::ShowToken).bar("show the token").help("for 30 seconds"),
        Binding::change("new", &[char_key('r'), char_key('n')], OperationId::RotateJoinToken)
            .bar("rotate")
            .help("create a new token; the old one stops working"),
    ],
    ..Description::new(table)
};

/// Finds the join token that has this row key, which is the name of its role.
pub fn find_token<'a>(view: &'a ClusterView, key: &str) -> Option<&'a JoinTokenInfo> {
    members::join_token(view, Role::from_label(key)?)
}

/// Whether the join token has expired or is used up. An expiry time or a `max_uses` of 0 means that there is no limit.
pub fn is_expired_or_used_up(token: &JoinTokenInfo, now_ms: i64) -> bool {
    let has_expired = token.expires_at_ms > 0 && token.expires_at_ms <= now_ms;
    let is_used_up = token.max_uses > 0 && token.uses >= token.max_uses;
    has_expired || is_used_up
}

/// Whether a health check has reported a problem with this join token.
pub fn needs_rotation(model: &Model, token: &JoinTokenInfo) -> bool {
    has_finding(model, Check::JoinToken, token.role().label())
}

/// Returns the note beside a token: that it needs rotation, or else how often it was used.
pub fn remark(model: &Model, token: &JoinTokenInfo) -> Text {
    if !Capabilities::of(&model.cluster).tracks_join_tokens {
        Text::default()
    } else if needs_rotation(model, token) {
        warning(format!("{} needs rotation", symbol::WARNING))
    } else if token.uses == 0 {
        dim("never used")
    } else {
        dim(format!("used {}", format_uses(token)))
    }
}

/// Returns a text such as `2 times`, or `2 of 5` if the uses are limited.
fn format_uses(token: &JoinTokenInfo) -> String {
    match token.max_uses {
        0 => format::count(token.uses, "time"),
        max_uses => format!("{} of {max_uses}", token.uses),
    }
}

fn token_row<'a>(model: &Model, token: &JoinTokenInfo) -> Row<'a> {
    let role = token.role().label();
    Row::new(role, role).with_problem_flag(needs_rotation(model, token))
}

fn table(model: &Model) -> Table<'_> {
    let (columns, cells) = Columns::<&JoinTokenInfo>::new()
        .with(Column::new("FOR"), |token| plain(format!("{}s", token.role().label())))
        .with(Column::new("CREATED"), |token| {
            plain(time::clock_or_day(model.now_ms, token.created_at_ms)).by_time(token.created_at_ms)
        })
        .with(Column::new("EXPIRES"), |token| match token.expires_at_ms {
            0 => plain("never").into(),
            at_ms => plain(time::short_remaining(model.now_ms, at_ms)).by_time(at_ms),
        })
        .with(Column::new("USED"), |token| {
            let is_counted = Capabilities::of(&model.cluster).tracks_join_tokens;
            plain(if is_counted { format_uses(token) } else { "unknown".to_owned() }).by_number(token.uses)
        })
        .into_columns_and_cell_builder();
    let tokens = [Role::Worker, Role::Manager].into_iter().filter_map(|role| members::join_token(&model.cluster, role));
    Table::from_objects(columns, tokens.collect(), |token| token_row(model, token), cells)
}

fn details(_: &Model, row: &Selection<'_>) -> Option<Details> {
    let role = row.token_role?;
    let text = match role {
        Role::Manager => "Anyone with this token can add a manager, which gets every secret.",
        _ => "Anyone with this token can add workers, which get their tasks' secrets.",
    };
    Some(Details::new(format!("Join token for {}s", role.label()), vec![("", plain(text))]))
}
