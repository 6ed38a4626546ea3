//! Describes the list of the join tokens. The join page draws it as a table, and Keys as rows below the root.

use wardroom_api::v1::{JoinTokenInfo, Role};
use wardroom_api::{ClusterView, Word};
use wardroom_view::attention::Check;
use wardroom_view::{Capabilities, format, members, time};

use super::certificates::is_reported;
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
    select: |_, row| row.token_role = Some(Role::of_word(row.key).unwrap_or(Role::Worker)),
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

pub fn of_key<'a>(view: &'a ClusterView, key: &str) -> Option<&'a JoinTokenInfo> {
    members::join_token(view, Role::of_word(key)?)
}

/// Whether no machine can join with the token any more.
pub fn is_spent(facts: &JoinTokenInfo, now_ms: i64) -> bool {
    (1..=now_ms).contains(&facts.expires_at_ms) || (1..=facts.uses).contains(&facts.max_uses)
}

pub fn needs_rotation(model: &Model, facts: &JoinTokenInfo) -> bool {
    is_reported(model, Check::JoinToken, facts.role().word())
}

/// What has to be done, or else how often the token was used.
pub fn remark(model: &Model, facts: &JoinTokenInfo) -> Text {
    match facts.uses {
        _ if !Capabilities::of(&model.cluster).tracks_join_tokens => Text::default(),
        _ if needs_rotation(model, facts) => warning(format!("{} needs rotation", symbol::WARNING)),
        0 => dim("never used"),
        _ => dim(format!("used {}", uses(facts))),
    }
}

fn uses(facts: &JoinTokenInfo) -> String {
    match facts.max_uses {
        0 => format::count(facts.uses, "time"),
        most => format!("{} of {most}", facts.uses),
    }
}

fn table(model: &Model) -> Table<'_> {
    let known = [Role::Worker, Role::Manager].into_iter().filter_map(|role| members::join_token(&model.cluster, role));
    let row = |facts: &&JoinTokenInfo| {
        Row::new(facts.role().word(), facts.role().word()).problem(needs_rotation(model, facts))
    };
    let (columns, cells) = Columns::<&JoinTokenInfo>::new()
        .with(Column::new("FOR"), |token| plain(format!("{}s", token.role().word())))
        .with(Column::new("CREATED"), |token| {
            plain(time::clock_or_day(model.now_ms, token.created_at_ms)).by_time(token.created_at_ms)
        })
        .with(Column::new("EXPIRES"), |token| match token.expires_at_ms {
            0 => plain("never").into(),
            at_ms => plain(time::left(model.now_ms, at_ms)).by_time(at_ms),
        })
        .with(Column::new("USED"), |token| {
            let is_counted = Capabilities::of(&model.cluster).tracks_join_tokens;
            plain(if is_counted { uses(token) } else { "unknown".to_owned() }).by_number(token.uses)
        })
        .split();
    Table::of(columns, known.collect(), row, cells)
}

fn details(_: &Model, row: &Selection<'_>) -> Option<Details> {
    let role = row.token_role?;
    let text = match role {
        Role::Manager => "Anyone with this token can add a manager, which gets every secret.",
        _ => "Anyone with this token can add workers, which get their tasks' secrets.",
    };
    Some(Details::new(format!("Join token for {}s", role.word()), vec![("", plain(text))]))
}
