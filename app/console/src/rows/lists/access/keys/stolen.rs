//! Describes the list of the things that a thief could take, each with the secrets that it opens.

use wardroom_api::Word;
use wardroom_api::v1::{OperatorRole, Secret};
use wardroom_view::access::Reach;
use wardroom_view::{format, secrets};

use super::{AUTOLOCK, theft};
use crate::model::key_cache::{Item, Opens, Theft};
use crate::model::screen_cache::ScreenCache;
use crate::model::size::WIDE;
use crate::model::{ListId, Model, ScreenId};
use crate::rows::details::Details;
use crate::rows::lists::actions;
use crate::rows::{Cell, Description, Destination, Row, Selection, Table, cells};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, bar, plain, styled};

pub static STOLEN: Description = Description {
    gather,
    select,
    details,
    open,
    fix: |model, row| first_step(model, of_key(model, row.key)?).map(str::to_owned),
    actions: &[actions::FIX, actions::OPEN, actions::REMOVE_OPERATOR, AUTOLOCK, actions::SHOW_JOIN_TOKEN],
    ..Description::new(table)
};

/// A table drops a last column of this width, and never cuts it.
const BAR: usize = 12;

fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let view = &model.cluster;
    let backup = theft::newest_backup(view);
    let mut secrets = usize::try_from(view.left_out.current).unwrap_or(0);
    let mut in_backup = 0;
    for since_ms in model.secrets.iter().filter(|(_, entry)| !entry.is_config).filter_map(|(_, it)| it.value_since_ms) {
        secrets += 1;
        in_backup += usize::from(backup.is_some_and(|backup| since_ms <= backup.at_ms));
    }
    screen_cache.keys.secrets = secrets;
    let is_known = backup.is_some() && view.left_out.all == 0;
    screen_cache.keys.thefts = theft::all(model, if is_known { Some(in_backup) } else { None });
}

fn key_of(item: &Item) -> &str {
    match item {
        Item::Disk => "disk",
        Item::UnlockKey => "unlock-key",
        Item::DiskAndKey => "disk-and-key",
        Item::Backup => "backup",
        Item::BackupAndKey => "backup-and-key",
        Item::Worker(id) | Item::Operator(id) => id,
        Item::JoinToken(role) => role.word(),
    }
}

fn of_key<'a>(model: &'a Model, key: &str) -> Option<&'a Theft> {
    model.screen_cache.keys.thefts.iter().find(|theft| key_of(&theft.item) == key)
}

pub fn selected(model: &Model) -> Option<&Theft> {
    of_key(model, model.selected(ListId::Stolen)?)
}

/// Whether the thief can read the current value of this secret.
pub fn exposes(model: &Model, theft: &Theft, secret: &Secret) -> bool {
    let view = &model.cluster;
    match (&theft.item, theft.opens) {
        (_, Opens::Nothing | Opens::Unknown) => false,
        (_, Opens::Everything) => true,
        (Item::Worker(id), _) => {
            let mut files = view.file_records.of(&secret.id).chain(view.insertions.of(&secret.id));
            files.any(|it| it.node_id == *id && it.version == secret.current && secrets::is_in_memory(it))
        }
        (Item::Operator(id), _) => view.operators.get(id).is_some_and(|it| Reach::of(view, it).way(secret).is_some()),
        (Item::JoinToken(_), _) => view.services_granted(&secret.id).next().is_some(),
        // A backup that is not on record may be from today.
        _ => theft::newest_backup(view).is_none_or(|backup| secrets::created_at_ms(secret) <= backup.at_ms),
    }
}

/// The command that `f` opens. All of them are for admins.
pub fn first_step<'a>(model: &Model, theft: &'a Theft) -> Option<&'a str> {
    let is_admin = model.myself().is_none_or(|myself| myself.role() == OperatorRole::Admin);
    if is_admin && !model.read_only() { theft.fix.command.as_deref() } else { None }
}

fn tone(opens: Opens) -> Tone {
    match opens {
        Opens::Nothing | Opens::Exactly(0) | Opens::UpTo(0) => Tone::Good,
        Opens::Unknown | Opens::Exactly(_) | Opens::UpTo(_) => Tone::Warning,
        Opens::Backup(_) | Opens::Everything => Tone::Bad,
    }
}

/// The number of secrets, as far as it is known.
fn count(opens: Opens, all: usize) -> Option<usize> {
    match opens {
        Opens::Nothing => Some(0),
        Opens::Unknown => None,
        Opens::Exactly(count) | Opens::UpTo(count) => Some(count),
        // A backup that is not on record may be from today.
        Opens::Backup(count) => count.or(Some(all)),
        Opens::Everything => Some(all),
    }
}

/// A narrow list has the noun only in its heading.
fn answer(opens: Opens, all: usize, has_noun: bool) -> Text {
    let secrets = |count: usize| if has_noun { format::count(count, "secret") } else { format::number(count) };
    let words = match opens {
        Opens::Nothing | Opens::Exactly(0) | Opens::UpTo(0) => "nothing".to_owned(),
        Opens::Unknown => "unknown".to_owned(),
        Opens::Backup(None | Some(0)) if has_noun => "all its secrets".to_owned(),
        Opens::Backup(None | Some(0)) => "all saved".to_owned(),
        Opens::Exactly(count) | Opens::Backup(Some(count)) => secrets(count),
        Opens::UpTo(count) => format!("up to {}", secrets(count)),
        Opens::Everything if all < 2 => "all".to_owned(),
        Opens::Everything => format!("all {}", secrets(all)),
    };
    let symbol = match tone(opens) {
        Tone::Good => symbol::GOOD,
        Tone::Bad => symbol::BAD,
        _ => symbol::WARNING,
    };
    styled(format!("{symbol} {words}"), tone(opens))
}

fn theft_cells(theft: &Theft, all: usize, has_noun: bool) -> Vec<Cell> {
    let count = count(theft.opens, all);
    let share = match count {
        Some(count) => bar(count as u64, all as u64, BAR, tone(theft.opens)),
        None => Text::default(),
    };
    let order = count.unwrap_or(all);
    cells![plain(&theft.name), answer(theft.opens, all, has_noun).by_number(order), share.by_number(order)]
}

fn table<'a>(model: &'a Model) -> Table<'a> {
    let facts = &model.screen_cache.keys;
    let has_noun = model.size.width >= WIDE;
    let row = |it: &'a Theft| Row::new(key_of(&it.item), &it.name).problem(tone(it.opens) != Tone::Good);
    let columns = if has_noun {
        vec![Column::new("STOLEN"), Column::new("EXPOSES"), Column::untitled().optional(1)]
    } else {
        vec![Column::new("STOLEN"), Column::new("SECRETS")]
    };
    Table::new(
        columns,
        move || facts.thefts.iter().map(row).collect(),
        move |key| Some(theft_cells(of_key(model, key)?, facts.secrets, has_noun)),
    )
}

fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    match of_key(model, row.key).map(|theft| &theft.item) {
        Some(Item::Worker(id)) => row.node = model.cluster.nodes.get(id),
        Some(Item::Operator(id)) => row.operator = model.cluster.operators.get(id),
        Some(Item::JoinToken(role)) => row.token_role = Some(*role),
        _ => {}
    }
}

fn open(model: &Model, row: &Selection<'_>) -> Option<Destination> {
    Some(match &of_key(model, row.key)?.item {
        Item::UnlockKey if model.read_only() => return None,
        Item::UnlockKey => Destination::UnlockKey,
        Item::Disk | Item::DiskAndKey => Destination::Screen(ScreenId::Raft),
        Item::Backup | Item::BackupAndKey => Destination::Screen(ScreenId::Backups),
        Item::Worker(id) => Destination::Screen(ScreenId::Node(id.clone())),
        Item::Operator(id) => Destination::Row(ScreenId::People, id.clone()),
        Item::JoinToken(role) => Destination::Row(ScreenId::Join, role.word().to_owned()),
    })
}

fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let theft = of_key(model, row.key)?;
    let facts = vec![
        ("exposes", answer(theft.opens, model.screen_cache.keys.secrets, true)),
        ("why", plain(&theft.reason)),
        (if theft.fix.is_preventive { "to prevent it" } else { "afterwards" }, plain(theft.fix.steps)),
        ("first step", plain(theft.fix.command.as_deref().unwrap_or_default())),
    ];
    Some(Details::new(format!("Stolen: {}", theft.name), facts))
}
