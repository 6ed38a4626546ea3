//! Describes the list of the things that a thief could take, each with the secrets that it exposes.

use wardroom_api::Labeled;
use wardroom_api::v1::{OperatorRole, Secret, Version};
use wardroom_view::access::OperatorAccess;
use wardroom_view::{format, secrets};

use super::{AUTOLOCK, theft};
use crate::model::key_cache::{Opens, StolenItem, Theft};
use crate::model::screen_cache::ScreenCache;
use crate::model::size::WIDE;
use crate::model::{ListId, Model, ScreenId};
use crate::rows::details::Details;
use crate::rows::lists::actions;
use crate::rows::{Columns, Description, Destination, Row, Selection, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, bar, plain, styled};

pub static STOLEN: Description = Description {
    gather,
    select,
    details,
    open,
    fix: |model, row| first_step(model, find_theft(model, row.key)?).map(str::to_owned),
    actions: &[actions::FIX, actions::OPEN, actions::REMOVE_OPERATOR, AUTOLOCK, actions::SHOW_JOIN_TOKEN],
    ..Description::new(table)
};

/// The width of the bar that shows how many secrets are exposed. It is narrow enough that a table short of space drops
/// the whole column instead of cutting it, since a cut bar would be misleading.
const BAR_WIDTH: usize = 12;

/// Counts the secrets that have a stored value, and stores that number and the possible thefts in the screen cache.
fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let view = &model.cluster;
    let backup = theft::newest_backup(view);
    // In a large cluster, the console may not have loaded all secrets yet. The managers have counted the missing ones.
    let mut secret_count = usize::try_from(view.left_out.current).unwrap_or(0);
    let mut count_in_backup = 0;
    for (_, entry) in model.secrets.iter().filter(|(_, entry)| !entry.is_config) {
        secret_count += usize::from(entry.has_stored_value());
        if backup.zip(entry.value_since_ms).is_some_and(|(backup, since_ms)| since_ms <= backup.at_ms) {
            count_in_backup += 1;
        }
    }

    let is_backup_count_known = backup.is_some() && view.left_out.all == 0;
    let secrets_in_backup = is_backup_count_known.then_some(count_in_backup);
    screen_cache.keys.secret_count = secret_count;
    screen_cache.keys.thefts = theft::possible_thefts(model, secrets_in_backup);
}

fn row_key(item: &StolenItem) -> &str {
    match item {
        StolenItem::Disk => "disk",
        StolenItem::UnlockKey => "unlock-key",
        StolenItem::DiskAndKey => "disk-and-key",
        StolenItem::Backup => "backup",
        StolenItem::BackupAndKey => "backup-and-key",
        StolenItem::Worker(id) | StolenItem::Operator(id) => id,
        StolenItem::JoinToken(role) => role.label(),
    }
}

fn find_theft<'a>(model: &'a Model, key: &str) -> Option<&'a Theft> {
    model.screen_cache.keys.thefts.iter().find(|theft| row_key(&theft.item) == key)
}

pub fn selected(model: &Model) -> Option<&Theft> {
    find_theft(model, model.selected(ListId::Stolen)?)
}

/// Whether the thief can read the current value of this secret.
pub fn exposes(model: &Model, theft: &Theft, secret: &Secret) -> bool {
    let view = &model.cluster;
    match (&theft.item, theft.opens) {
        (_, Opens::Nothing | Opens::Unknown) => false,
        (_, Opens::Everything) => true,
        (StolenItem::Worker(id), _) => {
            let mut files = view.file_records.owned_by(&secret.id).chain(view.insertions.owned_by(&secret.id));
            files.any(|file| {
                file.node_id == *id
                    && secrets::may_be_in_memory(file)
                    && versions_with_current_value(secret).any(|version| version.number == file.version)
            })
        }
        (StolenItem::Operator(id), _) => view
            .operators
            .get(id)
            .is_some_and(|operator| OperatorAccess::new(view, operator).reason_for(secret).is_some()),
        // The worker token. A thief's worker may be assigned any task, and so receive any secret that is granted.
        (StolenItem::JoinToken(_), _) => view.services_granted(&secret.id).next().is_some(),
        // The only item left is a backup stolen together with its key. It exposes the values that were created before
        // the newest backup. If no backup is on record, assume that it contains every value.
        _ => theft::newest_backup(view).is_none_or(|backup| {
            versions_with_current_value(secret).any(|version| version.created_at_ms <= backup.at_ms)
        }),
    }
}

/// The current version, and the others that have its value, such as the one that a rollback has restored.
fn versions_with_current_value(secret: &Secret) -> impl Iterator<Item = &Version> {
    secret.current_version().into_iter().flat_map(move |current| secret.versions_with_value_of(current))
}

/// Returns the command for the first countermeasure to this possible theft, which the user opens with the key `f`.
/// Returns `None` if there is no such command, or if the user is not an admin or the console is read-only.
pub fn first_step<'a>(model: &Model, theft: &'a Theft) -> Option<&'a str> {
    // A user without an operator account, such as root on a manager, is an admin.
    let is_admin = model.current_operator().is_none_or(|myself| myself.role() == OperatorRole::Admin);
    if is_admin && !model.is_read_only() { theft.fix.command.as_deref() } else { None }
}

/// Chooses a colour by how many secrets a stolen item exposes: none, some, or possibly all.
fn exposure_tone(opens: Opens) -> Tone {
    match opens {
        Opens::Nothing | Opens::Exactly(0) | Opens::UpTo(0) => Tone::Good,
        Opens::Unknown | Opens::Exactly(_) | Opens::UpTo(_) => Tone::Warning,
        Opens::Backup(_) | Opens::Everything => Tone::Bad,
    }
}

/// Returns how many of the cluster's `total` secrets are exposed, if that is known.
fn exposed_count(opens: Opens, total: usize) -> Option<usize> {
    match opens {
        Opens::Nothing => Some(0),
        Opens::Unknown => None,
        Opens::Exactly(count) | Opens::UpTo(count) | Opens::Backup(Some(count)) => Some(count),
        // A backup whose content is unknown may contain every value.
        Opens::Backup(None) | Opens::Everything => Some(total),
    }
}

/// Whether the word "secrets" follows a count. Narrow lists have it in the column's heading instead.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Noun {
    Shown,
    Omitted,
}

/// Says how many of the cluster's secrets are exposed, such as `up to 3 secrets`.
fn exposure_text(opens: Opens, noun: Noun) -> Text {
    let text = match opens {
        Opens::Nothing | Opens::Exactly(0) | Opens::UpTo(0) => "nothing".to_owned(),
        Opens::Unknown => "unknown".to_owned(),
        // Only current values are counted. A backup without any may still contain older ones, so 0 is not "nothing".
        Opens::Backup(None | Some(0)) if noun == Noun::Shown => "all its secrets".to_owned(),
        Opens::Backup(None | Some(0)) => "all saved".to_owned(),
        Opens::Exactly(count) | Opens::Backup(Some(count)) => format_secret_count(count, noun),
        Opens::UpTo(count) => format!("up to {}", format_secret_count(count, noun)),
        // There is no number, because the disk of a stopped manager also has the secrets that were revoked since.
        Opens::Everything if noun == Noun::Shown => "all secrets".to_owned(),
        Opens::Everything => "all".to_owned(),
    };
    let tone = exposure_tone(opens);
    let symbol = match tone {
        Tone::Good => symbol::GOOD,
        Tone::Bad => symbol::BAD,
        _ => symbol::WARNING,
    };
    styled(format!("{symbol} {text}"), tone)
}

fn format_secret_count(count: usize, noun: Noun) -> String {
    if noun == Noun::Shown { format::count(count, "secret") } else { format::number(count) }
}

/// Draws a bar for how many of the cluster's `total` secrets a thief could read. It is empty if that is unknown.
fn exposure_bar(opens: Opens, total: usize) -> Text {
    match exposed_count(opens, total) {
        Some(count) => bar(count as u64, total as u64, BAR_WIDTH, exposure_tone(opens)),
        None => Text::default(),
    }
}

/// Returns the number of secrets that a theft would expose, for sorting. If it is unknown, all `total` secrets count.
fn sort_value(opens: Opens, total: usize) -> usize {
    exposed_count(opens, total).unwrap_or(total)
}

fn table(model: &Model) -> Table<'_> {
    let total = model.screen_cache.keys.secret_count;
    let is_wide = model.size.width >= WIDE;
    let noun = if is_wide { Noun::Shown } else { Noun::Omitted };
    let (mut columns, cells) = Columns::<Theft>::new()
        .with(Column::new("STOLEN"), |theft| plain(&theft.name))
        .with(Column::new(if is_wide { "EXPOSES" } else { "SECRETS" }), move |theft| {
            exposure_text(theft.opens, noun).by_number(sort_value(theft.opens, total))
        })
        .with(Column::untitled().optional(1), move |theft| {
            exposure_bar(theft.opens, total).by_number(sort_value(theft.opens, total))
        })
        .into_columns_and_cell_builder();
    // A narrow list has no column for the bars. The rows still have a cell for them, so that sorting by that column
    // continues to work.
    if !is_wide {
        columns.pop();
    }
    Table::new(
        columns,
        || model.screen_cache.keys.thefts.iter().map(theft_row).collect(),
        move |key| find_theft(model, key).map(&cells),
    )
}

fn theft_row(theft: &Theft) -> Row<'_> {
    Row::new(row_key(&theft.item), &theft.name).with_problem_flag(exposure_tone(theft.opens) != Tone::Good)
}

/// Adds the stolen worker, operator or join token to the selection, so that the user's actions apply to it.
fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    match find_theft(model, row.key).map(|theft| &theft.item) {
        Some(StolenItem::Worker(id)) => row.node = model.cluster.nodes.get(id),
        Some(StolenItem::Operator(id)) => row.operator = model.cluster.operators.get(id),
        Some(StolenItem::JoinToken(role)) => row.token_role = Some(*role),
        _ => {}
    }
}

/// Returns where Enter leads: to the screen or dialog of the item that the row imagines to be stolen.
fn open(model: &Model, row: &Selection<'_>) -> Option<Destination> {
    Some(match &find_theft(model, row.key)?.item {
        StolenItem::UnlockKey if model.is_read_only() => return None,
        StolenItem::UnlockKey => Destination::UnlockKey,
        StolenItem::Disk | StolenItem::DiskAndKey => Destination::Screen(ScreenId::Raft),
        StolenItem::Backup | StolenItem::BackupAndKey => Destination::Screen(ScreenId::Backups),
        StolenItem::Worker(id) => Destination::Screen(ScreenId::Node(id.clone())),
        StolenItem::Operator(id) => Destination::Row(ScreenId::People, id.clone()),
        StolenItem::JoinToken(role) => Destination::Row(ScreenId::Join, role.label().to_owned()),
    })
}

/// Explains the selected "what if this is stolen" row: which secrets the thief could read, why, and what to do.
fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let theft = find_theft(model, row.key)?;
    let properties = vec![
        ("exposes", exposure_text(theft.opens, Noun::Shown)),
        ("why", plain(&theft.reason)),
        (if theft.fix.is_preventive { "to prevent it" } else { "afterwards" }, plain(theft.fix.steps)),
        ("first step", plain(theft.fix.command.as_deref().unwrap_or_default())),
    ];
    Some(Details::new(format!("Stolen: {}", theft.name), properties))
}
