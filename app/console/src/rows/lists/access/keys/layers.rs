//! Describes the layers of keys that protect one value, from the unlock key down to the key of its version.
//! `core/keys/DESIGN.md` explains the hierarchy.

use wardroom_api::ClusterView;
use wardroom_api::audit::{UnlockEpoch, UnlockKeyForm};
use wardroom_api::v1::Secret;
use wardroom_view::keys::{self, ManagerKeyInfo};
use wardroom_view::{Capabilities, copies, format, time};

use super::theft::Protection;
use super::{AUTOLOCK, LOCK, ROTATE_DISK_KEYS, ROTATE_KEY, ROTATE_ROOT, SHOW_UNLOCK_KEY, values};
use crate::input::{Code, char_key, key};
use crate::model::key_cache::{Opens, StolenItem, Theft};
use crate::model::screen_cache::ScreenCache;
use crate::model::{ListId, Model, ScreenId, Tab};
use crate::rows::binding::{Action, Binding};
use crate::rows::details::{Details, date_and_age};
use crate::rows::lists::actions;
use crate::rows::lists::cluster::raft;
use crate::rows::lists::monitoring::audit;
use crate::rows::{Description, Destination, Row, Selection, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, plain};

pub static KEYS: Description = Description {
    tabs: &[Tab::new(3, "Keys", ScreenId::Keys)],
    horizontal_list: Some(ListId::KeyValues),
    filter_target: Some(ListId::KeyValues),
    gather,
    select,
    details,
    open,
    actions: &[
        actions::OPEN,
        ROTATE_KEY.only_if(|_, row| row.key != MASTER),
        Binding::new("next", &[key(Code::Tab)], Action::Next).bar("next pane").help("the next list on this screen"),
        Binding::new("right", &[key(Code::Right)], Action::Right).help("show the next secret"),
        Binding::new("left", &[key(Code::Left)], Action::Left).help("show the previous secret"),
        Binding::new("filter", &[char_key('/')], Action::Filter).bar("another secret").help("show a secret by name"),
        SHOW_UNLOCK_KEY,
        AUTOLOCK,
        LOCK,
        ROTATE_DISK_KEYS,
        ROTATE_ROOT,
        actions::SHOW_JOIN_TOKEN,
    ],
    ..Description::new(table)
};

// The identifiers of the rows in this list.
const UNLOCK_ROW: &str = "unlock-key";
const DISK_ROW_PREFIX: &str = "disk/";
const SWARM_DISKS_ROW: &str = "unreported";
pub const MASTER: &str = "master";
pub const VERSION: &str = "secret/chosen";

/// A disk key that is younger than this is shown as just created, without an age.
const JUST_CREATED_MS: i64 = 60_000;

/// Which key this is among the nested encryption keys that protect a secret's value.
#[derive(PartialEq, Eq)]
pub enum LayerKind {
    Unlock,
    Disk {
        node_id: String,
    },
    /// One entry for the disk keys of all managers in a Docker Swarm, because Docker reports nothing about these keys.
    SwarmDisks,
    Master,
    Version,
}

impl LayerKind {
    fn row_key(&self) -> String {
        match self {
            Self::Unlock => UNLOCK_ROW.to_owned(),
            Self::Disk { node_id } => format!("{DISK_ROW_PREFIX}{node_id}"),
            Self::SwarmDisks => SWARM_DISKS_ROW.to_owned(),
            Self::Master => MASTER.to_owned(),
            Self::Version => VERSION.to_owned(),
        }
    }

    pub fn from_row_key(key: &str) -> Option<Self> {
        Some(match key {
            UNLOCK_ROW => Self::Unlock,
            SWARM_DISKS_ROW => Self::SwarmDisks,
            MASTER => Self::Master,
            VERSION => Self::Version,
            _ => Self::Disk { node_id: key.strip_prefix(DISK_ROW_PREFIX)?.to_owned() },
        })
    }
}

/// One encryption key in the hierarchy that protects a value. The Keys screen draws it as a box around the keys that it
/// encrypts.
pub struct Layer {
    kind: LayerKind,
    /// The identifier of the layer's row in the list. It is not key material.
    pub key: String,
    /// For a disk key, the manager that has it.
    pub hostname: Option<String>,
    pub name: String,
    /// The colour that distinguishes this encryption key's box from those of the other keys.
    pub tone: Tone,
    pub note: Note,
    pub purpose: String,
    /// The size of the data that the key encrypts, if that is known.
    pub bytes: Option<u64>,
    pub alert: Option<Alert>,
    /// Whether the key currently protects nothing, or its state is unknown.
    pub is_broken: bool,
}

/// A short remark about an encryption key, such as its age.
#[derive(Default)]
pub struct Note {
    pub summary: String,
    /// A longer explanation that is appended to `summary` if there is enough space.
    detail: Option<String>,
}

impl Note {
    fn new(summary: impl Into<String>) -> Self {
        Self { summary: summary.into(), detail: None }
    }

    pub fn full_text(&self) -> String {
        match &self.detail {
            Some(detail) => format!("{}; {detail}", self.summary),
            None => self.summary.clone(),
        }
    }
}

/// A problem with an encryption key, or a replacement of the key that is in progress.
pub enum Alert {
    /// The key is being replaced. The number is the current step, counted from 1.
    Replacing(u64),
    Warning(String),
    Failure(String),
}

impl Alert {
    pub fn symbol(&self) -> &'static str {
        match self {
            Self::Replacing(_) => symbol::UNDER_WAY,
            Self::Warning(_) => symbol::WARNING,
            Self::Failure(_) => symbol::BAD,
        }
    }

    pub fn tone(&self) -> Tone {
        match self {
            Self::Replacing(_) => Tone::Accent,
            Self::Warning(_) => Tone::Warning,
            Self::Failure(_) => Tone::Bad,
        }
    }

    pub fn text(&self) -> String {
        match self {
            Self::Replacing(step) => format!("changing its key, step {step} of {}", keys::DEK_ROTATION_STEPS.len()),
            Self::Warning(text) | Self::Failure(text) => text.clone(),
        }
    }
}

impl Layer {
    fn new(kind: LayerKind, name: impl Into<String>, tone: Tone, purpose: impl Into<String>) -> Self {
        Self {
            key: kind.row_key(),
            kind,
            hostname: None,
            name: name.into(),
            tone,
            note: Note::default(),
            purpose: purpose.into(),
            bytes: None,
            alert: None,
            is_broken: false,
        }
    }

    /// Whether a thief who has the item described by `theft` can get past this layer of encryption.
    pub fn is_exposed_by(&self, theft: &Theft) -> bool {
        let is_master_or_inside = matches!(self.kind, LayerKind::Master | LayerKind::Version);
        match (&theft.item, theft.opens) {
            (StolenItem::UnlockKey, _) => self.kind == LayerKind::Unlock,
            (StolenItem::Disk | StolenItem::DiskAndKey, Opens::Everything) => true,
            // A backup contains the master key, and a machine that joins as a manager receives it.
            (StolenItem::BackupAndKey, _) | (StolenItem::JoinToken(_), Opens::Everything) => is_master_or_inside,
            // The other stolen items reveal no encryption key. At most, they reveal values that a manager has already
            // decrypted.
            _ => false,
        }
    }
}

/// Returns the encryption keys that protect a secret's value, from the unlock key down to the key of its version, with
/// one disk key for each manager.
pub fn all(model: &Model) -> Vec<Layer> {
    let mut layers = vec![unlock_key(model)];
    if !Capabilities::of(&model.cluster).reports_disk_keys {
        let purpose = "each manager's key encrypts its log";
        let note = Note::new("not reported by Docker");
        layers.push(Layer { note, ..Layer::new(LayerKind::SwarmDisks, "Disk keys", Tone::FirstSeries, purpose) });
        return layers;
    }
    layers.extend(keys::of_managers(&model.cluster).iter().map(|manager| disk_key(model, manager)));
    layers.extend([master_key(model), version_key(values::selected_secret(model))]);
    layers
}

/// Describes the unlock key, the outermost layer of encryption. It is drawn as broken while some manager's disk can be
/// read without it.
fn unlock_key(model: &Model) -> Layer {
    let view = &model.cluster;
    let has_master_key = Capabilities::of(view).has_master_key;
    let purpose = if has_master_key { "encrypts disk keys and master key" } else { "encrypts each disk key" };
    let protection = Protection::of(view);
    Layer {
        note: unlock_key_note(model, &protection),
        alert: unlock_key_warning(view, &protection).map(Alert::Warning),
        is_broken: protection.has_readable_disk(),
        ..Layer::new(LayerKind::Unlock, "Unlock key", Tone::ThirdSeries, purpose)
    }
}

/// Returns a warning if the unlock key does not yet protect the disk of every manager, or is not confirmed.
fn unlock_key_warning(view: &ClusterView, protection: &Protection) -> Option<String> {
    match protection {
        Protection::Off => Some("autolock is off: disks are readable".to_owned()),
        _ if !keys::is_unlock_key_active(view) => Some("the new key is not confirmed yet".to_owned()),
        Protection::NotAppliedOn(names) => Some(format!("not in use on {}", copies::abbreviated_list(names))),
        Protection::Unconfirmed | Protection::Unknown | Protection::Full => None,
    }
}

/// Returns the note that says where the unlock key is stored. It is empty if autolock is on but some disk is still
/// readable, because a warning is shown then.
fn unlock_key_note(model: &Model, protection: &Protection) -> Note {
    let view = &model.cluster;
    if !keys::is_autolock_on(view) {
        let has_key = Capabilities::of(view).always_has_unlock_key;
        return Note::new(if has_key { "unencrypted on disk" } else { "none" });
    }
    if protection.has_readable_disk() {
        return Note::default();
    }
    let detail = match &model.screen_cache.keys.unlock_key_form {
        Some(form @ UnlockKeyForm::Shares { .. }) => format!("last shown {form}"),
        _ => "kept by the admins".to_owned(),
    };
    Note { detail: Some(detail), ..Note::new("not on disk") }
}

/// Builds the layer of encryption for one manager's disk key. It is drawn as broken while the manager is unreachable.
fn disk_key(model: &Model, manager: &ManagerKeyInfo<'_>) -> Layer {
    let hostname = &manager.node.hostname;
    let kind = LayerKind::Disk { node_id: manager.node.id.clone() };
    Layer {
        hostname: Some(hostname.clone()),
        note: Note::new(disk_key_age(model, manager)),
        bytes: encrypted_bytes(manager),
        alert: disk_alert(model, manager),
        is_broken: manager.is_unreachable,
        ..Layer::new(kind, format!("Disk key of {hostname}"), Tone::FirstSeries, "encrypts log and snapshots")
    }
}

/// Says how old the manager's disk key is. The text is empty if that is unknown.
fn disk_key_age(model: &Model, manager: &ManagerKeyInfo<'_>) -> String {
    let since_ms = manager.dek_created_at_ms();
    if since_ms == 0 {
        return String::new();
    }
    let age_ms = model.now_ms.saturating_sub(since_ms);
    if age_ms < JUST_CREATED_MS { "just created".to_owned() } else { format!("{} old", time::long_duration(age_ms)) }
}

/// Returns the size of the manager's log and snapshots, if it has reported any.
fn encrypted_bytes(manager: &ManagerKeyInfo<'_>) -> Option<u64> {
    let key_uses = &manager.live_status()?.uses;
    let bytes: u64 = key_uses.iter().map(|key_use| key_use.log_bytes.saturating_add(key_use.snapshot_bytes)).sum();
    (bytes != 0).then_some(bytes)
}

/// Returns the alert to show on a manager's disk key: an error, else a rotation in progress, else a warning. Returns
/// `None` if all is well.
fn disk_alert(model: &Model, manager: &ManagerKeyInfo<'_>) -> Option<Alert> {
    if let Some(error) = manager.problem() {
        return Some(Alert::Failure(error.to_owned()));
    }
    if let Some(pending) = manager.dek_rotation_status() {
        return Some(Alert::Replacing(keys::step_number(&pending.step)));
    }

    let has_old_unlock_key = manager.outdated_unlock_key(&model.cluster).is_some();
    let warning = if manager.is_unreachable && has_old_unlock_key {
        "unreachable; old unlock key"
    } else if manager.is_unreachable {
        "unreachable"
    } else if has_old_unlock_key {
        "still needs an old unlock key"
    } else if !manager.has_reported() {
        "no report yet"
    } else if manager.dek_due_ms() > 0 && manager.dek_due_ms() <= model.now_ms {
        "due for rotation"
    } else {
        return None;
    };
    Some(Alert::Warning(warning.to_owned()))
}

/// Describes the master key, which encrypts the key of each secret version. The description gives the number of those
/// keys only once the console has loaded all secrets.
fn master_key(model: &Model) -> Layer {
    let has_all_secrets = model.cluster.left_out.all == 0;
    let purpose = if has_all_secrets {
        format!("encrypts {}", format::count(model.screen_cache.keys.version_keys, "version key"))
    } else {
        "encrypts the version keys".to_owned()
    };
    let note = Note::new("one for the cluster");
    Layer {
        note,
        alert: master_alert(&model.cluster),
        ..Layer::new(LayerKind::Master, "Master key", Tone::SecondSeries, purpose)
    }
}

/// Returns a failure if some manager has a different master key than the cluster.
fn master_alert(view: &ClusterView) -> Option<Alert> {
    let mismatched = keys::mismatched_master_keys(view, view.cluster.as_ref()?);
    (!mismatched.is_empty())
        .then(|| Alert::Failure(format!("{} has a different key: restore that manager", mismatched.join(", "))))
}

/// Builds the layer for the key of the secret's current version.
fn version_key(secret: Option<&Secret>) -> Layer {
    let kind = LayerKind::Version;
    let tone = Tone::FourthSeries;
    let Some(secret) = secret else { return Layer::new(kind, "Version key", tone, "encrypts one value") };
    let Some(version) = secret.current_version() else {
        return Layer { is_broken: true, ..Layer::new(kind, "Version key", tone, "no version is current") };
    };
    Layer {
        note: Note::new(format!("only for v{}", version.number)),
        bytes: Some(version.size.into()),
        ..Layer::new(kind, format!("Key of v{}", version.number), tone, "XChaCha20-Poly1305")
    }
}

fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    screen_cache.keys.version_keys = model.secrets.entries().iter().map(|entry| entry.version_key_count).sum();
    screen_cache.keys.unlock_key_form = last_shown_form(&model.cluster);
}

/// Returns how the current unlock key was last shown to an admin: as a whole, or split into shares. Only the audit log
/// records that, so the result is `None` if the console has not loaded such a record.
fn last_shown_form(view: &ClusterView) -> Option<UnlockKeyForm> {
    let epoch = UnlockEpoch(keys::unlock_epoch(view));
    let mut reads =
        view.audit.values().filter(|record| record.action == "unlock-key.read" && audit::has_succeeded(record));
    let last_read = reads.rfind(|record| UnlockEpoch::parse(&record.object) == Some(epoch))?;
    UnlockKeyForm::parse(&last_read.detail)
}

/// Lists the layers, so that the user can select one. The screen draws them as boxes, so a row needs only a name.
fn table(model: &Model) -> Table<'_> {
    Table::new(
        [Column::untitled()],
        || all(model).into_iter().map(layer_row).collect(),
        |key| {
            let layer = all(model).into_iter().find(|layer| layer.key == key)?;
            Some(vec![plain(layer.name)])
        },
    )
}

fn layer_row<'a>(layer: Layer) -> Row<'a> {
    Row::new(layer.key, layer.name).with_problem_flag(layer.alert.is_some())
}

/// Adds the row's object to the selection: the secret for the row of the version key, and the manager for the row of a
/// disk key.
fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    match LayerKind::from_row_key(row.key) {
        Some(LayerKind::Version) => row.secret = values::selected_secret(model),
        Some(LayerKind::Disk { node_id }) => row.node = model.cluster.nodes.get(&node_id),
        _ => {}
    }
}

/// Returns where Enter leads: to the dialog that shows the unlock key, or to the key's secret or manager.
fn open(model: &Model, row: &Selection<'_>) -> Option<Destination> {
    match LayerKind::from_row_key(row.key)? {
        LayerKind::Unlock if !model.is_read_only() => Some(Destination::UnlockKey),
        LayerKind::Version => Destination::secret(model, row),
        LayerKind::Disk { .. } => Destination::node(model, row),
        LayerKind::Unlock | LayerKind::SwarmDisks | LayerKind::Master => None,
    }
}

fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let (title, explanation) = match LayerKind::from_row_key(row.key)? {
        LayerKind::Unlock => return Some(unlock_key_details(model)),
        LayerKind::Disk { .. } => return raft::manager_details(model, row),
        LayerKind::SwarmDisks => ("Disk keys", "A Docker Swarm does not report anything about its disk keys."),
        LayerKind::Master => (
            "Master key",
            "The master key encrypts the key of each version, and is never rotated. Every manager stores it, \
             encrypted with the unlock key.",
        ),
        LayerKind::Version => (
            "Version key",
            "Each version of a secret has its own key, which is erased when the version is destroyed. Rotating the \
             secret creates a new version with a new key.",
        ),
    };
    Some(Details::new(title, vec![("", plain(explanation))]))
}

fn unlock_key_details(model: &Model) -> Details {
    let autolock = if keys::is_autolock_on(&model.cluster) {
        "on: a manager that restarts waits until somebody enters the key"
    } else {
        "off: each manager's disk holds the key to its own data"
    };
    let mut properties = vec![("autolock", plain(autolock))];
    if let Some(cluster_keys) = keys::of_cluster(&model.cluster) {
        let epoch = keys::unlock_epoch(&model.cluster);
        properties.extend([
            ("generation", plain(format!("{epoch}; increases with each rotation of this key"))),
            ("created", date_and_age(model, cluster_keys.unlock_key_since_ms)),
            ("confirmed", date_and_age(model, cluster_keys.unlock_key_kept_at_ms)),
        ]);
    }
    Details::new("Unlock key", properties)
}
