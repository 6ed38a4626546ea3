//! Describes the list of one secret's versions. Also builds two more tables for the secret's screen: its history, and
//! the copies of it whose erasure no worker will confirm.

use std::collections::BTreeSet;
use std::ops::Range;

use wardroom_api::VersionScope;
use wardroom_api::audit::Event;
use wardroom_api::v1::{AuditRecord, Rotation, Secret, Version, VersionState};
use wardroom_view::copies::{self, ErasureStatus};
use wardroom_view::secrets::{self, SecretState};
use wardroom_view::{Backend, Capabilities, evidence, format, history, managers, rotations, time};

use crate::input::char_key;
use crate::model::Model;
use crate::model::size::WIDE;
use crate::operations::OperationId;
use crate::operations::catalog::{revoke, unconfirmed_copies};
use crate::rows::binding::Binding;
use crate::rows::details::Details;
use crate::rows::lists::actions;
use crate::rows::lists::cluster::files::FileState;
use crate::rows::lists::monitoring::audit;
use crate::rows::{Columns, Description, Row, Selection, Status, Table};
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
            .bar("revoke version")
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

/// The minimum width of the time line.
const TIME_LINE_MIN: usize = 22;
/// The total width of the margins, and of the gaps between the four columns.
const MARGINS_AND_GAPS_WIDTH: usize = 11;
/// The time line gets the width that the text columns leave. Only this many of the newest versions are measured to find
/// that width.
const MEASURED_VERSIONS_MAX: usize = 8;

/// The maximum number of records that the history of a secret shows.
const HISTORY_MAX: usize = 40;

/// Builds the table of a secret's versions, newest first. The time line gets the part of `width` that the other columns
/// do not need.
pub fn versions_table<'a>(model: &'a Model, id: &str, width: u16) -> Table<'a> {
    let versions: Vec<(&Secret, &Version)> = match model.cluster.secrets.get(id) {
        Some(secret) => secret.versions.iter().rev().map(|version| (secret, version)).collect(),
        None => Vec::new(),
    };
    let is_brief = width < WIDE;
    let text_width = text_columns_width(model, &versions, is_brief);
    let time_line_width = usize::from(width).saturating_sub(text_width + MARGINS_AND_GAPS_WIDTH).max(TIME_LINE_MIN);

    let (columns, cells) = Columns::<VersionRow<'_>>::new()
        .with(Column::untitled(), VersionRow::number)
        .with(Column::untitled(), |row| row.phase.status().text())
        .with(Column::untitled().optional(1).time_line(), move |row| row.time_line(time_line_width))
        .with(Column::untitled(), move |row| row.note(is_brief))
        .into_columns_and_cell_builder();
    Table::from_objects(
        columns,
        versions,
        |(_, version)| Row::new(version.number.to_string(), &version.name).with_sort_time(version.created_at_ms),
        move |(secret, version)| cells(&VersionRow::new(model, secret, version)),
    )
}

/// Returns the total width that the number, the status and the note need in the rows of the newest versions.
fn text_columns_width(model: &Model, newest_first: &[(&Secret, &Version)], is_brief: bool) -> usize {
    let mut number_width = 0;
    let mut status_width = 0;
    let mut note_width = 0;
    for (secret, version) in newest_first.iter().take(MEASURED_VERSIONS_MAX) {
        let row = VersionRow::new(model, secret, version);
        number_width = number_width.max(row.number().width());
        status_width = status_width.max(row.phase.status().text().width());
        note_width = note_width.max(row.note(is_brief).width());
    }
    number_width + status_width + note_width
}

/// Returns the period from the creation of the secret's first version until now.
pub fn lifetime(model: &Model, secret: &Secret) -> Range<i64> {
    let start = match secret.versions.first() {
        Some(first) => first.created_at_ms,
        None => model.now_ms,
    };
    start..model.now_ms.max(start + 1)
}

/// The state that the row of a version shows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum VersionPhase {
    /// The version is no longer in use, but workers still have to erase files.
    ToBeErased,
    /// A running rotation is delivering the version.
    Arriving,
    /// The version is current, but no task has it.
    Unused,
    InUse,
    /// The version is superseded, but a service has pinned it.
    Pinned,
    Failed,
    /// The version is revoked or destroyed, but its value is still stored somewhere.
    NotErased,
    /// The version is destroyed, but an unreachable manager may have missed that.
    Unknown,
    Revoked,
    Erased,
    /// The version is superseded, and is kept for a rollback.
    Kept,
}

impl VersionPhase {
    fn status(self) -> Status {
        match self {
            Self::ToBeErased => Status::new(symbol::BAD, Tone::Bad, "files to erase"),
            Self::Arriving => Status::new(symbol::UNDER_WAY, Tone::Accent, "deploying"),
            Self::Unused => Status::new(symbol::WAITING, Tone::Dim, "current"),
            Self::InUse => Status::new(symbol::GOOD, Tone::Good, "in use"),
            Self::Pinned => Status::new(symbol::GOOD, Tone::Warning, "pinned"),
            Self::Failed => Status::new(symbol::BAD, Tone::Bad, "failed"),
            Self::NotErased => Status::new(symbol::BAD, Tone::Bad, "may remain"),
            Self::Unknown => Status::new(symbol::UNKNOWN, Tone::Warning, "unknown"),
            Self::Revoked => Status::new(symbol::NOTHING, Tone::Dim, "revoked"),
            Self::Erased => Status::new(symbol::NOTHING, Tone::Dim, "erased"),
            Self::Kept => Status::new(symbol::WAITING, Tone::Dim, "kept"),
        }
    }
}

/// Returns the sorted names of the services that have pinned this version.
pub fn pinned_by(model: &Model, secret_id: &str, version: u32) -> Vec<String> {
    let mut names = Vec::new();
    for spec in model.cluster.services.values().filter_map(|service| service.spec.as_ref()) {
        if spec.grants.iter().any(|grant| grant.pinned == version && grant.secret_id == secret_id) {
            names.push(spec.name.clone());
        }
    }
    names.sort();
    names
}

/// A version of a secret, with everything that is needed to draw its row in the list of versions.
struct VersionRow<'a> {
    model: &'a Model,
    secret: &'a Secret,
    version: &'a Version,
    phase: VersionPhase,
    usage: VersionUsage,
}

/// Where a version is still in use or stored.
struct VersionUsage {
    /// Whether a running rotation is delivering this version.
    is_arriving: bool,
    /// If a running rotation is replacing this version, the number of the new one.
    replaced_by: Option<u32>,
    /// The names of the services that have pinned this version.
    pinning_services: Vec<String>,
    /// The number of files whose erasure is not confirmed yet.
    pending_erasures: usize,
    /// Where the secret's value is still stored or awaits erasure, if this version is revoked or destroyed.
    erasure: ErasureStatus,
}

impl VersionUsage {
    fn of(model: &Model, secret: &Secret, version: &Version) -> Self {
        let view = &model.cluster;
        let number = version.number;
        let rotation = running_rotation(model, secret);
        let replaced_by = match rotation {
            Some(rotation) if rotation.from == number => Some(rotation.to),
            _ => None,
        };
        let erasure = match version.state() {
            VersionState::Revoked | VersionState::Destroyed => {
                ErasureStatus::after_revoke(view, &secret.id, VersionScope::One(number))
            }
            _ => ErasureStatus::default(),
        };
        Self {
            is_arriving: rotation.is_some_and(|rotation| rotation.to == number),
            replaced_by,
            pinning_services: pinned_by(model, &secret.id, number),
            pending_erasures: model
                .states
                .pending_erasures(view, &secret.id)
                .filter(|file| file.version == number)
                .count(),
            erasure,
        }
    }
}

fn running_rotation<'a>(model: &'a Model, secret: &Secret) -> Option<&'a Rotation> {
    let rotation = model.cluster.rotation_of_secret(&secret.id)?;
    rotations::is_running(rotation).then_some(rotation)
}

/// Decides which state the row of a version shows. What tasks are doing with the version, such as still using it, takes
/// precedence over the state that the managers have recorded.
fn version_phase(model: &Model, secret: &Secret, version: &Version, usage: &VersionUsage) -> VersionPhase {
    let is_current = version.state() == VersionState::Current;
    if version.state() == VersionState::Superseded && !usage.pinning_services.is_empty() {
        return VersionPhase::Pinned;
    }
    if usage.is_arriving {
        return VersionPhase::Arriving;
    }
    let mut files = model.cluster.file_records_of_secret(&secret.id);
    let is_unused = model.states.state(secret, model.now_ms) == SecretState::Unused
        || !files.any(|file| file.version == version.number && wardroom_view::evidence::was_held(file));
    if is_current && is_unused {
        return VersionPhase::Unused;
    }
    if is_current || usage.replaced_by.is_some() {
        return VersionPhase::InUse;
    }
    // Check for pending erasures only now. A version that is still in use can have some too, because every replaced
    // task erases its files, and such a version must not be shown as "to be erased".
    if usage.pending_erasures > 0 {
        return VersionPhase::ToBeErased;
    }
    match version.state() {
        VersionState::Failed => VersionPhase::Failed,
        VersionState::Revoked | VersionState::Destroyed if !usage.erasure.is_complete() => VersionPhase::NotErased,
        VersionState::Destroyed if managers::may_remain_on(&model.cluster, &secret.id, version.number).is_some() => {
            VersionPhase::Unknown
        }
        VersionState::Revoked => VersionPhase::Revoked,
        VersionState::Destroyed => VersionPhase::Erased,
        _ => VersionPhase::Kept,
    }
}

impl<'a> VersionRow<'a> {
    fn new(model: &'a Model, secret: &'a Secret, version: &'a Version) -> Self {
        let usage = VersionUsage::of(model, secret, version);
        let phase = version_phase(model, secret, version, &usage);
        Self { model, secret, version, phase, usage }
    }

    /// Shows the version number, which is highlighted while a rotation delivers the version.
    fn number(&self) -> Text {
        let number = format!("v{}", self.version.number);
        if self.phase == VersionPhase::Arriving { accent(number) } else { plain(number) }
    }

    /// Draws when the version was in use, on a time line that covers the lifetime of the secret.
    fn time_line(&self, width: usize) -> Text {
        let is_still_used = self.version.state() == VersionState::Current
            || self.usage.replaced_by.is_some()
            || self.phase == VersionPhase::Pinned;
        let end_ms = (!is_still_used).then_some(self.version.state_since_ms);
        span(lifetime(self.model, self.secret), self.version.created_at_ms, end_ms, width, self.phase.status().tone)
    }

    /// Returns the note that explains the state of the version. With `is_brief`, which is for narrow screens, details
    /// such as the size and the start of a period are omitted.
    fn note(&self, is_brief: bool) -> Text {
        let note = match self.phase {
            VersionPhase::Pinned => self.pinned_note(is_brief),
            VersionPhase::ToBeErased => self.pending_erasures_note(),
            VersionPhase::NotErased => self.not_erased_note(),
            VersionPhase::Unknown => warning(
                managers::may_remain_on(&self.model.cluster, &self.secret.id, self.version.number).unwrap_or_default(),
            ),
            VersionPhase::Arriving | VersionPhase::InUse | VersionPhase::Unused => self.active_note(is_brief),
            VersionPhase::Failed | VersionPhase::Revoked | VersionPhase::Erased | VersionPhase::Kept => {
                self.retired_note(is_brief)
            }
        };
        // `same_as` is the number of an earlier version with the same value, or 0 if there is none.
        if self.version.same_as == 0 { note } else { plain(format!("as v{}; ", self.version.same_as)) + note }
    }

    fn pinned_note(&self, is_brief: bool) -> Text {
        match self.usage.pinning_services.as_slice() {
            [service] => plain(format!("{service} pins it")),
            services if is_brief => plain(format!("{} services pin it", format::number(services.len()))),
            services => plain(format!("{} pin it", copies::abbreviated_list(services))),
        }
    }

    fn pending_erasures_note(&self) -> Text {
        // The other files of the version are due too, even if their turn has not come.
        let files = self.model.cluster.file_records_of_secret(&self.secret.id);
        let count = files.filter(|file| file.version == self.version.number && secrets::may_be_in_memory(file)).count();
        let count = count.max(self.usage.pending_erasures);
        if Capabilities::of(&self.model.cluster).confirms_erasures {
            bad(format!("{} not confirmed", format::count(count, "erasure")))
        } else {
            bad(format!("still in {}", format::count(count, "file")))
        }
    }

    /// Says where the value of a revoked version remains.
    fn not_erased_note(&self) -> Text {
        let ErasureStatus { stored_versions, pending_locations, lost_locations, .. } = &self.usage.erasure;
        if !stored_versions.is_empty() {
            bad(format!("value still stored in {}", secrets::version_names(stored_versions.iter().copied())))
        } else if lost_locations.is_empty() {
            bad(format!("{} not confirmed", format::count(pending_locations.len(), "erasure")))
        } else {
            bad(format!("{} never confirmed", format::count(lost_locations.len(), "erasure")))
        }
    }

    /// Returns the note for a version that is current or still in use. If a rotation is replacing the version, the note
    /// says until when it stays. Otherwise it says when and by whom the version was created.
    fn active_note(&self, is_brief: bool) -> Text {
        let view = &self.model.cluster;
        if self.phase == VersionPhase::InUse
            && let Some(next) = self.usage.replaced_by
        {
            let is_synced = unconfirmed_copies::is_synced(view, &self.secret.id);
            let goal = if is_synced { "in the Swarm" } else { secrets::verified_label(view) };
            return plain(format!("until v{next} is {goal}"));
        }

        let created = time::clock_or_day(self.model.now_ms, self.version.created_at_ms);
        let creator = history::actor_name(view, &self.version.created_by);
        // Docker reports every size as 0.
        let shows_size = !is_brief && self.version.size != 0;
        let size = if shows_size { format!(", {}", format::size(self.version.size.into())) } else { String::new() };
        if creator.is_empty() {
            plain(format!("since {created}{size}"))
        } else {
            plain(format!("since {created}, by {creator}{size}"))
        }
    }

    /// Returns the note for a version that is no longer used, which says during what period it was in use.
    fn retired_note(&self, is_brief: bool) -> Text {
        let view = &self.model.cluster;
        // A Docker Swarm keeps storing a version after it is revoked.
        if self.phase == VersionPhase::Revoked && secrets::is_value_stored(view, &self.secret.id, self.version.number) {
            return warning("still kept by Docker");
        }
        let created = time::clock_or_day(self.model.now_ms, self.version.created_at_ms);
        // Docker does not record when a version was replaced.
        if !Capabilities::of(view).keeps_access_history {
            return dim(format!("created {created}"));
        }

        let retired = time::clock_or_day(self.model.now_ms, self.version.state_since_ms);
        dim(if is_brief { format!("until {retired}") } else { format!("{created} to {retired}") })
    }
}

/// A row in the table of a secret's copies whose erasure no worker will confirm.
struct CopyRow {
    key: String,
    version: String,
    since_ms: i64,
    location: Text,
}

/// Builds the table of the places that may have a secret's value but will not confirm erasing it. It ends with machines
/// that may have any old value, such as a former manager that has not deleted its data.
pub fn copies_table<'a>(model: &'a Model, id: &str) -> Table<'a> {
    let view = &model.cluster;
    let mut rows = Vec::new();
    for copy in view.unconfirmed_copies.owned_by(id) {
        let description = copies::location(view, copy);
        let location = if copies::swarm::copy_of(copy).is_some() {
            FileState::in_swarm(view, copy).symbol() + plain(format!(" {description}"))
        } else if copies::is_rendered(copy) {
            // An operator had `wardroom render` write the value to files on purpose, so this is not a failure.
            plain(description)
        } else {
            bad(description)
        };
        rows.push(CopyRow { key: copy.id(), version: format!("v{}", copy.version), since_ms: copy.since_ms, location });
    }
    for machine in copies::Copies::find(view, id, VersionScope::All).suspect_machines {
        let location = bad(&machine.location);
        rows.push(CopyRow {
            key: machine.node_id.clone(),
            version: "any".to_owned(),
            since_ms: machine.since_ms,
            location,
        });
    }

    let (columns, cells) = Columns::<CopyRow>::new()
        .with(Column::untitled(), |copy| plain(&copy.version))
        .with(Column::untitled(), |copy| dim(time::clock_or_day(model.now_ms, copy.since_ms)))
        .with(Column::untitled(), |copy| copy.location.clone())
        .into_columns_and_cell_builder();
    Table::from_objects(columns, rows, |copy| Row::new(copy.key.clone(), ""), cells)
}

fn is_delivery_read_or_erasure(record: &AuditRecord) -> bool {
    matches!(record.event(), Some(Event::Receipt(_) | Event::CopyErased { .. }))
}

/// Builds the table of the changes to these secrets, newest first. It omits deliveries, reads and erasures, which other
/// parts of the screen show.
pub fn history_table<'a>(model: &'a Model, secrets: &[&Secret]) -> Table<'a> {
    let names: BTreeSet<String> = secrets.iter().map(|secret| secret.name.clone()).collect();
    let (columns, cells) = Columns::<AuditRecord>::new()
        .with(Column::untitled(), |record| dim(time::clock_or_day(model.now_ms, record.at_ms)))
        .with(Column::untitled().optional(1), |record| plain(history::actor_name(&model.cluster, &record.actor)))
        .with(Column::untitled(), |record| audit::sentence(model, record))
        .into_columns_and_cell_builder();
    let empty_message = if !Capabilities::of(&model.cluster).chains_audit_records {
        "no changes recorded by wardroom"
    } else if model.has_all_records() {
        "no audit records remain"
    } else {
        "no recent audit records; press h for older ones"
    };
    Table::new(columns, move || history_rows(model, &names), move |key| model.record_for_row(key).map(&cells))
        .with_empty_message(empty_message)
}

/// Lists the newest audit records that are about changes to these secrets.
fn history_rows<'a>(model: &'a Model, secret_names: &BTreeSet<String>) -> Vec<Row<'a>> {
    // This runs for each frame. Parsing the object of every record would be slow, so first narrow the records down with
    // a cheap prefix test.
    let candidates =
        model.records().rev().filter(|record| secret_names.iter().any(|name| record.object.starts_with(name)));
    // Another kind of object may have the same name.
    let is_about_secret = |record: &AuditRecord| {
        matches!(record.action.split_once('.'), Some(("secret" | "rotation" | "source" | "access", _)))
    };
    let changes = candidates.filter(|record| {
        is_about_secret(record) && !is_delivery_read_or_erasure(record) && secret_names.contains(record.object_name())
    });
    changes.take(HISTORY_MAX).map(audit::record_row).collect()
}

fn can_be_revoked(model: &Model, row: &Selection<'_>) -> bool {
    row.secret.zip(row.version).is_some_and(|(secret, number)| !revoke::is_version_gone(&model.cluster, secret, number))
}

fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let secret = row.secret?;
    let number = row.version?;
    let version = secret.versions.iter().find(|version| version.number == number)?;

    let creator = history::by_actor(&model.cluster, &version.created_by);
    let expires = if version.ends_at_ms == 0 {
        String::new()
    } else {
        format!("{} UTC", time::date_and_time(version.ends_at_ms))
    };
    let properties = vec![
        ("created", plain(format!("{}{creator}", time::date_and_time(version.created_at_ms)))),
        ("value", plain(storage_note(model, &secret.id, version))),
        ("expires", plain(expires)),
        ("valid for", plain(version.certificate_names.join(", "))),
        ("in memory", plain(locations_in_memory(model, &secret.id, number))),
        ("name", dim(&version.name)),
        ("key check", dim(&version.key_check)),
    ];
    Some(Details::new(format!("{} v{number}", secret.name), properties))
}

/// Says whether the managers still store the value of a version.
fn storage_note(model: &Model, secret_id: &str, version: &Version) -> &'static str {
    if !secrets::is_value_stored(&model.cluster, secret_id, version.number) {
        let is_on_all = managers::may_remain_on(&model.cluster, secret_id, version.number).is_none();
        return if is_on_all { "erased on the managers" } else { "erased on most managers" };
    }
    match Capabilities::of(&model.cluster).backend {
        Backend::DockerSwarm if version.state() == VersionState::Revoked => "still kept by Docker",
        Backend::DockerSwarm => "kept by Docker",
        Backend::Wardroom => "kept on every manager, encrypted",
    }
}

/// Lists the tasks that have a version in memory, and the synced Docker Swarms that have a copy of it.
fn locations_in_memory(model: &Model, secret_id: &str, version: u32) -> String {
    let view = &model.cluster;
    let files =
        view.file_records_of_secret(secret_id).filter(|file| file.version == version && evidence::was_held(file));
    let unconfirmed = view.unconfirmed_copies.owned_by(secret_id);
    let swarm_copies = unconfirmed.filter(|copy| copy.version == version && copies::swarm::copy_of(copy).is_some());
    copies::locations(view, files.chain(swarm_copies)).join(", ")
}
