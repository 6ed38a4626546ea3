//! Draws the latest changes, elections and failures.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_api::ClusterView;
use wardroom_api::v1::AuditRecord;
use wardroom_view::{format, history, time};

use crate::model::Model;
use crate::model::activity::{self, RepeatedFailure};
use crate::rows::lists::monitoring::audit;
use crate::screens::Canvas;
use crate::theme::{Tone, sign};
use crate::widgets::{Column, Text, accent, bad, dim, plain, spark, table};

const MINUTES: usize = 12;
/// The number of newest records in which repeated ones are counted.
const LATEST_SEARCHED: usize = 200;
/// From this number of different records among them, similar ones are one line.
const FLOOD: usize = 100;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let note = dim("changes per minute ") + spark(&changes_a_minute(model), Tone::Accent);
    let inner = canvas.section(area, "Latest", note, false);
    let rows = events(model, usize::from(inner.height), inner.width >= 80);
    table::draw(canvas, inner, &vec![Column::untitled(); 3], &rows);
}

/// The audit records of changes, newest first. A program that reads a delivered secret does not change the cluster.
fn changes(view: &ClusterView) -> impl Iterator<Item = &AuditRecord> {
    view.audit.values().rev().filter(|record| record.action != "secret.read")
}

/// The changes of each of the last minutes, oldest first.
fn changes_a_minute(model: &Model) -> [Option<u32>; MINUTES] {
    let mut minutes = [Some(0); MINUTES];
    for record in changes(&model.cluster) {
        if !activity::count(&mut minutes, model.now_ms, record.at_ms) {
            break;
        }
    }
    minutes
}

/// Audit records that are shown as one line.
struct RecordGroup<'a> {
    newest: &'a AuditRecord,
    times: usize,
    first_ms: i64,
    /// Whether some of them are only similar to the newest.
    has_similar: bool,
}

/// The newest changes, elections and failures of tasks, as cells. A service that fails again and again repeats the same
/// records, so equal ones are one line. After a change of many objects, one line stands for all records of one kind.
fn events(model: &Model, room: usize, is_wide: bool) -> Vec<Vec<Text>> {
    let view = &model.cluster;
    let when = |at_ms| time::clock_or_day(model.now_ms, at_ms);
    let event =
        |at_ms: i64, who: &str, what: Text, more: Text| (at_ms, vec![dim(when(at_ms)), plain(who), what + more]);
    let since = |times: usize, first_ms| match times {
        1 => Text::default(),
        times if !is_wide => dim(format!("  {}{times}", sign::TIMES)),
        times => dim(format!("   {}{times} since {}", sign::TIMES, when(first_ms))),
    };
    let records: Vec<&AuditRecord> =
        changes(view).filter(|it| !model.is_before_lesson(it.index)).take(LATEST_SEARCHED).collect();
    let different: BTreeSet<_> = records.iter().map(|record| (&record.action, &record.object)).collect();
    let are_many = different.len() > FLOOD;
    let mut groups: Vec<RecordGroup<'_>> = Vec::new();
    for record in records {
        let is_equal =
            |it: &AuditRecord| it.actor == record.actor && it.object == record.object && it.detail == record.detail;
        let same = |it: &AuditRecord| it.action == record.action && (are_many || is_equal(it));
        let has_room = groups.len() < room;
        match groups.iter_mut().find(|group| same(group.newest)) {
            Some(group) => {
                group.times += 1;
                group.first_ms = record.at_ms;
                group.has_similar |= !is_equal(group.newest);
            }
            None if has_room => {
                groups.push(RecordGroup { newest: record, times: 1, first_ms: record.at_ms, has_similar: false });
            }
            None => {}
        }
    }
    let changes = groups.into_iter().map(|RecordGroup { newest: record, times, first_ms, has_similar }| {
        let more = if has_similar && is_wide { dim("   and others") } else { since(times, first_ms) };
        event(record.at_ms, history::who(view, &record.actor), audit::sentence(model, record), more)
    });
    let terms = history::leader_terms(view).into_iter().map(|tenure| {
        let name = view.hostname(&tenure.leader);
        let what = accent(sign::LEADER) + plain(format!(" {name} was elected for term {}", tenure.term));
        event(tenure.from_ms, "cluster", what, Text::default())
    });
    let failures = model.activity.repeated().into_iter().map(|RepeatedFailure { newest: failure, times, first_ms }| {
        let what = bad(format!("{}: {}", format::with_hostnames(view, &failure.task), failure.why));
        event(failure.at_ms, view.hostname(&failure.node_id), what, since(times, first_ms))
    });
    let mut events: Vec<(i64, Vec<Text>)> = changes.chain(terms).chain(failures).collect();
    events.sort_by_key(|(at_ms, _)| std::cmp::Reverse(*at_ms));
    events.into_iter().take(room).map(|(_, cells)| cells).collect()
}
