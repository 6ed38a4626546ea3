//! Describes the list of one secret's versions, and builds the tables of its open copies and its history.

use std::collections::BTreeSet;
use std::ops::Range;

use wardroom_api::audit::Event;
use wardroom_api::v1::{AuditRecord, Secret, Version, VersionState};
use wardroom_view::copies::{self, Erasure};
use wardroom_view::secrets::{self, SecretState};
use wardroom_view::{Backend, Capabilities, format, history, rotations, time};

use crate::input::char_key;
use crate::model::Model;
use crate::model::size::WIDE;
use crate::operations::OperationId;
use crate::operations::catalog::{revoke, unconfirmed_copies};
use crate::rows::binding::Binding;
use crate::rows::details::{Details, Facts};
use crate::rows::lists::actions;
use crate::rows::lists::cluster::files::FileState;
use crate::rows::lists::monitoring::audit;
use crate::rows::{Description, Row, Selection, Status, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, accent, bad, dim, plain, span, warning};

pub static VERSIONS: Description = Description {
    needs_older_records: true,
    select: |_, row| row.version = row.key.parse().ok(),
    details,
    actions: &[
        actions::ROTATE_SECRET,
        actions::GRANT_TO_SERVICE,
        actions::ROLL_BACK_SECRET,
        Binding::change("revoke", &[char_key('x')], OperationId::RevokeSecret)
            .bar("revoke")
            .help("destroy this version, or the whole secret")
            .only_if(can_be_revoked),
        actions::EDIT_SECRET,
        actions::SHOW_LEAK,
        actions::WRITE_OFF_COPIES,
        actions::USED_BY,
        actions::PAUSE_ROTATION,
        actions::CANCEL_ROTATION,
        actions::WHO_CAN_READ,
    ],
    ..Description::new(|model| versions_table(model, model.screen().object_id(), model.size.width))
};

const TIME_LINE_MIN: usize = 22;
/// The margins, and the gaps between the four columns.
const AROUND_COLUMNS: usize = 11;
/// The newest versions decide how wide the time line is.
const VERSIONS_MEASURED: usize = 8;

/// The most records that the history of a secret shows.
const HISTORY: usize = 40;

/// The time line takes what the other columns leave of `width`.
pub fn versions_table<'a>(model: &'a Model, id: &str, width: u16) -> Table<'a> {
    let secret = model.cluster.secrets.get(id).into_iter();
    let versions = secret.flat_map(|secret| secret.versions.iter().rev().map(move |version| (secret, version)));
    let is_brief = width < WIDE;
    let mut widths = [0; 4];
    for (secret, version) in versions.clone().take(VERSIONS_MEASURED) {
        for (width, cell) in widths.iter_mut().zip(version_cells(model, secret, version, TIME_LINE_MIN, is_brief)) {
            *width = cell.width().max(*width);
        }
    }
    let [number, status, _, note] = widths;
    let time_line = usize::from(width).saturating_sub(number + status + note + AROUND_COLUMNS).max(TIME_LINE_MIN);
    let row = |(_, version): &(&Secret, &'a Version)| {
        Row::new(version.number.to_string(), &version.name).at(version.created_at_ms)
    };
    let cells =
        move |(secret, version): &(&Secret, &Version)| version_cells(model, secret, version, time_line, is_brief);
    Table::of(
        vec![Column::untitled(), Column::untitled(), Column::untitled().optional(1).time_line(), Column::untitled()],
        versions.collect(),
        row,
        cells,
    )
}

/// The time from the creation of the first version until now.
pub fn lifetime(model: &Model, secret: &Secret) -> Range<i64> {
    let first = secret.versions.first().map_or(model.now_ms, |version| version.created_at_ms);
    first..model.now_ms.max(first + 1)
}

/// What a version's row says about it.
#[derive(Clone, Copy)]
enum VersionPhase {
    ToBeErased,
    Arriving,
    Unused,
    InUse,
    Pinned,
    Failed,
    NotErased,
    Revoked,
    Erased,
    Kept,
}

impl VersionPhase {
    fn status(self) -> Status {
        match self {
            Self::ToBeErased => Status::new(symbol::BAD, Tone::Bad, "to be erased"),
            Self::Arriving => Status::new(symbol::UNDER_WAY, Tone::Accent, "deploying"),
            Self::Unused => Status::new(symbol::WAITING, Tone::Dim, "unused"),
            Self::InUse => Status::new(symbol::GOOD, Tone::Good, "in use"),
            Self::Pinned => Status::new(symbol::GOOD, Tone::Warning, "pinned"),
            Self::Failed => Status::new(symbol::BAD, Tone::Bad, "failed"),
            Self::NotErased => Status::new(symbol::BAD, Tone::Bad, "not erased"),
            Self::Revoked => Status::new(symbol::NOTHING, Tone::Dim, "revoked"),
            Self::Erased => Status::new(symbol::NOTHING, Tone::Dim, "erased"),
            Self::Kept => Status::new(symbol::WAITING, Tone::Dim, "kept"),
        }
    }
}

/// The names of the services that keep this version whatever the current one is.
pub fn pinned_by(model: &Model, secret_id: &str, version: u32) -> Vec<String> {
    let specs = model.cluster.services.values().filter_map(|service| service.spec.as_ref());
    let pinning = specs.filter(|spec| spec.grants.iter().any(|it| it.pinned == version && it.secret_id == secret_id));
    let mut names: Vec<String> = pinning.map(|spec| spec.name.clone()).collect();
    names.sort();
    names
}

/// A brief note leaves out what the time line and the title say.
fn version_cells(model: &Model, secret: &Secret, version: &Version, time_line: usize, is_brief: bool) -> Vec<Text> {
    let view = &model.cluster;
    let running = view.rotation_of_secret(&secret.id).filter(|it| rotations::is_running(it));
    let arrives = running.is_some_and(|it| it.to == version.number);
    let leaves = running.is_some_and(|it| it.from == version.number);
    let erasure_pending =
        model.states.pending_erasures(view, &secret.id).filter(|it| it.version == version.number).count();
    let left = match version.state() {
        VersionState::Revoked | VersionState::Destroyed => Erasure::after_revoke(view, &secret.id, version.number),
        _ => Erasure::default(),
    };
    let is_current = version.state() == VersionState::Current;
    let is_unused = matches!(model.states.state(secret, model.now_ms), SecretState::Unused);
    let pins = pinned_by(model, &secret.id, version.number);
    // Tasks that were replaced still owe the erasure of a version that others use.
    let phase = match version.state() {
        VersionState::Superseded if !pins.is_empty() => VersionPhase::Pinned,
        _ if erasure_pending > 0 && !arrives && !leaves && !is_current => VersionPhase::ToBeErased,
        _ if arrives => VersionPhase::Arriving,
        _ if is_current && is_unused => VersionPhase::Unused,
        _ if is_current || leaves => VersionPhase::InUse,
        VersionState::Failed => VersionPhase::Failed,
        VersionState::Revoked | VersionState::Destroyed if !left.is_complete() => VersionPhase::NotErased,
        VersionState::Revoked => VersionPhase::Revoked,
        VersionState::Destroyed => VersionPhase::Erased,
        _ => VersionPhase::Kept,
    };
    let status = phase.status();
    let day = |at_ms| time::clock_or_day(model.now_ms, at_ms);
    let from = version.created_at_ms;
    let until = version.state_since_ms;
    let lives = is_current || leaves || matches!(phase, VersionPhase::Pinned);
    let life = span(lifetime(model, secret), from, (!lives).then_some(until), time_line, status.tone);
    let who = history::who(view, &version.created_by);
    // Docker does not report the size.
    let size = match version.size {
        _ if is_brief => String::new(),
        0 => String::new(),
        size => format!(", {}", format::size(size.into())),
    };
    let period = if is_brief { format!("until {}", day(until)) } else { format!("{} to {}", day(from), day(until)) };
    let note = match phase {
        VersionPhase::Pinned if pins.len() == 1 => plain(format!("{} pins it", pins[0])),
        VersionPhase::Pinned if is_brief => plain(format!("{} services pin it", format::number(pins.len()))),
        VersionPhase::Pinned => plain(format!("{} pin it", copies::list(&pins))),
        VersionPhase::ToBeErased if !Capabilities::of(view).confirms_erasures => {
            bad(format!("still in {}", format::count(erasure_pending, "file")))
        }
        VersionPhase::ToBeErased => bad(format!("{} not confirmed", format::count(erasure_pending, "erasure"))),
        VersionPhase::NotErased if !left.stored.is_empty() => {
            bad(format!("value still stored in {}", secrets::version_names(left.stored)))
        }
        VersionPhase::NotErased if left.lost.is_empty() => {
            bad(format!("{} not confirmed", format::count(left.pending.len(), "erasure")))
        }
        VersionPhase::NotErased => bad(format!("{} never confirmed", format::count(left.lost.len(), "erasure"))),
        VersionPhase::InUse if leaves => {
            let next = running.map_or(0, |it| it.to);
            let done =
                if unconfirmed_copies::is_synced(view, &secret.id) { "in the Swarm" } else { secrets::verified(view) };
            plain(format!("until v{next} is {done}"))
        }
        VersionPhase::Arriving | VersionPhase::InUse | VersionPhase::Unused if who.is_empty() => {
            plain(format!("since {}{size}", day(from)))
        }
        VersionPhase::Arriving | VersionPhase::InUse | VersionPhase::Unused => {
            plain(format!("since {}, by {who}{size}", day(from)))
        }
        VersionPhase::Revoked if secrets::is_encrypted(view, &secret.id, version.number) => {
            warning("still kept by Docker")
        }
        // Docker does not record when a version has ended.
        _ if !Capabilities::of(view).keeps_access_history => dim(format!("created {}", day(from))),
        VersionPhase::Kept if !is_brief && !model.read_only() => dim(format!("{period}; b rolls back")),
        _ => dim(period),
    };
    let note = if version.same_as == 0 { note } else { plain(format!("as v{}; ", version.same_as)) + note };
    let number = format!("v{}", version.number);
    vec![if status.tone == Tone::Accent { accent(number) } else { plain(number) }, status.text(), life, note]
}

pub fn copies_table<'a>(model: &'a Model, id: &str) -> Table<'a> {
    let view = &model.cluster;
    let since = |at_ms| dim(time::clock_or_day(model.now_ms, at_ms));
    let mut rows = Vec::new();
    for copy in view.unconfirmed_copies.of(id) {
        let place = copies::place(view, copy);
        let place = match copies::swarm::copy_of(copy) {
            Some(_) => FileState::in_swarm(view, copy).symbol() + plain(format!(" {place}")),
            None if copies::is_rendered(copy) => plain(place),
            None => bad(place),
        };
        rows.push((copy.id(), vec![plain(format!("v{}", copy.version)), since(copy.since_ms), place]));
    }
    for machine in copies::Copies::of(view, id, 0).machines {
        rows.push((machine.node_id.clone(), vec![plain("any"), since(machine.since_ms), bad(&machine.place)]));
    }
    Table::of(vec![Column::untitled(); 3], rows, |(key, _)| Row::new(key.clone(), ""), |(_, cells)| cells.clone())
}

fn is_receipt(record: &AuditRecord) -> bool {
    matches!(record.event(), Some(Event::Receipt(_) | Event::CopyErased { .. }))
}

/// The changes of the secrets, newest first. Deliveries, reads and erasures are shown in the parts above.
pub fn history_table<'a>(model: &'a Model, secrets: &[&Secret]) -> Table<'a> {
    let names: BTreeSet<String> = secrets.iter().map(|secret| secret.name.clone()).collect();
    let rows = move || {
        // Few records are parsed, because this runs for each frame.
        let candidates =
            model.records().rev().filter(|record| names.iter().any(|name| record.object.starts_with(name)));
        let of_it = candidates.filter(|record| !is_receipt(record) && names.contains(record.object_name()));
        of_it.take(HISTORY).map(audit::row).collect()
    };
    let cells = move |key: &str| {
        let record = model.record_of(key)?;
        Some(vec![
            dim(time::clock_or_day(model.now_ms, record.at_ms)),
            plain(history::who(&model.cluster, &record.actor)),
            audit::sentence(model, record),
        ])
    };
    Table::new(vec![Column::untitled(), Column::untitled().optional(1), Column::untitled()], rows, cells).or_empty(
        if !Capabilities::of(&model.cluster).chains_audit_records {
            "no changes recorded by wardroom"
        } else if model.has_all_records() {
            "no audit records remain"
        } else {
            "no recent audit records; press h for older ones"
        },
    )
}

fn can_be_revoked(model: &Model, row: &Selection<'_>) -> bool {
    row.secret.is_some_and(|secret| !revoke::is_gone(&model.cluster, secret, row.version.unwrap_or(0)))
}

fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let (secret, version) = selected(row)?;
    let mut facts = version_facts(model, &secret.id, version);
    facts.extend([("name", dim(&version.name)), ("key check", dim(&version.key_check))]);
    Some(Details::new(format!("{} v{}", secret.name, version.number), facts))
}

fn selected<'a>(row: &Selection<'a>) -> Option<(&'a Secret, &'a Version)> {
    let secret = row.secret?;
    Some((secret, secret.versions.iter().find(|version| Some(version.number) == row.version)?))
}

fn version_facts(model: &Model, secret_id: &str, version: &Version) -> Facts<'static> {
    let view = &model.cluster;
    let held = view.file_records_of_secret(secret_id).filter(|it| it.version == version.number);
    let open = view.unconfirmed_copies.of(secret_id).filter(|it| it.version == version.number);
    let in_swarms = open.filter(|it| copies::swarm::copy_of(it).is_some());
    let holders = copies::places(view, held.filter(|it| secrets::is_in_memory(it)).chain(in_swarms));
    let is_encrypted = secrets::is_encrypted(view, secret_id, version.number);
    let encrypted = match (is_encrypted, Capabilities::of(view).backend) {
        (true, Backend::DockerSwarm) if version.state() == VersionState::Revoked => "still kept by Docker",
        (true, Backend::DockerSwarm) => "kept by Docker",
        (true, Backend::Wardroom) => "kept on every manager, encrypted",
        (false, _) => "erased on the managers",
    };
    vec![
        ("created", plain(format!("{}{}", time::date(version.created_at_ms), history::by(view, &version.created_by)))),
        ("value", plain(encrypted)),
        (
            "expires",
            plain(if version.ends_at_ms == 0 {
                String::new()
            } else {
                format!("{} UTC", time::date(version.ends_at_ms))
            }),
        ),
        ("valid for", plain(version.certificate_names.join(", "))),
        ("in memory", plain(holders.join(", "))),
    ]
}
